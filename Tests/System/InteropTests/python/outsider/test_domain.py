# SPDX-License-Identifier: Apache-2.0
"""Checks the client against `btrpc`, in the new domain that OutsiderTests.swift starts.

BLOCKTREE_PROFILE is the owner's profile. `/` has two members, and `/site` has a cluster of its own.
"""

import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from random import Random

import grpc
import pytest
from blocktree.v1.sector_pb2 import SectorServiceStatusRequest, SectorServiceStatusResponse
from certificates import ROOT
from client import Client
from cluster import CallFailed
from google.protobuf.message import Message
from notation import H, Refused
from signatures import sign

SECTOR = 4096
DATA = Random(1).randbytes(70 * SECTOR + 5)
FAR = 64 * 128 * SECTOR
"""The first offset that needs three levels."""
NAMES = [f"{number:0250}" for number in range(30)]


def btrpc(*arguments: object, data: bytes = b"") -> bytes:
    return subprocess.run(["btrpc", *map(str, arguments)], input=data, stdout=subprocess.PIPE, check=True).stdout


def status(client: Client) -> SectorServiceStatusResponse:
    return client.clusters[1].call("Status", SectorServiceStatusRequest())


@pytest.fixture
def client() -> Client:
    return Client(Path(os.environ["BLOCKTREE_PROFILE"]))


@pytest.fixture
def path(request: pytest.FixtureRequest) -> str:
    """A new file that contains DATA."""
    btrpc("put", "-", f"/{request.node.name}", data=DATA)
    return f"/{request.node.name}"


def check_tree(client: Client, top: str) -> None:
    assert client.read(f"{top}/empty") == b""
    assert client.read(f"{top}/link") == client.read(f"{top}/Zürich") == DATA[:20_000]
    sparse = client.find(f"{top}/sparse").content
    assert sparse.part.tree_levels == 3 and sparse.part.hole_count > 0
    assert sparse.read(0, 70 * SECTOR) == b"start".ljust(70 * SECTOR, b"\0")
    assert sparse.read(FAR - 2) == b"\0\0end"

    many = client.find(f"{top}/many")
    assert sorted(entry.name.decode() for entry in many.directory().entries()) == NAMES
    for name in NAMES[::10]:
        assert client.read(f"{top}/many/{name}") == name.encode()
    with pytest.raises(FileNotFoundError):
        client.find(f"{top}/many/absent")

    wanted, added = client.read(f"{top}/log"), DATA[:9_000]
    client.write(f"{top}/log", len(wanted), added)
    assert btrpc("cat", f"{top}/log") == wanted + added
    btrpc("check", top)


def test_tree_and_new_keys(client: Client, tmp_path: Path) -> None:
    (tmp_path / "many").mkdir()
    files = {"empty": b"", "log": b"", "Zürich": DATA[:20_000]} | {f"many/{name}": name.encode() for name in NAMES}
    for name, data in files.items():
        (tmp_path / name).write_bytes(data)
    (tmp_path / "link").symlink_to("many/../absolute")
    (tmp_path / "absolute").symlink_to("/tree/Zürich")
    with open(tmp_path / "sparse", "wb") as sparse:
        sparse.write(b"start")
        sparse.seek(FAR)
        sparse.write(b"end")

    btrpc("put", "-r", tmp_path, "/tree")
    check_tree(client, "/tree")

    btrpc("rekey", "/tree", "--wait")
    assert client.find("/tree/log").content.part.key_epoch > 1
    check_tree(client, "/tree")


@pytest.mark.skipif(not os.environ.get("LARGE_DIRECTORY"), reason="only in make soak")
def test_large_directory(client: Client, tmp_path: Path) -> None:
    names = [str(number) for number in range(10_000)]
    for name in names:
        (tmp_path / name).touch()
    btrpc("put", "-r", tmp_path, "/large")
    # Each change converts a part of the directory.
    while True:
        names.append(str(len(names)))
        btrpc("put", "-", f"/large/{names[-1]}", data=b"old text")
        large = client.find("/large")
        assert sorted(entry.name.decode() for entry in large.directory().entries()) == sorted(names)
        assert all(large.directory().find(name.encode()) for name in names[::3_000])
        header = large.directory().header
        if header and not header.HasField("unsorted_from"):
            break
        assert len(names) < 10_200
    assert large.directory().find(b"absent") is None
    client.write(f"/large/{names[-1]}", 0, b"new")
    assert btrpc("cat", f"/large/{names[-1]}") == b"new text"


def test_never_seals_with_an_exposed_key(client: Client, tmp_path: Path) -> None:
    (tmp_path / "moved").touch()
    (tmp_path / "linked").touch()
    btrpc("put", "-r", tmp_path, "/shared")
    btrpc("user", "add", "/bob", "--create-profile", tmp_path / "bob")
    btrpc("grant", "/shared", "/bob", "--key")
    btrpc("mv", "/shared/moved", "/moved")
    btrpc("ln", "/shared/linked", "/linked")
    for path in ("/moved", "/shared/linked"):
        with pytest.raises(Refused, match="exposed"):
            client.write(path, 0, b"secret")


