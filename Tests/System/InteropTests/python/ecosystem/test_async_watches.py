# SPDX-License-Identifier: Apache-2.0
"""A watch can be awaited, cancelled, and closed from another thread."""

import asyncio
import gc
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor

import blocktree
import pytest
from waiting import cancel, eventually, job_count, run


async def drain(watch):
    async for _ in watch:
        pass


async def visit(watch):
    async with watch:
        await drain(watch)


def test_a_watch_still_works_like_a_generator(domain, folder):
    watch = domain.watch(folder)
    assert isinstance(watch, Generator) and iter(watch) is watch
    assert not watch.send(None).events
    with pytest.raises(KeyError):
        watch.throw(KeyError())
    assert next(watch, None) is None


def test_another_thread_ends_a_waiting_loop(domain, folder):
    with ThreadPoolExecutor() as threads, domain.watch(folder) as watch:
        next(watch)
        rest = threads.submit(list, watch)
        run(eventually(rest.running))
        watch.close()
        assert not any(report.events for report in rest.result(300))


@pytest.mark.parametrize("begin", ["watch", "watch_async"])
def test_a_cancelled_wait_loses_no_report(domain, folder, begin):
    async def main():
        async with getattr(domain, begin)(folder) as watch:
            await anext(watch)
            waiting = asyncio.ensure_future(anext(watch))
            await asyncio.sleep(0)
            domain.make_directory(f"{folder}/new")
            await cancel(waiting)
            while not any(event.path == f"{folder}/new" for event in (await anext(watch)).events):
                pass

    run(main())


@pytest.mark.parametrize("use", [visit, drain])
def test_waiting_watches_leave_the_executor_free_and_end_with_their_tasks(domain, folder, use):
    async def main():
        tasks = [asyncio.create_task(use(domain.watch_async(folder))) for _ in range(8)]
        await eventually(lambda: job_count() >= 8)
        assert await asyncio.to_thread(domain.exists, folder)
        while tasks:
            await cancel(tasks.pop())
        await eventually(lambda: gc.collect() >= 0 and job_count() == 0)

    run(main())


def test_another_thread_ends_a_watch_during_an_outage(unreachable):
    async def main():
        watch = unreachable.watch_async("/")
        task = asyncio.create_task(visit(watch))
        await eventually(job_count)
        await asyncio.to_thread(watch.close)
        await task

    run(main())


def test_a_loop_raises_the_error_of_its_watch(domain, folder):
    with pytest.raises(blocktree.NotFound):
        run(visit(domain.watch_async(f"{folder}/missing")))
