# SPDX-License-Identifier: Apache-2.0
"""A removal selects a credential only by its name."""

from types import SimpleNamespace

import blocktree
import pytest
from blocktree._search import Search, not_found
from blocktree._trees import Entry

TYPES: dict[str, str] = {"/": "directory", "/ann": "other", "/work": "file"}


def stat(path: str, follow: bool = False) -> Entry:
    if path not in TYPES:
        raise not_found(path)
    return Entry(path, TYPES[path], (0, len(path)), is_link=False)


TREE: SimpleNamespace = SimpleNamespace(stat=stat, entries=lambda _: [stat("/ann"), stat("/work")])


@pytest.mark.parametrize(("path", "recursive"), [("/", True), ("/*", False), ("/**", True)])
def test_trees_and_patterns_with_a_credential_are_refused(path: str, recursive: bool) -> None:
    with pytest.raises(blocktree.Error, match="/ann is a credential"):
        Search(TREE, follows=False).paths([path], recursive, None)
    assert "/ann" in Search(TREE, follows=True).paths([path], recursive, None)


def test_a_name_selects_a_credential() -> None:
    assert list(Search(TREE, follows=False).paths(["/ann", "/w*"], True, None)) == ["/ann", "/work"]
