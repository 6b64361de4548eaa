# SPDX-License-Identifier: Apache-2.0
"""Brings gRPC into a state in which the program can fork, and keeps a child away from the calls of its parent."""

from __future__ import annotations

import ctypes
import os
import sys
import threading
import time
import weakref

# A thread that waits in gRPC's core returns for the GIL every 0.2 seconds, to check for signals.
PARKING_SECONDS: float = 0.25


class ForkGuard:
    """Prepares each fork.

    gRPC resets its core in a child only if no thread was inside the core at the fork. Otherwise the child can crash,
    hang, or read from the parent's connections.
    """

    def __init__(self) -> None:
        #: Protects all state that threads share. A fork holds it, so a child inherits no half-made change.
        self.lock: threading.RLock = threading.RLock()
        #: A token for each running call. Add tokens under the lock.
        self.running: set[object] = set()
        #: Whether this is a child in which gRPC would hang, because its environment has turned the reset off.
        self.is_grpc_broken: bool = False
        self._tracked: weakref.WeakSet[object] = weakref.WeakSet()
        self._inherited: list[object] = []
        self._switch_interval: float = sys.getswitchinterval()
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(before=self._prepare, after_in_parent=self._resume, after_in_child=self._begin_child)

    def track(self, resource: object) -> None:
        """Registers a channel or call. A child never frees it: its finalizer would wait for the parent's threads."""
        with self.lock:
            self._tracked.add(resource)

    def _prepare(self) -> None:
        self.lock.acquire()
        self._switch_interval = sys.getswitchinterval()
        if self._tracked:
            time.sleep(0.005)  # Lets short and cancelled calls end. No further call can begin.
        if self.running:
            self._park_threads()
        self._inherited = list(self._tracked)

    def _park_threads(self) -> None:
        """Keeps the GIL until the other threads have left gRPC's core to wait for it."""
        sys.setswitchinterval(2 * PARKING_SECONDS)
        time.sleep(0.01)  # Threads that already wait for the GIL still use the former interval.
        sleep_with_gil = ctypes.PyDLL(None).usleep
        end = time.monotonic() + PARKING_SECONDS
        while time.monotonic() < end:
            sleep_with_gil(10_000)

    def _resume(self) -> None:
        sys.setswitchinterval(self._switch_interval)
        self._inherited = []
        self.lock.release()

    def _begin_child(self) -> None:
        if self._inherited:
            # A variable would not be enough, because Python clears variables at exit.
            ctypes.pythonapi.Py_IncRef(ctypes.py_object(self._inherited))
            self.is_grpc_broken = os.environ.get("GRPC_ENABLE_FORK_SUPPORT", "").lower() in ("0", "false", "no")
        self._tracked.clear()
        self.running.clear()
        self._resume()


GUARD: ForkGuard = ForkGuard()
