# SPDX-License-Identifier: Apache-2.0
"""Adds sectors of zeros to a closed store without writing them. See Format.md of the module SectorStore."""

import sqlite3
import struct
from collections.abc import Iterator
from contextlib import closing
from ctypes import CDLL, c_int64, c_size_t
from pathlib import Path

GIB: int = 1 << 30
SECTOR_BYTES: int = 4096
SECTORS_PER_GROUP: int = 64
POINTER_BYTES: int = 10
GROUP_CHECKSUM_SEED: int = 3


class GeneratedStore:
    def __init__(self, folder: Path) -> None:
        self._folder: Path = folder
        self._xxhash: CDLL = CDLL("libxxhash.so.0")
        self._xxhash.XXH64.restype = c_int64

    def add_sectors(self, inode: int, gib: int) -> None:
        """Gives a file that has only holes a row for each group, and new, sparse data files."""
        data: Path = self._folder / "data"
        first: int = len(list(data.glob("sectors-*")))
        for number in range(first + gib):
            with (data / f"sectors-{number:06}").open("ab") as file:
                file.truncate(GIB)
        with closing(sqlite3.connect(self._folder / "index.sqlite")) as index, index:
            index.executemany(
                "REPLACE INTO block_groups (inode, level, number, version, pointers, checksum) VALUES (?,?,?,?,?,?)",
                self._rows(inode, first * GIB // SECTOR_BYTES, gib * GIB // SECTOR_BYTES // SECTORS_PER_GROUP),
            )
        (self._folder / "closing-state").unlink(missing_ok=True)

    def _rows(self, inode: int, first_slot: int, count: int) -> Iterator[tuple[int | bytes, ...]]:
        # All pointers of a group form one large number, so that a single addition advances all slots.
        places: list[int] = [1 << (8 * POINTER_BYTES * position) for position in range(SECTORS_PER_GROUP)]
        first: int = (self._checksum(bytes(SECTOR_BYTES), 0) % (1 << 32)) << 48 | first_slot
        pointers: int = sum((first + position) * place for position, place in enumerate(places))
        step: int = SECTORS_PER_GROUP * sum(places)
        for group in range(count):
            key: tuple[int, ...] = (inode, 0, group, 1)
            value: bytes = b"\xff" * 8 + pointers.to_bytes(SECTORS_PER_GROUP * POINTER_BYTES, "little")
            yield *key, value, self._checksum(value, self._checksum(struct.pack("<4Q", *key), GROUP_CHECKSUM_SEED))
            pointers += step

    def _checksum(self, data: bytes, seed: int) -> int:
        return int(self._xxhash.XXH64(data, c_size_t(len(data)), c_int64(seed)))
