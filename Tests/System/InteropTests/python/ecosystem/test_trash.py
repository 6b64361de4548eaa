# SPDX-License-Identifier: Apache-2.0
"""Each change keeps the old content for a restore, unless it is permanent. fsspec's temporary files never stay."""

import blocktree
import fsspec
import grpc
import pytest
from blocktree.v1 import filesystem_pb2 as fs


def write_in_transaction(bt, path):
    with bt.transaction:
        bt.pipe(path, b"new")


CHANGES = {
    "pipe": lambda bt, path: bt.pipe(path, b"new"),
    "empty": lambda bt, path: bt.pipe(path, b""),
    "touch": lambda bt, path: bt.touch(path),
    "open": lambda bt, path: bt.write_text(path, "new"),
    "compressed": lambda bt, path: bt.write_text(path, "new", compression="gzip"),
    "transaction": write_in_transaction,
    "put": lambda bt, path: bt.put(__file__, path),
    "copy": lambda bt, path: bt.copy(f"{path}-other", path),
    "move": lambda bt, path: bt.mv(f"{path}-other", path),
    "remove": lambda bt, path: bt.rm(path),
}


@pytest.fixture
def trash(files, folder):
    """Turns on the folder's trash. Gives the number of its items."""
    files.SetAttributes(fs.SetAttributesRequest(path=folder, trash={"kept_seconds": 3600}))
    return lambda: len(files.List(fs.ListRequest(path=folder, trash=True)).entries)


@pytest.fixture(params=[False, True], ids=["default", "permanent"])
def permanent(request):
    return request.param


@pytest.fixture
def bt(permanent):
    return fsspec.filesystem("bt", timeout=300, permanent=permanent)


@pytest.fixture
def other_cluster(bt, monkeypatch):
    """Makes each move copy its source."""
    original = bt.domain.rename

    def rename(source, target, **options):
        if ".moving-" not in source:
            raise blocktree.Error("", grpc.StatusCode.FAILED_PRECONDITION, "CROSS_GENERATION")
        return original(source, target, **options)

    monkeypatch.setattr(bt.domain, "rename", rename)


@pytest.mark.parametrize("change", CHANGES)
def test_a_change_of_a_file(bt, path, trash, permanent, change):
    bt.pipe(f"{path}-other", b"other")
    CHANGES[change](bt, path)
    assert trash() == (0 if permanent else 1)


def test_a_removed_directory(bt, folder, trash, permanent):
    bt.mkdir(f"{folder}/d")
    bt.rmdir(f"{folder}/d")
    assert trash() == (0 if permanent else 1)


def test_a_move_to_another_cluster(bt, path, trash, permanent, other_cluster):
    bt.pipe(f"{path}-other", b"other")
    bt.mv(f"{path}-other", path)
    assert trash() == (0 if permanent else 2)


def test_a_refused_move_leaves_no_copy(bt, folder, trash, other_cluster):
    bt.pipe({f"{folder}/d/sub/a": b"a", f"{folder}/sub/b": b"b"})
    with pytest.raises(blocktree.NotEmpty):
        bt.mv(f"{folder}/d/sub", folder)
    assert trash() == 0


def test_a_single_item_is_restored(domain, folder, path, trash):
    domain.write(path, b"new")
    domain.remove(path)
    items = {item.trash.kind: item for item in domain.list_trash(folder)}
    domain.restore(folder, items[fs.TRASH_ITEM_KIND_REMOVED])
    (version,) = domain.list_trash(folder)
    with pytest.raises(blocktree.AlreadyExists):
        domain.restore(folder, version)
    domain.restore(folder, version, to=f"{path}-old")
    assert (domain.read(path), domain.read(f"{path}-old"), trash()) == (b"new", b"former", 0)
