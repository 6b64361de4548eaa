# SPDX-License-Identifier: Apache-2.0
"""A task leaves no lock behind, whenever it is cancelled."""

import asyncio
import gc
import threading

import blocktree
import pytest
from waiting import cancel, eventually, job_count, run


async def hold(request, is_held=None):
    async with request:
        if is_held:
            is_held.set()
        await asyncio.Event().wait()


def test_tasks_exclude_each_other(domain, path):
    async def work():
        async with domain.lock_async(path) as lock:
            tokens.append(lock.token)
            await asyncio.to_thread(domain.stat, path)
            assert tokens[-1] == lock.token
        assert not lock.is_held

    async def main():
        await asyncio.gather(*(work() for _ in range(5)))

    tokens = []
    run(main())
    assert len(set(tokens)) == 5


def test_cancelled_waiters_stop_waiting_and_leave_the_executor_free(domain, path):
    async def main():
        tasks = [asyncio.create_task(hold(domain.lock_async(path))) for _ in range(8)]
        await eventually(lambda: job_count() == 8)
        with pytest.raises(blocktree.Error, match="LOCKED"):
            await asyncio.to_thread(domain.lock, path, timeout=0)
        for task in tasks:
            await cancel(task)

    with domain.lock(path):
        run(main())
    domain.lock(path, timeout=300).release()


@pytest.mark.parametrize("moment", ["granted", "returned", "held"])
def test_a_cancelled_task_releases_its_lock(domain, path, monkeypatch, moment):
    def stat(path):
        is_granted.set()
        if moment == "granted":
            request._cancellation._event.wait(300)
        return original(path)

    async def main():
        is_held = asyncio.Event()
        task = asyncio.create_task(hold(request, is_held))
        await asyncio.sleep(0)
        assert is_granted.wait(300)
        if moment == "returned":
            # Blocks the event loop, so that the task cannot receive the lock.
            for thread in threading.enumerate():
                if thread.name == "blocktree-async":
                    thread.join(300)
        elif moment == "held":
            await is_held.wait()
        await cancel(task)
        assert is_held.is_set() == (moment == "held")

    request, original, is_granted = domain.lock_async(path), domain.stat, threading.Event()
    monkeypatch.setattr(domain, "stat", stat)
    run(main())
    domain.lock(path, timeout=0).release()


def test_another_thread_ends_a_wait(domain, path, unreachable):
    async def main(request):
        task = asyncio.create_task(hold(request))
        await eventually(job_count)
        await asyncio.to_thread(request.close)
        with pytest.raises(blocktree.Error, match="CANCELLED"):
            await task

    with domain.lock(path):
        run(main(domain.lock_async(path)))
    run(main(unreachable.lock_async(path)))


def test_another_thread_releases_a_lock(domain, path):
    async def main():
        async with domain.lock_async(path) as lock:
            await asyncio.to_thread(lock.close)
            domain.lock(path, timeout=0).release()

    run(main())


def test_the_end_of_the_block_reports_a_lost_lock(domain, path):
    async def main():
        async with domain.lock_async(path) as lock:
            lock._has_ended.set()

    with pytest.raises(blocktree.Error, match="FENCED"):
        run(main())


def test_garbage_collection_releases_no_lock(domain, path):
    with blocktree.connect() as other:
        other.lock(path)
        run(other.lock_async(f"{path}2").__aenter__())
        gc.collect()
        for locked in [path, f"{path}2"]:
            with pytest.raises(blocktree.Error, match="LOCKED"):
                domain.lock(locked, timeout=0)
