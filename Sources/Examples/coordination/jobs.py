# SPDX-License-Identifier: Apache-2.0
"""python jobs.py unix:SOCKET QUEUE COMMAND...: passes each file in QUEUE/ready to a command, at least once.

A job that fails moves to QUEUE/failed. If a worker dies or loses its lock, another worker gets its job.
"""

import contextlib
import subprocess
import sys
import time
import uuid

import grpc
from blocktree.v1.filesystem_pb2 import ListRequest, MakeDirectoryRequest, ReadRequest, RemoveRequest, RenameRequest
from blocktree.v1.filesystem_pb2_grpc import FilesystemServiceStub
from leader import Lock, ignoring

address, queue, *command = sys.argv[1:]
channel: grpc.Channel = grpc.insecure_channel(address)
files: FilesystemServiceStub = FilesystemServiceStub(channel)
me: str = uuid.uuid4().hex
NAME_BYTES_MAX: int = 255 - len(f"{me}.")


def names(directory: str) -> list[str]:
    """Skips unfinished jobs, which begin with a dot."""
    request = ListRequest(path=f"{queue}/{directory}")
    found: list[str] = []
    while True:
        page = files.List(request)
        found += (entry.name for entry in page.entries if entry.name[0] != ".")
        if not page.next_cursor:
            return found
        request.cursor = page.next_cursor


def delete(path: str) -> None:
    """Skips the trash, which would otherwise keep every finished job."""
    files.Remove(RemoveRequest(path=f"{queue}/{path}", permanent=True))


def move(source: str, target: str) -> None:
    request = RenameRequest(to=f"{queue}/{target}", no_replace=True)
    setattr(request, "from", f"{queue}/{source}")
    files.Rename(request)


def set_aside(path: str, job: str) -> None:
    move(path, f"failed/{job.encode()[:NAME_BYTES_MAX].decode(errors='ignore')}.{uuid.uuid4().hex}")
    print("failed:", job, file=sys.stderr)


def redeliver() -> None:
    """Returns the jobs of each worker whose lock is free."""
    claims: list[list[str]] = [name.split(".", 1) for name in names("claimed")]
    for worker in {worker for worker, _ in claims}.union(names("workers")) - {me}:
        with (
            ignoring(grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.NOT_FOUND, grpc.StatusCode.ALREADY_EXISTS),
            contextlib.ExitStack() as locks,
        ):
            # A shared lock needs no permission to write another user's file. A missing file has no holder.
            with ignoring(grpc.StatusCode.NOT_FOUND):
                locks.callback(Lock(channel, f"{queue}/workers/{worker}", wait_ms=0, shared=True).close)
            for job in (job for owner, job in claims if owner == worker):
                move(f"claimed/{worker}.{job}", f"ready/{job}")
            delete(f"workers/{worker}")


def succeeds(path: str) -> bool:
    """Runs a job. A directory, or a file that this user may not read, counts as a failed job."""
    with ignoring(grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.NOT_FOUND):
        content: bytes = b"".join(part.data for part in files.Read(ReadRequest(path=path)))
        return subprocess.run(command, input=content, check=False).returncode == 0
    return False


# Each user who may write the queue can be a worker.
mode: int = files.MakeDirectory(MakeDirectoryRequest(path=queue, parents=True)).info.mode
for directory in ("ready", "claimed", "failed", "workers"):
    files.MakeDirectory(MakeDirectoryRequest(path=f"{queue}/{directory}", mode=mode, parents=True))
with contextlib.closing(Lock(channel, f"{queue}/workers/{me}")) as lock:
    while lock.is_valid():
        redeliver()
        for job in names("ready"):
            with ignoring(grpc.StatusCode.NOT_FOUND):  # Another worker has taken the job.
                if len(job.encode()) > NAME_BYTES_MAX:
                    set_aside(f"ready/{job}", job)
                    continue
                claimed: str = f"claimed/{me}.{job}"
                move(f"ready/{job}", claimed)
                if succeeds(f"{queue}/{claimed}"):
                    delete(claimed)
                else:
                    set_aside(claimed, job)
            if not lock.is_valid():
                break
        time.sleep(1)
sys.exit("the lock was lost")
