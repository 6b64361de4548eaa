# SPDX-License-Identifier: Apache-2.0
"""The filesystem for bt:// URLs: the tests that fsspec ships, and the ways in which its defaults would lose data."""

import gzip
import pickle
import random
import shutil

import blocktree
import fsspec
import pytest
from blocktree.fsspec import split_url
from blocktree.v1.filesystem_pb2 import MakeSymbolicLinkRequest
from blocktree.v1.filesystem_pb2_grpc import FilesystemServiceStub
from fsspec.tests import abstract


@pytest.fixture
def bt():
    return fsspec.filesystem("bt", timeout=300)


class TestAbstract(
    abstract.AbstractCopyTests,
    abstract.AbstractGetTests,
    abstract.AbstractOpenTests,
    abstract.AbstractPipeTests,
    abstract.AbstractPutTests,
    abstract.AbstractFixtures,
):
    @pytest.fixture
    def fs(self, bt):
        return bt

    @pytest.fixture
    def fs_path(self, folder):
        return folder


def test_urls_name_files_of_the_profiles_domain_only(bt, domain, path):
    for url in [f"bt://{path}", f"bt:/{path}", f"bt://{domain.profile.domain}{path}"]:
        with pickle.loads(pickle.dumps(fsspec.open(url))) as file:
            assert file.read() == b"former"
    for action in [fsspec.open, bt.rm, bt.open]:
        with pytest.raises(ValueError, match="not a profile"):
            action(f"bt://{'a' * 52}{path}")


def test_any_url_gives_a_path_that_names_itself(bt):
    choices = random.Random(1)
    for _ in range(2000):
        url = "".join(choices.choices(["bt://", "/", ".", "a" * 52, "ä", "\n", "?"], k=choices.randrange(7)))
        path = split_url(url)[1]
        assert split_url(path) == split_url(bt.unstrip_protocol(path)) == (None, path), url


@pytest.mark.parametrize("compression", [None, "gzip"])
def test_text_is_stored_whole_or_not_at_all(bt, path, compression):
    for number, opener in enumerate([bt.open, fsspec.open]):
        with opener(f"bt://{path}", "w", compression=compression) as file:
            file.write(f"whole {number}")
        with pytest.raises(KeyError), opener(f"bt://{path}", "w", compression=compression) as file:
            file.write("fragment")
            raise KeyError
        bt.open(path, "w", compression=compression).write("abandoned")
        assert (gzip.decompress if compression else bytes)(bt.cat(path)) == b"whole %d" % number


def test_a_transaction_stores_at_its_end(bt, path):
    with pytest.raises(KeyError), bt.transaction:
        bt.write_text(path, "given up")
        raise KeyError
    with bt.transaction:
        bt.pipe(path, b"new")
        assert bt.cat(path) == b"former"
    assert bt.cat_file(path, -2) == b"ew"


def test_removing_a_link_leaves_its_target(bt, domain, folder, path):
    domain.stub(FilesystemServiceStub).MakeSymbolicLink(MakeSymbolicLinkRequest(path=f"{folder}/link", target=folder))
    bt.rm(f"{folder}/link", recursive=True)
    assert bt.ls(folder, detail=False) == [path]


def test_a_move_renames_and_never_removes_the_only_copy(bt, folder, path):
    identity = bt.info(path)["id"]
    bt.mv(path, folder)
    with pytest.raises(shutil.SameFileError):
        bt.mv(f"{folder}/*", f"{folder}/")
    bt.mv(path, f"{folder}/new/")
    assert bt.info(f"{folder}/new/file")["id"] == identity


def test_a_failure_is_not_a_missing_file(path):
    bt = fsspec.filesystem("bt", skip_instance_cache=True)
    bt.domain.close()
    for action in [bt.exists, bt.isfile, bt.isdir, bt.find]:
        with pytest.raises(blocktree.Error):
            action(path)
