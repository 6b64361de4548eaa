# SPDX-License-Identifier: Apache-2.0
"""Files that are open for writing. They store all of their content, or none."""

from __future__ import annotations

import asyncio
import contextlib
import io
import logging
import os
import sys
import tempfile
import threading
from collections.abc import Callable
from typing import Any, BinaryIO

import grpc

from ._cancellation import Cancellation
from ._errors import make_error
from ._job import Job
from ._source import as_bytes
from ._unwinding import cause_of_exit, is_cleanup_for, is_error
from .v1 import filesystem_pb2 as fs


class PendingFile(io.BufferedIOBase):
    """Collects data in a temporary file, and stores it in the domain when it is closed.

    An error, garbage collection or `discard` leaves the file in the domain as it was. Threads can share the file.
    """

    mode: str = "wb"
    #: The description of the stored file; None until it is stored.
    info: fs.FileInfo | None = None
    #: Whether `close` stores the content. Otherwise only `commit` does.
    autocommit: bool = True
    _is_pending: bool = False

    def __init__(
        self,
        path: str,
        store: Callable[[BinaryIO], fs.FileInfo | None],
        offset: int = 0,
        cancellation: Cancellation | None = None,
    ) -> None:
        """`offset` is the position of the first byte, for a file that is appended to. `cancellation` ends `store`."""
        self.path: str = path
        self._store: Callable[[BinaryIO], fs.FileInfo | None] = store
        self._cancellation: Cancellation = cancellation or Cancellation()
        # A write, a seek or a second upload would move the position from which an upload reads.
        self._mutex: threading.RLock = threading.RLock()
        self._offset: int = offset
        self._pid: int = os.getpid()
        self._earlier_exception: BaseException | None = sys.exc_info()[1]
        self._failure: OSError | None = None
        # Unbuffered, because the child of a fork would flush its copy of a buffer into the shared file.
        self._content: io.FileIO = tempfile.TemporaryFile(buffering=0)  # noqa: SIM115
        self._is_pending = True

    def writable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        with self._exclusive():
            self._check_open()
            view = rest = as_bytes(data)
            try:
                while rest:
                    rest = rest[self._content.write(rest) :]
            except OSError as error:
                self._failure = error
                raise
            return len(view)

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        with self._exclusive():
            self._check_open()
            return self._offset + self._content.seek(offset - self._offset if whence == io.SEEK_SET else offset, whence)

    def truncate(self, size: int | None = None) -> int:
        with self._exclusive():
            self._check_open()
            return self._offset + self._content.truncate(None if size is None else size - self._offset)

    def close(self) -> None:
        """Stores the content. If a new error is leaving a block, discards the content and raises that error again."""
        if self.closed:
            return
        exception = sys.exc_info()[1]
        if exception is None or exception is self._earlier_exception or not is_cleanup_for(exception):
            self.__exit__(None)
            self._warn_if_doubtful(exception)
            return
        self.__exit__(type(exception), exception)
        if is_error(exception):
            raise exception

    def commit(self) -> None:
        """Stores the content and closes the file, even while an exception is handled."""
        with self._exclusive():
            self._commit()

    def _commit(self) -> None:
        if self.info is not None:
            return
        if not self._is_pending:
            raise ValueError(f"the content for {self.path} was discarded")
        try:
            self._check_process()
            if self._failure:
                raise self._failure
            if sys.is_finalizing():
                # An upload needs threads, and would wait forever.
                raise RuntimeError(f"{self.path} was not stored, because Python is shutting down; close it earlier")
            self._content.seek(0)
            self.info = self._store(self._content)
        finally:
            self._drop_content()

    def discard(self) -> None:
        """Closes the file without storing the content. Interrupts an upload that another thread has begun."""
        if self._is_pending:
            self._cancellation.cancel()
        self._drop_content()

    def _drop_content(self) -> None:
        with self._exclusive():
            self._is_pending = False
            self._content.close()
            super().close()

    def __exit__(self, kind: type[BaseException] | None, exception: BaseException | None = None, *_: object) -> None:
        cause: BaseException | None = cause_of_exit(exception, self._earlier_exception)
        if kind is not None and (cause is None or is_error(cause) or self._pid != os.getpid()):
            self._abandon(f"{(kind if cause is None else type(cause)).__name__} interrupted its writer")
        elif self.autocommit and not self.closed:
            self.commit()
            self._warn_if_doubtful(exception and exception.__context__)
        else:
            super().close()

    async def __aenter__(self) -> PendingFile:
        return self.__enter__()

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        """Stores the content without blocking the event loop. Any exception discards it."""
        if kind is not None:
            self._abandon(f"{kind.__name__} interrupted its writer")
            return
        try:
            await asyncio.sleep(0)  # Delivers a pending cancellation before the upload begins.
        except BaseException as error:
            self._abandon(f"{type(error).__name__} interrupted its writer")
            raise
        await Job(lambda: self.__exit__(None)).result(on_cancel=self._cancellation.cancel)

    def __del__(self) -> None:
        self._dealloc_warn(self)

    def _dealloc_warn(self, _: object) -> None:
        """Discards an abandoned file. The wrappers of `io` call this when they are collected, before `close`."""
        self._abandon("it was never closed")

    @property
    def _lacks_content(self) -> bool:
        """Whether the content was lost, or has not arrived. A compressed file arrives only when it is closed."""
        if not self._is_pending:
            return self.info is None
        return self._failure is not None or not (self.closed or os.fstat(self._content.fileno()).st_size)

    def _abandon(self, reason: str) -> None:
        if self._is_pending:
            self.discard()
            if self._pid == os.getpid():
                logging.getLogger("blocktree").warning("%s was not stored, because %s", self.path, reason)

    def _warn_if_doubtful(self, handled: BaseException | None) -> None:
        if is_error(handled) and handled is not self._earlier_exception:
            message: str = "%s may be incomplete: it was closed while %s was handled; call commit() or discard() there"
            logging.getLogger("blocktree").warning(message, self.path, type(handled).__name__)

    def _exclusive(self) -> contextlib.AbstractContextManager[object]:
        # The child of a fork may have inherited the mutex from a thread that it does not have.
        return self._mutex if self._pid == os.getpid() else contextlib.nullcontext()

    def _check_open(self) -> None:
        if self.closed:
            raise ValueError("I/O operation on closed file")
        self._check_process()

    def _check_process(self) -> None:
        if self._pid != os.getpid():
            message = f"{self.path} is open for writing in the parent process; open it after the fork"
            raise make_error(message, grpc.StatusCode.FAILED_PRECONDITION, "FORKED")


class PendingText(io.TextIOWrapper):
    """Text over a `PendingFile`, which learns how the `with` block has ended."""

    def __init__(self, file: PendingFile, encoding: str | None, errors: str | None, newline: str | None) -> None:
        super().__init__(file, encoding, errors, newline, write_through=True)  # type: ignore[arg-type]
        self._file: PendingFile = file

    def __exit__(self, kind: type[BaseException] | None, exception: BaseException | None = None, *_: object) -> None:
        if not self.closed:
            self.flush()
        self._file.__exit__(kind, exception)

    async def __aenter__(self) -> PendingText:
        return self.__enter__()

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if not self.closed:
            self.flush()
        await self._file.__aexit__(kind)
