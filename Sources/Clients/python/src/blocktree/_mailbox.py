# SPDX-License-Identifier: Apache-2.0
"""The messages that a program has received, and not yet handled."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

# The most calls that a program handles at a time.
CONCURRENCY: int = 16
WAITING_COUNT_MAX: int = 1024
# How long a message waits for room. This slows a fast sender down instead of failing it.
ROOM_TIMEOUT: float = 1.0


class Mailbox:
    """Handles calls in parallel, and messages without a reply one after the other."""

    def __init__(self) -> None:
        self._calls: ThreadPoolExecutor = ThreadPoolExecutor(CONCURRENCY, "blocktree-service")
        self._messages: ThreadPoolExecutor = ThreadPoolExecutor(1, "blocktree-messages")
        # The process sends further calls when earlier ones have expired, even if their handlers still run.
        self._call_room: threading.Semaphore = threading.Semaphore(WAITING_COUNT_MAX)
        self._message_room: threading.Semaphore = threading.Semaphore(WAITING_COUNT_MAX)
        self._is_refusing: bool = False

    def add_call(self, handle: Callable[[], None]) -> None:
        self._call_room.acquire()
        self._calls.submit(handle).add_done_callback(lambda _: self._call_room.release())

    def add_message(self, handle: Callable[[], None], can_refuse: bool) -> bool:
        """Returns whether there was room. Waits without a limit if the process cannot pass a refusal on."""
        timeout = 0 if self._is_refusing else ROOM_TIMEOUT
        self._is_refusing = not self._message_room.acquire(timeout=timeout if can_refuse else None)
        if not self._is_refusing:
            self._messages.submit(handle).add_done_callback(lambda _: self._message_room.release())
        return not self._is_refusing

    def close(self) -> None:
        """Handles the remaining messages, because their senders were told that they have arrived."""
        self._calls.shutdown(cancel_futures=True)
        self._messages.shutdown()
