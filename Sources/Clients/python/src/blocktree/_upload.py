# SPDX-License-Identifier: Apache-2.0
"""Stores a whole file, and continues after its stored bytes when a call breaks."""

from __future__ import annotations

import contextlib
import queue
import threading
from collections.abc import Iterator
from typing import Any

import grpc

from ._cancellation import Cancellation
from ._cluster import FILES, Begun, Patience
from ._connection import Connection, Method, Stream
from ._errors import UNDONE, Error, Unavailable, make_error
from ._files import PIECE, OpenedFile
from ._router import Router
from ._source import Source, SourceReader, remaining_length
from ._window import SendWindow
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import OperationId

UPLOAD: Method = Method(
    "stream_stream", FILES + "Upload", fs.UploadRequest.SerializeToString, fs.UploadResponse.FromString
)
# On the wire, a single answer is a stream, too.
WRITE: Method = Method("stream_stream", FILES + "Write", fs.WriteRequest.SerializeToString, fs.WriteResponse.FromString)
CANCEL_UPLOAD: Method = Method(
    "unary_unary", FILES + "CancelUpload", fs.CancelUploadRequest.SerializeToString, fs.CancelUploadResponse.FromString
)

# Files of up to this size are sent again as a whole.
SMALL: int = 1 << 20
# How often an upload begins again because its pieces are gone.
RESTART_COUNT_MAX: int = 3
# Seconds for freeing the pieces: behind the data that is still in transit, and after no process has answered.
CANCEL_TIMEOUT: float = 10.0
OUTAGE_CANCEL_TIMEOUT: float = 1.0


def write_header(
    create: bool, mode: int | None, if_unchanged: fs.FileInfo | str | None, permanent: bool
) -> fs.WriteHeader:
    """The header for the options of `Domain.write`."""
    how = fs.WRITE_MODE_CREATE if create else fs.WRITE_MODE_REPLACE
    header = fs.WriteHeader(write_mode=how, exact_mode=mode, permanent=permanent)
    if if_unchanged is not None:
        header.write_mode = fs.WRITE_MODE_REPLACE_UNCHANGED
        if isinstance(if_unchanged, str):
            header.replaced_token = if_unchanged
        elif if_unchanged.HasField("file_id"):
            header.replaced_token = if_unchanged.content_token
            header.replaced.CopyFrom(fs.ReplacedFile(file_id=if_unchanged.file_id, version=if_unchanged.version))
        if create or not (header.replaced_token or header.HasField("replaced")):
            raise ValueError("if_unchanged needs the description or token of an existing file, and excludes create")
    return header


class SourceError(Exception):
    """Carries the failure of a source past the retries of calls."""

    def __init__(self, cause: BaseException) -> None:
        self.cause: BaseException = cause


