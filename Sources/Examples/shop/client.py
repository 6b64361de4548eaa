# SPDX-License-Identifier: Apache-2.0
"""A plain gRPC client for `btrpc connect`."""

import grpc

shop, stubs = grpc.protos_and_services("shop.proto")
stock = stubs.StockStub(grpc.insecure_channel("unix:stock.sock"))
print(stock.Get(shop.Item(id=7), timeout=60).note)
