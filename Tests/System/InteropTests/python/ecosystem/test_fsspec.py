# SPDX-License-Identifier: Apache-2.0
"""The filesystem for bt:// URLs: the tests that fsspec ships, and the ways in which its defaults would lose data."""

import gzip
import os
import pickle
import random
import sys

import blocktree
import fsspec
import grpc
import pyarrow.parquet
import pytest
from blocktree.fsspec import split_url
from fsspec.generic import rsync
from fsspec.tests import abstract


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


def test_an_orderly_exit_completes_a_transaction(bt, path, caplog):
    for status in [0, 1]:
        with pytest.raises(SystemExit), bt.transaction:
            bt.write_text(path, str(status))
            sys.exit(status)
    assert bt.cat(path) == b"0"
    assert caplog.text.count("was not stored") == 1


@pytest.mark.parametrize("name", ["d/link", "d/link/", "d", "d/*", "d/**"])
def test_links_lead_searches_in_no_circle_and_removals_nowhere(bt, link, folder, path, name):
    bt.mkdir(f"{folder}/d")
    link(folder, f"{folder}/d/link")
    assert bt.find(f"{folder}/d") == bt.glob(f"{folder}/d/**/*") == [f"{folder}/d/link"]
    assert len(list(bt.walk(folder))) == 2
    bt.rm(f"{folder}/{name}", recursive=True)
    assert bt.find(folder) == [path] and not bt.lexists(f"{folder}/d/link")


def test_a_pattern_below_a_name_with_brackets_stays_there(bt, folder):
    bt.pipe({f"{folder}/d[1]/a": b"", f"{folder}/d1/a": b""})
    bt.rm(f"{folder}/d[1]/*")
    assert bt.find(folder) == [f"{folder}/d1/a"]


def test_a_key_stands_for_a_content(bt, path):
    former = bt.ukey(path)
    bt.mv(path, path + "2")
    assert bt.ukey(path + "2") == former
    bt.domain.append(path + "2", b"more")
    assert bt.ukey(path + "2") != former


def test_a_closed_directory_is_not_empty(bt, folder, path, monkeypatch, tmp_path):
    def refusing(original):
        def listing(directory, **options):
            if getattr(directory, "path", directory).endswith("closed"):
                raise blocktree.PermissionDenied("closed", grpc.StatusCode.PERMISSION_DENIED)
            return original(directory, **options)

        return listing

    bt.mkdir(f"{folder}/a/closed")
    (tmp_path / "closed").mkdir()
    monkeypatch.setattr(bt.domain._files, "List", refusing(bt.domain._files.List))
    monkeypatch.setattr(os, "listdir", refusing(os.listdir))
    for action in [
        bt.find,
        bt.du,
        lambda top: list(bt.walk(top)),
        lambda top: bt.glob(f"{top}/**/x"),
        lambda top: bt.cat(top, recursive=True),
        lambda top: bt.rm(top, recursive=True),
        lambda top: bt.copy(top, f"{top}-copy", recursive=True),
        lambda top: bt.get(top, tmp_path, recursive=True),
        lambda top: bt.put(tmp_path, top, recursive=True),
    ]:
        with pytest.raises(PermissionError):
            action(folder)
    errors = []
    assert [step[0] for step in bt.walk(folder, on_error=errors.append)] == [folder, f"{folder}/a"]
    assert len(errors) == 1
    assert bt.find(folder, on_error="omit") == [path]
    assert bt.glob(f"{folder}/*/other/*") == []


def test_an_entry_without_a_description_is_not_an_empty_file(bt, files, folder, path, monkeypatch):
    def listing(request):
        request = type(request)(path=request.path, with_info=False)
        return files.List(request)

    def stat(request):
        if request.path == path:
            raise blocktree.Error("damaged", grpc.StatusCode.DATA_LOSS)
        return files.Stat(request)

    monkeypatch.setattr(bt.domain._files, "List", listing)
    assert bt.du(folder) == len(b"former")
    monkeypatch.setattr(bt.domain._files, "Stat", stat)
    for action in [bt.ls, bt.du, lambda top: list(bt.domain.list(top, with_info=True))]:
        with pytest.raises(blocktree.Error, match="DATA_LOSS"):
            action(folder)
    assert bt.find(folder) == bt.ls(folder, detail=False) == [path]
    bt.rm(folder, recursive=True)


def test_a_failure_is_not_a_missing_file(path):
    bt = fsspec.filesystem("bt", skip_instance_cache=True)
    bt.domain.close()
    for action in [bt.exists, bt.isfile, bt.isdir, bt.find]:
        with pytest.raises(blocktree.Error):
            action(path)


def test_only_readers_enter_a_linked_directory(bt, folder, link):
    pyarrow.parquet.write_table(pyarrow.table({"a": [1]}), f"{folder}/kept/part", filesystem=bt)
    for name in ["d", "empty"]:
        bt.mkdir(f"{folder}/{name}")
    link("../kept", f"{folder}/d/link")
    link(".", f"{folder}/d/circle")
    assert len(pyarrow.parquet.read_table(f"{folder}/d", filesystem=bt)) == 1
    bt.copy(f"{folder}/d", f"{folder}/copy", recursive=True)
    rsync(f"bt://{folder}/empty", f"bt://{folder}/d", delete_missing=True)
    assert bt.expand_path(f"{folder}/d", recursive=True)[1:] == bt.find(f"{folder}/d")
    bt.rm(bt.find(f"{folder}/d"))
    assert bt.find(folder) == [f"{folder}/copy/link/part", f"{folder}/kept/part"]


def test_a_stale_listing_fails_searches(bt, files, folder, path, monkeypatch, caplog):
    def listing(request):
        page = files.List(request)
        page.is_stale = True
        return page

    monkeypatch.setattr(bt.domain._files, "List", listing)
    for action in [
        bt.find,
        lambda top: list(bt.domain.walk(top)),
        lambda top: bt.copy(top, f"{top}-copy", recursive=True),
        lambda top: bt.mv(f"{top}/*", f"{top}-moved"),
    ]:
        with pytest.raises(blocktree.Unavailable, match="PARENT_UNREACHABLE"):
            action(folder)
    stale = []
    assert bt.ls(folder, False) == bt.ls(folder, False, on_stale=stale.append) == [path]
    assert stale == [folder] and caplog.text.count(folder) == 1


def test_a_filtered_listing_fails_copies(bt, files, folder, path, monkeypatch, tmp_path):
    def listing(request):
        page = files.List(request)
        page.is_filtered = True
        return page

    monkeypatch.setattr(bt.domain._files, "List", listing)
    for action, target in [(bt.copy, f"{folder}-copy"), (bt.get, str(tmp_path / "copy"))]:
        with pytest.raises(PermissionError, match="only traverse"):
            action(folder, target, recursive=True)
    assert bt.ls(folder, False) == bt.find(folder) == [path]


def test_a_name_that_is_not_unicode_spares_its_batch(bt, folder):
    with pytest.raises(UnicodeError):
        bt.pipe({f"{folder}/{name}": b"x" for name in ["a", "b", "\udce9", "c", "d"]})
    assert bt.find(folder) == [f"{folder}/{name}" for name in "abcd"]


def test_missing_names(bt, folder, path):
    bt.copy([f"{folder}/missing", path], f"{folder}/copy/", on_error="ignore")
    for action in [bt.rm, lambda name: bt.mv(name, f"{folder}/moved")]:
        with pytest.raises(FileNotFoundError):
            action(f"{folder}/fil[e]")
    bt.rm(f"{folder}/fil[a-e]")
    assert bt.find(folder) == [f"{folder}/copy/file"]
