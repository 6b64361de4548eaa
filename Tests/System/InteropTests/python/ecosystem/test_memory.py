# SPDX-License-Identifier: Apache-2.0
"""Members that a profile remembers."""

import json
from types import SimpleNamespace

import pytest
from blocktree._memory import Memory


def memory(folder, address="a:1"):
    return Memory(SimpleNamespace(directory=folder, processes={"/a": [address]}, dns=None))


def test_members_are_bounded_replaced_and_ordered(tmp_path):
    memory(tmp_path).note_members("/", {f"/n{number}": ["n:1"] for number in range(100)}, bool)
    assert len(memory(tmp_path).starting_points) == 1 + 64
    members = {"/a": ["a:1"], "/b": ["b:1"], "/site/c": ["c:1"]}
    memory(tmp_path).note_members("/", members, lambda _: False)
    assert len(memory(tmp_path).starting_points) == 1 + 64
    memory(tmp_path).note_members("/", members, bool)
    memory(tmp_path).note_unreachable("a:1", 5)
    inode = (tmp_path / "members.json").stat().st_ino
    memory(tmp_path).note_members("/", members, bool)
    assert [file.stat().st_ino for file in tmp_path.iterdir()] == [inode]
    assert memory(tmp_path).starting_points == [("/b", "b:1"), ("/a", "a:1")]
    assert not memory(tmp_path).is_check_due("/")
    assert memory(tmp_path, "copy:1").starting_points == [("/a", "copy:1")]


@pytest.mark.parametrize("field", ["origin", "members", "silent"])
def test_damage_is_ignored(tmp_path, field):
    for value in [None, 1, "x", [[]], {"a:1": "x"}, [{"path": 1, "address": 1}], [{"path": "/b", "address": "b"}]]:
        content = {"origin": ["a:1"], "members": [], "silent": {}, field: value}
        (tmp_path / "members.json").write_text(json.dumps(content))
        assert memory(tmp_path).starting_points == [("/a", "a:1")]
