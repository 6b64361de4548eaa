# SPDX-License-Identifier: Apache-2.0
"""Only an `async with` block that ends normally stores its file, and threads can share a writer."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import blocktree
import pytest
from blocktree._window import SendWindow
from waiting import cancel, eventually, job_count, run


async def save(file, data=b"new", then=None):
    async with file:
        file.write(data)
        if then:
            await then()


@pytest.mark.parametrize(("mode", "data"), [("w", "new"), ("wb", b"new"), ("ab", b"new")])
def test_only_a_normal_end_stores(domain, path, mode, data):
    async def fail():
        raise KeyError

    async def cancel_late():
        asyncio.current_task().cancel()

    async def main():
        with pytest.raises(KeyError):
            await save(domain.open(path, mode), data, fail)
        for then in [asyncio.Event().wait, cancel_late]:
            task = asyncio.create_task(save(file := domain.open(path, mode), data, then))
            await asyncio.sleep(0)
            await cancel(task)
            assert file.closed
        assert domain.read(path) == b"former"
        await save(domain.open(path, mode), data)

    run(main())
    assert domain.read(path) == (b"formernew" if mode == "ab" else b"new")


@pytest.mark.parametrize("size", [3, 2 << 20])
@pytest.mark.parametrize("ending", ["cancel", "discard"])
def test_an_interrupted_upload_replaces_nothing(domain, path, monkeypatch, size, ending):
    def read(window):
        if window.end >= size // 2 - 1:
            is_uploading.set()
            has_ended.wait(300)
        original(window)

    async def main():
        task = asyncio.create_task(save(file := domain.open(path, "wb"), bytes(size)))
        await eventually(is_uploading.is_set)
        if ending == "cancel":
            await cancel(task)
        else:
            await asyncio.to_thread(file.discard)
            with pytest.raises(blocktree.Error, match="CANCELLED") as failure:
                await task
            assert not failure.value.may_be_done

    original, is_uploading, has_ended = SendWindow._read, threading.Event(), threading.Event()
    monkeypatch.setattr(SendWindow, "_read", read)
    run(main())
    has_ended.set()
    assert domain.read(path) == b"former"


@pytest.mark.parametrize("mode", ["wb", "ab"])
def test_a_cancelled_upload_is_not_retried(unreachable, monkeypatch, mode):
    async def main():
        task = asyncio.create_task(save(unreachable.open("/file", mode)))
        await eventually(job_count)
        await cancel(task)

    monkeypatch.setattr(unreachable, "_writing_offset", lambda *_: 0)
    run(main())


def test_threads_that_close_a_file_store_it_once(domain, path):
    file, data = domain.open(path, "ab"), bytes(2 << 20)
    file.write(data)
    with ThreadPoolExecutor(4) as threads:
        for closing in [threads.submit(file.close) for _ in range(4)]:
            closing.result()
    assert domain.read(path) == b"former" + data
