# SPDX-License-Identifier: Apache-2.0
"""The child of a fork can use what it inherits, and disturbs nothing of its parent."""

import multiprocessing
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import blocktree
import pytest


def in_child(action):
    child = multiprocessing.get_context("fork").Process(target=action)
    child.start()
    child.join(300)
    status = child.exitcode
    child.kill()
    assert status == 0


def test_both_continue_a_download_and_a_watch(domain, folder, path):
    data = random.Random(1).randbytes(2 << 20)
    domain.write(path, data)
    file, reports = domain.open(path), domain.watch(folder)
    begin = file.read(10)

    def go_on():
        assert begin + file.read() == data
        domain.write(f"{folder}/new", b"")
        assert any(event.path == f"{folder}/new" for report in reports for event in report.events)

    in_child(go_on)
    go_on()


def test_locks_and_writers_stay_with_the_parent(domain, folder, path):
    def child():
        assert not lock.is_held
        lock.release()
        for action in [lambda: file.write("child"), file.close]:
            with pytest.raises(blocktree.Error, match="FORKED"):
                action()
        domain.close()

    with domain.lock(f"{folder}/lock") as lock, domain.open(path, "w") as file:
        file.write("parent")
        in_child(child)
        with pytest.raises(blocktree.Error, match="LOCKED"):
            domain.lock(lock.path, timeout=0)
    assert domain.read(path) == b"parent"


def test_a_fork_leaves_a_running_call_and_its_async_handler_alone(path):
    async def handle(message):
        is_called.set()
        has_forked.wait(300)
        return domain.read(path)

    def child():
        domain.write(path, b"child")
        domain.close()

    is_hosted, is_called, has_forked = (threading.Event() for _ in range(3))
    with ThreadPoolExecutor() as threads, blocktree.connect() as domain:
        threads.submit(domain.host, "/", {"waiting": handle}, is_hosted=lambda _: is_hosted.set())
        assert is_hosted.wait(300)
        answer = threads.submit(domain.call, "/", "waiting", timeout=300)
        assert is_called.wait(300)
        in_child(child)
        has_forked.set()
        assert answer.result() == b"child"
