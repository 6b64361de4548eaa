# SPDX-License-Identifier: Apache-2.0
"""Reads the signed formats of Schema/SealedFormat.md. Malformed input raises ValueError."""

from __future__ import annotations

import hashlib
import struct

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.hashes import SHA256

ZERO: bytes = bytes(32)
BATCH_SIZE_MAX: int = 4096
PATH_BYTE_COUNT_MAX: int = 4096
NAME_BYTE_COUNT_MAX: int = 255


def require(condition: object, problem: str) -> None:
    if not condition:
        raise ValueError(problem)


def digest(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def encoded(*fields: bytes) -> bytes:
    """The version of the canonical encoding, and then each field with its length."""
    return b"\1" + b"".join(struct.pack(">I", len(field)) + field for field in fields)


def batch_message(purpose: bytes, count: int, root: bytes) -> bytes:
    return encoded(b"blocktree/batch-signature", purpose) + struct.pack(">I", count) + root


def parsed_path(data: bytes) -> str:
    names: list[bytes] = [] if data == b"/" else data.split(b"/")[1:]
    require(data.startswith(b"/") and len(data) <= PATH_BYTE_COUNT_MAX and b"\0" not in data, "invalid path")
    require(all(name not in (b"", b".", b"..") and len(name) <= NAME_BYTE_COUNT_MAX for name in names), "invalid path")
    return data.decode(errors="surrogateescape")


class Reader:
    def __init__(self, data: bytes, label: bytes | None = None) -> None:
        self._data: bytes = data
        self.offset: int = 0
        if label is not None:
            require(self.integer(1) == 1 and self.sized() == b"blocktree/" + label, "unknown format")

    def take(self, count: int) -> bytes:
        self.offset += count
        require(self.offset <= len(self._data), "truncated")
        return self._data[self.offset - count : self.offset]

    def integer(self, byte_count: int = 8) -> int:
        return int.from_bytes(self.take(byte_count), "big")

    def flag(self) -> bool:
        value: int = self.integer(1)
        require(value <= 1, "invalid flag")
        return value == 1

    def sized(self) -> bytes:
        return self.take(self.integer(4))

    def count(self, limit: int) -> int:
        value: int = self.integer(4)
        require(value <= limit, "too many items")
        return value

    def items(self, limit: int) -> list[bytes]:
        return [self.sized() for _ in range(self.count(limit))]

    def end(self) -> None:
        require(self.offset == len(self._data), "extra bytes")


def verify_signature(signature: bytes, body: bytes, purpose: bytes, key: ec.EllipticCurvePublicKey) -> None:
    reader: Reader = Reader(signature)
    version, index, count = reader.integer(1), reader.integer(2), reader.integer(2)
    require(version == 1 and index < count <= BATCH_SIZE_MAX, "malformed signature")
    root: bytes = digest(b"\0" + digest(body))
    width: int = count
    while width > 1:
        if index ^ 1 < width:
            sibling: bytes = reader.take(32)
            root = digest(b"\1" + (sibling + root if index % 2 else root + sibling))
        index, width = index // 2, (width + 1) // 2
    r, s = reader.integer(32), reader.integer(32)
    reader.end()
    try:
        key.verify(encode_dss_signature(r, s), batch_message(purpose, count, root), ec.ECDSA(SHA256()))
    except InvalidSignature:
        raise ValueError("bad signature") from None
