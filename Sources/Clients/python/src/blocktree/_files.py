# SPDX-License-Identifier: Apache-2.0
"""The contents of files as streams, which continue with another process after a failure."""

from __future__ import annotations

import io
import os
import stat
import threading
from collections.abc import Iterator
from typing import Any

import grpc

from ._cluster import FILES
from ._connection import Connection, Method, Stream
from ._errors import Error, from_message, make_error
from ._router import Router
from ._source import Source, SourceReader, interrupted
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import OperationId

READ = Method("unary_stream", FILES + "Read", fs.ReadRequest.SerializeToString, fs.ReadResponse.FromString)
WRITE = Method("stream_unary", FILES + "Write", fs.WriteRequest.SerializeToString, fs.WriteResponse.FromString)
SESSION = Method(
    "stream_stream",
    FILES + "Session",
    fs.FilesystemServiceSessionRequest.SerializeToString,
    fs.FilesystemServiceSessionResponse.FromString,
)
STAT_FILESYSTEM = Method(
    "unary_unary",
    FILES + "StatFilesystem",
    fs.StatFilesystemRequest.SerializeToString,
    fs.StatFilesystemResponse.FromString,
)

# Bytes in a message: this size gives the best throughput.
PIECE = 128 << 10
# Bytes in one atomic step of an append.
STEP = 1 << 20
# Bytes a second on the slowest supported link. gRPC shows no progress within a message, so it gets time for this rate.
RATE_MIN: int = 8 << 10


def remaining_length(source: Any) -> int | None:
    """The number of bytes that a source will yield; None if only reading it can tell."""
    parts = source if isinstance(source, (list, tuple)) else [source]
    if all(isinstance(part, (bytes, bytearray, memoryview)) for part in parts):
        return sum(memoryview(part).nbytes for part in parts)
    if isinstance(source, io.BytesIO):
        return max(len(source.getvalue()) - source.tell(), 0)
    # Other objects with a descriptor, such as a GzipFile, do not yield the bytes of that file.
    if isinstance(getattr(source, "raw", source), io.FileIO):
        status = os.fstat(source.fileno())
        if stat.S_ISREG(status.st_mode) and source.seekable():
            return max(status.st_size - source.tell(), 0)
    return None


class SourceFailed(Exception):
    """The source of an upload could not be read. `Upload.failure` has the cause."""


class Upload:
    """A source of data for one or more attempts."""

    def __init__(self, source: Source) -> None:
        self.reader = SourceReader(source, PIECE)
        #: Whether any data was read.
        self.has_begun = False
        #: Whether the last attempt has read all data.
        self.has_ended = False
        #: The exception from reading the source, or the reason why it cannot be read again.
        self.failure: BaseException | None = None
        # gRPC reads in a separate thread, which may still be reading for an attempt that has failed.
        self._lock = threading.Lock()
        self._attempt: object = None

    def send(self, connection: Connection, header: fs.WriteHeader) -> fs.FileInfo:
        """Makes one attempt."""
        if not self.reader.is_repeatable and self._was_read():
            self.failure = interrupted("the source cannot be read again")
            raise SourceFailed
        attempt = self._attempt = threading.Event()
        calls: list[Any] = []

        def requests() -> Iterator[fs.WriteRequest]:
            pieces = None
            byte_count = 0
            message = fs.WriteRequest(header=header)
            while True:
                with self._lock:
                    if self._attempt is not attempt:
                        return
                    try:
                        self.has_begun = True
                        pieces = pieces or self.reader.pieces()
                        piece = next(pieces, None)
                        # Only the last piece is short, but the reader can still fail after it.
                        is_last = piece is None or len(piece) < PIECE and next(pieces, None) is None
                        self.has_ended = is_last
                    except BaseException as error:
                        # Ending the stream normally would store an incomplete file.
                        self.failure = error
                        attempt.wait()
                        calls[0].cancel()
                        return
                if piece is not None:
                    message.data = piece
                    byte_count += len(piece)
                if is_last:
                    message.total_byte_count = byte_count
                yield message
                if is_last:
                    return
                message = fs.WriteRequest()

        call = connection.begin(WRITE, requests())
        calls.append(call)
        attempt.set()
        try:
            return call.result().info
        except grpc.FutureCancelledError:
            if self.failure:
                raise SourceFailed from None
            raise
        finally:
            # Has an effect only if the program was interrupted.
            call.cancel()
            self._attempt = None

    def _was_read(self) -> bool:
        if self.has_begun:
            return True
        # The thread of an earlier attempt may not have started yet.
        with self._lock:
            return self.has_begun


