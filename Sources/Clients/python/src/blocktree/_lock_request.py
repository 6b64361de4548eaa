# SPDX-License-Identifier: Apache-2.0
"""Waits for a lock in asyncio, and leaves no lock behind when the task is cancelled."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import wait

from ._cancellation import Cancellation
from ._job import Job
from ._lock import Lock


class LockRequest:
    """A lock from `Domain.lock_async`, which one `async with` statement acquires and releases."""

    def __init__(self, acquire: Callable[[Cancellation], Lock]) -> None:
        self._acquire: Callable[[Cancellation], Lock] = acquire
        self._cancellation: Cancellation = Cancellation()
        self._is_used: bool = False
        self._lock: Lock | None = None

    async def __aenter__(self) -> Lock:
        if self._is_used:
            raise RuntimeError("this lock request was already used; call lock_async again")
        self._is_used = True
        job = Job(self._get)

        def clean_up() -> None:
            self.close()
            wait([job.future])

        try:
            await job.wait()
        except BaseException:
            # The lock may have been granted already, so only cancelling the call is not enough.
            await Job(clean_up).settle()
            raise
        return job.future.result()

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if self._lock:
            await self._lock.__aexit__(kind)

    def close(self) -> None:
        """Releases the lock, or makes the waiting `async with` raise an Error with the code CANCELLED. Thread-safe."""
        self._cancellation.cancel()
        if self._lock:
            self._lock.release()

    def _get(self) -> Lock:
        self._lock = self._acquire(self._cancellation)
        if self._cancellation.is_cancelled:
            self._lock.release()
            self._cancellation.check()
        return self._lock
