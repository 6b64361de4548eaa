# SPDX-License-Identifier: Apache-2.0
"""Reads the data of an upload, and tells its real end from a failure."""

from __future__ import annotations

import errno
import http.client
import io
import os
import stat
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


def is_buffer(source: Any) -> bool:
    """Whether a source is one block of memory. The items of an array can have other bytes than the array."""
    if hasattr(source, "read"):
        return False
    try:
        # An array of objects holds only their addresses.
        return memoryview(source).format != "O"
    except (TypeError, ValueError):
        return False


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


def file_status(source: Any) -> os.stat_result | None:
    """The status of a source that is a regular local file."""
    # Other objects with a descriptor, such as a GzipFile, do not yield the bytes of that file.
    if not isinstance(getattr(source, "raw", source), io.FileIO):
        return None
    status = os.fstat(source.fileno())
    return status if stat.S_ISREG(status.st_mode) else None


def change_stamp(source: Any) -> tuple[int, int, int] | None:
    """A value that changes with the content of a source; None if only reading can tell."""
    # On Windows, st_ctime is the time of creation.
    status = file_status(source) if os.name == "posix" else None
    return (status.st_size, status.st_mtime_ns, status.st_ctime_ns) if status else None


def remaining_length(source: Any) -> int | None:
    """The number of bytes that a source will yield; None if only reading it can tell."""
    parts = source if isinstance(source, (list, tuple)) else [source]
    if all(map(is_buffer, parts)):
        return sum(memoryview(part).nbytes for part in parts)
    if isinstance(source, io.BytesIO):
        return max(len(source.getvalue()) - source.tell(), 0)
    if (status := file_status(source)) and source.seekable():
        return max(status.st_size - int(source.tell()), 0)
    return None


def interrupted(why: str) -> Error:
    return make_error(f"the upload was interrupted, and {why}", grpc.StatusCode.ABORTED, "INTERRUPTED")


class SourceReader:
    """Reads a source in pieces. Each pass yields the same bytes, or fails."""

    def __init__(self, source: Source, piece_size: int, can_change: bool = True) -> None:
        self._source: Any = [as_bytes(source)] if isinstance(source, str) or is_buffer(source) else source
        self.piece_size: int = piece_size
        self._is_file: bool = hasattr(source, "read")
        self._start: int | None = self._position() if self._is_file else None
        #: Whether the source can be read again. Other iterables than sequences may wrap a generator.
        self.is_repeatable: bool = self._start is not None if self._is_file else isinstance(self._source, Sequence)
        self._compares: bool = self.is_repeatable and can_change and not isinstance(source, bytes)
        self._stamp: object = change_stamp(source)
        # The number of bytes in the longest pass, their checksum, and whether the source has ended there.
        self._length: int = 0
        self._checksum: int = 0
        self._has_ended: bool = False

    def _position(self) -> int | None:
        try:
            return int(self._source.tell()) if self._source.seekable() else None
        except (AttributeError, OSError):
            return None

    def pieces(self) -> Iterator[bytes]:
        """Reads from the beginning. Raises Error if the data differs from that of an earlier pass."""
        if self._start is not None:
            self._source.seek(self._start)
        parts = read_parts(self._source, self.piece_size) if self._is_file else self._source
        pieces = cut(parts, self.piece_size)
        yield from self._compared(pieces) if self._compares else pieces

    def verify(self) -> None:
        """Raises Error if a source that was read to its end has other content now."""
        if self._compares and (self._stamp is None or self._stamp != change_stamp(self._source)):
            for _ in self.pieces():
                pass

    def _compared(self, pieces: Iterator[bytes]) -> Iterator[bytes]:
        length = checksum = 0
        for whole in pieces:
            piece = whole[: self._length - length] if self._has_ended else whole
            length, checksum = length + len(piece), zlib.crc32(piece, checksum)
            if length > self._length:
                self._length, self._checksum, self._has_ended = length, checksum, len(piece) < self.piece_size
            elif not piece or (length == self._length and checksum != self._checksum):
                break
            yield piece
        if (length, checksum) != (self._length, self._checksum):
            raise interrupted("the source has changed since")
        self._has_ended = True
