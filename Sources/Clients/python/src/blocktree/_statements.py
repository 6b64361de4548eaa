# SPDX-License-Identifier: Apache-2.0
"""Credentials of nodes, statements about them, and warrants. Each verifies itself, or raises ValueError."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from ._certificates import Root, Subject
from ._encoding import ZERO, Reader, digest, parsed_path, require, verify_signature
from ._paths import is_above, parent

CREDENTIAL_BYTE_COUNT_MAX: int = 192 << 10
STATEMENT_BYTE_COUNT_MAX: int = 512 << 10
WARRANT_BYTE_COUNT_MAX: int = 16 << 10
RESET_COUNT_MAX: int = 4096
SERVICE_COUNT_MAX: int = 64
REVOCATION_KIND: int = 1
RESET_KIND: int = 2


@dataclass(frozen=True)
class ProvenNode:
    """A node's credential, and the incarnation that the node has claimed with it."""

    #: The credential file, without its addresses.
    data: bytes
    subject: Subject
    services: frozenset[bytes]
    serial: int
    #: The key ids of the authority that has signed the claims and of those above it, the root's last.
    signers: tuple[bytes, ...]
    #: The generation that the node stores; 0 for none.
    generation: int
    #: The id of the node's warrant for that generation; ZERO for none.
    warrant: bytes

    @classmethod
    def verified(cls, data: bytes, generation: int, warrant: bytes, root: Root) -> ProvenNode:
        require(len(data) <= CREDENTIAL_BYTE_COUNT_MAX, "too long")
        file: Reader = Reader(data, b"credential-file")
        chain, body, signature = file.sized(), file.sized(), file.sized()
        subject: Subject = root.verify(chain, is_authority=False)
        signer: Subject = (
            root.verify(file.sized(), is_authority=True) if file.flag() else subject.issuer or root.subject
        )
        bare: bytes = data[: file.offset] + b"\0"
        for _ in range(2 if file.flag() else 0):
            file.sized()  # Addresses change often, and prove nothing here.
        file.end()
        require(is_above(signer.path, subject.path), "outside its signer's directory")
        verify_signature(signature, body, b"credential marks", signer.key)
        claims: Reader = Reader(body, b"credential-marks")
        require(root.path_in(claims.sized()) == subject.path, "claims of another path")
        require(claims.take(32) == subject.key_ids[0], "claims of another key")
        _, services, serial, _ = claims.sized(), claims.items(SERVICE_COUNT_MAX), claims.integer(), claims.integer()
        claims.end()
        return cls(bare, subject, frozenset(services), serial, signer.key_ids, generation, warrant)

    @property
    def path(self) -> str:
        return self.subject.path

    @property
    def key_id(self) -> bytes:
        return self.subject.key_ids[0]


class Warrant(NamedTuple):
    """Begins a new incarnation of a recovered cluster."""

    data: bytes
    id: bytes
    generation: int
    incarnation: int
    time: int
    member: int

    @classmethod
    def verified(cls, data: bytes, root: Root) -> Warrant:
        require(len(data) <= WARRANT_BYTE_COUNT_MAX, "too long")
        file: Reader = Reader(data, b"recovery-warrant-file")
        body, signature = file.sized(), file.sized()
        file.end()
        verify_signature(signature, body, b"recovery warrant", root.subject.key)
        order: Reader = Reader(body, b"recovery-warrant")
        root.path_in(order.sized())
        generation, incarnation, member, time = (order.integer() for _ in range(4))
        order.end()
        require(generation > 0 and incarnation > 1 and member, "malformed warrant")
        return cls(data, digest(body), generation, incarnation, time, member)

    def supersedes(self, other: Warrant | None) -> bool:
        return other is None or (self.incarnation, self.time, self.member) > (
            other.incarnation,
            other.time,
            other.member,
        )


def warrant_id(warrant: Warrant | None) -> bytes:
    return warrant.id if warrant else ZERO


class Reset(NamedTuple):
    """Retires all authorities but one, and lists the nodes that stay valid."""

    serial: int
    authority: bytes
    #: Paths, key ids, services, and ends in milliseconds since 1970.
    nodes: list[tuple[str, bytes, frozenset[bytes], int]]
    unlisted_sites: list[str]

    @classmethod
    def read(cls, reader: Reader) -> Reset:
        serial, authority = reader.integer(), reader.take(32)
        nodes: list[tuple[str, bytes, frozenset[bytes], int]] = [
            (parsed_path(reader.sized()), reader.take(32), frozenset(reader.items(SERVICE_COUNT_MAX)), reader.integer())
            for _ in range(reader.count(RESET_COUNT_MAX))
        ]
        return cls(serial, authority, nodes, [parsed_path(site) for site in reader.items(RESET_COUNT_MAX)])

    def retires(self, signers: tuple[bytes, ...], path: str) -> bool:
        """Whether an authority has lost its say about the node at a path."""
        return len(signers) > 1 and self.authority not in signers and self._applies_to(path)

    def admits(self, node: ProvenNode, now: float) -> bool:
        """`now` is a Unix time."""
        if self.authority in node.signers or not self._applies_to(node.path):
            return True
        is_by_root: bool = len(node.signers) == 1
        if is_by_root and node.serial > self.serial:
            return True
        return any(
            key == node.key_id and path == node.path and node.services <= services and (is_by_root or now * 1000 <= end)
            for path, key, services, end in self.nodes
        )

    def _applies_to(self, path: str) -> bool:
        return not any(is_above(site, parent(path)) for site in self.unlisted_sites)


class Statement(NamedTuple):
    """A revocation, or a CA reset."""

    data: bytes
    id: bytes
    signer: Subject
    #: The cluster that stores the statement, at the time of signing.
    generation: int
    incarnation: int
    warrant: bytes
    serial: int
    #: The revoked path; "" for a reset.
    path: str
    reset: Reset | None

    @classmethod
    def verified(cls, data: bytes, root: Root) -> Statement:
        require(len(data) <= STATEMENT_BYTE_COUNT_MAX, "too long")
        file: Reader = Reader(data, b"trust-statement-file")
        body, signature, chain = file.sized(), file.sized(), file.sized()
        file.end()
        signer: Subject = root.verify(chain, is_authority=True) if chain else root.subject
        verify_signature(signature, body, b"trust statement", signer.key)
        reader: Reader = Reader(body, b"trust-statement")
        require(reader.take(32) == root.key_id, "another domain")
        generation, incarnation, warrant, kind = reader.integer(), reader.integer(), reader.take(32), reader.integer(1)
        require(generation and incarnation and (incarnation == 1) == (warrant == ZERO), "malformed incarnation")
        reset: Reset | None = None
        if kind == REVOCATION_KIND:
            path, serial = parsed_path(reader.sized()), reader.integer()
            require(is_above(signer.path, path), "outside its signer's directory")
        else:
            require(kind == RESET_KIND and signer.issuer is None and generation == 1, "invalid reset")
            reset = Reset.read(reader)
            path, serial = "", reset.serial
        reader.end()
        return cls(
            data, digest(body + signer.key_ids[0]), signer, generation, incarnation, warrant, serial, path, reset
        )

    def leads_to(self, present: Warrant | None) -> bool:
        """Whether the incarnation of `present` is that of this statement, or can have followed it."""
        number: int = present.incarnation if present else 1
        return self.incarnation < number or (self.incarnation, self.warrant) == (number, warrant_id(present))
