# SPDX-License-Identifier: Apache-2.0
"""The driver for generated stubs at `btrpc connect`. ../README.md describes its requests.

Only `host` uses the Python package, because the scenarios for messages need a host.
"""

import math
import os
import subprocess
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import blocktree
import grpc
import python as library
from blocktree.v1 import filesystem_pb2 as fs
from blocktree.v1 import filesystem_pb2_grpc, message_pb2, message_pb2_grpc

files: Any = None
relay: Any = None
timeout_ms = 0
last_info: Any = None


class CallError(Exception):
    def __init__(self, error: Any) -> None:
        super().__init__(error.code(), error.details())
        self.reason = getattr(blocktree.error_info(error), "reason", "")
        self.may_be_done = "blocktree-may-be-done" in dict(error.trailing_metadata() or ())


def messages(header: fs.WriteHeader, pieces: Iterable[bytes]) -> Iterator[fs.WriteRequest]:
    yield fs.WriteRequest(header=header)
    byte_count = 0
    for piece in pieces:
        byte_count += len(piece)
        yield fs.WriteRequest(data=piece)
    yield fs.WriteRequest(total_byte_count=byte_count)


def replacing(path: str, permanent: bool = False) -> fs.WriteHeader:
    return fs.WriteHeader(path=path, permanent=permanent)


class Request(library.Request):
    def describe(self, error: BaseException) -> dict[str, Any]:
        return super().describe(CallError(error) if isinstance(error, grpc.RpcError) else error)

    def connect(self, profile: str, timeout: int, dns_server: str = "") -> None:
        global files, relay, timeout_ms
        super().connect(profile, timeout, dns_server)
        address = f"unix:{os.path.dirname(profile)}/{os.getpid()}.sock"
        command = ["btrpc", "--profile", profile, "--timeout", str(timeout), "connect", address]
        endpoint: Any = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        endpoint.stdout.readline()
        channel = grpc.insecure_channel(address)
        files, relay = filesystem_pb2_grpc.FilesystemServiceStub(channel), message_pb2_grpc.RelayServiceStub(channel)
        timeout_ms = math.ceil(timeout * 1000)

    def stat(self, path: str) -> int:
        global last_info
        last_info = info = files.Stat(fs.StatRequest(path=path, follow=True)).info
        return info.size

    def mkdir(self, path: str) -> None:
        files.MakeDirectory(fs.MakeDirectoryRequest(path=path))

    def remove(self, path: str, permanent: bool = False) -> None:
        files.Remove(fs.RemoveRequest(path=path, kind=fs.REMOVE_KIND_ANY, permanent=permanent))

    def rename(self, path: str, to: str, permanent: bool = False) -> None:
        files.Rename(fs.RenameRequest(**{"from": path}, to=to, permanent=permanent))

    def write(self, path: str, text: str, if_unchanged: bool = False, permanent: bool = False) -> None:
        header = replacing(path, permanent)
        if if_unchanged:
            header.write_mode, header.replaced_token = fs.WRITE_MODE_REPLACE_UNCHANGED, last_info.content_token
        files.Write(messages(header, [text.encode()]))

    def append(self, path: str, text: str) -> None:
        files.Write(messages(fs.WriteHeader(path=path, write_mode=fs.WRITE_MODE_APPEND), [text.encode()]))

    def upload(self, path: str, file: str) -> None:
        self.stream(path, file)

    def stream(self, path: str, file: str, at: int = 0, then: str = "") -> None:
        def pieces() -> Iterator[bytes]:
            with open(file, "rb") as source:
                if then:
                    yield from iter(lambda: source.read(min(64 << 10, at - source.tell())), b"")
                    self._pause()
                    if then == "fail":
                        raise EOFError
                    if then == "cancel":
                        call.cancel()
                        return
                yield from iter(lambda: source.read(64 << 10), b"")

        call = files.Write.future(messages(replacing(path), pieces()))
        call.result()

    def download(self, path: str, file: str) -> None:
        with open(file, "wb") as target:
            for part in files.Read(fs.ReadRequest(path=path)):
                target.write(part.data)

    def workers(self, paths: list[str]) -> None:
        with ThreadPoolExecutor(3) as pool:
            tuple(pool.map(self.write, paths, paths))

    def list(self, path: str) -> list[str]:
        pages = [files.List(fs.ListRequest(path=path))]
        while cursor := pages[-1].next_cursor:
            pages.append(files.List(fs.ListRequest(path=path, cursor=cursor)))
        return [entry.name for page in pages for entry in page.entries]

    def watch(self, path: str) -> None:
        for number, report in enumerate(files.Watch(fs.WatchRequest(path=path))):
            if number == 0:
                self._print(event="watching")
            for event in report.events:
                self._print(event="changed", value=event.path)

    def lock(self, path: str, shared: bool = False, wait: bool = False) -> None:
        handle = files.OpenFile(fs.OpenFileRequest(path=path, writes=not shared)).open_file
        try:
            kind = "LOCK_KIND_SHARED" if shared else "LOCK_KIND_EXCLUSIVE"
            lock = files.LockFile(fs.LockFileRequest(open_file=handle, kind=kind, wait_ms=10_000 if wait else 0))
            self._print(event="locked", value=lock.token)
            self._pause()
        finally:
            files.CloseFiles(fs.CloseFilesRequest(open_files=[handle]))

    def call(self, path: str, service: str, text: str) -> str:
        payload = message_pb2.Payload(data=text.encode())
        request = message_pb2.CallRequest(scope=path, service=service, payload=payload, timeout_ms=timeout_ms)
        return relay.Call(request).payload.data.decode()

    def send(self, path: str, service: str, text: str) -> None:
        payload = message_pb2.Payload(data=text.encode())
        relay.Send(message_pb2.SendRequest(scope=path, service=service, payload=payload))


if __name__ == "__main__":
    library.main(Request)
