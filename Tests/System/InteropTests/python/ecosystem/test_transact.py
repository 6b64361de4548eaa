# SPDX-License-Identifier: Apache-2.0
"""Snapshots, transactions, and the retries of a function whose reads are outdated."""

import contextlib
from types import SimpleNamespace

import blocktree
import grpc
import pytest
from blocktree import _connection, _transaction
from blocktree._errors import make_error
from blocktree._privacy import paths_in
from blocktree.v1 import filesystem_pb2 as fs


@pytest.fixture
def contents(domain, folder):
    """Creates the files a and b. Gives the present contents of the folder."""
    for name in "ab":
        domain.write(f"{folder}/{name}", b"1")
    return lambda: {name: file.data for name, file in domain.read_files(folder).items()}


def test_a_snapshot_has_contents_and_tokens(domain, folder, contents):
    snapshot = domain.read_files(folder, ["b", "absent"])
    assert list(snapshot) == ["b"] and snapshot["b"].data == b"1"
    assert snapshot["b"].info.content_token == domain.stat(f"{folder}/b").content_token
    assert snapshot.directory_token == domain.stat(folder).content_token
    assert domain.read_files(folder, []) == {}
    with pytest.raises(TypeError):
        domain.read_files(folder, "ab")
    with pytest.raises(blocktree.Error, match=f"{folder}/../a: path 1: .*INVALID"):
        domain.read_files(folder, ["a", "../a"])


def test_a_transaction_makes_all_changes(domain, folder, contents):
    with domain.transaction(folder) as transaction:
        transaction.require_unchanged("a", domain.stat(f"{folder}/a"))
        transaction.require_exists("b")
        transaction.require_absent("c")
        transaction.write("empty", b"", mode=0o600)
        transaction.remove("a")
        transaction.rename("b", "c")
        transaction.make_directory("d")
    assert contents() == {"c": b"1", "empty": b""}
    empty = domain.stat(f"{folder}/empty")
    assert empty.mode == 0o600 and transaction.content_tokens[:2] == [empty.content_token, ""]
    assert domain.exists(f"{folder}/d")
    with pytest.raises(ValueError, match="ended"):
        transaction.write("late", b"")


@pytest.mark.parametrize(
    ("add", "kind", "text"),
    [
        (lambda t, token: t.require_unchanged("b", token), blocktree.FileChanged, "b: check 1"),
        (lambda t, _: t.require_exists("c"), blocktree.NotFound, "c: check 1"),
        (lambda t, _: t.require_absent("b"), blocktree.AlreadyExists, "b: check 1"),
        (lambda t, _: t.require_lock("b", 1), blocktree.Fenced, "b: check 1"),
        (lambda t, _: t.remove("c"), blocktree.NotFound, "c: step 1"),
    ],
)
def test_a_refusal_names_its_cause_and_is_not_retried(domain, folder, contents, add, kind, text):
    def change(transaction):
        runs.append(transaction.read("a"))
        transaction.write("a", b"2")
        add(transaction, domain.stat(f"{folder}/a").content_token)

    runs = []
    with pytest.raises(kind, match=f"^{folder}/{text}: "):
        domain.transact(folder, change)
    assert runs == [b"1"] and contents() == {"a": b"1", "b": b"1"}


def test_an_exception_discards_the_changes(domain, folder, contents):
    with pytest.raises(ValueError, match="its own changes"), domain.transaction(folder) as transaction:
        transaction.write("a", b"2")
        transaction.read("a")
    assert contents()["a"] == b"1"


def test_conditions_without_a_change_are_refused(domain, folder, contents):
    with pytest.raises(blocktree.Error, match="INVALID_REQUEST"), domain.transaction(folder) as transaction:
        transaction.require_absent("a")


@pytest.mark.parametrize("permanent", [False, True])
def test_replaced_files_go_to_the_trash(domain, files, folder, contents, permanent):
    files.SetAttributes(fs.SetAttributesRequest(path=folder, trash={"kept_seconds": 3600}))
    domain.transact(folder, lambda transaction: transaction.write("a", b"2"), permanent=permanent)
    assert len(list(domain.list_trash(folder))) == (0 if permanent else 1)


@pytest.mark.parametrize(
    ("paths", "method", "arguments"),
    [
        (["a"], "write", ["a", b"2"]),
        (["a"], "remove", ["a"]),
        (["c"], "write", ["c", b"2"]),
        (None, "write", ["c", b"2"]),
        (None, "append", ["a", b"2"]),
    ],
)
def test_a_change_of_what_was_read_repeats_the_function(domain, folder, contents, paths, method, arguments):
    def count(transaction):
        seen.append(b"".join(file.data for file in transaction.read_files(paths).values()))
        if len(seen) == 1:
            getattr(domain, method)(f"{folder}/{arguments[0]}", *arguments[1:])
        transaction.write("result", seen[-1])
        return len(seen)

    seen = []
    assert domain.transact(folder, count) == 2
    assert seen[0] != seen[1] == contents()["result"]


def test_a_step_on_a_file_that_was_removed_since_the_read_repeats_the_function(domain, folder, contents):
    def take(transaction):
        if not transaction.read_files(["a"]):
            return "gone"
        domain.remove(f"{folder}/a")
        transaction.rename("a", "taken")

    assert domain.transact(folder, take) == "gone"


