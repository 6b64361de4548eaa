# SPDX-License-Identifier: Apache-2.0
"""An open file gives one content, whatever happens to it meanwhile."""

import queue
import random

import blocktree
import pytest
from blocktree import _handles
from blocktree.v1 import filesystem_pb2 as fs

CONTENT = random.Random(1).randbytes(500_000)


@pytest.fixture(params=["domain", "filesystem"])
def reader(request, bt, domain, path):
    domain.write(path, CONTENT)
    return lambda: (domain if request.param == "domain" else bt).open(path)


@pytest.mark.parametrize("count", [0, 200_000])
@pytest.mark.parametrize("change", ["write", "remove", "rename", "append"])
def test_a_reader_continues(domain, path, reader, change, count):
    with reader() as file:
        start = file.read(count)
        getattr(domain, change)(path, *{"remove": [], "rename": [path + "2"]}.get(change, [b"new"]))
        assert start + file.read(1 << 20) == CONTENT + b"new" * (change == "append")


def test_contents_are_never_mixed(domain, files, path, reader):
    with reader() as file:
        file.read(10)
        files.Truncate(fs.TruncateRequest(path=path, size=5))
        domain.append(path, CONTENT)
        with pytest.raises(blocktree.Error, match="CONFLICT"):
            file.read()


def test_a_lost_handle_leaves_the_id(domain, files, path):
    with domain.open(path) as file:
        files.CloseFiles(fs.CloseFilesRequest(open_files=[file.raw._source._handle.address]))
        domain.rename(path, path + "2")
        domain.write(path, b"other")
        assert file.read() == b"former"


def test_without_a_handle_only_a_whole_read_accepts_another_file(bt, path, monkeypatch):
    monkeypatch.setattr(_handles, "HANDLE_COUNT_MAX", 0)
    with bt.open(path) as file:
        bt.domain.write(path, b"a longer content", permanent=True)
        with pytest.raises(blocktree.Error, match="CONFLICT"):
            file.read(file.size)
        assert file.read() == b"a longer content"


def test_a_handle_is_renewed_and_closed(domain, path, monkeypatch):
    file, calls, original = domain.open(path), queue.Queue(), _handles.ask
    address = file.raw._source._handle.address

    def ask(connection, name, request, _):
        original(connection, name, request, 300)
        if address in request.open_files:
            calls.put(name)

    monkeypatch.setattr(_handles, "ask", ask)
    assert calls.get(timeout=300) == "KeepFiles"
    del file
    assert "CloseFiles" in (calls.get(timeout=300) for _ in range(10))


def test_readline_takes_a_limit(bt, path: str) -> None:
    bt.pipe(path, b"abc\nd\ne")
    with bt.open(path) as file:
        assert [file.readline(size) for size in (0, 2, 9, -1, 9, 9)] == [b"", b"ab", b"c\n", b"d\n", b"e", b""]
