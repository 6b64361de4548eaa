# SPDX-License-Identifier: Apache-2.0
"""A move of fsspec removes only the files that it has moved."""

import shutil

import blocktree
import grpc
import pytest
from blocktree.v1 import filesystem_pb2 as fs

NAMES = ["d/a", "d/old/a", "d/sub/b", "e/sub/c"]


@pytest.fixture
def places(bt, folder):
    """Makes files that contain their names. Gives the present name of each one that has moved; None if it is lost."""
    bt.pipe({f"{folder}/{name}": name.encode() for name in NAMES})

    def find():
        found = {bt.read_text(path): path.removeprefix(f"{folder}/") for path in bt.find(folder) if not bt.islink(path)}
        return {name: found.get(name) for name in NAMES if found.get(name) != name}

    return find


@pytest.fixture
def meanwhile(bt, monkeypatch):
    """Puts each source into another cluster. Runs the functions in this list when a copy is complete."""
    actions, original = [], bt.domain.rename

    def rename(source, target, **options):
        if ".moving-" not in source:
            raise blocktree.Error("", grpc.StatusCode.FAILED_PRECONDITION, "CROSS_GENERATION")
        for action in actions:
            action()
        return original(source, target, **options)

    monkeypatch.setattr(bt.domain, "rename", rename)
    return actions


@pytest.mark.parametrize(
    ("source", "target", "options", "moved"),
    [
        ("d/*", "d/sub/", {"recursive": True}, {"d/a": "d/sub/a", "d/old/a": "d/sub/old/a"}),
        ("d/*", "e", {}, {"d/a": "e/a"}),
        ("d/s*", "e", {"recursive": True}, {"d/sub/b": "e/sub/b"}),
        ("d/*/", "e", {"recursive": True}, {"d/old/a": "e/old/a", "d/sub/b": "e/sub/b"}),
        ("d/**/a", "f", {}, {"d/a": "f/a", "d/old/a": "f/old/a"}),
        ("e/**", "f", {"recursive": True}, {"e/sub/c": "f/sub/c"}),
        ("e/", "d/", {}, {"e/sub/c": "d/sub/c"}),
        ("e/", "f/", {}, {"e/sub/c": "f/sub/c"}),
        ("d", "f", {"recursive": True, "maxdepth": 1}, {"d/a": "f/a"}),
    ],
)
def test_targets(bt, folder, places, source, target, options, moved):
    bt.mv(f"{folder}/{source}", f"{folder}/{target}", **options)
    assert places() == moved


def test_a_move_renames_and_never_removes_the_only_copy(bt, folder, path):
    identity = bt.info(path)["id"]
    bt.mv(path, folder)
    bt.mv(f"{folder}/*", f"{folder}/")
    bt.mv(f"{folder}/*", f"{folder}/new/")
    assert bt.info(f"{folder}/new/file")["id"] == identity


def test_no_source_replaces_another_or_loses_its_protection(bt, files, folder, link, places):
    both = [f"{folder}/d/a", f"{folder}/d/old/a"]
    link(both[0], f"{folder}/a")
    files.SetAttributes(fs.SetAttributesRequest(path=f"{folder}/d/sub", mode=0o700))
    for source, target in [
        (both, f"{folder}/e"),
        (both, both[::-1]),
        (f"{folder}/a", both[0]),
        (f"{folder}/d/", f"{folder}/e"),
    ]:
        with pytest.raises((FileExistsError, shutil.SameFileError)):
            bt.mv(source, target)
    assert places() == {}


def test_another_cluster_gets_links_and_modes(bt, files, folder, link, places, meanwhile):
    link("sub", f"{folder}/d/link")
    files.MakeLink(fs.MakeLinkRequest(existing=f"{folder}/d/a", path=f"{folder}/d/twin"))
    files.SetAttributes(fs.SetAttributesRequest(path=f"{folder}/d/a", mode=0o640))

    def describe(top):
        fields = ["type", "size", "mode", "mtime", "islink"]
        return [[each[field] for field in fields] for each in bt.find(top, withdirs=True, detail=True).values()]

    former = describe(f"{folder}/d")
    bt.mv(f"{folder}/d", f"{folder}/new/d")
    assert describe(f"{folder}/new/d") == former
    assert not bt.exists(f"{folder}/d")


@pytest.mark.parametrize(("name", "reason"), [("a", "FILE_CHANGED"), ("late", "NOT_EMPTY")])
def test_a_change_during_a_copy_stays(bt, folder, places, meanwhile, name, reason):
    meanwhile.append(lambda: bt.pipe(f"{folder}/d/{name}", b"late"))
    with pytest.raises(blocktree.Error, match=reason):
        bt.mv(f"{folder}/d", f"{folder}/f")
    assert bt.cat(f"{folder}/d/{name}") == b"late"


def test_a_pattern_is_expanded_once(bt, folder, path, meanwhile):
    meanwhile.append(lambda: bt.pipe(f"{folder}/late", b""))
    bt.mv(f"{folder}/*", f"{folder}/old/")
    assert bt.find(folder) == [f"{folder}/late", f"{folder}/old/file"]


def test_a_refused_copy_leaves_no_trace(bt, folder, places, meanwhile):
    with pytest.raises(blocktree.NotEmpty):
        bt.mv(f"{folder}/d/sub", f"{folder}/e")
    assert bt.find(folder) == [f"{folder}/{name}" for name in NAMES]


def test_a_copy_is_refused_if_another_person_has_the_key_of_its_target(bt, folder, places, meanwhile, monkeypatch):
    original = bt.domain.stat

    def stat(path, **options):
        info = original(path, **options)
        if path == f"{folder}/e":
            info.readcaps.append("/stranger")
        return info

    monkeypatch.setattr(bt.domain, "stat", stat)
    with pytest.raises(blocktree.Error, match="/stranger"):
        bt.mv(f"{folder}/d/a", f"{folder}/e/sub/a")
    bt.mv(f"{folder}/e/sub/c", f"{folder}/e/c")
    assert places() == {"e/sub/c": "e/c"}
