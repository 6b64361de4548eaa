# SPDX-License-Identifier: Apache-2.0
"""Runs a blocking function for asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Generic, TypeVar

Result = TypeVar("Result")

# Seconds for which a cancelled task waits for its cleanup. During an outage, the cleanup continues in the background.
CLEANUP_TIMEOUT: float = 2.0


class Job(Generic[Result]):
    """A function that runs in its own thread. Long waits would exhaust an executor, and block the program's exit."""

    def __init__(self, function: Callable[[], Result]) -> None:
        if sys.is_finalizing():
            raise RuntimeError("cannot start a thread, because Python is shutting down")  # It would hang before 3.12.
        self.future: Future[Result] = Future()
        # `asyncio.wrap_future` would leave a callback behind for each cancelled wait.
        self._waiters: set[Callable[[], object]] = set()
        threading.Thread(target=self._run, args=[function], name="blocktree-async", daemon=True).start()

    async def wait(self) -> None:
        """Waits until the function has ended. Cancelling the wait does not affect the function."""
        has_ended = asyncio.Event()
        wake = functools.partial(asyncio.get_running_loop().call_soon_threadsafe, has_ended.set)
        self._waiters.add(wake)
        try:
            if not self.future.done():
                await has_ended.wait()
        finally:
            self._waiters.discard(wake)

    async def result(self, on_cancel: Callable[[], object] = lambda: None) -> Result:
        """The function's result. A cancelled task calls `on_cancel`, and waits briefly for the function to end."""
        try:
            await self.wait()
        except asyncio.CancelledError:
            on_cancel()
            await self.settle()
            raise
        return self.future.result()

    async def settle(self) -> None:
        """Waits for the function's end, for at most CLEANUP_TIMEOUT."""
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(self.wait(), CLEANUP_TIMEOUT)

    def _run(self, function: Callable[[], Result]) -> None:
        try:
            self.future.set_result(function())
        except BaseException as error:
            self.future.set_exception(error)
        for wake in self._waiters.copy():
            with contextlib.suppress(RuntimeError):  # The event loop is closed.
                wake()
