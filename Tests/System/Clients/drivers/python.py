# SPDX-License-Identifier: Apache-2.0
"""The driver for the Python package. ../README.md describes its requests."""

import contextlib
import functools
import json
import multiprocessing
import os
import shutil
import sys
import threading
from collections.abc import Iterator
from typing import Any

import blocktree
import grpc
from google.protobuf.wrappers_pb2 import StringValue

KINDS = {"Unary": "unary_unary", "Collect": "stream_unary", "Expand": "unary_stream", "Chat": "stream_stream"}

domain: blocktree.Domain
last_info: Any = None
output_lock = threading.Lock()


@functools.cache
def channel(scope: str, service: str) -> grpc.Channel:
    return domain.channel(scope, service)


def write_own_path(path: str) -> None:
    domain.write(path, path.encode())


class Wrapped:
    """Wraps a generator as a progress bar does: it looks like a list, but yields its items only once."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces = pieces

    def __iter__(self) -> Iterator[bytes]:
        return (piece for piece in self._pieces)


class Request:
    """A running request. Each operation is a method."""

    def __init__(self, number: int) -> None:
        self._number = number
        self.resumed = threading.Semaphore(0)

    def perform(self, op: str, **fields: Any) -> None:
        try:
            self._print(value=getattr(self, op)(**fields))
        except BaseException as error:
            self._print(error=self.describe(error))

    def describe(self, error: BaseException) -> dict[str, Any]:
        reason, may_be_done = getattr(error, "reason", ""), getattr(error, "may_be_done", False)
        return {"reason": reason or "", "may_be_done": may_be_done, "text": repr(error)}

    def _print(self, **fields: Any) -> None:
        with output_lock:
            print(json.dumps({"id": self._number, **fields}), flush=True)

    def _pause(self) -> None:
        self._print(event="paused")
        self.resumed.acquire()

    def connect(self, profile: str, timeout: float, dns_server: str = "") -> None:
        global domain
        os.environ["BLOCKTREE_DNS_SERVERS"] = dns_server
        domain = blocktree.connect(profile, timeout=timeout)

    def stat(self, path: str) -> int:
        global last_info
        last_info = info = domain.stat(path)
        return info.size

    def mkdir(self, path: str) -> None:
        domain.make_directory(path)

    def remove(self, path: str, **options: Any) -> None:
        domain.remove(path, **options)

    def rename(self, path: str, to: str, **options: Any) -> None:
        domain.rename(path, to, **options)

    def write(self, path: str, text: str, if_unchanged: bool = False, **options: Any) -> None:
        if if_unchanged:
            options["if_unchanged"] = last_info
        domain.write(path, text.encode(), **options)

    def append(self, path: str, text: str) -> None:
        domain.append(path, text.encode())

    def upload(self, path: str, file: str) -> None:
        with open(file, "rb") as source:
            domain.write(path, source)

    def stream(self, path: str, file: str, at: int = 0, then: str = "") -> None:
        def pieces() -> Iterator[bytes]:
            with open(file, "rb") as source:
                if then:
                    yield source.read(at)
                    self._pause()
                    if then != "continue":
                        raise EOFError if then == "fail" else KeyboardInterrupt
                yield from iter(lambda: source.read(64 << 10), b"")

        domain.write(path, Wrapped(pieces()))

    def download(self, path: str, file: str) -> None:
        with domain.open(path) as source, open(file, "wb") as target:
            shutil.copyfileobj(source, target)

    def workers(self, paths: list[str]) -> None:
        with multiprocessing.get_context("fork").Pool(3) as pool:
            pool.map(write_own_path, paths, 1)

    def list(self, path: str) -> list[str]:
        return [entry.name for entry in domain.list(path)]

    def watch(self, path: str) -> None:
        for number, report in enumerate(domain.watch(path)):
            if number == 0:
                self._print(event="watching")
            for event in report.events:
                self._print(event="changed", value=event.path)

    def lock(self, path: str, shared: bool = False, wait: bool = False) -> None:
        with domain.lock(path, shared=shared, timeout=None if wait else 0) as lock:
            self._print(event="locked", value=lock.token)
            self._pause()

    def host(self, path: str, service: str) -> None:
        def handle(message: blocktree.Message) -> bytes:
            if message.data == b"refuse":
                raise blocktree.Refusal("as requested")
            if message.data == b"pause":
                self._pause()
            self._print(event="handled", value=message.data[:16].decode())
            return bytes((1 << 20) + 1) if message.data == b"large" else message.data

        domain.host(path, {service: handle})

    def call(self, path: str, service: str, text: str, nearest: bool = False) -> str:
        return domain.call(path, service, text.encode(), timeout=domain.timeout, nearest=nearest).decode()

    def send(self, path: str, service: str, text: str, nearest: bool = False) -> None:
        domain.send(path, service, text.encode(), nearest=nearest)

    def call_all(self, path: str, service: str, text: str) -> object:
        return describe(domain.call_all(path, service, text.encode()))

    def send_all(self, path: str, service: str, text: str) -> object:
        return describe(domain.send_all(path, service, text.encode()))

    def grpc(
        self, path: str, service: str, method: str, texts: Any, metadata: Any = (), deadline: int = 0, then: str = ""
    ) -> object:
        def requests() -> Iterator[StringValue]:
            yield from (StringValue(value=text) for text in texts)
            if then:
                self._pause()
            if then == "cancel":
                call.cancel()

        kind = KINDS[method]
        make = getattr(channel(path, service), kind)
        stub = make(f"/table.Echo/{method}", StringValue.SerializeToString, StringValue.FromString)
        begin = stub.future if kind.endswith("unary") else stub
        request = next(requests()) if kind.startswith("unary") else requests()
        call = begin(request, timeout=deadline or domain.timeout, metadata=dict(metadata).items())
        with contextlib.suppress(grpc.RpcError):
            for answer in [call.result()] if kind.endswith("unary") else call:
                self._print(event="answer", value=answer.value)
        return {
            "code": call.code().value[0],
            "message": call.details(),
            "reason": getattr(blocktree.error_info(call), "reason", ""),
            "header": dict(call.initial_metadata()).get("echo-header", ""),
            "trailer": dict(call.trailing_metadata()).get("echo-trailer", ""),
        }


def describe(results: list[blocktree.HostResult]) -> list[list[str]]:
    return [[host.process, host.error.reason if host.error else host.data.decode()] for host in results]


def main(kind: type[Request] = Request) -> None:
    requests: dict[int, Request] = {}
    # A forked worker closes sys.stdin, and would wait forever if this thread were reading from that object.
    with open(os.dup(sys.stdin.fileno())) as lines:
        for line in lines:
            fields = json.loads(line)
            number = fields.pop("id")
            if fields["op"] == "resume":
                requests[number].resumed.release()
            else:
                requests[number] = kind(number)
                threading.Thread(target=requests[number].perform, kwargs=fields, daemon=True).start()


if __name__ == "__main__":
    main()
