# SPDX-License-Identifier: Apache-2.0
"""The sections "Readcaps" and "Sealed sectors"."""

import hmac

from blocktree.v1.inode_pb2 import AttributesPart, ContentPart
from certificates import Profile
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from notation import H, Reader, Refused, label, point, require, sized, u16, u32, u64

INLINE_CONTENT = 0xFFFFFFFFFFFFFF01
EXTENDED_ATTRIBUTES = 0xFFFFFFFFFFFFFF02
EARLIER_KEY = 0xFFFFFFFFFFFFFF03


def _decrypt(key: bytes, nonce: bytes, ciphertext_and_tag: bytes, aad: bytes) -> bytes:
    try:
        return AESGCM(key).decrypt(nonce, ciphertext_and_tag, aad)
    except InvalidTag:
        raise Refused("wrong tag") from None


def _hpke_key_and_nonce(key: ec.EllipticCurvePrivateKey, enc: bytes, info: bytes) -> tuple[bytes, bytes]:
    def extract(suite: bytes, salt: bytes, name: bytes, x: bytes) -> bytes:
        return hmac.digest(salt, b"HPKE-v1" + suite + name + x, "sha256")

    def expand(suite: bytes, prk: bytes, name: bytes, x: bytes, n: int) -> bytes:
        return hmac.digest(prk, u16(n) + b"HPKE-v1" + suite + name + x + b"\1", "sha256")[:n]

    K, S = b"KEM" + u16(16), b"HPKE" + u16(16) + u16(1) + u16(2)
    sender = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), enc)
    prk = extract(K, b"", b"eae_prk", key.exchange(ec.ECDH(), sender))
    shared = expand(K, prk, b"shared_secret", enc + point(key.public_key()), 32)
    context = b"\0" + extract(S, b"", b"psk_id_hash", b"") + extract(S, b"", b"info_hash", info)
    secret = extract(S, shared, b"secret", b"")
    return expand(S, secret, b"key", context, 32), expand(S, secret, b"base_nonce", context, 12)


def open_readcap(profile: Profile, attributes: AttributesPart, epoch: int) -> bytes | None:
    """Returns the inode's key of that epoch, if the caller has a readcap for it."""
    for readcap in attributes.readcaps:
        if readcap.key_id == H(point(profile.agreement_key.public_key())) and readcap.epoch == epoch:
            reader = Reader(readcap.sealed_key)
            reader.expect(b"\1")
            enc, sealed = reader.take(65), reader.take(48)
            reader.end()
            file_id = attributes.file_id
            info = label("blocktree/readcap") + profile.domain.digest + sized(readcap.principal.encode())
            aad = label("blocktree/readcap/file") + u64(file_id.generation) + u64(file_id.inode) + u32(epoch)
            return _decrypt(*_hpke_key_and_nonce(profile.agreement_key, enc, info), sealed, aad)
    return None


class Cipher:
    """Seals and opens the data of one inode, with the keys of all its epochs."""

    def __init__(self, part: ContentPart, key: bytes) -> None:
        self._content_id: bytes = part.content_id
        self._keys: dict[int, bytes] = {part.key_epoch: key}
        for earlier in part.earlier_keys:
            self._keys[earlier.epoch] = self.open_value(EARLIER_KEY, earlier.epoch + 1, earlier.sealed_key)

    def open_value(self, index: int, epoch: int, value: bytes) -> bytes:
        require(epoch in self._keys, "unknown epoch")
        reader = Reader(value)
        nonce, tag = reader.take(12), reader.take(16)
        return _decrypt(self._keys[epoch], nonce, reader.rest + tag, self._aad(index, epoch))

    def open_sector(self, index: int, leaf: bytes, ciphertext: bytes) -> bytes:
        require(H(ciphertext) == leaf[32:], "wrong hash of a sector")
        return self.open_value(index, Reader(leaf).number(4), leaf[4:32] + ciphertext)

    def seal_sector(self, index: int, epoch: int, nonce: bytes, plain: bytes) -> tuple[bytes, bytes]:
        """Returns the leaf and the ciphertext."""
        sealed = AESGCM(self._keys[epoch]).encrypt(nonce, plain, self._aad(index, epoch))
        ciphertext, tag = sealed[:-16], sealed[-16:]
        return u32(epoch) + nonce + tag + H(ciphertext), ciphertext

    def _aad(self, index: int, epoch: int) -> bytes:
        return self._content_id + u64(index) + u32(epoch)