def write(router: Router, timeout: float, path: str, source: Source, header: fs.WriteHeader) -> fs.FileInfo:
    """Writes a whole file. The old content stays until this returns."""
    upload = Upload(source)
    length = remaining_length(source)
    if not upload.reader.is_repeatable:
        path = settle(router, timeout, path)

    # The id with which the whole file was sent.
    sent: OperationId | None = None

    def send(connection: Connection, path: str, operation: OperationId | None, _: float) -> fs.FileInfo:
        nonlocal sent
        message = fs.WriteHeader(path=path, operation=operation, is_first_attempt=operation is not sent)
        message.MergeFrom(header)
        message.ends_explicitly = True
        if length is not None:
            message.announced_byte_count = length
        try:
            return upload.send(connection, message)
        finally:
            if upload.has_ended:
                sent = operation

    try:
        return router.call(path, send, timeout, changes=True, is_transfer=True)
    except SourceFailed:
        assert upload.failure
        if isinstance(upload.failure, Error):
            # The file is stored when the end of the stream has arrived.
            upload.failure.may_be_done = sent is not None
        raise upload.failure from None


def append(router: Router, timeout: float, path: str, source: Source, mode: int | None) -> fs.FileInfo:
    """Appends bytes to a file, in steps that are each applied only once."""
    info = None
    try:
        for piece in SourceReader(source, STEP).pieces():
            info = append_step(router, timeout, path, piece, mode)
    except Error as error:
        error.may_be_done |= info is not None  # The earlier steps stay.
        raise
    return info or append_step(router, timeout, path, b"", mode)


def append_step(router: Router, timeout: float, path: str, data: bytes, mode: int | None) -> fs.FileInfo:
    # Write accepts no operation id for an append by path, but a session does.
    def send(connection: Connection, path: str, operation: OperationId | None, left: float) -> fs.FileInfo:
        header = fs.WriteHeader(path=path, write_mode=fs.WRITE_MODE_APPEND, exact_mode=mode, operation=operation)
        step = fs.FilesystemOperation(id=1, write=fs.WriteRequest(header=header, data=data))
        request = fs.FilesystemServiceSessionRequest(operations=[step])
        response = next(connection.call(SESSION)(iter([request]), timeout=left + len(data) / RATE_MIN), None)
        if response is None:
            raise make_error("the process ended before it answered", grpc.StatusCode.UNAVAILABLE, "SHUTTING_DOWN")
        result = response.results[0]
        if result.HasField("failure"):
            raise from_message(result.failure)
        return result.info

    return router.call(path, send, timeout, changes=True, is_transfer=len(data) > PIECE)


def settle(router: Router, timeout: float, path: str) -> str:
    """Finds the processes that serve a path, before something is sent that cannot be sent twice.

    Returns where symbolic links lead.
    """
    found = path

    def send(connection: Connection, path: str, _: OperationId | None, left: float) -> None:
        nonlocal found
        found = path
        connection.call(STAT_FILESYSTEM)(fs.StatFilesystemRequest(path=path), timeout=left)

    try:
        router.call(path, send, timeout)
    except Error as error:
        # Any other answer means that these are the right processes.
        if error.code is grpc.StatusCode.UNAVAILABLE or error.reason == "REDIRECTED":
            raise
    return found


class Download(io.RawIOBase):
    """The content of one version of a file. Continues with another process after a failure."""

    def __init__(self, router: Router, timeout: float, path: str) -> None:
        self._router = router
        self._timeout = timeout
        self._path = path
        self._position = 0
        self._rest = memoryview(b"")
        #: The stream with the next bytes; None before the first read.
        self._call: Any = None
        self.info = fs.FileInfo()
        self._open()

    def _open(self) -> None:
        def send(connection: Connection, path: str, _: OperationId | None, left: float) -> tuple[Any, Any]:
            call = Stream(connection, READ, fs.ReadRequest(path=path, offset=self._position))
            return call, call.first(left)

        call, first = self._router.call(self._path, send, self._timeout)
        if first is None:
            raise self._truncated()
        if not self.info.HasField("file_id"):
            self.info = first.info
        elif (first.info.file_id, first.info.version) != (self.info.file_id, self.info.version):
            call.cancel()
            raise make_error(f"{self._path} changed while it was read", grpc.StatusCode.ABORTED, "CONFLICT")
        self._call = call
        self._rest = memoryview(first.data)

    def _fill(self) -> bool:
        """Waits for the next bytes. Returns whether there are any."""
        while not self._rest and self._position < self.info.size:
            if self._call is None:
                self._open()
                continue
            try:
                response = self._call.next()
                if response is None:
                    raise self._truncated()
                self._rest = memoryview(response.data)
            except Error as error:
                if error.code is not grpc.StatusCode.UNAVAILABLE:
                    raise error from None
                self._call = None
        return bool(self._rest)

    def _truncated(self) -> Error:
        return make_error(f"{self._path}: the process sent less than the file has", grpc.StatusCode.INTERNAL)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if not self._fill():
            return 0
        count = min(len(buffer), len(self._rest))
        buffer[:count] = self._rest[:count]
        self._rest = self._rest[count:]
        self._position += count
        return count

    def readall(self) -> bytes:
        parts = []
        while self._fill():
            parts.append(self._rest)
            self._position += len(self._rest)
            self._rest = memoryview(b"")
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
            self._position = position
            self._rest = memoryview(b"")
        return position

    def close(self) -> None:
        self._stop()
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