class Upload:
    """Sends a file to one process after the other. The old content stays until `run` returns."""

    def __init__(
        self,
        router: Router,
        timeout: float,
        source: Source,
        header: fs.WriteHeader,
        cancellation: Cancellation | None = None,
    ) -> None:
        self._router: Router = router
        self._patience: Patience = Patience(timeout, is_transfer=True, cancellation=cancellation)
        self._reader: SourceReader = SourceReader(source, PIECE, can_change=not isinstance(source, OpenedFile))
        self._window: SendWindow = SendWindow(self._reader)
        length = remaining_length(source)
        self._is_small: bool = length is not None and length <= SMALL
        self._header: fs.WriteHeader = fs.WriteHeader(ends_explicitly=True, announced_byte_count=length)
        self._header.MergeFrom(header)
        self._token: bytes = b""
        self._stored: int = 0
        self._received: int = 0
        # The id with which the end of the file was sent.
        self._sent: OperationId | None = None
        self._restart_count: int = 0

    def run(self, path: str, begun: Begun | None = None) -> fs.FileInfo:
        if begun and begun.may_be_done:
            self._sent = begun.operation
        try:
            return self._router.call(path, self._attempt, self._patience, changes=True, begun=begun)
        except SourceError as error:
            self._free(CANCEL_TIMEOUT)
            if isinstance(error.cause, Error):
                error.cause.may_be_done = self._sent is not None
            raise error.cause from None
        except BaseException as error:
            self._free(OUTAGE_CANCEL_TIMEOUT if isinstance(error, Unavailable) else CANCEL_TIMEOUT)
            raise

    def _attempt(self, connection: Connection, path: str, operation: OperationId | None, left: float) -> fs.FileInfo:
        # Before the source is read: a stream cannot be read again for the next node.
        connection.require([path], left, self._patience.cancellation)
        connection.check(left, self._patience.cancellation)
        self._header.path = path
        try:
            return self._send(connection, operation)
        except Error as error:
            error._is_undone = operation is not self._sent
            self._window.must_verify |= self._stored > 0 or error.reason not in UNDONE
            raise

    def _send(self, connection: Connection, operation: OperationId | None) -> fs.FileInfo:
        if operation is None or self._is_small:
            return self._call(connection, WRITE, operation)
        while True:
            try:
                return self._call(connection, UPLOAD, operation)
            except Error as error:
                if error.reason != "UPLOAD_GONE" or self._restart_count == RESTART_COUNT_MAX:
                    raise
                self._restart_count += 1
                self._free(CANCEL_TIMEOUT)

    def _call(self, connection: Connection, method: Method, operation: OperationId | None) -> fs.FileInfo:
        parts = self._window.begin(self._stored, is_confirmed=method is UPLOAD)
        first: Any = fs.UploadRequest(resume_token=self._token) if method is UPLOAD else fs.WriteRequest()
        first.header.CopyFrom(fs.WriteHeader(operation=operation, is_first_attempt=operation is not self._sent))
        first.header.MergeFrom(self._header)
        begun: queue.SimpleQueue[Stream] = queue.SimpleQueue()
        answered: threading.Event = threading.Event()

        def requests(message: Any) -> Iterator[Any]:
            # After an interruption, the call may reach several members that refuse it. Send them no data.
            if method is UPLOAD and message.resume_token:
                yield message
                answered.wait()
                message = fs.UploadRequest()
            for data, total in parts:
                message.data = data
                if total is not None:
                    message.total_byte_count, self._sent = total, operation
                    yield message
                    return
                yield message
                message = type(message)()
            # The source has failed, or the attempt has ended. Only a complete file may end the stream normally.
            begun.get().cancel()

        stream = Stream(connection, method, requests(first))
        try:
            begun.put(stream)
            if self._patience.cancellation:
                self._patience.cancellation.on_cancel(stream.cancel)
            return self._receive(stream, answered)
        except Error:
            if self._window.failure is not None:
                raise SourceError(self._window.failure) from None
            raise
        finally:
            stream.cancel()
            self._window.stop()
            answered.set()

    def _receive(self, stream: Stream, answered: threading.Event) -> fs.FileInfo:
        info: fs.FileInfo | None = None
        for response in iter(stream.next, None):
            if response.HasField("info"):
                info = response.info
            elif isinstance(response, fs.UploadResponse):
                self._note(response)
                answered.set()
        if info is None:
            raise make_error("the node ended the upload without a result", grpc.StatusCode.INTERNAL)
        return info

    def _note(self, progress: fs.UploadResponse) -> None:
        former = (self._stored, self._received)
        if progress.resume_token and self._stored <= progress.stored_byte_count <= self._window.end:
            self._token, self._stored = progress.resume_token, progress.stored_byte_count
            self._window.confirm(self._stored)
        self._received = max(self._received, progress.received_byte_count)
        self._patience.has_progressed |= former != (self._stored, self._received)

    def _free(self, timeout: float) -> None:
        """Gives up the stored pieces. If no process can delete them now, they expire."""
        if not self._token:
            return
        token, self._token, self._stored, self._received = self._token, b"", 0, 0

        def send(connection: Connection, path: str, _: OperationId | None, left: float) -> None:
            connection.call(CANCEL_UPLOAD)(fs.CancelUploadRequest(path=path, resume_token=token), timeout=left)

        with contextlib.suppress(Error):
            self._router.call(self._header.path, send, timeout)
