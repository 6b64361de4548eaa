# SPDX-License-Identifier: Apache-2.0
"""Runs functions after timeouts. Starting a thread for each timeout would cost a fifth of a small read."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable

# Seconds after which an unused thread ends, because calls are faster without other threads.
IDLE_SECONDS: float = 1.0


class Timer:
    """All timeouts of one connection share its thread, so their functions must not block."""

    def __init__(self) -> None:
        self._changed: threading.Condition = threading.Condition()
        self._ends: dict[Callable[[], object], float] = {}
        # When the thread wakes up next; None while no thread runs.
        self._wakeup: float | None = None

    def start(self, seconds: float, function: Callable[[], object]) -> None:
        end: float = time.monotonic() + seconds
        with self._changed:
            if self._wakeup is None:
                threading.Thread(target=self._run, name="blocktree-timer", daemon=True).start()
                self._wakeup = -math.inf
            elif end < self._wakeup:
                self._changed.notify()
            self._ends[function] = end

    def stop(self, function: Callable[[], object]) -> bool:
        """Returns False if it is too late: the function has run, or is about to."""
        with self._changed:
            return self._ends.pop(function, None) is not None

    def _run(self) -> None:
        while function := self._next_due():
            function()

    def _next_due(self) -> Callable[[], object] | None:
        with self._changed:
            while self._ends:
                now: float = time.monotonic()
                end: float = min(self._ends.values())
                if end <= now:
                    function: Callable[[], object] = min(self._ends, key=self._ends.__getitem__)
                    del self._ends[function]
                    return function
                self._wakeup = min(end, now + IDLE_SECONDS)
                self._changed.wait(self._wakeup - now)
            self._wakeup = None
            return None
