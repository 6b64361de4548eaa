# SPDX-License-Identifier: Apache-2.0
"""Calls an exposed grpcio server with `btrpc rpc`. Needs `btrpc`, a profile, and an empty working directory."""

import json
import subprocess
from collections.abc import Iterator
from concurrent import futures
from pathlib import Path
from typing import Any

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.rpc import error_details_pb2, status_pb2
from grpc_reflection.v1alpha import reflection, reflection_pb2
from grpc_status import rpc_status
from grpc_tools import protoc

SCHEMA = {
    "item.proto": 'import "google/protobuf/any.proto"; message Item { int64 id = 1; google.protobuf.Any extra = 2; }',
    "note.proto": "message Note { string text = 1; }",
    "stock.proto": """import "item.proto"; service Stock {
        rpc Get(Item) returns (Item); rpc Count(Item) returns (stream Item);
        rpc Sum(stream Item) returns (Item); rpc Echo(stream Item) returns (stream Item); }""",
}
TARGET = ["--scope", "/", "--service", "stock"]
PATIENCE = 300


class Stock(grpc.GenericRpcHandler):
    """The metadata `reflection` selects the version of reflection that it knows."""

    def __init__(self) -> None:
        for name, text in SCHEMA.items():
            Path(name).write_text(f'syntax = "proto3"; package shop; {text}')
        includes = ["-I.", f"-I{Path(protoc.__file__).parent}/_proto", "--include_imports"]
        assert protoc.main(["", *includes, "-oshop.pb", *SCHEMA]) == 0
        pool = descriptor_pool.DescriptorPool()
        for file in descriptor_pb2.FileDescriptorSet.FromString(Path("shop.pb").read_bytes()).file:
            pool.Add(file)
        self.item: Any = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Item"))
        self.reflect: Any = reflection.ReflectionServicer(["shop.Stock"], pool).ServerReflectionInfo
        self.gets: list[int] = []

    def service(self, call: Any) -> Any:
        version = dict(call.invocation_metadata).get("reflection", "v1alpha")
        if call.method.startswith(f"/grpc.reflection.{version}."):
            method = self.reflect_without_imports if version == "v1" else self.reflect
            kind = reflection_pb2.ServerReflectionRequest
        elif call.method.startswith("/shop.Stock/"):
            method, kind = getattr(self, Path(call.method).name.lower()), self.item
        else:
            return None
        return grpc.stream_stream_rpc_method_handler(method, kind.FromString, lambda item: item.SerializeToString())

    def reflect_without_imports(self, requests: Any, context: Any) -> Iterator[Any]:
        for answer in self.reflect(requests, context):
            del answer.file_descriptor_response.file_descriptor_proto[1:]
            yield answer

    def get(self, items: Any, context: Any) -> Iterator[Any]:
        (item,) = items
        self.gets.append(item.id)
        if item.id == 1:
            status = status_pb2.Status(code=14, message="closed")
            status.details.add().Pack(error_details_pb2.RetryInfo(retry_delay={"seconds": 1}))
            context.abort_with_status(rpc_status.to_status(status))
        if item.id == 2:
            item.extra.type_url, item.extra.value = "x/shop.Note", b"\n\2hi"
        context.set_trailing_metadata([pair for pair in context.invocation_metadata() if pair[0].startswith("x-")])
        yield item

    def count(self, items: Any, _: Any) -> Iterator[Any]:
        return (self.item(id=number) for number in range(next(items).id))

    def sum(self, items: Any, _: Any) -> Iterator[Any]:
        yield self.item(id=sum(item.id for item in items))

    def echo(self, items: Any, _: Any) -> Iterator[Any]:
        return iter(lambda: next(items), self.item())


def rpc(*arguments: str, lines: str = "", status: int = 0) -> str:
    command = ["btrpc", "rpc", *TARGET, *arguments]
    end = subprocess.run(command, input=lines, text=True, capture_output=True, timeout=PATIENCE, check=False)
    assert end.returncode == status, end
    return end.stdout + end.stderr


def check_descriptors() -> None:
    assert "shop.Stock/Count (shop.Item) returns (stream shop.Item)\n" in rpc("--list")
    assert len(json.loads(rpc("--list", "--json", "-H", "reflection: none", "--descriptors", "shop.pb"))) == 4
    assert "message shop.Item {\n  int64 id = 1;\n" in rpc("--describe", "shop.Stock/Get", "-H", "reflection: v1")
    assert "has no reflection" in rpc("--list", "-H", "reflection: none", status=1)
    assert "not a descriptor set" in rpc("--list", "--descriptors", "stock.proto", status=1)
    assert "does not exist" in rpc("shop.Other/Get", status=1)


def check_unary_calls(stock: Stock) -> None:
    get, note = "shop.Stock/Get", '"extra":{"@type":"x/shop.Note","text":"hi"}}\n'
    failure = rpc(get, '{"id": 1}', status=1)
    assert failure.startswith("btrpc: shop.Stock/Get: UNAVAILABLE: closed; details: ")
    assert '"retryDelay":"1s"' in failure
    assert rpc(get, '{"id": 2}') == '{"id":"2",' + note
    assert rpc(get, "-", lines='{"id": 3,\n' + note) == '{"id":"3",' + note
    assert rpc(get, "-H", "X-A: b:c", "-H", "x-bin: AP8A", "--show-metadata") == "{}\nx-a: b:c\nx-bin: AP8A\n"
    assert '"id" must be an integer' in rpc(get, '{"id": true}', status=1)
    assert "reserved" in rpc(get, "-H", "blocktree-service: other", status=64)
    assert stock.gets == [1, 2, 3, 0]


def check_short_names(stock: Stock) -> None:
    stock.gets.clear()
    for name in ["Get", "Stock/Get", "shop.Stock.Get"]:
        assert rpc("-d", '{"id": 4}', name) == '{"id":"4"}\n'
    assert rpc("Get", "-H", "reflection: none", "--descriptors", "shop.pb") == "{}\n"
    assert "did you mean shop.Stock/Get?" in rpc("Gte", status=1)
    assert stock.gets == [4, 4, 4, 0]
    assert "message shop.Item {" in rpc("--describe", "Item")


def check_streams() -> None:
    assert rpc("shop.Stock/Count", '{"id": 2}') == '{}\n{"id":"1"}\n'
    assert rpc("shop.Stock/Sum", "-", lines='{"id": 9007199254740992}\n\n{"id": 1}') == '{"id":"9007199254740993"}\n'
    # The call is cancelled, so no sum arrives.
    assert rpc("shop.Stock/Sum", "-", lines='{"id": 1}\n{"di": 1}\n', status=1).startswith("btrpc: request 2: ")
    command = ["btrpc", "rpc", *TARGET, "shop.Stock/Echo", "-"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as echo:
        echo.stdin.write('{"id": 5}\n')
        assert echo.stdout.readline() == '{"id":"5"}\n'
        # The server ends the call while standard input is still open.
        echo.stdin.write("{}\n")
        assert echo.wait(PATIENCE) == 0


def main() -> None:
    assert rpc("--list", status=1).startswith("btrpc: no running server is exposed as stock in /;")
    stock = Stock()
    server = grpc.server(futures.ThreadPoolExecutor(4), [stock])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    with subprocess.Popen(["btrpc", "expose", *TARGET, f"127.0.0.1:{port}"], stdout=subprocess.PIPE) as expose:
        try:
            assert expose.stdout.readline().startswith(b"exposing")
            check_descriptors()
            check_unary_calls(stock)
            check_short_names(stock)
            check_streams()
        finally:
            expose.kill()
            server.stop(0)


if __name__ == "__main__":
    main()
