# SPDX-License-Identifier: Apache-2.0
"""A transaction stores nothing if one of its files has failed."""

import contextlib
import contextvars

import pytest
from blocktree.fsspec import BlocktreeFileSystem


@pytest.mark.parametrize("compression", [None, "gzip"])
def test_a_failed_writer_fails_its_transaction(bt: BlocktreeFileSystem, path: str, compression: str | None) -> None:
    with pytest.raises(ValueError, match="transaction was not stored"), bt.transaction:
        bt.pipe(f"{path}.first", b"new")
        with contextlib.suppress(KeyError), bt.open(path, "w", compression=compression) as file:
            file.write("half")
            raise KeyError
    assert (bt.cat(path), bt.exists(f"{path}.first")) == (b"former", False)
    with bt.transaction:
        bt.write_text(path, "", compression=compression)
    assert bt.read_text(path, compression=compression) == ""


def test_a_nested_transaction_joins_the_outer_one(bt: BlocktreeFileSystem, folder: str) -> None:
    with bt.transaction:
        bt.pipe(f"{folder}/outer", b"1")
        with bt.transaction:
            bt.pipe(f"{folder}/inner", b"2")
        assert not bt.ls(folder)
    assert len(bt.ls(folder)) == 2


def test_a_copy_is_stored_before_its_original_is_removed(bt: BlocktreeFileSystem, folder: str, path: str) -> None:
    with pytest.raises(KeyError), bt.transaction:
        bt.pipe({f"{folder}/other": b"new", f"{folder}/copy": b"new"})
        bt.copy(path, f"{folder}/copy")
        bt.rm(path)
        raise KeyError
    assert bt.cat(f"{folder}/*") == {f"{folder}/copy": b"former"}


def test_a_block_ends_the_transaction_that_it_starts(bt: BlocktreeFileSystem, path: str) -> None:
    with bt.start_transaction():
        bt.pipe(path, b"new")
        assert bt.cat(path) == b"former"
    assert bt.cat(path) == b"new"


def test_another_thread_or_task_cannot_join_a_transaction(bt: BlocktreeFileSystem, path: str) -> None:
    with bt.transaction:
        bt.pipe(path, b"new")
        with pytest.raises(RuntimeError, match="another thread"):
            contextvars.Context().run(bt.transaction.__enter__)
    assert bt.cat(path) == b"new"
