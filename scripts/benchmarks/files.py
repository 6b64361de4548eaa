# SPDX-License-Identifier: Apache-2.0
"""Makes random input, and measures files on the disk."""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from .programs import run

MIB: int = 1 << 20
SMALL_BYTES: int = 4096
FILES_PER_FOLDER: int = 100
# Of each 50 files in a mixed tree, most are small, and one has half of the bytes.
MIXED_SIZES: list[int] = [100, 700, 2000, 5000, 9000, 20_000, 60_000] * 7 + [700_000]
MIXED_FILES_PER_FOLDER: int = 10
SUBFOLDERS: int = 3


def make_tree(top: Path, count: int, size: int = SMALL_BYTES, per_folder: int = FILES_PER_FOLDER) -> Path:
    for index in range(count):
        folder = top / str(index // per_folder)
        folder.mkdir(parents=True, exist_ok=True)
        (folder / str(index)).write_bytes(os.urandom(size))
    return top


def make_mixed_tree(top: Path, count: int) -> Path:
    """Files of `MIXED_SIZES`, in small nested folders."""
    folders: list[Path] = [top]
    for index in range(count):
        if index // MIXED_FILES_PER_FOLDER == len(folders):
            folders.append(folders[(len(folders) - 1) // SUBFOLDERS] / f"folder{len(folders)}")
        folders[-1].mkdir(exist_ok=True)
        (folders[-1] / str(index)).write_bytes(os.urandom(MIXED_SIZES[index % len(MIXED_SIZES)]))
    return top


def make_large(path: Path, mib: int) -> Path:
    with path.open("wb") as file:
        for _ in range(mib):
            file.write(os.urandom(MIB))
        os.fsync(file)
    return path


def disk_bytes(top: Path) -> int:
    """The space of a folder whose files may come and go. Hard links count once."""
    blocks: dict[int, int] = {}
    for folder, _, names in os.walk(top):
        for name in names:
            with suppress(FileNotFoundError):
                status = Path(folder, name).lstat()
                blocks[status.st_ino] = status.st_blocks
    return 512 * sum(blocks.values())


def evict(paths: Sequence[Path]) -> None:
    """Removes files from the page cache."""
    for path in paths:
        with path.open("rb") as file:
            os.fsync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def cached_bytes(paths: Sequence[Path]) -> int:
    return sum(map(int, run("fincore", "--bytes", "--noheadings", "--output", "RES", *paths).split()))
