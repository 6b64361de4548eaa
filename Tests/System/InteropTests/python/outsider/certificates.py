# SPDX-License-Identifier: Apache-2.0
"""The sections "Profiles", "TLS names" and "Certificate chains"."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import ip_network
from pathlib import PurePosixPath
from urllib.parse import quote, unquote

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID, SignatureAlgorithmOID
from notation import H, Refused, base32, key_id, label, listed, require

ROOT = PurePosixPath("/")
KNOWN_EXTENSIONS = (
    x509.BasicConstraints,
    x509.KeyUsage,
    x509.ExtendedKeyUsage,
    x509.SubjectAlternativeName,
    x509.NameConstraints,
)


def chain_digest(chain: Sequence[bytes]) -> bytes:
    return H(label("blocktree/chain") + listed(chain))


@dataclass(frozen=True)
class Subject:
    """The user, process or authority of a verified certificate."""

    path: PurePosixPath
    key: ec.EllipticCurvePublicKey
    issuer: "Subject | None" = None
    is_process: bool = False


class Domain:
    """Computes names and verifies chains, with only the root certificate."""

    def __init__(self, root_pem: bytes) -> None:
        self.root: x509.Certificate = x509.load_pem_x509_certificate(root_pem)
        self.digest: bytes = key_id(self.root.public_key())
        self.id: str = base32(self.digest)

    def uri(self, path: PurePosixPath) -> str:
        return f"bt://{self.id}{quote(str(path))}"

    def tls_name(self, path: PurePosixPath) -> str:
        names = path.parts[1:]
        texts = [*names[:9], "/".join(names[9:])]
        labels = [base32(H(f"blocktree/dns/v1{self.id}/{text}".encode())[:10]) for text in texts if text]
        return ".".join([*reversed(labels), self.id, "blocktree.internal"])

    def verify(self, chain: Sequence[bytes], of_authority: bool = False) -> Subject:
        require(1 <= len(chain) <= 16 and sum(map(len, chain)) <= 65536, "wrong length of a chain")
        issuer, subject = self.root, Subject(ROOT, self.root.public_key())
        if of_authority and list(chain) == [self.root.public_bytes(Encoding.DER)]:
            return subject
        try:
            certificates = [x509.load_der_x509_certificate(der) for der in chain]
            moment = max(certificate.not_valid_before_utc for certificate in certificates)
            for position, certificate in reversed(list(enumerate(certificates))):
                certificate.verify_directly_issued_by(issuer)
                require(moment <= certificate.not_valid_after_utc, "the chain was never valid")
                limit = issuer.extensions.get_extension_for_class(x509.BasicConstraints).value.path_length
                require(limit is None or position <= limit, "too many authorities")
                issuer, subject = certificate, self._subject(certificate, subject, of_authority or position > 0)
        except (ValueError, InvalidSignature, x509.ExtensionNotFound, x509.InvalidVersion) as error:
            raise Refused("invalid certificate") from error
        return subject

    def _subject(self, certificate: x509.Certificate, issuer: Subject, is_authority: bool) -> Subject:
        def extension(kind: type) -> x509.ExtensionType:
            return certificate.extensions.get_extension_for_class(kind).value

        key = certificate.public_key()
        require(isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name == "secp256r1", "not a P-256 key")
        require(certificate.signature_algorithm_oid == SignatureAlgorithmOID.ECDSA_WITH_SHA256, "wrong algorithm")
        subject = [part.rfc4514_string() for part in certificate.subject]
        require(subject == ["O=Blocktree", f"CN={base32(key_id(key))}"], "wrong subject")
        for found in certificate.extensions:
            require(not found.critical or isinstance(found.value, KNOWN_EXTENSIONS), "unknown critical extension")

        names = list(extension(x509.SubjectAlternativeName))
        require(len(names) == 2, "wrong names")
        path = PurePosixPath(unquote(str(names[0].value).removeprefix(f"bt://{self.id}")))
        tls_name = x509.DNSName(self.tls_name(path))
        require(names == [x509.UniformResourceIdentifier(self.uri(path)), tls_name], "wrong names")
        require(path.is_relative_to(issuer.path) and ".." not in path.parts, "outside of the issuer's directory")
        require(extension(x509.BasicConstraints).ca == is_authority, "wrong kind of certificate")

        if is_authority:
            require(extension(x509.KeyUsage).key_cert_sign and len(path.parts[1:]) <= 9, "invalid authority")
            constraints = certificate.extensions.get_extension_for_class(x509.NameConstraints)
            addresses = [x509.IPAddress(ip_network(network)) for network in ("0.0.0.0/0", "::/0")]
            wanted = x509.NameConstraints([tls_name], addresses)
            require(constraints.critical and constraints.value == wanted, "wrong name constraints")
            return Subject(path, key, issuer)
        usages = extension(x509.ExtendedKeyUsage)
        require(extension(x509.KeyUsage).digital_signature and ExtendedKeyUsageOID.CLIENT_AUTH in usages, "wrong usage")
        require(path != issuer.path, "outside of the issuer's directory")
        return Subject(path, key, issuer, ExtendedKeyUsageOID.SERVER_AUTH in usages)


class Profile:
    """The caller's certificates and private keys."""

    def __init__(self, root_pem: bytes, credential_pem: bytes, key_pem: bytes) -> None:
        def private_key(name: bytes) -> ec.EllipticCurvePrivateKey:
            (block,) = re.findall(b"-----BEGIN %s-----.*?-----END %s-----" % (name, name), key_pem, re.DOTALL)
            return load_pem_private_key(block.replace(name, b"PRIVATE KEY"), None)

        self.domain: Domain = Domain(root_pem)
        self.chain: list[bytes] = [
            c.public_bytes(Encoding.DER) for c in x509.load_pem_x509_certificates(credential_pem)
        ]
        self.signing_key: ec.EllipticCurvePrivateKey = private_key(b"PRIVATE KEY")
        self.agreement_key: ec.EllipticCurvePrivateKey = private_key(b"BLOCKTREE AGREEMENT PRIVATE KEY")
