# SPDX-License-Identifier: Apache-2.0
"""fsspec handles many files in batches, with the results and errors of single calls."""

import collections
import os
import random
import shutil
import threading
import time

import blocktree
import fsspec
import grpc
import pytest
from blocktree import _batches, _connection
from blocktree._connection import Connection, Stream
from blocktree._errors import make_error
from blocktree._timer import Timer
from blocktree.v1 import filesystem_pb2 as fs
from blocktree.v1.cluster_pb2 import ClusterServiceGetStatusRequest
from blocktree.v1.cluster_pb2_grpc import ClusterServiceStub
from fsspec.callbacks import Callback

TREE = {f"d{number % 4}/f{number}": b"%d" % number for number in range(200)}
SIZES = [0, 1, 32768, 32769, 200_000, 1 << 20, 1 << 20, 1 << 20, (1 << 20) + 1]


def below(top, contents):
    return {f"{top}/{name}": data for name, data in contents.items()}


@pytest.fixture
def bt():
    bt = fsspec.filesystem("bt", timeout=300, skip_instance_cache=True)
    yield bt
    bt.domain.close()


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr(_batches, "LEADER_TIMEOUT", 300)


@pytest.fixture
def calls(monkeypatch):
    """Counts calls by their names."""
    counts, original = collections.Counter(), Connection._function

    def function(connection, method):
        counts[method.name.rpartition("/")[2]] += 1
        return original(connection, method)

    monkeypatch.setattr(Connection, "_function", function)
    return counts


@pytest.fixture
def keep(files):
    return lambda path, seconds: files.SetAttributes(
        fs.SetAttributesRequest(path=path, trash={"kept_seconds": seconds})
    )


@pytest.fixture
def lose_answers(monkeypatch):
    """The node performs each batch, but the client gets no result."""
    original = Stream.next

    def next_answer(stream):
        answer = original(stream)
        if not isinstance(answer, fs.FilesystemServiceSessionResponse):
            return answer
        while original(stream):
            pass
        raise make_error("lost", grpc.StatusCode.DEADLINE_EXCEEDED)

    monkeypatch.setattr(_batches, "PAUSE", 0)
    return lambda: monkeypatch.setattr(Stream, "next", next_answer)


def test_a_tree_needs_few_calls_and_commits(bt, domain, folder, keep, calls, tmp_path):
    def commit_index():
        if os.environ.get("TEST_FOLDER"):
            return 0  # A member may not ask.
        return domain.stub(ClusterServiceStub).GetStatus(ClusterServiceGetStatusRequest()).commit_index

    local = fsspec.filesystem("file", auto_mkdir=True)
    local.pipe(below(tmp_path / "tree", TREE))
    keep(folder, 3600)
    for action, commit_count_max in [
        (lambda: bt.put(tmp_path / "tree", f"{folder}/a", recursive=True), 60),
        (lambda: bt.copy(f"{folder}/a", f"{folder}/b", recursive=True), 60),
        (lambda: bt.get(f"{folder}/b", tmp_path / "got", recursive=True), 4),
        (lambda: bt.pipe(below(f"{folder}/c", TREE)), 60),
        (lambda: bt.cat(f"{folder}/c/*/*"), 4),
        (lambda: bt.rm(f"{folder}/a", recursive=True), 4),
        (lambda: bt.rm(list(below(f"{folder}/b", TREE))), 60),
    ]:
        before = commit_index()
        calls.clear()
        action()
        assert calls.total() <= 60, calls
        assert commit_index() - before <= commit_count_max
    assert local.cat(f"{tmp_path}/got/*/*") == below(tmp_path / "got", TREE)
    assert bt.cat(bt.find(folder)) == below(f"{folder}/c", TREE)


def test_files_of_all_sizes_arrive_and_report_their_progress(bt, folder, calls, tmp_path):
    class Progress(Callback):
        def branched(self, source, _):
            return children.setdefault(os.path.basename(source), Callback())

    contents = {str(number): random.Random(number).randbytes(size) for number, size in enumerate(SIZES)}
    local = fsspec.filesystem("file", auto_mkdir=True)
    local.pipe(below(tmp_path / "a", contents))
    for transfer in [
        lambda progress: bt.put(f"{tmp_path}/a/*", f"{folder}/a/", callback=progress),
        lambda progress: bt.get(f"{folder}/a/*", f"{tmp_path}/b/", callback=progress),
    ]:
        children, progress = {}, Progress()
        transfer(progress)
        assert progress.size == progress.value == len(SIZES)
        assert [(each.size, each.value) for each in children.values()] == [(size, size) for size in SIZES]
    bt.copy(f"{folder}/a", f"{folder}/b", recursive=True)
    assert calls["Copy"] == 1
    assert local.cat(f"{tmp_path}/b/*") == below(tmp_path / "b", contents)
    assert bt.cat(f"{folder}/b/*") == below(f"{folder}/b", contents)
    assert set(bt.cat(f"{folder}/b/*", end=0).values()) == {b""}


