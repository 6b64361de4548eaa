# SPDX-License-Identifier: Apache-2.0
"""Reads the data of an upload, and tells its real end from a failure."""

from __future__ import annotations

import errno
import http.client
import zlib
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Protocol, TypeAlias

import grpc

from ._errors import Error, make_error


class Readable(Protocol):
    def read(self, size: int, /) -> bytes | None: ...


#: The data to write: bytes, a file that is open in binary mode, or an iterable of bytes.
Source: TypeAlias = bytes | bytearray | memoryview | Readable | Iterable[bytes]


def as_bytes(part: Any) -> memoryview:
    """A view of a buffer whose items are bytes."""
    if isinstance(part, str):
        raise TypeError("files hold bytes: encode the text")
    view = memoryview(part)
    return view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())


def cut(parts: Iterable[bytes], size: int) -> Iterator[bytes]:
    """Divides bytes into pieces of equal size, except for the last one."""
    buffer = bytearray()
    for part in parts:
        # Release the view before the next part: a generator may resize and yield the same bytearray.
        with as_bytes(part) as view:
            start = 0
            while start < len(view):
                end = start + size - len(buffer)
                if buffer or end > len(view):
                    buffer += view[start:end]
                    if len(buffer) == size:
                        yield bytes(buffer)
                        buffer.clear()
                else:
                    yield bytes(view[start:end])
                start = end
    if buffer:
        yield bytes(buffer)


def read_parts(file: Readable, size: int) -> Iterator[bytes]:
    while (part := file.read(size)) != b"":
        if part is None:
            raise BlockingIOError(errno.EAGAIN, "the source has no data yet; use a file in blocking mode")
        yield part
    # With a size, `read` of a response reports a broken connection as the end.
    if isinstance(file, http.client.HTTPResponse) and file.length:
        raise http.client.IncompleteRead(b"", file.length)


def interrupted(why: str) -> Error:
    return make_error(f"the upload was interrupted, and {why}", grpc.StatusCode.ABORTED, "INTERRUPTED")


class SourceReader:
    """Reads a source in pieces, once for each attempt."""

    def __init__(self, source: Source, piece_size: int) -> None:
        is_buffer = isinstance(source, (str, bytes, bytearray, memoryview))
        self._source: Any = [as_bytes(source)] if is_buffer else source
        self._can_change: bool = not isinstance(source, bytes)
        self._piece_size: int = piece_size
        self._is_file: bool = hasattr(source, "read")
        self._start: int | None = self._position() if self._is_file else None
        #: Whether the source can be read again. Other iterables than sequences may wrap a generator.
        self.is_repeatable: bool = self._start is not None if self._is_file else isinstance(self._source, Sequence)
        # The number of pieces in the longest attempt, and their checksum.
        self._piece_count: int = 0
        self._checksum: int = 0

    def _position(self) -> int | None:
        try:
            return int(self._source.tell()) if self._source.seekable() else None
        except (AttributeError, OSError):
            return None

    def pieces(self) -> Iterator[bytes]:
        """Reads from the beginning. Raises Error if the data differs from that of an earlier attempt."""
        if self._start is not None:
            self._source.seek(self._start)
        parts = read_parts(self._source, self._piece_size) if self._is_file else self._source
        pieces = cut(parts, self._piece_size)
        return self._compared(pieces) if self.is_repeatable and self._can_change else pieces

    def _compared(self, pieces: Iterator[bytes]) -> Iterator[bytes]:
        count = checksum = 0
        for count, piece in enumerate(pieces, 1):
            checksum = zlib.crc32(piece, checksum)
            if count > self._piece_count:
                self._piece_count, self._checksum = count, checksum
            elif count == self._piece_count and checksum != self._checksum:
                break
            yield piece
        if (count, checksum) != (self._piece_count, self._checksum):
            raise interrupted("the source has changed since")
