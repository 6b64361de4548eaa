# SPDX-License-Identifier: Apache-2.0
"""A program learns that its lock is lost, a release is confirmed, and a held file ends with its lock."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import blocktree
import grpc
import pytest
from blocktree import _lock
from blocktree._errors import make_error


def test_a_lock_is_lost_when_its_lease_has_passed(domain, path, monkeypatch):
    with pytest.raises(blocktree.Error, match="FENCED"), domain.lock(path) as lock, monkeypatch.context() as patch:
        later = _lock.now() + 3600
        patch.setattr(_lock, "now", lambda: later)
        assert not lock.is_held


def test_a_lock_is_lost_when_the_process_has_closed_its_file(domain, path):
    with pytest.raises(blocktree.Error, match="FENCED"), domain.lock(path) as lock:
        lock._lease._openings[-1].close()
        assert lock.wait_for_loss(300)


def test_closing_a_domain_releases_its_locks(domain, folder):
    with blocktree.connect() as other:
        lock = other.lock(f"{folder}/new", shared=True)
    assert not lock.is_held
    domain.lock(lock.path, timeout=0).release()


def test_a_lock_moves_when_its_lease_runs_out(domain, path, monkeypatch):
    lease = _lock.LockLease(domain._router, path, shared=False)
    lease.acquire(0, 300)
    with monkeypatch.context() as patch:
        patch.setattr(_lock, "ask", lambda *_: _lock.fs.KeepFilesResponse(files=[{"lease_ms": 4000}]))
        patch.setattr(lease, "_move", lambda _: "moved")
        assert lease.renew() == "moved"
    lease.close()


def test_a_lock_is_lost_when_its_file_is_replaced_but_not_when_it_is_removed(domain, path, monkeypatch):
    monkeypatch.setattr(_lock, "PATH_CHECK_INTERVAL", 0.01)
    with domain.lock(f"{path}-removed") as removed, pytest.raises(blocktree.Fenced), domain.lock(path) as lock:
        domain.remove(removed.path)
        domain.write(path, b"address")
        assert lock.wait_for_loss(300)


def fail_calls(monkeypatch, fails):
    """Calls of locks time out if `fails` says so. It gets their name, their request, and a function that sends them."""

    def ask(connection, name, request, *rest):
        if fails(name, request, lambda: original(connection, name, request, *rest)):
            raise make_error("timed out", grpc.StatusCode.DEADLINE_EXCEEDED)
        return original(connection, name, request, *rest)

    original = _lock.ask
    monkeypatch.setattr(_lock, "ask", ask)


@pytest.mark.parametrize("takeover", ["answered", "unanswered", "late"])
def test_a_release_takes_the_lock_over_from_a_node_that_does_not_answer(domain, path, monkeypatch, takeover):
    def fails(name, request, send):
        if name == "CloseFiles" or getattr(request, "open_file", "") == first:
            return True
        if name == "LockFile" and request.former_holder:
            takeovers.append(send)
            if (takeover, len(takeovers)) in [("unanswered", 1), ("late", 3)]:
                with contextlib.suppress(blocktree.Fenced):
                    takeovers[0]()
            return takeover != "answered" and len(takeovers) == 1
        return False

    monkeypatch.setattr(_lock, "RENEWAL_INTERVAL", 3)
    lock, takeovers = domain.lock(path), []
    first = lock._lease._openings[0].address
    with monkeypatch.context() as patch:
        fail_calls(patch, fails)
        lock.release()
    assert takeovers
    domain.lock(path, timeout=0).release()


def test_an_unconfirmed_release_is_an_error(domain, path, monkeypatch):
    lock = domain.lock(path)
    lock._timeout = 0.2
    fail_calls(monkeypatch, lambda name, *_: name == "LockFile")
    with pytest.raises(blocktree.Unavailable):
        lock.release()


def test_a_held_file_exists_while_it_is_locked(domain, files, folder):
    files.SetAttributes(_lock.fs.SetAttributesRequest(path=folder, trash={"kept_seconds": 3600}))
    with domain.lock(path := f"{folder}/held", content=b"address"):
        assert domain.read(path) == b"address" and domain.stat(path).is_held
        with pytest.raises(blocktree.Locked):
            domain.lock(path, timeout=0, content=b"other")
    assert not domain.exists(path) and not list(domain.list_trash(folder))


def test_holders_of_a_name_take_turns(domain, folder):
    def lead(content):
        with domain.lock(f"{folder}/leader", content=content) as lock:
            return domain.read(lock.path), lock.token

    contents = [b"", b"1", b"2", b"3"]
    with ThreadPoolExecutor(len(contents)) as pool:
        read, tokens = zip(*pool.map(lead, contents), strict=True)
    assert list(read) == contents and len(set(tokens)) == len(contents)


def test_refusals_of_a_held_file(domain, path):
    with pytest.raises(blocktree.AlreadyExists):
        domain.lock(path, content=b"")
    assert domain.read(path) == b"former"
    with pytest.raises(ValueError, match="shared"):
        domain.lock(f"{path}-new", shared=True, content=b"")
    with pytest.raises(blocktree.Error, match="TOO_LARGE"):
        domain.lock(f"{path}-new", content=bytes((64 << 10) + 1))


def test_a_held_file_is_lost_when_a_file_takes_the_name_of_its_directory(domain, folder, path, monkeypatch):
    monkeypatch.setattr(_lock, "PATH_CHECK_INTERVAL", 0.5)
    domain.make_directory(f"{folder}/d")
    with pytest.raises(blocktree.Fenced), domain.lock(f"{folder}/d/held", content=b"") as lock:
        domain.rename(f"{folder}/d", f"{folder}/moved")
        domain.rename(path, f"{folder}/d")
        assert lock.wait_for_end(300)


def test_the_holder_of_a_removed_file_loses_its_lock_and_leaves_its_successor_alone(domain, folder, monkeypatch):
    monkeypatch.setattr(_lock, "PATH_CHECK_INTERVAL", 0.01)
    first = domain.lock(path := f"{folder}/held", content=b"first")
    domain.remove(path)
    assert first.wait_for_end(300)
    with domain.lock(path, content=b"second"):
        with pytest.raises(blocktree.Fenced):
            first.release()
        assert domain.read(path) == b"second"


@pytest.mark.parametrize("has_successor", [False, True])
def test_a_release_reports_a_removal_that_no_check_has_seen(domain, folder, monkeypatch, has_successor):
    monkeypatch.setattr(_lock, "PATH_CHECK_INTERVAL", 3600)
    first = domain.lock(path := f"{folder}/held", content=b"first")
    domain.remove(path)
    with domain.lock(path, content=b"second") if has_successor else contextlib.nullcontext():
        with pytest.raises(blocktree.Fenced):
            first.release()
        assert domain.exists(path) == has_successor
