# SPDX-License-Identifier: Apache-2.0
"""python count.py unix:SOCKET SCOPE: gets a counter from counters.py, and counts each line of input."""

import queue
import sys

import grpc
from blocktree.v1.message_pb2 import AttachRequest, CallRequest, Origin, Payload, Registration
from blocktree.v1.message_pb2_grpc import RelayServiceStub

address, scope = sys.argv[1:]
relay: RelayServiceStub = RelayServiceStub(grpc.insecure_channel(address))

# This program is an actor for as long as the stream is open. Without services, it needs no permission.
requests: queue.Queue[AttachRequest | None] = queue.Queue()
requests.put(AttachRequest(registration=Registration()))
stream = relay.Attach(iter(requests.get, None))
me: str = next(stream).registered.actor

created = relay.Call(CallRequest(scope=scope, service="counters", origin=Origin(actor=me)))
key, host = created.payload.data.split(b" ", 1)
print(f"{me} owns {key.decode()}", flush=True)
for _ in sys.stdin:
    print(relay.Call(CallRequest(actor=host.decode(), payload=Payload(data=key))).payload.data.decode(), flush=True)
stream.cancel()
