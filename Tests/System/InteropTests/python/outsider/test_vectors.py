# SPDX-License-Identifier: Apache-2.0
"""Checks the client against docs/sealed-format.json, and against damaged copies of its examples."""

import json
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

import pytest
from blocktree.v1.inode_pb2 import InodeRecord
from certificates import ROOT, Profile, chain_digest
from content import Content
from credentials import Credential
from directories import Directory
from google.protobuf.message import DecodeError
from notation import Refused, key_id
from records import Verifier, acceptance_digest, receipt_digest
from sealing import EXTENDED_ATTRIBUTES, INLINE_CONTENT, Cipher, open_readcap
from signatures import sign, verify

VECTORS = json.loads((Path(__file__).parents[5] / "docs/sealed-format.json").read_bytes())
ANN = Profile(*(VECTORS["profile"][f"{name}_pem"].encode() for name in ("root", "credential", "key")))
NODE = Credential(ANN.domain, bytes.fromhex(VECTORS["credential_file"]["file"]))


def padded(text: str) -> bytes:
    return bytes.fromhex(text).ljust(4096, b"\0")


def damaged(data: bytes) -> Iterator[bytes]:
    """Yields the data with a flipped bit in each byte in turn, then shortened, and then extended."""
    for index, byte in enumerate(data):
        yield data[:index] + bytes([byte ^ 1 << index % 8]) + data[index + 1 :]
    yield from (data[:-1], data + b"\0")


def verifier(home: PurePosixPath = ROOT) -> Verifier:
    return Verifier(ANN.domain, home, lambda digest: ANN.chain if digest == chain_digest(ANN.chain) else NODE.chain)


@pytest.fixture
def record() -> InodeRecord:
    return InodeRecord.FromString(bytes.fromhex(VECTORS["record"]["serialized"]))


def test_profile_and_names() -> None:
    wanted, subject = VECTORS["profile"], ANN.domain.verify(ANN.chain)
    assert (ANN.domain.digest.hex(), ANN.domain.id) == (wanted["domain"], wanted["domain_id"])
    assert (str(subject.path), key_id(subject.key).hex()) == (wanted["path"], wanted["key_id"])
    assert chain_digest(ANN.chain).hex() == wanted["chain_digest"]
    for example in VECTORS["tls_names"]:
        path = PurePosixPath(example["path"])
        assert (ANN.domain.uri(path), ANN.domain.tls_name(path)) == (example["uri"], example["name"])


def test_refuses_broken_chains() -> None:
    for chain in ([], ANN.chain[:1], ANN.chain[1:], ANN.chain[::-1], ANN.chain[:1] + NODE.chain):
        with pytest.raises(Refused):
            ANN.domain.verify(chain)


def test_signatures() -> None:
    key = ANN.signing_key.public_key()
    for batch in VECTORS["signatures"]:
        for pair in zip(batch["digests"], batch["encoded"], strict=True):
            digest, encoded = map(bytes.fromhex, pair)
            verify(key, batch["purpose"], digest, encoded)
            for wrong in (*damaged(encoded), sign(ANN.signing_key, "receipt", digest)):
                with pytest.raises(Refused):
                    verify(key, batch["purpose"], digest, wrong)


@pytest.mark.filterwarnings("ignore:Parsed a serial number")
def test_credential_file() -> None:
    wanted = VECTORS["credential_file"]
    assert (str(NODE.subject.path), chain_digest(NODE.chain).hex()) == (wanted["path"], wanted["chain_digest"])
    assert (NODE.services, NODE.addresses) == (wanted["services"], wanted["addresses"])
    for wrong in list(damaged(bytes.fromhex(wanted["file"])))[::-5]:
        with pytest.raises(Refused):
            Credential(ANN.domain, wrong)


def test_acceptance_and_receipt(record: InodeRecord) -> None:
    assert acceptance_digest(record).hex() == VECTORS["record"]["acceptance_digest"]
    receipt = VECTORS["receipt"]
    digest = receipt_digest(receipt["log_index"], receipt["members"], record)
    assert digest.hex() == receipt["digest"]
    verify(NODE.subject.key, "receipt", digest, bytes.fromhex(receipt["encoded"]))


def test_signatures_cover_the_record_except_its_time(record: InodeRecord) -> None:
    record.acceptance.ClearField("accepted_ns")
    check = verifier().inode
    check(record.file_id, record)
    for wrong in damaged(record.SerializeToString()):
        with pytest.raises((Refused, DecodeError)):
            check(record.file_id, InodeRecord.FromString(wrong))


def test_only_members_accept_records(record: InodeRecord) -> None:
    with pytest.raises(Refused, match="not a member"):
        verifier(PurePosixPath("/site")).inode(record.file_id, record)
    record.acceptance.signer = chain_digest(ANN.chain)
    record.acceptance.signature.encoded = sign(ANN.signing_key, "acceptance", acceptance_digest(record))
    with pytest.raises(Refused, match="not a member"):
        verifier().inode(record.file_id, record)


def test_content_with_holes_and_two_epochs(record: InodeRecord) -> None:
    inode = verifier().inode(record.file_id, record)
    part = inode.content
    key = open_readcap(ANN, inode.attributes, part.key_epoch)
    assert key.hex() == VECTORS["readcap"]["key"]
    cipher, wanted = Cipher(part, key), bytearray(part.size)
    blocks = {(node["level"], node["index"]): padded(node["bytes"]) for node in VECTORS["nodes"]}
    for sector in VECTORS["sectors"]:
        index, leaf, plain = sector["index"], bytes.fromhex(sector["leaf"]), padded(sector["plain"])
        computed, blocks[0, index] = cipher.seal_sector(index, int.from_bytes(leaf[:4], "big"), leaf[4:16], plain)
        assert computed == leaf
        wanted[index * 4096 : (index + 1) * 4096] = plain
    assert Content(part, cipher, lambda level, index: blocks[level, index]).read() == wanted[: part.size]

    values = VECTORS["small_values"]
    attributes = cipher.open_value(EXTENDED_ATTRIBUTES, part.key_epoch, inode.attributes.extended_attributes)
    target = cipher.open_value(INLINE_CONTENT, part.key_epoch, bytes.fromhex(values["inline_content"]))
    assert (attributes.hex(), target.decode()) == (values["extended_attributes"], values["target"])


@pytest.mark.parametrize(("name", "directory_format"), [("small_directory", 1), ("large_directory", 2)])
def test_directories(name: str, directory_format: int) -> None:
    sectors, lookups = VECTORS[name]["sectors"], VECTORS[name]["lookups"]
    directory = Directory(directory_format, len(sectors), lambda index: padded(sectors[index]))
    for lookup in lookups:
        entry = directory.find(lookup["name"].encode())
        found = (entry.file_id.inode, entry.key.hex()) if entry else (None, None)
        assert found == (lookup.get("inode"), lookup.get("key"))
    names = sorted(entry.name.decode() for entry in directory.entries())
    assert names == sorted(lookup["name"] for lookup in lookups if "inode" in lookup)
