# SPDX-License-Identifier: Apache-2.0
"""python jobs.py unix:SOCKET QUEUE COMMAND...: passes each file in QUEUE/ready to a command, at least once.

A worker exits if its command fails or its lock is lost. Another worker, or its own next run, then gets the job.
"""

import contextlib
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator

import grpc
from blocktree.v1.filesystem_pb2 import ListRequest, MakeDirectoryRequest, ReadRequest, RemoveRequest, RenameRequest
from blocktree.v1.filesystem_pb2_grpc import FilesystemServiceStub
from leader import Lock

address, queue, *command = sys.argv[1:]
channel: grpc.Channel = grpc.insecure_channel(address)
files: FilesystemServiceStub = FilesystemServiceStub(channel)


@contextlib.contextmanager
def ignoring(*codes: grpc.StatusCode) -> Iterator[None]:
    try:
        yield
    except grpc.RpcError as error:
        if error.code() not in codes:
            raise


def names(directory: str) -> list[str]:
    """The first page is enough, because each round lists again."""
    return [entry.name for entry in files.List(ListRequest(path=f"{queue}/{directory}")).entries]


def move(source: str, target: str) -> None:
    request = RenameRequest(to=f"{queue}/{target}", no_replace=True)
    setattr(request, "from", f"{queue}/{source}")
    files.Rename(request)


def redeliver() -> None:
    """Returns the jobs of each worker whose lock is free."""
    claims: list[list[str]] = [name.split(".", 1) for name in names("claimed")]
    for worker in {worker for worker, _ in claims}.union(names("workers")):
        with (
            ignoring(grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.NOT_FOUND, grpc.StatusCode.ALREADY_EXISTS),
            contextlib.closing(Lock(channel, f"{queue}/workers/{worker}", wait_ms=0)),
        ):
            for job in (job for owner, job in claims if owner == worker):
                move(f"claimed/{worker}.{job}", f"ready/{job}")
            files.Remove(RemoveRequest(path=f"{queue}/workers/{worker}"))


for directory in ("ready", "claimed", "workers"):
    files.MakeDirectory(MakeDirectoryRequest(path=f"{queue}/{directory}", parents=True))
me: str = uuid.uuid4().hex
with contextlib.closing(Lock(channel, f"{queue}/workers/{me}")) as lock:
    while lock.is_valid():
        redeliver()
        for job in names("ready"):
            with ignoring(grpc.StatusCode.NOT_FOUND):  # Another worker has taken the job.
                move(f"ready/{job}", f"claimed/{me}.{job}")
                claimed: str = f"{queue}/claimed/{me}.{job}"
                content: bytes = b"".join(part.data for part in files.Read(ReadRequest(path=claimed)))
                subprocess.run(command, input=content, check=True)
                files.Remove(RemoveRequest(path=claimed))
            if not lock.is_valid():
                break
        time.sleep(1)
sys.exit("the lock was lost")
