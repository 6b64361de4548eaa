# SPDX-License-Identifier: Apache-2.0
"""The messages that a program has received, and not yet handled."""

from __future__ import annotations

import atexit
import contextlib
import queue
import threading
import time
from collections.abc import Callable

# The most calls that a program handles at a time.
CONCURRENCY: int = 16
WAITING_COUNT_MAX: int = 1024
# How long a message waits for room. This slows a fast sender down instead of failing it.
ROOM_TIMEOUT: float = 1.0
# How long a program that ends waits for one handler.
HANDLER_TIMEOUT: float = 10.0


class Workers:
    """Threads with a queue. Unlike a ThreadPoolExecutor, they take work after the main thread has ended."""

    def __init__(self, count: int, name: str) -> None:
        self._queue: queue.SimpleQueue[Callable[[], None] | threading.Event | None] = queue.SimpleQueue()
        self._room: threading.Semaphore = threading.Semaphore(WAITING_COUNT_MAX)
        self._done_count: int = 0
        self._threads: list[threading.Thread] = [
            threading.Thread(target=self._run, name=name, daemon=True) for _ in range(count)
        ]
        for thread in self._threads:
            thread.start()

    def add(self, work: Callable[[], None], timeout: float | None = None) -> bool:
        """Returns whether there was room in time."""
        if has_room := self._room.acquire(timeout=timeout):
            self._queue.put(work)
        return has_room

    @property
    def is_current(self) -> bool:
        return threading.current_thread() in self._threads

    def drain(self) -> None:
        """Waits for the queued work of a single thread, while that makes progress."""
        thread: threading.Thread = self._threads[0]
        reached: threading.Event = threading.Event()
        self._queue.put(reached)
        count, since = self._done_count, time.monotonic()
        while thread.is_alive() and not self.is_current and not reached.wait(0.05):
            if count != self._done_count:
                count, since = self._done_count, time.monotonic()
            elif time.monotonic() > since + HANDLER_TIMEOUT:
                return

    def close(self) -> None:
        for _ in self._threads:
            self._queue.put(None)
        for thread in self._threads:
            thread.join()

    def _run(self) -> None:
        while (work := self._queue.get()) is not None:
            if isinstance(work, threading.Event):
                work.set()
                continue
            with contextlib.suppress(BaseException):  # A handler's sys.exit must not end the thread.
                work()
            self._done_count += 1
            self._room.release()


class Mailbox:
    """Handles calls in parallel, and messages without a reply one after the other."""

    def __init__(self) -> None:
        self._calls: Workers = Workers(CONCURRENCY, "blocktree-service")
        self._messages: Workers = Workers(1, "blocktree-messages")
        self._is_refusing: bool = False
        self._is_closed: bool = False
        self._deferred: Callable[[], None] = lambda: None
        atexit.register(self.drain)

    def add_call(self, handle: Callable[[], None], time_left: float) -> None:
        # The process sends further calls when earlier ones have expired, even if their handlers still run.
        end: float = time.monotonic() + time_left
        self._calls.add(lambda: None if self._is_closed or time.monotonic() >= end else handle())

    def add_message(self, handle: Callable[[], None]) -> bool:
        """Returns whether there was room."""
        timeout = 0 if self._is_refusing else ROOM_TIMEOUT
        self._is_refusing = not self._messages.add(handle, timeout)
        return not self._is_refusing

    def drain(self) -> None:
        """Waits for the remaining messages, unless a handler hangs or is the caller."""
        self._messages.drain()

    def defer(self, action: Callable[[], None]) -> bool:
        """If the caller is the handler of a sent message, leaves an action to the end of `close`, and returns True."""
        if self._messages.is_current:
            self._deferred = action
        return self._messages.is_current

    def close(self) -> None:
        """Handles the remaining messages, because their senders were told that they have arrived."""
        self._is_closed = True
        self._messages.close()
        self._deferred()
        self._calls.close()
        atexit.unregister(self.drain)
