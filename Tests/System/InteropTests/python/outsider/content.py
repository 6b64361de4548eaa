# SPDX-License-Identifier: Apache-2.0
"""The section "The integrity tree": reads and changes the sectors of one version of an inode."""

import os
from collections.abc import Callable
from copy import deepcopy

from blocktree.v1.inode_pb2 import ContentPart
from blocktree.v1.sector_pb2 import Block
from notation import ZERO, H, require
from sealing import Cipher

NODE_SIZE = 4096
EMPTY_NODE = bytes(NODE_SIZE)
HOLE = bytes(64)


def sector_count(part: ContentPart) -> int:
    return -(-part.size // part.sector_size)


def _levels(sectors: int) -> int:
    return 0 if sectors <= 4 else next(level for level in range(1, 9) if 64 * 128 ** (level - 1) >= sectors)


def _digest(node: bytes) -> bytes:
    return ZERO if node == EMPTY_NODE else H(node)


class Content:
    def __init__(self, part: ContentPart, cipher: Cipher, read_block: Callable[[int, int], bytes]) -> None:
        require(part.tree_levels == _levels(sector_count(part)), "wrong height of the tree")
        self.part: ContentPart = part
        self.cipher: Cipher = cipher
        self._read_block: Callable[[int, int], bytes] = read_block
        self._nodes: dict[tuple[int, int], bytes] = {}

    def read(self, offset: int = 0, length: int | None = None) -> bytes:
        end = self.part.size if length is None else min(self.part.size, offset + length)
        step = self.part.sector_size
        starts = range(offset - offset % step, end, step)
        return b"".join(self.sector(start // step)[max(0, offset - start) : end - start] for start in starts)

    def sector(self, index: int) -> bytes:
        leaf = self._leaf(index)
        if leaf == HOLE:
            return bytes(self.part.sector_size)
        return self.cipher.open_sector(index, leaf, self._read_block(0, index))

    def changed(self, offset: int, data: bytes, size: int) -> tuple[ContentPart, list[Block]]:
        """Returns the part and the new blocks for writing `data`, and then setting the size."""
        part, step = deepcopy(self.part), self.part.sector_size
        part.size = size
        end = min(size, offset + len(data))
        indexes = set(range(offset // step, -(-end // step))) if offset < end else set()
        if size < self.part.size and size % step:
            indexes.add(size // step)
        leaves, blocks = {}, []
        for index in indexes:
            start, plain = index * step, bytearray(self.sector(index))
            low, high = max(offset, start), min(end, start + step)
            if low < high:
                plain[low - start : high - start] = data[low - offset : high - offset]
            padded = bytes(plain[: size - start]).ljust(step, b"\0")
            leaves[index], ciphertext = self.cipher.seal_sector(index, part.key_epoch, os.urandom(12), padded)
            blocks.append(Block(level=0, index=index, bytes=ciphertext))
        filled = sum(self._leaf(index) == HOLE for index in indexes)
        part.hole_count = max(0, part.hole_count + sector_count(part) - sector_count(self.part) - filled)
        return part, blocks + self._update_tree(part, leaves)

    def _update_tree(self, part: ContentPart, slots: dict[int, bytes]) -> list[Block]:
        """Sets the tree's fields in `part` for these new leaves, and returns the nodes to send."""
        count, blocks = sector_count(part), []
        part.tree_levels = _levels(count)
        if part.tree_levels == 0:
            part.leaves, part.integrity_root = b"".join(slots.get(i) or self._leaf(i) for i in range(count)), b""
            return []
        for level in range(1, part.tree_levels + 1):
            width, fanout = (64, 64) if level == 1 else (32, 128)
            digests = {}
            # The first node is new if the tree has grown. The last one loses slots if the file has shrunk.
            for index in {slot // fanout for slot in (0, *slots, count - 1)}:
                old, first = self._node(level, index), index * fanout
                kept = range(min(fanout, count - first))
                node = b"".join(slots.get(first + i, old[i * width :][:width]) for i in kept).ljust(NODE_SIZE, b"\0")
                digests[index] = _digest(node)
                if node != EMPTY_NODE and (node != old or level > self.part.tree_levels):
                    blocks.append(Block(level=level, index=index, bytes=node))
            slots, count = digests, -(-count // fanout)
        part.leaves, part.integrity_root = b"", slots[0]
        return blocks

    def _leaf(self, index: int) -> bytes:
        return self._node(1, index // 64)[index % 64 * 64 :][:64]

    def _node(self, level: int, index: int) -> bytes:
        """Returns a verified node. Outside of the stored tree, it is the node that appending holes would give."""
        top = self.part.tree_levels
        if level >= top and index > 0:
            return EMPTY_NODE
        if level > top:
            return (self.part.leaves if level == 1 else _digest(self._node(level - 1, 0))).ljust(NODE_SIZE, b"\0")
        if (level, index) not in self._nodes:
            above = self.part.integrity_root if level == top else self._node(level + 1, index // 128)
            digest = above[index % 128 * 32 :][:32]
            node = EMPTY_NODE if digest == ZERO else self._read_block(level, index)
            require(len(node) == NODE_SIZE and _digest(node) == digest, "wrong digest of a node")
            self._nodes[level, index] = node
        return self._nodes[level, index]
