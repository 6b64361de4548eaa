# SPDX-License-Identifier: Apache-2.0
"""Brings gRPC into a state in which the program can fork, and keeps a child away from the calls of its parent."""

from __future__ import annotations

import ctypes
import importlib
import os
import threading
import time
import weakref
from collections.abc import Callable

# Unset, gRPC resets its core in a child. Turned on, it also pauses its threads by itself. Turned off, it does neither.
FORK_SUPPORT: str = os.environ.get("GRPC_ENABLE_FORK_SUPPORT", "").lower()
PAUSES_ITSELF: bool = FORK_SUPPORT in ("1", "true", "yes")
# How long a fork waits for a thread of gRPC to pause.
PAUSE_TIMEOUT: float = 5.0
# Time for other threads to finish their last step in gRPC, and for data in transit to arrive.
SETTLING_SECONDS: float = 0.02

#: Runs a function in the thread that waits for the events of a channel. Returns False if the channel is closed.
Interrupter = Callable[[Callable[[], None]], bool]


class ForkGuard:
    """Prepares each fork.

    gRPC resets its core in a child only if no thread was inside the core at the fork. Otherwise the child can crash,
    hang, or read from the parent's connections.
    """

    def __init__(self) -> None:
        #: Protects all state that threads share. A fork holds it, so a child inherits no half-made change.
        self.lock: threading.RLock = threading.RLock()
        #: The channel of each running call, by a token. Begin calls under the lock.
        self.running: dict[object, Interrupter] = {}
        #: Whether this is a child in which gRPC would hang, because its environment has turned the reset off.
        self.is_grpc_broken: bool = False
        self._tracked: weakref.WeakSet[object] = weakref.WeakSet()
        self._inherited: list[object] = []
        self._has_forked: threading.Event = threading.Event()
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(before=self._prepare, after_in_parent=self._resume, after_in_child=self._begin_child)

    def track(self, resource: object) -> None:
        """Registers a channel or call. A child never frees it: its finalizer would wait for the parent's threads."""
        with self.lock:
            self._tracked.add(resource)
            if PAUSES_ITSELF:
                # gRPC would cancel the channel's calls in the child, and hang there. It has no public way to opt out.
                importlib.import_module("grpc._cython.cygrpc").fork_unregister_channel(resource)

    def _prepare(self) -> None:
        self.lock.acquire()
        self._inherited = list(self._tracked)
        has_forked = self._has_forked = threading.Event()
        paused = threading.Semaphore(0)

        def pause() -> None:
            paused.release()
            has_forked.wait()

        for interrupt in set(self.running.copy().values()):
            if not PAUSES_ITSELF and interrupt(pause):
                paused.acquire(timeout=PAUSE_TIMEOUT)
        if self._inherited and threading.active_count() > 1:
            time.sleep(SETTLING_SECONDS)

    def _resume(self) -> None:
        self._has_forked.set()
        self._inherited = []
        self.lock.release()

    def _begin_child(self) -> None:
        if self._inherited:
            # A variable would not be enough, because Python clears variables at exit.
            ctypes.pythonapi.Py_IncRef(ctypes.py_object(self._inherited))
            self.is_grpc_broken = FORK_SUPPORT in ("0", "false", "no")
        self._tracked.clear()
        self.running.clear()
        self._inherited = []
        self.lock.release()


GUARD: ForkGuard = ForkGuard()
