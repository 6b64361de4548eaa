# SPDX-License-Identifier: Apache-2.0
"""The upkeep of a cluster's first member while it is alone: starts and backups."""

import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property

from .cluster import Cluster, Member
from .files import MIB, cached_bytes, disk_bytes, evict, make_tree
from .programs import Failure, seconds
from .report import Column

# One local tree is stored this many times. Each copy is encrypted differently.
COPIES: int = 20


class Store:
    def __init__(self, cluster: Cluster, column: Column) -> None:
        self._cluster: Cluster = cluster
        self._column: Column = column
        self._member: Member = cluster.members[0]

    def fill(self, mib: int, files: int) -> None:
        tree = make_tree(self._cluster.top / "tree", files // COPIES, mib * MIB // files)
        began = time.monotonic()
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(lambda copy: self._cluster.btrpc("put", "-r", tree, f"/{copy}"), range(COPIES)))
        self._column.add("fill: s", time.monotonic() - began)
        self._column.add("fill: memory, MiB", self._member.peak_mib())
        # A stop writes all changes to the index, and frees the memory that filling has used.
        self._member.stop()
        self._column.add("store: disk, MiB", disk_bytes(self._member.store) / MIB)
        self._column.add("store: index, MiB", (self._member.store / "index.sqlite").stat().st_size / MIB)
        self._start()

    def starts(self) -> None:
        for name, end in (("start after a crash", self._member.kill), ("start after a stop", self._member.stop)):
            end()
            evict([self._member.store / "index.sqlite"])
            self._column.add(f"{name}: s", seconds(self._start))
            self._column.add(f"{name}: read, MiB", self._member.read_bytes() / MIB)
            self._column.add(f"{name}: memory, MiB", self._member.peak_mib())

    @cached_property
    def snapshot_bytes(self) -> int:
        """The size of all records and sectors. Makes the first backup, which holds them."""
        self._back_up("first backup")
        size = sum(path.stat().st_size for path in (self._cluster.top / "backups").rglob("*") if path.is_file())
        self._column.add("first backup: size, MiB", size / MIB)
        return size

    def backups(self) -> None:
        whole = self.snapshot_bytes
        data = list((self._member.store / "data").iterdir())
        evict(data)
        self._back_up("unchanged backup")
        self._column.add("unchanged backup: sectors read, %", 100 * cached_bytes(data) / whole)

    def _start(self) -> None:
        self._member.start()
        self._member.wait_until_ready()
        self._cluster.btrpc("put", __file__, "/note")

    def _back_up(self, name: str) -> None:
        self._member.reset_peak()
        read, began = self._member.read_bytes(), time.monotonic()
        command = [*self._cluster.command, "backup", "create", "--quiet", self._cluster.top / "backups"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as client:
            _, status, usage = os.wait4(client.pid, 0)
        if status != 0:
            raise Failure(f"the {name} ended with status {os.waitstatus_to_exitcode(status)}")
        self._column.add(f"{name}: s", time.monotonic() - began)
        self._column.add(f"{name}: read, MiB", (self._member.read_bytes() - read) / MIB)
        self._column.add(f"{name}: memory, MiB", self._member.peak_mib())
        self._column.add(f"{name}: memory of btrpc, MiB", usage.ru_maxrss / 1024)
