# SPDX-License-Identifier: Apache-2.0
"""A plain gRPC server for `btrpc expose`."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
from grpc_reflection.v1alpha import reflection

shop, stubs = grpc.protos_and_services("shop.proto")


class Stock:
    def Get(self, item: Any, context: Any) -> Any:
        caller: str = dict(context.invocation_metadata())["blocktree-caller"]
        return shop.Item(id=item.id, note=f"reserved for {caller}")


server = grpc.server(ThreadPoolExecutor())
stubs.add_StockServicer_to_server(Stock(), server)
reflection.enable_server_reflection(["shop.Stock"], server)
server.add_insecure_port("unix:server.sock")
server.start()
print("listening", flush=True)
server.wait_for_termination()
