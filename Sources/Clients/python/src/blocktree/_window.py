# SPDX-License-Identifier: Apache-2.0
"""The bytes of an upload that were read from its source, and may be needed again."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Iterator

from ._source import SourceReader, interrupted

# Reading pauses while this many bytes are unconfirmed. A process can wait for 16 MiB before it confirms any.
WINDOW: int = 24 << 20


class SendWindow:
    """Gives each call the bytes from its position on.

    gRPC reads in a thread for each call. The thread of a failed call may still wait for the source, and its piece then
    goes to the next call.
    """

    def __init__(self, reader: SourceReader) -> None:
        #: The exception from reading the source, or the reason why it cannot be read again.
        self.failure: BaseException | None = None
        #: Whether to check at the end of the source that it has not changed.
        self.must_verify: bool = False
        #: The position after the last byte that was read.
        self.end: int = 0
        self._reader: SourceReader = reader
        self._unread: Iterator[bytes] = reader.pieces()
        self._reading: threading.Lock = threading.Lock()
        # Protects the fields below, and changes of `end`.
        self._changed: threading.Condition = threading.Condition()
        self._pieces: deque[bytes] = deque()
        self._start: int = 0
        self._confirmed: int = 0
        self._has_ended: bool = False
        self._call: object = None

    def begin(self, position: int, is_confirmed: bool) -> Iterator[tuple[bytes, int | None]]:
        """The parts for a call, from the confirmed position or from 0. The last one comes with the total size.

        They end early after `stop` or a `failure`. `is_confirmed` tells whether the call will `confirm` bytes.
        """
        self.stop()
        if position < self._start:
            self._rewind()
        self._confirmed, self._call = position, object()
        return self._parts(self._call, position, is_confirmed)

    def confirm(self, position: int) -> None:
        with self._changed:
            self._confirmed = position
            self._changed.notify_all()

    def stop(self) -> None:
        with self._changed:
            self._call = None
            self._changed.notify_all()

    def _rewind(self) -> None:
        if not self._reader.is_repeatable:
            self.failure = self.failure or interrupted("the source cannot be read again")
            return
        with self._reading, self._changed:
            self._unread = self._reader.pieces()
            self._pieces.clear()
            self._start = self.end = 0
            self._has_ended = self.must_verify = False

    def _parts(self, call: object, position: int, is_confirmed: bool) -> Iterator[tuple[bytes, int | None]]:
        size = self._reader.piece_size
        total = None
        while total is None:
            self._fill(call, position, is_confirmed)
            with self._changed:
                if self._call is not call or self.failure is not None:
                    return
                if not is_confirmed and position >= WINDOW:
                    self._confirmed = position
                while self._start + size <= min(position, self._confirmed):
                    self._start += len(self._pieces.popleft())
                index, offset = divmod(position - self._start, size)
                data = self._pieces[index][offset:] if position < self.end else b""
                position += len(data)
                if self._has_ended and position == self.end:
                    total = position
            yield data, total

    def _fill(self, call: object, position: int, is_confirmed: bool) -> None:
        """Reads the piece at a position, unless it is here already."""

        def is_needed() -> bool:
            return self._call is call and position == self.end and not self._has_ended and self.failure is None

        with self._changed:
            while is_needed() and is_confirmed and position >= self._confirmed + WINDOW:
                self._changed.wait()
            if not is_needed():
                return
        with self._reading:
            try:
                if is_needed():
                    self._read()
            except BaseException as error:
                self.failure = error

    def _read(self) -> None:
        piece = next(self._unread, b"")
        # Only the last piece is short, but the reader can still fail after it.
        is_last = len(piece) < self._reader.piece_size and next(self._unread, None) is None
        if is_last and self.must_verify:
            self._reader.verify()
        with self._changed:
            self._pieces.append(piece)
            self.end += len(piece)
            self._has_ended = is_last
