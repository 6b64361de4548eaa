# SPDX-License-Identifier: Apache-2.0

"""server.py ADDRESS: serves shop.proto with grpcio alone. Prints "ready" when it listens."""

import os
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import grpc
from google.rpc import code_pb2, status_pb2
from grpc_reflection.v1alpha import reflection
from grpc_status import rpc_status

messages, services = grpc.protos_and_services("shop.proto")
Item = messages.Item


def report(line: str) -> None:
    """Prints a line with one write, so that threads do not mix their lines, and SIGKILL loses none."""
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


class Stock(services.StockServicer):
    def Get(self, request: Item, context: grpc.ServicerContext) -> Item:
        if request.id != 7:
            status = status_pb2.Status(code=code_pb2.NOT_FOUND, message="100 % sold out in Köln")
            status.details.add().Pack(request)
            context.abort_with_status(rpc_status.to_status(status))
        context.send_initial_metadata([(f"seen-{key}", value) for key, value in context.invocation_metadata()])
        context.set_trailing_metadata([("days-left", f"{context.time_remaining() / 86400:.0f}")])
        return Item(id=7, name="bolt")

    def List(self, request: Item, context: grpc.ServicerContext) -> Iterator[Item]:
        yield from (Item(id=number + 1) for number in range(request.id))
        if request.name:
            context.abort(grpc.StatusCode.OUT_OF_RANGE, request.name)

    def Add(self, requests: Iterator[Item], context: grpc.ServicerContext) -> Item:
        return Item(id=sum(item.id for item in requests))

    def Trade(self, requests: Iterator[Item], context: grpc.ServicerContext) -> Iterator[Item]:
        yield from requests

    def Order(self, request: Item, context: grpc.ServicerContext) -> Item:
        report(f"handled {request.name}")
        return request

    def Hold(self, request: Item, context: grpc.ServicerContext) -> Item:
        report(f"handled {request.name}")
        ended = threading.Event()
        if context.add_callback(ended.set):
            ended.wait()
        report(f"ended {request.name}")
        return request


server = grpc.server(ThreadPoolExecutor(16))
services.add_StockServicer_to_server(Stock(), server)
reflection.enable_server_reflection(["shop.Stock"], server)
server.add_insecure_port(sys.argv[1])
server.start()
report("ready")
server.wait_for_termination()
