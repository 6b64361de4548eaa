# SPDX-License-Identifier: Apache-2.0
"""Lets one thread interrupt the calls and retries of another."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable

from ._errors import cancelled


class Cancellation:
    """Ends an operation that makes one call at a time. It stays cancelled."""

    def __init__(self) -> None:
        self._event: threading.Event = threading.Event()
        self._cancel_call: Callable[[], object] = lambda: None
        # The process that owns the call. The child of a fork must not touch its parent's call.
        self._pid: int | None = None

    @property
    def is_cancelled(self) -> bool:
        return self._event.is_set()

    def cancel(self) -> None:
        self._event.set()
        if self._pid == os.getpid():
            self._cancel_call()

    def on_cancel(self, cancel_call: Callable[[], object]) -> None:
        """Registers the running call in place of the previous one. `cancel_call` may run more than once."""
        self._cancel_call, self._pid = cancel_call, os.getpid()
        if self.is_cancelled:
            cancel_call()

    def check(self) -> None:
        if self.is_cancelled:
            raise cancelled()

    def sleep(self, seconds: float) -> None:
        """Waits, and raises Error as soon as the operation is cancelled."""
        self._event.wait(seconds)
        self.check()
