# SPDX-License-Identifier: Apache-2.0
"""Open files and transactions, in the form that fsspec expects."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Any

from fsspec.spec import AbstractBufferedFile, AbstractFileSystem
from fsspec.transaction import Transaction

from ._files import OpenedFile
from ._pending import PendingFile
from ._unwinding import cause_of_exit, is_error

#: The transactions that this thread or task has started.
STARTED: ContextVar[tuple[Transaction, ...]] = ContextVar("STARTED", default=())


class BlocktreeFile(AbstractBufferedFile):
    """One version of a file, opened for reading. It reads ahead by itself, so it needs no cache of fsspec."""

    def __init__(self, filesystem: AbstractFileSystem, path: str, file: OpenedFile, **options: Any) -> None:
        self._file: OpenedFile = file
        super().__init__(filesystem, path, size=file.info.size, **options)

    def _fetch_range(self, start: int, end: int) -> bytes:
        self._file.raw.pin_version()  # Only caches call this, and they rely on one size and content.
        self._file.seek(start)
        return self._file.read(max(min(end, self._file.info.size) - start, 0))

    def read(self, length: int | None = -1) -> Any:
        if self.closed or self.cache.name != "none":
            return super().read(length)
        self._file.seek(self.tell())
        count: int = -1 if length is None else int(length)
        data: bytes = self._file.read() if count < 0 else b""
        # The size limits the allocation, and can grow with each request.
        while (left := min(count - len(data), self._file.info.size - self._file.tell())) > 0:
            data += self._file.read(left)
        self.loc, self.size = self._file.tell(), self._file.info.size
        return data

    def readuntil(self, char: bytes = b"\n", blocks: int | None = None) -> Any:
        """Without a cache, the inherited method would fetch megabytes for each line."""
        if self.closed or self.cache.name != "none":
            return super().readuntil(char, blocks)
        line: bytearray = bytearray()
        self._file.seek(self.tell())
        while not line.endswith(char) and (part := self._file.peek()):
            line += self.read(part.find(char[-1:]) + 1 or len(part))
        return bytes(line)

    def readline(self, size: int | None = -1) -> Any:
        """Takes a limit like other files. The inherited method does not."""
        if size is None or size < 0:
            return self.readuntil()
        line: bytearray = bytearray()
        while len(line) < size and not line.endswith(b"\n") and (byte := self.read(1)):
            line += byte
        return bytes(line)

    def close(self) -> None:
        self._file.close()
        super().close()


class BlocktreeTransaction(Transaction):
    """Treats the end of its `with` block as a single file does. A nested block joins the outer one."""

    def __init__(self, fs: AbstractFileSystem, **options: Any) -> None:
        super().__init__(fs, **options)
        self._depth: int = 0
        self._is_started: bool = False
        #: The deferred copies, by the id of their original.
        self.copies: dict[tuple[int, int], list[PendingFile]] = {}

    def start(self) -> None:
        self._is_started = True
        STARTED.set((self, *(other for other in STARTED.get() if other.fs is not None)))
        super().start()

    def __enter__(self) -> BlocktreeTransaction:
        if self._is_started and self not in STARTED.get():
            # The first block to end would succeed, and the other one could still discard its files.
            raise RuntimeError(
                "another thread or task has a transaction; give each its own filesystem, with skip_instance_cache=True"
            )
        # `with fs.start_transaction()` is not nested, although the filesystem already defers its writes.
        if self._is_started or self.files:
            self._depth += 1
        else:
            self.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, exception: BaseException | None, traceback: object) -> None:
        # An interrupted `put` has discarded its file, and a transaction must not store only the others.
        if kind is not None and (
            is_error(cause_of_exit(exception)) or not all(file._is_pending for file in self.files)
        ):
            for file in self.files:
                file._abandon(f"{kind.__name__} interrupted its transaction")
        else:
            kind = None
        if self._depth:
            self._depth -= 1
        else:
            super().__exit__(kind, exception, traceback)

    def store_copies(self, original: tuple[int, int]) -> None:
        """Must precede the removal of a file, which a failed transaction does not undo."""
        for copy in self.copies.get(original, []):
            # Earlier writes to the same path must not replace the copy later.
            for file in [file for file in self.files if file.path == copy.path]:
                if copy.info is None:
                    file.commit()
                    self.files.remove(file)

    def complete(self, commit: bool = True) -> None:
        """Stores no file, and raises ValueError, if the content of one is missing."""
        missing: list[str] = [file.path for file in self.files if commit and file._lacks_content]
        filesystem: AbstractFileSystem = self.fs
        try:
            super().complete(commit and not missing)
        finally:
            # After a failure, earlier versions of fsspec would defer all later writes forever.
            filesystem._intrans, filesystem._transaction = False, None
        if missing:
            raise ValueError(f"the transaction was not stored, because {missing[0]} was discarded or is still open")
