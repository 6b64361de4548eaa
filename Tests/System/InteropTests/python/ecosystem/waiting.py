# SPDX-License-Identifier: Apache-2.0
"""Helpers for the tests of asyncio."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor


def job_count():
    return sum(thread.name == "blocktree-async" for thread in threading.enumerate())


def run(coroutine):
    """Runs a coroutine with an executor of one thread, and then waits until the package's jobs have ended."""

    async def main():
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        try:
            await coroutine
        finally:
            await eventually(lambda: job_count() == 0)

    asyncio.run(asyncio.wait_for(main(), 300))


async def eventually(condition):
    while not condition():
        await asyncio.sleep(0.01)


async def cancel(task):
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled()
