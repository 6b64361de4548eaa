# SPDX-License-Identifier: Apache-2.0
"""A program learns that its lock is lost."""

import blocktree
import pytest
from blocktree import _lock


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
    lease.release()
