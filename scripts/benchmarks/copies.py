# SPDX-License-Identifier: Apache-2.0
"""The upkeep between members: interrupted first copies, and catching up."""

import time
from concurrent.futures import ThreadPoolExecutor

from .cluster import Cluster
from .files import MIB, disk_bytes, make_tree
from .network import loopback_bytes
from .programs import JOB_TIMEOUT, Failure, wait_until
from .report import Column

KILLED_AT: float = 0.75
MISSED_FILES: int = 100


def first_copy(cluster: Cluster, side: str, whole: int, column: Column) -> None:
    """Adds a member, and kills the "sender" or the "receiver" during its copy of `whole` bytes."""
    name = f"first copy, {side} killed"
    sender, receiver = cluster.leader(), cluster.add()
    sender.reset_peak()
    before, began = loopback_bytes(), time.monotonic()
    receiver.start()
    wait_until(
        "most of the copy is sent",
        lambda: sender.pid and receiver.pid and loopback_bytes() - before >= KILLED_AT * whole,
        JOB_TIMEOUT,
        pause=0.01,
    )
    victim = sender if side == "sender" else receiver
    peak = victim.peak_mib()
    victim.kill()
    sent = loopback_bytes() - before
    column.add(f"{name}: MiB/s until then", sent / MIB / (time.monotonic() - began))
    victim.start()
    sender.wait_until_ready()
    # After a change, the next snapshot differs from the interrupted one.
    cluster.btrpc("put", __file__, "/note")
    cluster.settle()
    if sent >= whole:
        raise Failure("the copy ended before the kill; choose a larger size")
    column.add(f"{name}: sent again, %", 100 * ((loopback_bytes() - before) / whole - 1))
    column.add(f"{name}: s", time.monotonic() - began)
    column.add(f"{name}: memory, MiB", max(peak, *(member.peak_mib() for member in cluster.members)))


def catch_up(cluster: Cluster, missed_mib: int, column: Column) -> None:
    cluster.grow(3)
    *others, absent = cluster.members
    absent.stop()
    missed = make_tree(cluster.top / "missed", MISSED_FILES, missed_mib * MIB // MISSED_FILES)
    cluster.btrpc("put", "-r", missed, "/missed")
    # Without `closing-state`, a restart drops the log entries that the absent member needs.
    for member in others:
        member.stop()
        (member.store / "closing-state").unlink(missing_ok=True)
    for member in others:
        member.start()
    wait_until("two members serve", lambda: cluster.btrpc("stat", "/missed"))
    space = most = disk_bytes(absent.folder)
    before, began = loopback_bytes(), time.monotonic()
    absent.start()
    with ThreadPoolExecutor() as pool:
        settling = pool.submit(cluster.settle)
        while not settling.done():
            time.sleep(0.02)
            most = max(most, disk_bytes(absent.folder))
        settling.result()
    if not any("sending a snapshot" in member.log.read_text() for member in others):
        raise Failure("the member was not behind the log")
    column.add("catch-up: s", time.monotonic() - began)
    column.add("catch-up: sent, MiB", (loopback_bytes() - before) / MIB)
    column.add("catch-up: space needed, MiB", (most - space) / MIB)
    index = (absent.store / "index.sqlite").stat().st_size
    column.add("catch-up: space beside difference + index", (most - space) / (missed_mib * MIB + index))
    column.add("catch-up: memory, MiB", max(member.peak_mib() for member in cluster.members))
