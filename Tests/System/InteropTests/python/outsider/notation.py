# SPDX-License-Identifier: Apache-2.0
"""The encodings of the section "Notation"."""

import base64
import hashlib
from collections.abc import Sequence

from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePublicKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

ZERO = bytes(32)


class Refused(Exception):
    """Data has failed a check, and must not be used."""


def require(condition: object, problem: str) -> None:
    if not condition:
        raise Refused(problem)


def u16(n: int) -> bytes:
    return n.to_bytes(2, "big")


def u32(n: int) -> bytes:
    return n.to_bytes(4, "big")


def u64(n: int) -> bytes:
    return n.to_bytes(8, "big")


def sized(x: bytes) -> bytes:
    return u32(len(x)) + x


def listed(xs: Sequence[bytes]) -> bytes:
    return u32(len(xs)) + b"".join(map(sized, xs))


def label(text: str) -> bytes:
    return b"\1" + sized(text.encode())


def H(x: bytes) -> bytes:
    return hashlib.sha256(x).digest()


def base32(x: bytes) -> str:
    return base64.b32encode(x).decode().lower().rstrip("=")


def point(key: EllipticCurvePublicKey) -> bytes:
    return key.public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)


def key_id(key: EllipticCurvePublicKey) -> bytes:
    return H(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))


class Reader:
    """Decodes the same encodings."""

    def __init__(self, data: bytes) -> None:
        self.rest: bytes = data

    def take(self, count: int) -> bytes:
        require(count <= len(self.rest), "truncated encoding")
        taken, self.rest = self.rest[:count], self.rest[count:]
        return taken

    def expect(self, data: bytes) -> None:
        require(self.take(len(data)) == data, "unexpected bytes")

    def number(self, length: int) -> int:
        return int.from_bytes(self.take(length), "big")

    def flag(self) -> bool:
        value = self.number(1)
        require(value <= 1, "invalid flag")
        return value == 1

    def sized(self) -> bytes:
        return self.take(self.number(4))

    def listed(self) -> list[bytes]:
        return [self.sized() for _ in range(self.number(4))]

    def end(self) -> None:
        require(not self.rest, "bytes after the end")
