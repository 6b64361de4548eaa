# SPDX-License-Identifier: Apache-2.0
"""python counters.py unix:SOCKET: gives each caller a counter, and drops it when that caller is gone."""

import itertools
import queue
import secrets
import sys
import threading
import time
from collections.abc import Iterator

import grpc
from blocktree.v1.message_pb2 import AttachRequest, Message, Payload, Registration, Reply, WatchActorsRequest
from blocktree.v1.message_pb2_grpc import RelayServiceStub

COUNTERS_MAX: int = 100
relay: RelayServiceStub = RelayServiceStub(grpc.insecure_channel(sys.argv[1]))
counters: dict[str, Iterator[int]] = {}


def wait_until_gone(actor: str) -> str:
    deadline = time.monotonic() + 10
    while (left := deadline - time.monotonic()) > 0:
        try:
            if relay.WatchActors(WatchActorsRequest(actors=[actor], wait_ms=1000), timeout=left).ended:
                return "has ended"
            deadline = time.monotonic() + 10
        except grpc.RpcError:
            time.sleep(0.5)  # The actor may still be alive.
    return "is unreachable"


def drop_later(key: str, owner: str) -> None:
    reason = wait_until_gone(owner)
    del counters[key]
    print(f"dropped {key}: its owner {reason}", flush=True)


def answer(message: Message) -> Reply:
    """A call to the service creates a counter. A call to this program's address counts."""
    if message.service:
        if not message.origin.actor or len(counters) >= COUNTERS_MAX:
            return Reply(call=message.call, refusal="the caller is not an actor, or all counters are in use")
        key = secrets.token_hex(16)  # Random, so that other users cannot guess it.
        counters[key] = itertools.count(1)
        threading.Thread(target=drop_later, args=[key, message.origin.actor], daemon=True).start()
        return Reply(call=message.call, payload=Payload(data=f"{key} {me}".encode()))
    if counter := counters.get(message.payload.data.decode(errors="replace")):
        return Reply(call=message.call, payload=Payload(data=b"%d" % next(counter)))
    return Reply(call=message.call, refusal="the counter does not exist")


requests: queue.Queue[AttachRequest | None] = queue.Queue()
requests.put(AttachRequest(registration=Registration(services=["counters"])))
responses = relay.Attach(iter(requests.get, None))
me: str = next(responses).registered.actor
print("serving as", me, flush=True)
for response in responses:
    if response.message.call:
        requests.put(AttachRequest(reply=answer(response.message)))
