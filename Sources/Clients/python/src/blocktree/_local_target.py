# SPDX-License-Identifier: Apache-2.0
"""The local file of a download, which changes only when all bytes have arrived."""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
import uuid
from collections.abc import Iterator
from typing import IO


@contextlib.contextmanager
def local_target(path: str, mode: int) -> Iterator[IO[bytes]]:
    """Yields a file for the content. `mode` is for a new file; an existing one keeps its permissions and links."""
    exists: bool = os.path.exists(path)
    if exists and not os.path.isfile(path):
        with open(path, "wb") as device:
            yield device
        return
    real: str = os.path.realpath(path)
    directory: str = os.path.dirname(real)
    if exists and not os.access(directory, os.W_OK):
        directory = tempfile.gettempdir()
    os.makedirs(directory, exist_ok=True)
    draft: str = os.path.join(directory, f".download-{uuid.uuid4().hex}")
    try:
        with open(draft, "xb", opener=lambda name, flags: os.open(name, flags, 0o600 if exists else mode)) as file:
            yield file
        if exists:
            # In place, because a rename would bypass programs that have the file open, such as a NamedTemporaryFile.
            overwrite(path, draft)
        else:
            os.replace(draft, real)
    finally:
        with contextlib.suppress(FileNotFoundError):
            os.remove(draft)


def overwrite(path: str, draft: str) -> None:
    """Extends the file first, so that a full disk fails the copy before the former content changes."""
    size: int = os.path.getsize(path)
    with open(draft, "rb") as source:
        source.seek(size)
        try:
            with open(path, "ab") as end:
                shutil.copyfileobj(source, end)
        except BaseException:
            os.truncate(path, size)
            raise
        source.seek(0)
        with open(path, "r+b") as target:
            while target.tell() < size and (piece := source.read(1 << 20)):
                target.write(piece)
            target.truncate(os.path.getsize(draft))
