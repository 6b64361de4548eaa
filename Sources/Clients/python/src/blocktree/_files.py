# SPDX-License-Identifier: Apache-2.0
"""The contents of files as streams, which continue with another process after a failure."""

from __future__ import annotations

import contextlib
import hashlib
import io
from typing import Any

import grpc

from ._cancellation import Cancellation
from ._cluster import FILES, Patience
from ._connection import Connection, Method
from ._errors import Error, make_error
from ._ranges import RangeSource
from ._router import Router
from ._source import Source, SourceReader
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import OperationId

APPEND: Method = Method("stream_unary", FILES + "Write", fs.WriteRequest.SerializeToString, fs.WriteResponse.FromString)

# Bytes in a message: this size gives the best throughput.
PIECE = 128 << 10
# Bytes that an open file buffers.
BUFFER: int = 4096
# After this many consecutive bytes, a download requests the rest of the file.
RUN_MAX: int = 8 << 20
FILE_SIZE_MAX: int = 1 << 50
# Bytes in one atomic step of an append.
STEP = 1 << 20
# Bytes a second on the slowest supported link. gRPC shows no progress within a message, so it gets time for this rate.
RATE_MIN: int = 8 << 10


def append(
    router: Router,
    timeout: float,
    path: str,
    source: Source,
    mode: int | None,
    cancellation: Cancellation | None = None,
) -> fs.FileInfo:
    """Appends bytes to a file, in steps that are each applied only once."""
    info = None
    try:
        for piece in SourceReader(source, STEP).pieces():
            info = append_step(router, timeout, path, piece, mode, cancellation)
    except Error as error:
        error.may_be_done |= info is not None  # The earlier steps stay.
        raise
    return info or append_step(router, timeout, path, b"", mode, cancellation)


def append_step(
    router: Router, timeout: float, path: str, data: bytes, mode: int | None, cancellation: Cancellation | None
) -> fs.FileInfo:
    def send(connection: Connection, path: str, operation: OperationId | None, left: float) -> fs.FileInfo:
        header = fs.WriteHeader(path=path, write_mode=fs.WRITE_MODE_APPEND, exact_mode=mode, operation=operation)
        request: fs.WriteRequest = fs.WriteRequest(header=header, data=data, total_byte_count=len(data))
        return connection.call(APPEND)(iter([request]), timeout=left + len(data) / RATE_MIN).info

    patience = Patience(timeout, is_transfer=len(data) > PIECE, cancellation=cancellation)
    return router.call(path, send, patience, changes=True)


class SeenBytes:
    """A digest of the consecutive bytes that a reader has got."""

    def __init__(self) -> None:
        self.start: int = 0
        self.end: int = 0
        self.hash: Any = hashlib.sha256()

    def add(self, position: int, data: bytes) -> bool:
        """False if the bytes lie before the earlier ones, or leave a gap."""
        if not self.end:
            self.start = self.end = position
        if not self.start <= position <= self.end:
            return False
        self.hash.update(data[self.end - position :])
        self.end = max(self.end, position + len(data))
        return True