def test_private_files_stay_private(bt, domain, folder, tmp_path):
    modes = {".": 0o700, "open": 0o644, "d": 0o755, "d/e": 0o700, "d/e/closed": 0o600, "large": 0o600, "wide": 0o644}
    for name, mode in modes.items():
        path = tmp_path / "a" / name
        path.mkdir() if mode & 0o100 else path.write_bytes(bytes(2 << 20 if name in ("large", "wide") else 1))
        path.chmod(mode)
    bt.put(tmp_path / "a", f"{folder}/new/a", recursive=True)
    bt.copy(f"{folder}/new/a", f"{folder}/b", recursive=True)
    bt.get(f"{folder}/b", tmp_path / "b", recursive=True)
    is_shared = domain.stat(folder).HasField("share_permission")
    assert is_shared or domain.stat(f"{folder}/new").mode == 0o755
    for name, mode in modes.items():
        assert is_shared or bt.info(f"{folder}/b/{name}")["mode"] & 0o777 == mode
        assert (tmp_path / "b" / name).stat().st_mode & 0o077 == 0 or (mode & 0o077 and not is_shared)


def test_each_failed_file_is_reported(bt, folder):
    paths = [f"{folder}/{number}" for number in range(8)]
    bt.pipe(dict.fromkeys(paths[2::2], b"former"))
    with pytest.raises(FileExistsError) as caught:
        bt.pipe(dict.fromkeys(paths, b"new"), mode="create")
    assert caught.value.filename == paths[2]
    assert [note.split(": ")[1] for note in caught.value.__notes__] == paths[4::2]
    assert list(bt.cat(paths).values()) == [b"new", b"new"] + [b"former", b"new"] * 3
    bt.rm(paths[:2])
    assert list(bt.cat(paths, on_error="omit")) == paths[2:]
    assert [error.filename for error in list(bt.cat(paths, on_error="return").values())[:2]] == paths[:2]
    for action in [bt.cat, lambda paths: bt.copy(paths, [f"{path}-copy" for path in paths]), bt.rm]:
        with pytest.raises(FileNotFoundError):
            action(paths)


def test_a_change_whose_answer_was_lost_is_made_once(bt, domain, folder, path, calls, lose_answers):
    contents = below(f"{folder}/d", {str(size): random.randbytes(size) for size in SIZES[:5]})
    lose_answers()
    with pytest.raises(FileExistsError) as caught:
        bt.pipe({**contents, path: b"new"}, mode="create")
    assert (caught.value.filename, caught.value.may_be_done) == (path, False)
    assert not hasattr(caught.value, "__notes__")
    assert (calls["Write"], calls["CancelOperation"]) == (6, 1)
    assert bt.cat(list(contents)) == contents
    bt.rm(list(contents))
    assert bt.find(folder) == [path]


def test_an_outage_ends_a_batch_after_one_timeout(bt, folder, lose_answers, monkeypatch):
    def run(_, path, begun):
        attempts.append(path)
        raise make_error("no node answers", grpc.StatusCode.UNAVAILABLE)

    attempts = []
    lose_answers()
    monkeypatch.setattr("blocktree._upload.Upload.run", run)
    with pytest.raises(blocktree.Unavailable) as caught:
        bt.pipe({f"{folder}/{number}": b"" for number in range(5)})
    assert (len(attempts), len(caught.value.__notes__)) == (1, 4)


def test_files_that_depend_on_each_other_keep_their_order(bt, link, folder):
    paths = [f"{folder}/{number}" for number in range(5)]
    for sources in [paths[:-1], [f"{folder}/link/{number}" for number in range(4)]]:
        bt.pipe({path: path.encode() for path in paths})
        if not bt.lexists(f"{folder}/link"):
            link(".", f"{folder}/link")
        bt.copy(sources, paths[1:])
        assert set(bt.cat(paths).values()) == {paths[0].encode()}
    with pytest.raises(shutil.SameFileError):
        bt.copy(sources, paths[:-1])
    bt.pipe({"/" * number + paths[0]: b"%d" % number for number in range(50)})
    assert bt.cat(paths[0]) == b"49"


