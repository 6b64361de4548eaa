# SPDX-License-Identifier: Apache-2.0
"""Requests ranges of one file, even after it has lost its path."""

from __future__ import annotations

from typing import Any

from ._cluster import FILES
from ._connection import Connection, Method, Stream
from ._errors import Error, is_transient
from ._handles import HANDLES
from ._lock import Opening
from ._router import Router
from ._stubs import process_of
from .v1 import filesystem_pb2 as fs

READ: Method = Method("unary_stream", FILES + "Read", fs.ReadRequest.SerializeToString, fs.ReadResponse.FromString)


class HandleLost(Exception):
    """Ends the router's retries: no other process has the handle."""


class RangeSource:
    """Finds a file by its handle, else by its id, else by its path. The caller must check which content it gets."""

    def __init__(self, router: Router, timeout: float, path: str) -> None:
        self.path: str = path
        self._router: Router = router
        self._timeout: float = timeout
        self._handle: Opening | None = None

    def hold(self) -> fs.FileInfo | None:
        """Keeps the file open until `release`. None if that is not possible."""
        self._handle, info = HANDLES.open(self._router, self._timeout, self.path) or (None, None)
        return info

    def release(self) -> None:
        if self._handle:
            HANDLES.release(self._handle)
            self._handle = None

    def request(self, file: fs.FileInfo, offset: int, length: int) -> tuple[Stream, Any]:
        """The stream and its first message. `file` is empty before the first answer."""
        if self._handle:
            try:
                return self._call("", fs.ReadRequest(open_file=self._handle.address, offset=offset, length=length))
            except HandleLost:
                self.release()
        if file.HasField("file_id"):
            known: fs.KnownFile = fs.KnownFile(file_id=file.file_id)
            try:
                return self._call(self.path, fs.ReadRequest(known=known, offset=offset, length=length))
            except Error as error:
                if is_transient(error):
                    raise
        return self._call(self.path, fs.ReadRequest(offset=offset, length=length))

    def _call(self, path: str, request: fs.ReadRequest) -> tuple[Stream, Any]:
        def send(connection: Connection, path: str, _: object, left: float) -> tuple[Stream, Any]:
            request.path = path
            try:
                call: Stream = Stream(connection, READ, request)
                return call, call.next_within(left)
            except Error:
                if request.open_file:
                    raise HandleLost from None
                raise

        return self._router.call(path, send, self._timeout, process=process_of(request))