class Download(io.RawIOBase):
    """The content of one version of a file. Continues with another process after a failure.

    It requests the bytes that are read, or as many as were read since the last seek if those are more.
    An open file continues with a later version only if that has all bytes that were read so far.
    """

    def __init__(self, source: RangeSource, start: int, length: int, stays_open: bool) -> None:
        """Requests a first range, which can be empty. With `stays_open`, gets a handle instead if it can."""
        self._source: RangeSource = source
        self._path: str = source.path
        # None if no other version is acceptable.
        self._seen: SeenBytes | None = SeenBytes() if stays_open else None
        self._position = start
        self._run_start: int = start
        self._requested_end: int = start
        self._rest = memoryview(b"")
        #: The stream with the next bytes; None if they must be requested.
        self._call: Any = None
        self.info: fs.FileInfo = (source.hold() if stays_open else None) or fs.FileInfo()
        if not self.info.HasField("file_id"):
            self._request(length)

    def pin_version(self) -> None:
        self._seen = None

    def _begin(self, offset: int, length: int) -> tuple[Any, Any]:
        call, first = self._source.request(self.info, offset, length if offset + length < FILE_SIZE_MAX else 0)
        if first is None:
            raise self._truncated()
        return call, first

    def _request(self, length: int) -> None:
        # The length 0 would mean all bytes, so ask behind the end for none.
        call, first = self._begin(min(self._position, FILE_SIZE_MAX) if length else FILE_SIZE_MAX, length)
        if not self.info.HasField("file_id"):
            self.info = first.info
        elif first.info.content_token != self.info.content_token:
            # A reader may have computed a range from the size, so only a read of everything accepts another file.
            accepts: bool = self._is_same_file(first.info) or (self._position, length) == (0, FILE_SIZE_MAX)
            if not (accepts and self._seen and not self._seen.end):
                call.cancel()
                (call, first), length = self._catch_up(), FILE_SIZE_MAX
            self.info = first.info
        self._call, self._requested_end = call, min(self._position + length, self.info.size)
        self._receive(first.data)

    def _is_same_file(self, info: fs.FileInfo) -> bool:
        return (info.file_id, info.created_ns) == (self.info.file_id, self.info.created_ns)

    def _catch_up(self) -> tuple[Any, Any]:
        """Streams the rest of a changed file, after comparing the bytes that were read. Appends pass that check."""
        if (seen := self._seen) and 0 < seen.end == self._position:
            call, first = self._begin(seen.start, FILE_SIZE_MAX)
            response, left, again = first, seen.end - seen.start, hashlib.sha256()
            while response is not None and left > 0 and self._is_same_file(first.info):
                again.update(response.data[:left])
                if again.digest() == seen.hash.digest():
                    return call, fs.ReadResponse(info=first.info, data=response.data[left:])
                left -= len(response.data)
                response = call.next()
            call.cancel()
        raise make_error(f"{self._path} changed while it was read", grpc.StatusCode.ABORTED, "CONFLICT")

    def _receive(self, data: bytes) -> None:
        self._rest = memoryview(data)
        # A stream that reaches the end needs no further request, so spare it the digest.
        if data and self._seen and (self._requested_end == self.info.size or not self._seen.add(self._position, data)):
            self.pin_version()
        if self._position + len(data) >= self._requested_end:
            # Wait for the end: a process closes a connection that cancels too many calls.
            call, self._call = self._call, None
            with contextlib.suppress(Error):
                call.next()

    def _fill(self, length: int) -> bool:
        """Waits for the next bytes, and requests `length` if none are under way. Returns whether there are any."""
        while not self._rest and self._position < self.info.size:
            if self._call is None:
                self._request(length)
                continue
            try:
                response = self._call.next()
                if response is None:
                    raise self._truncated()
                self._receive(response.data)
            except Error as error:
                if error.code is not grpc.StatusCode.UNAVAILABLE and error.reason != "NO_SUCH_ACTOR":
                    raise error from None
                self._call = None
        return bool(self._rest)

    def _truncated(self) -> Error:
        return make_error(f"{self._path}: the node sent less than the file has", grpc.StatusCode.INTERNAL)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        run: int = self._position - self._run_start
        # BufferedReader reads the last part of a range separately. That must not cause another request.
        if not self._fill(max(len(buffer) + BUFFER, run) if run < RUN_MAX else FILE_SIZE_MAX):
            return 0
        count = min(len(buffer), len(self._rest))
        buffer[:count] = self._rest[:count]
        self._rest = self._rest[count:]
        self._position += count
        return count

    def readall(self) -> bytes:
        return self.read_to(FILE_SIZE_MAX)

    def read_to(self, end: int) -> bytes:
        """Reads up to a position, and requests no further bytes."""
        parts = []
        while (left := end - self._position) > 0 and self._fill(left):
            parts.append(self._rest[:left])
            self._position += len(parts[-1])
            self._rest = self._rest[left:]
        return b"".join(parts)

    def seekable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._position

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        position = offset + {io.SEEK_SET: 0, io.SEEK_CUR: self._position, io.SEEK_END: self.info.size}[whence]
        if position < 0:
            raise ValueError(f"negative seek position {position}")
        if position != self._position:
            self._stop()
            self._position = self._run_start = position
            self._rest = memoryview(b"")
        return position

    def close(self) -> None:
        self._stop()
        self._source.release()
        super().close()

    def _stop(self) -> None:
        if self._call is not None:
            self._call.cancel()
            self._call = None


class OpenedFile(io.BufferedReader):
    """A file of the domain, opened for reading."""

    raw: Download

    @property
    def info(self) -> fs.FileInfo:
        """The description of the version that is read."""
        return self.raw.info
