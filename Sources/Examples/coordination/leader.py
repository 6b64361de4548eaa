# SPDX-License-Identifier: Apache-2.0
"""python leader.py unix:SOCKET FILE: of all programs that run this, one at a time works as the leader."""

import contextlib
import sys
import threading
import time

import grpc
from blocktree.v1.lock_pb2 import HoldLockRequest
from blocktree.v1.lock_pb2_grpc import LockServiceStub


def now() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Lock:
    """Waits for a lock, and holds it until it is closed or lost."""

    def __init__(self, channel: grpc.Channel, path: str, wait_ms: int | None = None, shared: bool = False) -> None:
        self._start: float = now()
        self._call = LockServiceStub(channel).HoldLock(HoldLockRequest(path=path, wait_ms=wait_ms, shared=shared))
        grant = next(self._call)
        self.token: int = grant.token
        self._valid_until_ms: int = grant.valid_until_ms
        threading.Thread(target=self._read_renewals, daemon=True).start()

    def _read_renewals(self) -> None:
        with contextlib.suppress(grpc.RpcError):
            for renewal in self._call:
                self._valid_until_ms = renewal.valid_until_ms
        self._valid_until_ms = 0

    def is_valid(self) -> bool:
        # The clock decides, because a paused endpoint sends no warning.
        return now() < self._start + self._valid_until_ms / 1000

    def close(self) -> None:
        self._call.cancel()


def main(address: str, path: str) -> None:
    channel: grpc.Channel = grpc.insecure_channel(address)
    while True:
        try:
            with contextlib.closing(Lock(channel, path)) as lock:
                print("leading with token", lock.token, flush=True)
                while lock.is_valid():
                    time.sleep(0.1)  # Do a short step of the leader's work here.
                print("no longer leading", flush=True)
        except grpc.RpcError as error:
            print("retrying:", error.details(), file=sys.stderr)
            time.sleep(1)


if __name__ == "__main__":
    main(*sys.argv[1:])
