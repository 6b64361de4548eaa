# SPDX-License-Identifier: Apache-2.0
"""The section "Signatures"."""

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature, encode_dss_signature
from cryptography.hazmat.primitives.hashes import SHA256
from notation import H, Reader, Refused, label, require, sized, u16, u32


def _message(purpose: str, count: int, root: bytes) -> bytes:
    return label("blocktree/batch-signature") + sized(purpose.encode()) + u32(count) + root


def sign(key: ec.EllipticCurvePrivateKey, purpose: str, digest: bytes) -> bytes:
    r, s = decode_dss_signature(key.sign(_message(purpose, 1, H(b"\0" + digest)), ec.ECDSA(SHA256())))
    return b"\1" + u16(0) + u16(1) + r.to_bytes(32, "big") + s.to_bytes(32, "big")


def verify(key: ec.EllipticCurvePublicKey, purpose: str, digest: bytes, encoded: bytes) -> None:
    reader = Reader(encoded)
    reader.expect(b"\1")
    index, count = reader.number(2), reader.number(2)
    require(index < count <= 4096, "invalid batch")
    root, i, n = H(b"\0" + digest), index, count
    while n > 1:
        if i ^ 1 < n:
            sibling = reader.take(32)
            root = H(b"\1" + (sibling + root if i % 2 else root + sibling))
        i, n = i // 2, (n + 1) // 2
    signature = encode_dss_signature(reader.number(32), reader.number(32))
    reader.end()
    try:
        key.verify(signature, _message(purpose, count, root), ec.ECDSA(SHA256()))
    except InvalidSignature:
        raise Refused(f"wrong signature of the {purpose}") from None
