# SPDX-License-Identifier: Apache-2.0
"""python fence.py unix:SOCKET DIRECTORY TEXT: writes DIRECTORY/state, unless a later program has taken the lock.

A holder writes into a directory of its own, and renames the file to its target. The next holder removes that directory.
"""

import contextlib
import sys
import uuid
from collections.abc import Iterator

import grpc
from blocktree.v1.filesystem_pb2 import ListRequest, MakeDirectoryRequest, RemoveRequest, RenameRequest, WriteRequest
from blocktree.v1.filesystem_pb2_grpc import FilesystemServiceStub
from leader import Lock, ignoring


class DeposedError(Exception):
    """A later program has taken the lock."""


class Fence:
    """Shuts out all earlier holders. Create it once for each grant of the lock, and only then read the state."""

    def __init__(self, channel: grpc.Channel, staging: str, token: int) -> None:
        self._files = FilesystemServiceStub(channel)
        self._directory: str = f"{staging}/{token}"
        self._files.MakeDirectory(MakeDirectoryRequest(path=self._directory, parents=True))
        tokens: list[int] = [int(name) for name in self._names(staging) if name.isdecimal()]
        if max(tokens) > token:
            raise DeposedError
        for earlier in tokens:
            if earlier < token:
                self._remove(f"{staging}/{earlier}")

    def replace(self, path: str, data: bytes) -> None:
        """Replaces a file with up to 1 MiB. Fails with NOT_FOUND once a later holder has created its fence."""
        staged: str = f"{self._directory}/{uuid.uuid4().hex}"
        self._files.Write(iter([WriteRequest(header={"path": staged, "write_mode": "WRITE_MODE_CREATE"}, data=data)]))
        request = RenameRequest(to=path)
        setattr(request, "from", staged)
        self._files.Rename(request)

    def _names(self, directory: str) -> Iterator[str]:
        request = ListRequest(path=directory)
        while True:
            page = self._files.List(request)
            yield from (entry.name for entry in page.entries)
            if not page.next_cursor:
                return
            request.cursor = page.next_cursor

    def _remove(self, directory: str) -> None:
        """Retries while the directory is not empty, because its holder may still be writing."""
        while True:
            try:
                for name in self._names(directory):
                    with ignoring(grpc.StatusCode.NOT_FOUND):
                        self._files.Remove(RemoveRequest(path=f"{directory}/{name}", permanent=True))
                self._files.Remove(RemoveRequest(path=directory, kind="REMOVE_KIND_DIRECTORY", permanent=True))
                return
            except grpc.RpcError as error:
                if error.code() == grpc.StatusCode.NOT_FOUND:
                    return
                if "NOT_EMPTY" not in str(error.trailing_metadata()):
                    raise


def main(address: str, directory: str, text: str) -> None:
    channel: grpc.Channel = grpc.insecure_channel(address)
    with contextlib.closing(Lock(channel, f"{directory}/lock")) as lock:
        Fence(channel, f"{directory}/staging", lock.token).replace(f"{directory}/state", text.encode())


if __name__ == "__main__":
    main(*sys.argv[1:])
