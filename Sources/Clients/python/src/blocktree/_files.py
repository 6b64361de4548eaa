# SPDX-License-Identifier: Apache-2.0
"""The contents of files as streams, which continue with another process after a failure."""

from __future__ import annotations

import io
from typing import Any

import grpc

from ._cluster import FILES, Patience
from ._connection import Connection, Method, Stream
from ._errors import Error, from_message, make_error
from ._router import Router
from ._source import Source, SourceReader
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import OperationId

READ = Method("unary_stream", FILES + "Read", fs.ReadRequest.SerializeToString, fs.ReadResponse.FromString)
SESSION = Method(
    "stream_stream",
    FILES + "Session",
    fs.FilesystemServiceSessionRequest.SerializeToString,
    fs.FilesystemServiceSessionResponse.FromString,
)

# Bytes in a message: this size gives the best throughput.
PIECE = 128 << 10
# Bytes in one atomic step of an append.
STEP = 1 << 20
# Bytes a second on the slowest supported link. gRPC shows no progress within a message, so it gets time for this rate.
RATE_MIN: int = 8 << 10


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

    return router.call(path, send, Patience(timeout, is_transfer=len(data) > PIECE), changes=True)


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
