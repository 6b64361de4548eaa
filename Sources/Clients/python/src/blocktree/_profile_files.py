# SPDX-License-Identifier: Apache-2.0
"""The files in which the clients of a profile share what they have learned."""

from __future__ import annotations

import contextlib
import json
import os
import pathlib
import stat
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any

# In seconds. A stopped program may hold the lock for ever.
LOCK_TIMEOUT: float = 1.0
LOCK_PAUSE: float = 0.005


def is_writable(folder: pathlib.Path) -> bool:
    """False for the profile of another user, who could not replace our files."""
    with contextlib.suppress(OSError):
        status: os.stat_result = folder.stat()
        is_own: bool = not hasattr(os, "geteuid") or status.st_uid == os.geteuid()
        return is_own and bool(status.st_mode & stat.S_IWUSR) and os.access(folder, os.W_OK)
    return False


def is_deleted(path: pathlib.Path) -> bool:
    """Whether a file is certainly missing from a folder that exists."""
    try:
        path.lstat()
    except OSError as error:
        return isinstance(error, FileNotFoundError) and os.path.isdir(path.parent)
    return False


def read_json(path: pathlib.Path, byte_count_max: int) -> Any:
    """None if the file is missing, damaged or too large."""
    with contextlib.suppress(OSError, ValueError, RecursionError):
        if path.is_file() and path.stat().st_size <= byte_count_max:
            with path.open("rb") as file:
                return json.loads(file.read(byte_count_max))
    return None


def replace(path: pathlib.Path, text: str) -> None:
    """Replaces a file in one step. Raises OSError."""
    descriptor, temporary = tempfile.mkstemp(".new", f".{path.name}.", path.parent)
    try:
        with open(descriptor, "w") as file:
            print(text, file=file, flush=True)
            os.fsync(descriptor)
        os.replace(temporary, path)
    finally:
        pathlib.Path(temporary).unlink(missing_ok=True)


@contextlib.contextmanager
def locked(folder: pathlib.Path) -> Iterator[None]:
    """Holds the lock that btrpc takes, too. Raises OSError."""
    if sys.platform == "win32":
        yield
        return
    import fcntl

    descriptor: int = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    end: float = time.monotonic() + LOCK_TIMEOUT
    try:
        while True:
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            except BlockingIOError:
                if time.monotonic() > end:
                    raise
                time.sleep(LOCK_PAUSE)
        yield
    finally:
        # Closing is not enough, because the child of a fork may share the descriptor.
        with contextlib.suppress(OSError):
            fcntl.flock(descriptor, fcntl.LOCK_UN)
        os.close(descriptor)
