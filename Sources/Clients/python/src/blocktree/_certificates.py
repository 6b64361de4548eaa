# SPDX-License-Identifier: Apache-2.0
"""Verifies certificate chains as of their issue, without a clock. Invalid ones raise ValueError."""

from __future__ import annotations

import functools
from dataclasses import dataclass
from ipaddress import ip_network
from typing import Any
from urllib.parse import quote, unquote_to_bytes

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, SignatureAlgorithmOID

from ._encoding import Reader, digest, parsed_path, require
from ._paths import depth, is_above, is_within
from ._profile import base32, tls_name

CHAIN_COUNT_MAX: int = 16
CHAIN_BYTE_COUNT_MAX: int = 64 << 10
AUTHORITY_DEPTH_MAX: int = 9
KNOWN_EXTENSIONS: tuple[type, ...] = (
    x509.BasicConstraints,
    x509.KeyUsage,
    x509.ExtendedKeyUsage,
    x509.SubjectAlternativeName,
    x509.NameConstraints,
)
ALL_ADDRESSES: list[x509.GeneralName] = [x509.IPAddress(ip_network(each)) for each in ("0.0.0.0/0", "::/0")]
LIBRARY_ERRORS: tuple[type[Exception], ...] = (
    InvalidSignature,
    KeyError,
    TypeError,
    UnsupportedAlgorithm,
    x509.DuplicateExtension,
    x509.ExtensionNotFound,
    x509.InvalidVersion,
    x509.UnsupportedGeneralNameType,
)


@dataclass(frozen=True, eq=False)
class Subject:
    """A verified node or authority. The root is the only one without an issuer."""

    path: str
    certificate: x509.Certificate
    issuer: Subject | None

    @functools.cached_property
    def key(self) -> ec.EllipticCurvePublicKey:
        key: object = self.certificate.public_key()
        if not isinstance(key, ec.EllipticCurvePublicKey) or key.curve.name != "secp256r1":
            raise ValueError("not a P-256 key")
        return key

    @functools.cached_property
    def key_ids(self) -> tuple[bytes, ...]:
        """The ids of its own key and of those above it, the root's last."""
        own: bytes = digest(self.key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo))
        return (own, *(self.issuer.key_ids if self.issuer else ()))

    @functools.cached_property
    def expiry(self) -> float:
        """The Unix time at which the first certificate of its chain ends."""
        own: float = self.certificate.not_valid_after_utc.timestamp()
        return min(own, self.issuer.expiry) if self.issuer else own

    def extension(self, kind: type[x509.ExtensionType]) -> Any:
        return self.certificate.extensions.get_extension_for_class(kind).value


class Root:
    """The root certificate of a domain."""

    def __init__(self, pem: bytes) -> None:
        self.subject: Subject = Subject("/", x509.load_pem_x509_certificate(pem), None)
        self.key_id: bytes = self.subject.key_ids[0]
        self._domain: str = base32(self.key_id)

    def path_in(self, uri: bytes) -> str:
        prefix: bytes = f"bt://{self._domain}".encode()
        path: bytes = unquote_to_bytes(uri[len(prefix) :])
        require(uri == prefix + quote(path).encode(), "another domain")
        return parsed_path(path)

    def verify(self, chain: bytes, is_authority: bool) -> Subject:
        """The authority or node with which an encoded chain begins."""
        reader: Reader = Reader(chain, b"chain")
        items: list[bytes] = reader.items(CHAIN_COUNT_MAX)
        reader.end()
        require(items and sum(map(len, items)) <= CHAIN_BYTE_COUNT_MAX, "wrong length of a chain")
        subject: Subject = self.subject
        if is_authority and items == [subject.certificate.public_bytes(Encoding.DER)]:
            return subject
        try:
            certificates: list[x509.Certificate] = [x509.load_der_x509_certificate(item) for item in items]
            for position, certificate in reversed(list(enumerate(certificates))):
                certificate.verify_directly_issued_by(subject.certificate)
                limit: int | None = subject.extension(x509.BasicConstraints).path_length
                require(limit is None or position + is_authority <= limit, "too many authorities")
                subject = self._subject(certificate, subject, is_authority or position > 0)
        except LIBRARY_ERRORS as error:
            raise ValueError("invalid certificate") from error
        begin: float = max(each.not_valid_before_utc.timestamp() for each in certificates)
        require(all(begin <= each.not_valid_after_utc.timestamp() for each in certificates), "never valid")
        return subject

    def _subject(self, certificate: x509.Certificate, issuer: Subject, is_authority: bool) -> Subject:
        extensions: x509.Extensions = certificate.extensions
        require(certificate.signature_algorithm_oid == SignatureAlgorithmOID.ECDSA_WITH_SHA256, "wrong algorithm")
        require(
            all(isinstance(each.value, KNOWN_EXTENSIONS) for each in extensions if each.critical), "unknown extension"
        )
        names: list[x509.GeneralName] = list(extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
        require(len(names) == 2 and isinstance(names[0], x509.UniformResourceIdentifier), "wrong names")
        subject: Subject = Subject(self.path_in(names[0].value.encode()), certificate, issuer)
        parts: list[str] = [part.rfc4514_string() for part in certificate.subject]
        require(parts == ["O=Blocktree", f"CN={base32(subject.key_ids[0])}"], "wrong subject")
        require(names[1] == x509.DNSName(tls_name(self._domain, subject.path.rstrip("/"))), "wrong names")
        require(subject.extension(x509.BasicConstraints).ca == is_authority, "wrong kind of certificate")
        usage: x509.KeyUsage = subject.extension(x509.KeyUsage)
        if is_authority:
            constraints: x509.Extension[x509.NameConstraints] = extensions.get_extension_for_class(x509.NameConstraints)
            require(is_within(subject.path, issuer.path), "outside its issuer's directory")
            require(usage.key_cert_sign and depth(subject.path) <= AUTHORITY_DEPTH_MAX, "not an authority")
            require(constraints.critical, "wrong name constraints")
            require(constraints.value == x509.NameConstraints(names[1:], ALL_ADDRESSES), "wrong name constraints")
        else:
            purposes: set[x509.ObjectIdentifier] = {ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH}
            require(is_above(issuer.path, subject.path), "outside its issuer's directory")
            require(usage.digital_signature and purposes <= set(subject.extension(x509.ExtendedKeyUsage)), "not a node")
        return subject
