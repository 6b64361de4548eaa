# SPDX-License-Identifier: Apache-2.0
"""The section "Directories"."""

import hmac
import struct
from collections.abc import Callable

from blocktree.v1.directory_pb2 import DirectorySector, DirectoryTreeHeader, DirectoryTreeSector, StoredEntry
from notation import Reader, Refused, require


class Directory:
    def __init__(self, directory_format: int, count: int, read_sector: Callable[[int], bytes]) -> None:
        require(directory_format <= 2, "unknown directory format")
        self._count: int = count
        self._read_sector: Callable[[int], bytes] = read_sector
        self.header: DirectoryTreeHeader | None = self._node(0).header if directory_format == 2 and count else None

    def entries(self) -> list[StoredEntry]:
        """Returns all entries, including those in the trash."""
        if self.header is None:
            return self._flat(range(self._count))
        nodes = [0, *range(self.header.spare_count + 1, self._count)]
        return [entry for index in nodes for entry in self._node(index).entries] + self._unsorted()

    def find(self, name: bytes) -> StoredEntry | None:
        entries = self.entries() if self.header is None else self._leaf(self._hash(name)) + self._unsorted()
        return next((entry for entry in entries if entry.name == name), None)

    def _hash(self, name: bytes) -> int:
        return Reader(hmac.digest(self.header.hash_key, name, "sha256")).number(8) >> 1

    def _leaf(self, name_hash: int) -> list[StoredEntry]:
        index = 0
        for _ in range(13):
            node = self._node(index)
            if not node.children:
                return list(node.entries)
            require(len(node.children) % 12 == 0, "truncated children")
            children = list(struct.iter_unpack(">QI", node.children))
            index = next((sector for start, sector in reversed(children) if start <= name_hash), children[0][1])
        raise Refused("the directory is too deep")

    def _unsorted(self) -> list[StoredEntry]:
        if not self.header.HasField("unsorted_from"):
            return []
        spare = self._flat(range(1, self.header.spare_count + 1))
        return [entry for entry in spare if self._hash(entry.name) >= self.header.unsorted_from]

    def _flat(self, indexes: range) -> list[StoredEntry]:
        return [entry for index in indexes for entry in DirectorySector.FromString(self._message(index)).entries]

    def _node(self, index: int) -> DirectoryTreeSector:
        return DirectoryTreeSector.FromString(self._message(index))

    def _message(self, index: int) -> bytes:
        require(index < self._count, "a sector after the end")
        return Reader(self._read_sector(index)).sized()