def test_files_go_singly_if_no_node_leads(bt, folder, monkeypatch):
    class Refusal:
        def __init__(self, _, __, requests):
            sizes.append(len(operations := next(requests).operations))
            failure = {"code": grpc.StatusCode.UNAVAILABLE.value[0], "reason": "NOT_LEADER"}
            self.results = [fs.FilesystemResult(id=each.id, failure=failure) for each in operations]
            self.answers = iter([self, None])

        def next_within(self, _):
            return next(self.answers)

        def cancel(self):
            pass

    sizes, contents = [], {f"{folder}/{number}": b"%d" % number for number in range(5)}
    bt.pipe_file(f"{folder}/0", b"")
    monkeypatch.setattr(_batches, "Stream", Refusal)
    monkeypatch.setattr(_batches, "LEADER_TIMEOUT", 0.5)
    monkeypatch.setattr(_batches, "PAUSE", 300)
    bt.pipe(contents)
    assert bt.cat(list(contents)) == contents
    assert sizes[0] == 5 and set(sizes[1:]) <= {1}


def test_a_transaction_defers_many_files(bt, folder):
    with pytest.raises(KeyError), bt.transaction:
        bt.pipe({f"{folder}/{number}": b"" for number in range(5)})
        bt.put([__file__] * 5, [f"{folder}/put{number}" for number in range(5)])
        raise KeyError
    assert bt.find(folder) == []


def test_a_tree_is_restored_as_one_item(bt, domain, link, folder, path, keep):
    keep(folder, 3600)
    bt.pipe({f"{folder}/d/e/f": b"f", f"{folder}/other/g": b"g"})
    link("../other", f"{folder}/d/link")
    bt.rm([f"{folder}/d", f"{folder}/d/link/g"], recursive=True)
    assert bt.find(folder) == [path]
    domain.restore(folder, *domain.list_trash(folder))
    assert bt.find(f"{folder}/d") == [f"{folder}/d/e/f", f"{folder}/d/link"]


def test_a_removal_heeds_depths_and_the_rules_inside_its_tree(bt, domain, folder, keep):
    keep(folder, 3600)
    bt.pipe({f"{folder}/d/long/f": b"f", f"{folder}/d/off/secret": b"s"})
    with pytest.raises(blocktree.NotEmpty):
        bt.rm(f"{folder}/d", recursive=True, maxdepth=1)
    keep(f"{folder}/d/long", 90 * 86400)
    keep(f"{folder}/d/off", 0)
    bt.rm(f"{folder}/d", recursive=True)
    domain.restore(folder, *domain.list_trash(folder))
    assert bt.find(folder) == []
    (item,) = (each for each in domain.list_trash(f"{folder}/d") if each.trash.original_name == "long")
    domain.restore(f"{folder}/d", item)
    assert [each.trash.original_name for each in domain.list_trash(f"{folder}/d/long")] == ["f"]


@pytest.mark.parametrize(("seconds", "permanent"), [(0, False), (3600, True)])
def test_a_tree_is_deleted_without_the_trash(domain, folder, keep, seconds, permanent):
    bt = fsspec.filesystem("bt", timeout=300, permanent=permanent)
    keep(folder, seconds)
    bt.pipe(below(f"{folder}/d", TREE))
    bt.rm(f"{folder}/d", recursive=True)
    assert bt.ls(folder) == list(domain.list_trash(folder)) == []


def test_reads_in_turn_start_few_threads(bt, path, monkeypatch):
    started, original = [], threading.Thread.start
    monkeypatch.setattr(_connection, "BURST_COUNT", 2)
    monkeypatch.setattr(threading.Thread, "start", lambda thread: started.append(1) or original(thread))
    begin = time.monotonic()
    assert {bt.domain.read(path) for _ in range(200)} == {b"former"}
    # Idle threads end after a second.
    assert len(started) <= 10 * (2 + time.monotonic() - begin)
    while any(process.connection.call_count for process in bt.domain._router.processes):
        assert time.monotonic() < begin + 300
        time.sleep(0.05)


def test_timeouts_share_a_thread_that_ends():
    timer, events, before = Timer(), [threading.Event() for _ in range(3)], set(threading.enumerate())
    timer.start(float("inf"), events[0].set)
    timer.start(300, events[1].set)
    timer.start(0, events[2].set)
    (thread,) = (each for each in set(threading.enumerate()) - before if each.name == "blocktree-timer")
    assert events[2].wait(300)
    assert [timer.stop(event.set) for event in events] == [True, True, False]
    thread.join(300)
    assert not (thread.is_alive() or events[0].is_set() or events[1].is_set())
