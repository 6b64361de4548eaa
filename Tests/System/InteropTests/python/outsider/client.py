# SPDX-License-Identifier: Apache-2.0
"""A client of the sector service: the sections "Read a file by path" and "Commit a change".

This folder proves that docs/sealed-format.md and Schema/ are enough to write such a client. So take nothing from
Blocktree's own code: if a fact is missing, add it to the page first.

The client needs a readcap for `/`, and dials members directly. It reads one block for each call.
"""

import json
import time
from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import TypeVar

import grpc
from blocktree.v1 import sector_pb2 as sector
from blocktree.v1.directory_pb2 import StoredEntry
from blocktree.v1.types_pb2 import (
    FILE_TYPE_CREDENTIAL,
    FILE_TYPE_DIRECTORY,
    FILE_TYPE_FILE,
    FILE_TYPE_SYMBOLIC_LINK,
    FileId,
)
from certificates import ROOT, Profile, chain_digest
from cluster import PATIENCE_SECONDS, CallFailed, Cluster, Member
from content import Content, sector_count
from directories import Directory
from notation import H, require
from records import Inode, Verifier, receipt_digest
from sealing import INLINE_CONTENT, Cipher, open_readcap
from signatures import sign, verify

Result = TypeVar("Result")


class KeyChanged(Exception):
    """An inode has got a new key since its entry was read."""


@dataclass(frozen=True)
class File:
    """A verified file, directory or link, and the entries that have led to it."""

    path: PurePosixPath
    parent: "File | None"
    entry: StoredEntry
    inode: Inode
    content: Content

    def directory(self) -> Directory:
        if self.entry.type != FILE_TYPE_DIRECTORY:
            raise NotADirectoryError(self.path)
        return Directory(self.content.part.directory_format, sector_count(self.content.part), self.content.sector)

    def ancestors(self) -> list["File"]:
        return [self.parent, *self.parent.ancestors()] if self.parent else []

    def has_exposed_key(self) -> bool:
        entry = self.entry
        if not entry.key:
            return False
        is_older = max(entry.drawn_in_epoch, 1) < self.parent.content.part.key_epoch
        return entry.is_exposed or bool(entry.next_key) or is_older