def test_grows_and_shrinks_the_tree(client: Client, path: str) -> None:
    wanted = bytearray(DATA)
    for offset, length, size, levels in [
        (63 * SECTOR + 1, 2 * SECTOR, len(DATA), 2),
        (0, 0, 64 * SECTOR, 1),
        (0, 0, 2 * SECTOR + 7, 0),
        (FAR, 3, FAR + 3, 3),
        (0, 0, 65 * SECTOR, 2),
        (0, 0, 0, 0),
        (0, 0, 5 * SECTOR, 1),
        (SECTOR, 9, 5 * SECTOR, 1),
    ]:
        client.write(path, offset, DATA[:length], size)
        wanted = wanted[:size].ljust(size, b"\0")
        wanted[offset : offset + length] = DATA[:length]
        assert client.find(path).content.part.tree_levels == levels
        assert btrpc("cat", path) == wanted == client.read(path)
    btrpc("sector", "verify", path)
    assert btrpc("cat", "--sealed", path) == wanted


def test_follows_the_leader(client: Client, path: str) -> None:
    request = client.prepare(client.find(path), 0, b"new", size=3)
    leader = status(client).member
    (follower,) = [member for member in client.members(client.find("/")) if str(member[0]) != leader]
    client.clusters[1].dial(follower)
    assert client.read(path, 5, 10) == DATA[5:15]
    client.commit(request)
    assert status(client).role == "leader"
    assert btrpc("cat", path) == b"new"


def test_refuses_a_process_with_another_name(client: Client) -> None:
    _, address = client.members(client.find("/"))[0]
    client.clusters[1].dial((ROOT / "other", address))
    with pytest.raises(grpc.RpcError, match=r"[Hh]ostname"):
        client.clusters[1].stub.Status(SectorServiceStatusRequest())


def test_another_generation(client: Client) -> None:
    btrpc("put", "-", "/site/file", data=b"old text")
    assert client.find("/site/file").entry.file_id.generation > 1
    client.write("/site/file", 0, b"new")
    assert btrpc("cat", "/site/file") == b"new text"


def test_retries_and_wrong_commits(client: Client, path: str) -> None:
    file = client.find(path)
    good, stale, unsigned, incomplete = (client.prepare(file, 0, b"new") for _ in range(4))
    unsigned.records[0].content.signature.CopyFrom(good.records[0].content.signature)
    del incomplete.blocks[0].blocks[0]
    for request, reason in [(unsigned, "BAD_SIGNATURE"), (incomplete, "INTEGRITY_MISMATCH")]:
        with pytest.raises(CallFailed, match=reason):
            client.commit(request)
    client.commit(good)
    assert client.commit(good).repeated_answer
    with pytest.raises(CallFailed, match="CONFLICT"):
        client.commit(stale)
    assert btrpc("cat", path) == b"new" + DATA[3:]


def test_cannot_hide_sectors_from_quotas(client: Client, path: str) -> None:
    btrpc("mkdir", "/limited")
    btrpc("quota", "set", "/limited", "1M")
    false_count = client.find(path)
    false_count.content.part.hole_count = 1
    with pytest.raises(CallFailed, match="INTEGRITY_MISMATCH"):
        client.commit(client.prepare(false_count, 0, b"new"))
    request = client.prepare(client.find(path), 0, b"new")
    content = request.records[0].content
    # An empty group with the field number 100, at which the parser of the stores stops.
    content.body = bytes.fromhex("a306a406") + content.body
    content.signature.encoded = sign(client.profile.signing_key, "content part", H(content.body))
    with pytest.raises(CallFailed, match="INVALID_REQUEST"):
        client.commit(request)
    client.write(path, 0, b"new")


def test_refuses_tampered_answers(client: Client, path: str) -> None:
    old = client.find(path)
    client.write(path, 0, b"new")
    file_id, root = old.entry.file_id, old.parent.inode.record
    call = client.clusters[1].call

    def refuses(problem: str, applies: Callable[[str, Message], bool], tamper: Callable[[Message], None]) -> None:
        def tampering_call(method: str, request: Message) -> Message | list[Message]:
            answer = call(method, request)
            if applies(method, request):
                tamper(answer)
            return answer

        client.clusters[1].call = tampering_call
        with pytest.raises(Refused, match=problem):
            client.read(path)

    def record(method: str, request: Message) -> bool:
        return method == "ReadRecords" and file_id in request.file_ids

    def block(level: int) -> Callable[[str, Message], bool]:
        return lambda method, r: method == "ReadSectors" and r.file_id == file_id and r.runs[0].level == level

    def flip(answers: list[Message]) -> None:
        data = answers[0].blocks[0].bytes
        answers[0].blocks[0].bytes = data[:-1] + bytes([data[-1] ^ 1])

    refuses("another inode", record, lambda answer: answer.records[0].CopyFrom(root))
    refuses("acceptance", record, lambda answer: answer.records[0].content.CopyFrom(old.inode.record.content))
    for level, problem in enumerate(["hash of a sector", "digest of a node", "digest of a node"]):
        refuses(problem, block(level), flip)
        refuses(problem, block(level), lambda answers: answers[0].blocks[0].ClearField("bytes"))