@pytest.mark.parametrize("paths", [["b"], None])
@pytest.mark.parametrize("ignored", [(), (blocktree.Error,)])
def test_a_function_never_sees_two_moments(domain, folder, contents, paths, ignored):
    def audit(transaction):
        first = transaction.read("a")
        if first == b"1":
            with domain.transaction(folder) as other:
                other.write("a", b"2")
                other.write("b", b"2")
        with contextlib.suppress(*ignored):
            seen.append((first, transaction.read_files(paths)["b"].data))
        return first

    seen = []
    assert domain.transact(folder, audit) == b"2"
    assert seen == [(b"2", b"2")]


@pytest.mark.parametrize("is_busy, calls, paths", [(False, 12, 1 + 2 + 3 + 4 + 8), (True, 13, 12 * 13 // 2 + 1)])
def test_reads_in_turn_fetch_files_once(domain, folder, monkeypatch, is_busy, calls, paths):
    def read_snapshot(files, directory, names):
        counts.append(len(names))
        return original(files, directory, names)

    names = [str(number) for number in range(12)]
    for content in ("created", "replaced"):
        with domain.transaction(folder) as transaction:
            for name in names:
                transaction.write(name, f"{content} {name}".encode())
    counts, original = [], _transaction.read_snapshot
    monkeypatch.setattr(_transaction, "read_snapshot", read_snapshot)
    with domain.transaction(folder) as transaction:
        for name in names:
            assert transaction.read(name) == f"replaced {name}".encode()
            if is_busy:
                domain.write(f"{folder}/other", name.encode())
    assert (len(counts), sum(counts)) == (calls, paths)


@pytest.mark.parametrize("name, method", [("b", "write"), ("b", "append"), ("sub/b", "write")])
def test_many_reads_never_see_two_moments(domain, folder, contents, name, method):
    domain.make_directory(f"{folder}/sub")
    transaction = domain.transaction(folder)
    transaction.read_files(list("awxyz"))
    domain.append(f"{folder}/a", b"2")
    getattr(domain, method)(f"{folder}/{name}", b"2")
    with pytest.raises(blocktree.FileChanged, match=f"^{folder}/a: "):
        transaction.read(name)


def test_the_limit_of_a_snapshot_applies_to_all_reads(domain, folder):
    for name in "abc":
        domain.write(f"{folder}/{name}", bytes(800_000))
    transaction = domain.transaction(folder)
    transaction.read_files(list("abxyz"))
    with pytest.raises(blocktree.Error, match="TOO_LARGE"):
        transaction.read("c")


def test_endless_conflicts_end_with_an_error(domain, folder, contents):
    def lose(transaction):
        transaction.write("b", transaction.read("a") + b"2")
        domain.append(f"{folder}/a", b"1")

    with pytest.raises(blocktree.FileChanged, match=f"^{folder}/a: "):
        domain.transact(folder, lose, timeout=0.1)
    assert contents()["b"] == b"1"


def test_a_commit_whose_response_is_lost_is_applied_once(domain, folder, contents, monkeypatch):
    def call(connection, method):
        def lose(*arguments, **options):
            lost.append(original(connection, method)(*arguments, **options))
            raise make_error("the connection broke", grpc.StatusCode.UNAVAILABLE)

        return lose if method.name.endswith("/Transact") and not lost else original(connection, method)

    lost, original = [], _connection.Connection.call
    monkeypatch.setattr(_connection.Connection, "call", call)
    domain.transact(folder, lambda transaction: transaction.write("a", transaction.read("a") + b"+"))
    assert len(lost) == 1 and contents()["a"] == b"1+"


def test_a_commit_that_may_be_done_is_not_retried(domain, files, folder, contents, monkeypatch):
    def refuse(request):
        refusals.append(make_error("", grpc.StatusCode.FAILED_PRECONDITION, "FILE_CHANGED", {"check": "0"}))
        refusals[-1].may_be_done = True
        raise refusals[-1]

    refusals = []
    monkeypatch.setattr(domain, "_files", SimpleNamespace(ReadFiles=files.ReadFiles, Transact=refuse))
    with pytest.raises(blocktree.FileChanged) as failure:
        domain.transact(folder, lambda transaction: transaction.write("a", transaction.read("a")), timeout=1)
    assert refusals == [failure.value]


def test_a_transaction_cannot_depend_on_a_filtered_listing():
    files = SimpleNamespace(ReadFiles=lambda _: fs.ReadFilesResponse(directory_token=""))
    with pytest.raises(blocktree.PermissionDenied):
        blocktree.Transaction(files, "/passed", permanent=False).read_files()


def test_a_transaction_needs_its_lock(domain, folder, contents):
    def write(data):
        with domain.transaction(folder) as transaction:
            transaction.require_lock(lock)
            transaction.write("a", data)

    with domain.lock(f"{folder}/b") as lock:
        write(b"2")
        with pytest.raises(ValueError, match="not below"):
            domain.transaction(f"{folder}/other").require_lock(lock)
    with pytest.raises(blocktree.Fenced):
        write(b"3")
    assert contents()["a"] == b"2"


def test_a_site_gets_only_requests_for_its_own_paths():
    assert set(paths_in(fs.ReadFilesRequest(directory="/site", paths=["a"]))) == {"/site", "/site/a"}
    request = fs.TransactRequest(directory="/site", checks=[{"path": "../a"}], steps=[{"path": "b", "rename_to": "/c"}])
    assert set(paths_in(request)) == {"/site", "/a", "/site/b", "/c"}
