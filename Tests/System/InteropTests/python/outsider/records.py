# SPDX-License-Identifier: Apache-2.0
"""The section "Records"."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from blocktree.v1.inode_pb2 import AttributesPart, ContentPart, InodeRecord, LinksPart
from blocktree.v1.types_pb2 import FILE_TYPE_CREDENTIAL, FileId, SignedPart
from certificates import Domain, Subject, chain_digest
from credentials import Credential
from google.protobuf.message import Message
from notation import ZERO, H, require, u64
from signatures import verify


def acceptance_digest(record: InodeRecord) -> bytes:
    numbers = u64(record.file_id.generation) + u64(record.file_id.inode) + u64(record.version)
    parts = b"".join(H(part.body) + part.signer for part in (record.content, record.attributes, record.links))
    return H(
        b"blocktree/acceptance/v1" + numbers + parts + (H(record.credential) if record.credential else ZERO) + ZERO
    )


def receipt_digest(log_index: int, members: Sequence[str], record: InodeRecord) -> bytes:
    paths = "".join(f"{member}\0" for member in members).encode()
    return H(b"blocktree/receipt/v1" + u64(log_index) + paths + H(acceptance_digest(record)))


@dataclass(frozen=True)
class Inode:
    """A verified record, with its decoded parts."""

    record: InodeRecord
    content: ContentPart
    attributes: AttributesPart
    links: LinksPart
    credential: Credential | None


class Verifier:
    """Verifies the records of one generation."""

    def __init__(self, domain: Domain, home: PurePosixPath, read_chain: Callable[[bytes], Sequence[bytes]]) -> None:
        self._domain: Domain = domain
        self._home: PurePosixPath = home
        self._read_chain: Callable[[bytes], Sequence[bytes]] = read_chain
        self._signers: dict[bytes, Subject] = {}

    def signer(self, digest: bytes) -> Subject:
        if digest not in self._signers:
            chain = self._read_chain(digest)
            require(chain_digest(chain) == digest, "wrong digest of a chain")
            self._signers[digest] = self._domain.verify(chain)
        return self._signers[digest]

    def member(self, digest: bytes) -> Subject:
        signer = self.signer(digest)
        require(signer.is_process and signer.path.parent == self._home, "the signer is not a member")
        return signer

    def inode(self, file_id: FileId, record: InodeRecord) -> Inode:
        def part(signed: SignedPart, purpose: str, kind: type[Message]) -> Message:
            verify(self.signer(signed.signer).key, purpose, H(signed.body), signed.signature.encoded)
            body = kind.FromString(signed.body)
            require(body.file_id == file_id and 1 <= body.version <= record.version, "a part of another record")
            return body

        require(record.file_id == file_id, "the record of another inode")
        content = part(record.content, "content part", ContentPart)
        attributes = part(record.attributes, "attributes part", AttributesPart)
        links = part(record.links, "links part", LinksPart)
        member = self.member(record.acceptance.signer)
        verify(member.key, "acceptance", acceptance_digest(record), record.acceptance.signature.encoded)
        require(bool(record.credential) == (attributes.type == FILE_TYPE_CREDENTIAL), "misplaced credential")
        credential = Credential(self._domain, record.credential) if record.credential else None
        return Inode(record, content, attributes, links, credential)