class Client:
    def __init__(self, profile: Path) -> None:
        root, chain, key = ((profile / f"{name}.pem").read_bytes() for name in ("root", "credential", "key"))
        self.profile: Profile = Profile(root, chain, key)
        self.clusters: dict[int, Cluster] = {}
        self._tls: grpc.ChannelCredentials = grpc.ssl_channel_credentials(root, key, chain)
        self._verifiers: dict[int, Verifier] = {}
        processes = json.loads((profile / "profile.json").read_bytes())["processes"]
        known = [(PurePosixPath(process["path"]), address) for process in processes for address in process["addresses"]]
        self._add_cluster(1, ROOT, [(path, address) for path, address in known if path.parent == ROOT])

    def read(self, path: str, offset: int = 0, length: int | None = None) -> bytes:
        return self._restarting(lambda: self._walk(path).content.read(offset, length))

    def write(self, path: str, offset: int, data: bytes, size: int | None = None) -> None:
        """Writes in place with one commit, which also sets the size if one is given. Follows no symbolic links."""
        self._restarting(lambda: self.commit(self.prepare(self._walk(path, link_limit=0), offset, data, size)))

    def find(self, path: str) -> File:
        return self._restarting(lambda: self._walk(path))

    def prepare(self, file: File, offset: int, data: bytes, size: int | None = None) -> sector.CommitRequest:
        require(file.entry.type == FILE_TYPE_FILE, "not a regular file")
        require(not any(step.has_exposed_key() for step in (file, *file.ancestors())), "the key is exposed")
        require(file.inode.links.count == 1, "the key may be exposed by another name")
        size = max(file.content.part.size, offset + len(data)) if size is None else size
        part, blocks = file.content.changed(offset, data, size)
        record = deepcopy(file.inode.record)
        record.version = part.version = record.version + 1
        part.modified_ns = time.time_ns()
        for field in ("modified", "plain_version", "acting_for"):
            part.ClearField(field)
        record.ClearField("acceptance")
        record.content.body = part.SerializeToString()
        record.content.signer = chain_digest(self.profile.chain)
        record.content.signature.encoded = sign(self.profile.signing_key, "content part", H(record.content.body))
        generation = record.file_id.generation
        above = [step.inode.record for step in file.ancestors() if step.entry.file_id.generation == generation]
        return sector.CommitRequest(
            operation=self.clusters[generation].new_operation(),
            records=[record],
            blocks=[sector.InodeBlocks(file_id=record.file_id, blocks=blocks)],
            conditions=[sector.Condition(file_id=each.file_id, version=each.version) for each in above],
        )

    def commit(self, request: sector.CommitRequest) -> sector.CommitResponse:
        record = deepcopy(request.records[0])
        answer = self.clusters[record.file_id.generation].call("Commit", request)
        if not answer.repeated_answer:
            verifier, receipt = self._verifiers[record.file_id.generation], answer.receipt
            record.acceptance.CopyFrom(answer.acceptances[0])
            verifier.inode(record.file_id, record)
            digest = receipt_digest(answer.log_index, receipt.members, record)
            verify(verifier.member(receipt.signer).key, "receipt", digest, receipt.signature.encoded)
        return answer

    def members(self, home: File) -> list[Member]:
        entries = [entry for entry in home.directory().entries() if entry.type == FILE_TYPE_CREDENTIAL]
        return [
            (credential.subject.path, address)
            for credential in (self._inode(entry).credential for entry in entries)
            if credential.subject.is_process and "sector" in credential.services
            for address in credential.addresses
        ]

    def _walk(self, path: str, link_limit: int = 40) -> File:
        root = self._open(None, StoredEntry(file_id=FileId(generation=1, inode=2), type=FILE_TYPE_DIRECTORY))
        file, names, links = root, path.split("/"), 0
        while names:
            name, directory = names.pop(0), file.directory()
            if name == "..":
                file = file.parent or root
            elif name not in ("", "."):
                entry = directory.find(name.encode())
                if entry is None:
                    raise FileNotFoundError(file.path / name)
                file = self._open(file, entry)
            if file.entry.type == FILE_TYPE_SYMBOLIC_LINK:
                links += 1
                require(links <= link_limit, "too many symbolic links")
                part = file.content.part
                target = file.content.cipher.open_value(INLINE_CONTENT, part.key_epoch, part.inline_content).decode()
                file, names = root if target.startswith("/") else file.parent, target.split("/") + names
        return file

    def _open(self, parent: File | None, entry: StoredEntry) -> File:
        path = parent.path / entry.name.decode() if parent else ROOT
        inode = self._inode(entry)
        epoch = inode.content.key_epoch
        keys = {entry.key_epoch: entry.key, entry.key_epoch + 1: entry.next_key}
        key = keys.get(epoch) or open_readcap(self.profile, inode.attributes, epoch)
        if not key:
            raise KeyChanged(path) if entry.key else PermissionError(f"no key for {path}")

        def read_block(level: int, index: int) -> bytes:
            run = sector.SectorRun(level=level, start=index, count=1)
            request = sector.ReadSectorsRequest(file_id=entry.file_id, version=inode.record.version, runs=[run])
            answers = self.clusters[entry.file_id.generation].call("ReadSectors", request)
            return b"".join(block.bytes for answer in answers for block in answer.blocks)

        file = File(path, parent, entry, inode, Content(inode.content, Cipher(inode.content, key), read_block))
        generation = inode.attributes.served_by_generation
        if generation and generation not in self.clusters:
            self._add_cluster(generation, path, self.members(file))
        return file

    def _inode(self, entry: StoredEntry) -> Inode:
        generation, request = entry.file_id.generation, sector.ReadRecordsRequest(file_ids=[entry.file_id])
        require(generation in self.clusters, "a generation without a home on the path")
        (record,) = self.clusters[generation].call("ReadRecords", request).records
        inode = self._verifiers[generation].inode(entry.file_id, record)
        require(inode.attributes.type == entry.type, "the entry has another type")
        return inode

    def _add_cluster(self, generation: int, home: PurePosixPath, members: list[Member]) -> None:
        def read_chain(digest: bytes) -> list[bytes]:
            (chain,) = cluster.call("ReadCertificates", sector.ReadCertificatesRequest(digests=[digest])).chains
            return list(chain.certificates)

        require(members, f"no address of a member in {home}")
        cluster = self.clusters[generation] = Cluster(self.profile.domain, self._tls, members)
        self._verifiers[generation] = Verifier(self.profile.domain, home, read_chain)

    def _restarting(self, operation: Callable[[], Result]) -> Result:
        deadline, was_denied = time.monotonic() + PATIENCE_SECONDS, False
        while time.monotonic() < deadline:
            try:
                return operation()
            except KeyChanged:
                pass
            except CallFailed as failure:
                if failure.info.reason == "PERMISSION_DENIED" and not was_denied:
                    was_denied = True
                elif failure.info.reason not in ("CONFLICT", "VERSION_GONE", "GENERATION_FROZEN"):
                    raise
            time.sleep(0.05)
        return operation()
