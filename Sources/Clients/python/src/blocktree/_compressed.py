# SPDX-License-Identifier: Apache-2.0
"""Makes the compressed file of `fsspec.open(…).open()` store its content when it is closed.

fsspec puts a compressor on our file without telling the filesystem, and most compressors leave their file open.
"""

from __future__ import annotations

import contextlib
import io
import sys
from collections.abc import Callable
from typing import Any

from fsspec.compression import compr

from ._pending import PendingFile


class CompressedFile(io.BufferedIOBase):
    """A compressor that ends its `PendingFile` in the same way as it ends itself."""

    def __init__(self, compressor: Any, file: PendingFile) -> None:
        self._compressor: Any = compressor
        self._file: PendingFile = file

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(self._compressor, name)

    @property
    def closed(self) -> bool:
        return self._file.closed

    def writable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return bool(self._compressor.seekable())

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        return int(self._compressor.seek(offset, whence))

    def tell(self) -> int:
        return int(self._compressor.tell())

    def write(self, data: Any) -> Any:
        return self._compressor.write(data)

    def flush(self) -> None:
        self._compressor.flush()

    def close(self) -> None:
        self._finish()
        self._file.close()

    def __exit__(self, kind: type[BaseException] | None, exception: BaseException | None = None, *_: object) -> None:
        self._finish()
        self._file.__exit__(kind, exception)

    def __del__(self) -> None:
        self._dealloc_warn(self)

    def _dealloc_warn(self, source: object) -> None:
        if not self.closed:
            self._file._dealloc_warn(source)
        with contextlib.suppress(ValueError):
            self._compressor.close()

    def _finish(self) -> None:
        try:
            if not self.closed:
                self._compressor.close()
        except BaseException:
            self._file._abandon("its compression has failed")
            raise


class Codec:
    """An entry of fsspec's table of compressions. Differs from the original only if `fsspec.open` passes our file."""

    def __init__(self, original: Callable[..., Any]) -> None:
        self._original: Callable[..., Any] = original

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        result: Any = self._original(*arguments, **options)
        is_ours: bool = bool(arguments) and isinstance(arguments[0], PendingFile)
        # Other callers have the file, and may go on writing to it.
        if is_ours and sys._getframe(1).f_globals.get("__name__") == "fsspec.core":
            return CompressedFile(result, arguments[0])
        return result


def adapt_codecs() -> None:
    """Must precede each write, because libraries register further compressions."""
    for name, codec in list(compr.items()):
        if name is not None and not isinstance(codec, Codec):
            compr[name] = Codec(codec)
