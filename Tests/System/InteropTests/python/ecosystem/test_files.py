# SPDX-License-Identifier: Apache-2.0
"""File objects, paths and errors behave as Python programs expect."""

import errno
import io
import pathlib
import pickle
import stat
import zipfile

import blocktree
import pytest


def test_paths_can_be_path_like(domain, folder):
    top = pathlib.PurePosixPath(folder)
    domain.make_directory(top / "a/b", parents=True)
    domain.write(top / "f", b"1")
    domain.append(top / "f", b"2")
    domain.rename(top / "f", top / "a/g")
    with domain.lock(top / "a/g"):
        assert domain.read(top / "a/g") == b"12"
    assert list(domain.walk(top)) == [(folder, ["a"], []), (f"{folder}/a", ["b"], ["g"]), (f"{folder}/a/b", [], [])]
    domain.remove(top / "a/b")
    assert [domain.exists(top / name) for name in ["a/g", "a/b", "a/g/below"]] == [True, False, False]


def test_errors_are_those_of_python_and_can_be_pickled(domain, folder, path):
    for kind, number, name, action in [
        (FileNotFoundError, errno.ENOENT, f"{folder}/no/file", lambda name: domain.open(name, "w")),
        (FileExistsError, errno.EEXIST, path, lambda name: domain.open(name, "x")),
        (IsADirectoryError, errno.EISDIR, folder, domain.read),
        (NotADirectoryError, errno.ENOTDIR, f"{path}/below", domain.stat),
        (OSError, errno.ENOTEMPTY, folder, domain.remove),
    ]:
        with pytest.raises(kind) as caught:
            action(name)
        error = caught.value
        error.may_be_done = True
        copy = pickle.loads(pickle.dumps(error))
        assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))
        assert (copy.errno, copy.filename) == (number, name)


def test_errors_name_rules_and_limits(domain):
    with pytest.raises(blocktree.Error, match="end with a slash"):
        domain.stat("/tax/")
    with pytest.raises(blocktree.Error, match="600 seconds"):
        domain.call("/", "any", timeout=601)
    with pytest.raises(blocktree.Error, match="1048576"):
        domain.send("/", "any", bytes(1048577))


@pytest.mark.parametrize("encoding", [None, "utf-16"])
def test_text_is_written_appended_and_read(domain, path, encoding):
    for mode in "wa":
        with domain.open(path, mode, encoding=encoding) as file:
            print("ä", mode, file=file)
    with domain.open(path, "r", encoding=encoding) as file:
        assert list(file) == ["ä w\n", "ä a\n"]


def test_a_writer_can_seek(domain, path):
    with domain.open(path, "wb") as file, zipfile.ZipFile(file, "w") as archive:
        archive.writestr("name", "content")
    assert zipfile.ZipFile(domain.open(path)).read("name") == b"content"


@pytest.mark.parametrize(("mode", "data"), [("w", "half"), ("wb", b"half"), ("ab", b"half")])
def test_a_writer_stores_no_fragment(domain, path, mode, data, caplog):
    with pytest.raises(KeyError), domain.open(path, mode) as file:
        file.write(data)
        file.flush()
        raise KeyError
    domain.open(path, mode).write(data)
    io.TextIOWrapper(io.BufferedWriter(domain.open(path, "wb"))).write("half")
    assert domain.read(path) == b"former"
    assert caplog.text.count("never closed") == 2


def test_closing_reports_a_changed_file(domain, path):
    with pytest.raises(blocktree.Error, match="FILE_CHANGED"), domain.open(path, "w", if_unchanged=domain.stat(path)):
        domain.write(path, b"other")


def test_a_watch_begins_before_its_first_report_is_read(domain, folder):
    reports = domain.watch(folder)
    domain.write(f"{folder}/early", b"")
    first = next(reports)
    domain.write(f"{folder}/late", b"")
    assert not first.events
    assert next(event.path for report in reports for event in report.events) == f"{folder}/early"


def test_a_watch_can_wait_for_its_file(domain, folder):
    with domain.watch(f"{folder}/later", missing_ok=True) as reports:
        assert not next(reports).events
        domain.write(f"{folder}/later", b"")
        assert next(event.path for report in reports for event in report.events) == f"{folder}/later"


def test_a_token_tells_contents_with_one_id_and_version_apart(domain, path):
    former = domain.stat(path).content_token
    domain.write(path, bytes(100_000), if_unchanged=former)
    with domain.open(path) as file:
        file.read(1)
        file.seek(50_000)
        file.info.content_token = former  # As after a restore.
        with pytest.raises(blocktree.Error, match="CONFLICT"):
            file.read()
    for stale in [former, file.info]:
        with pytest.raises(blocktree.Error, match="FILE_CHANGED"):
            domain.write(path, b"", if_unchanged=stale)
    with pytest.raises(ValueError):
        domain.write(path, b"", if_unchanged="")


def test_modes_of_fsspec_have_the_type(bt, folder, path):
    assert [stat.S_IFMT(bt.info(name)["mode"]) for name in (folder, path)] == [stat.S_IFDIR, stat.S_IFREG]


@pytest.mark.parametrize("condition", [lambda info: info, lambda info: info.content_token], ids=["info", "token"])
def test_only_an_unchanged_file_is_removed(domain, path, condition):
    former = domain.stat(path)
    domain.append(path, b"!")
    with pytest.raises(blocktree.FileChanged):
        domain.remove(path, if_unchanged=condition(former))
    with pytest.raises(ValueError, match="if_unchanged"):
        domain.remove(path, if_unchanged=condition(type(former)()))
    domain.remove(path, if_unchanged=condition(domain.stat(path)))
    assert not domain.exists(path)
