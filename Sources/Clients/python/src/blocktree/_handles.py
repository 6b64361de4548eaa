# SPDX-License-Identifier: Apache-2.0
"""Keeps files open at their processes, so that readers can continue after a file was replaced or removed."""

from __future__ import annotations

import atexit
import contextlib
import os
import queue
import threading
import time
from typing import Any

from ._connection import Connection
from ._errors import Error
from ._fork import GUARD
from ._lock import ANSWER_TIMEOUT, RENEWAL_INTERVAL, Opening, ask
from ._router import Router
from .v1 import filesystem_pb2 as fs

# Leaves most of a principal's open files to its locks, mounts and other programs.
HANDLE_COUNT_MAX: int = 256


class Handles:
    """The handles of this program's readers. While there are any, a thread renews and closes them."""

    def __init__(self) -> None:
        self._reset()
        atexit.register(self._finish)
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        self._held: set[Opening] = set()
        self._released: queue.SimpleQueue[Opening] = queue.SimpleQueue()
        self._thread: threading.Thread | None = None

    def open(self, router: Router, timeout: float, path: str) -> tuple[Opening, fs.FileInfo] | None:
        """None if the caller must read without a handle, as an anonymous one must."""

        def send(connection: Connection, path: str, _: object, left: float) -> tuple[Opening, fs.FileInfo] | None:
            try:
                response: fs.OpenFileResponse = ask(connection, "OpenFile", fs.OpenFileRequest(path=path), left)
            except Error as error:
                if (
                    error._is_outdated
                    or error._is_foreign
                    or error.reason in ("", "NODE_REFUSED", "NOT_FOUND", "REDIRECTED")
                ):
                    raise
                return None
            return Opening(connection, response), response.info

        if len(self._held) >= HANDLE_COUNT_MAX or not (opened := router.call(path, send, timeout)):
            return None
        with GUARD.lock:
            self._held.add(opened[0])
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="blocktree-handles", daemon=True)
                self._thread.start()
        return opened

    def release(self, handle: Opening) -> None:
        """Takes no lock and makes no call, because a finalizer can run in any thread, even in those of gRPC."""
        if handle in self._held:
            self._released.put(handle)

    def _run(self) -> None:
        due: float = time.monotonic() + RENEWAL_INTERVAL
        while True:
            released: set[Opening] = set()
            with contextlib.suppress(queue.Empty):
                released.add(self._released.get(timeout=max(due - time.monotonic(), 0)))
                while True:
                    released.add(self._released.get_nowait())
            self._send("CloseFiles", released)
            with GUARD.lock:
                self._held -= released
                if not self._held:
                    self._thread = None
                    return
            if time.monotonic() >= due:
                self._send("KeepFiles", self._held.copy())
                due = time.monotonic() + RENEWAL_INTERVAL

    @staticmethod
    def _send(name: str, handles: set[Opening]) -> None:
        for connection in {handle.connection for handle in handles}:
            addresses: list[str] = [handle.address for handle in handles if handle.connection is connection]
            request: Any = getattr(fs, name + "Request")(open_files=addresses)
            with contextlib.suppress(Error):  # The leases expire, and readers continue without their handles.
                ask(connection, name, request, ANSWER_TIMEOUT)

    def _finish(self) -> None:
        """Ends the thread before Python freezes it, possibly with a lock."""
        for handle in self._held.copy():
            self.release(handle)
        if thread := self._thread:
            thread.join(ANSWER_TIMEOUT)


HANDLES: Handles = Handles()
