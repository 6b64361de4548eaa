# SPDX-License-Identifier: Apache-2.0
"""Creates a held file, which exists only while it is locked, as soon as its name is free."""

from __future__ import annotations

import contextlib
import time
from typing import Any

import grpc

from ._cancellation import Cancellation
from ._errors import AlreadyExists, Locked, NotFound, PermissionDenied, make_error
from ._lock import LockLease
from ._router import Router
from ._upload import Upload
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import FileId

CONTENT_SIZE_MAX: int = 64 << 10
# Seconds to wait for a lock on a held file. A waiter's shared lock can delay the holder's own for a moment.
HELD_WAIT: float = 5.0
# Seconds between attempts while a file has no holder, or the caller may not read it.
POLL_PAUSE: float = 0.2


class HeldName:
    """A path for a held file. Only its holder and the cluster's leader remove such a file, never a waiter."""

    def __init__(
        self, router: Router, files: Any, path: str, timeout: float, cancellation: Cancellation | None
    ) -> None:
        self._router: Router = router
        self._files: Any = files
        self._path: str = path
        self._timeout: float = timeout
        self._cancellation: Cancellation = cancellation or Cancellation()

    def create(self, content: bytes, deadline: float) -> fs.FileInfo:
        """Creates the file, which the caller must lock at once. Waits for other holders until `deadline`."""
        if len(content) > CONTENT_SIZE_MAX:
            message: str = f"a held file can have at most {CONTENT_SIZE_MAX} bytes"
            raise make_error(message, grpc.StatusCode.INVALID_ARGUMENT, "TOO_LARGE")._about(self._path)
        header: fs.WriteHeader = fs.WriteHeader(write_mode=fs.WRITE_MODE_CREATE, is_held=True)
        awaited: FileId | None = None
        while True:
            try:
                return Upload(self._router, self._timeout, content, header, self._cancellation).run(self._path)
            except AlreadyExists:
                try:
                    present: fs.FileInfo = self._files.Stat(fs.StatRequest(path=self._path)).info
                except NotFound:
                    continue
                if not present.is_held:
                    raise
            if (left := deadline - time.monotonic()) <= 0:
                message = f"{present.owner} holds the name"
                metadata: dict[str, str] = {"owner": present.owner}
                raise make_error(message, grpc.StatusCode.FAILED_PRECONDITION, "LOCKED", metadata)._about(self._path)
            if awaited == present.file_id:
                self._cancellation.sleep(min(POLL_PAUSE, left))
            awaited = present.file_id
            self._wait_for_holder(awaited, min(deadline - time.monotonic(), HELD_WAIT))

    def _wait_for_holder(self, file_id: FileId, seconds: float) -> None:
        """A shared lock is granted when the holder's lock ends."""
        lease: LockLease = LockLease(self._router, self._path, True, self._cancellation, file_id)
        with contextlib.closing(lease), contextlib.suppress(Locked, NotFound, PermissionDenied):
            lease.acquire(seconds, self._timeout)
