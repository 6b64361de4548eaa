# SPDX-License-Identifier: Apache-2.0
"""A start, writes, a deletion and a salvage in a generated store that can be far larger than the disk."""

import json
import os
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from .cluster import Cluster, Member
from .files import MIB, evict, make_large, make_tree
from .generated_store import GIB, GeneratedStore
from .programs import JOB_TIMEOUT, Failure, run, seconds, wait_until
from .report import Column

GIB_PER_FILE: int = 100


class Terabyte:
    def __init__(self, cluster: Cluster, column: Column) -> None:
        cluster.grow(1)
        self._cluster: Cluster = cluster
        self._column: Column = column
        self._node: Member = cluster.members[0]

    def run(self, gib: int) -> None:
        btrpc, top = self._cluster.btrpc, self._cluster.top
        small, large = make_tree(top / "small", 2000), make_large(top / "large", 256)
        self._generate(gib)
        self._measure("start after a crash", self._start)
        self._measure("put 2,000 small files", lambda: btrpc("put", "-r", small, "/small"))
        self._measure("put 256 MiB", lambda: btrpc("put", large, "/large"))
        self._node.stop()
        self._measure("start after a stop", self._start)
        self._node.stop()
        self._salvage_index()
        self._start()
        self._measure(f"delete up to {GIB_PER_FILE} GiB", lambda: self._delete("/0", min(gib, GIB_PER_FILE)))
        self._measure("put 256 MiB after that", lambda: btrpc("put", large, "/later"))
        for name in ("large", "later"):
            btrpc("get", f"/{name}", top / f"{name}.copy")
            run("cmp", large, top / f"{name}.copy")

    def _generate(self, gib: int) -> None:
        sizes: dict[int, int] = {}
        holes: Path = self._cluster.top / "holes"
        holes.touch()
        for start in range(0, gib, GIB_PER_FILE):
            size: int = min(gib - start, GIB_PER_FILE)
            os.truncate(holes, size * GIB)
            self._cluster.btrpc("put", holes, f"/{start}")
            sizes[int(json.loads(self._cluster.btrpc("stat", "--json", f"/{start}"))["id"].split(":")[1])] = size
        self._node.stop()
        for inode, size in sizes.items():
            GeneratedStore(self._node.store).add_sectors(inode, size)
        index: Path = self._node.store / "index.sqlite"
        self._column.add("index, MiB", index.stat().st_size / MIB)
        evict([index])

    def _start(self) -> None:
        self._node.start()
        self._node.wait_until_ready()

    def _delete(self, path: str, gib: int) -> None:
        def used() -> int:
            return int(json.loads(self._cluster.btrpc("df", "--json"))[0]["usedBytes"])

        goal: float = used() - 0.99 * gib * GIB
        self._cluster.btrpc("rm", "--permanent", path)
        wait_until("the space is free", lambda: used() < goal, JOB_TIMEOUT, pause=0.5)

    def _measure(self, job: str, work: Callable[[], object]) -> None:
        self._column.add(f"{job}: s", seconds(work))
        self._column.add(f"{job}: memory, MiB", self._node.peak_mib())
        self._node.reset_peak()

    def _salvage_index(self) -> None:
        """Stops the salvage when it begins to copy sectors, because they do not fit on the disk."""
        copy: Path = self._node.store.with_suffix(".restoring")
        began: float = time.monotonic()
        with subprocess.Popen(self._node.command("restore", "--from", self._node.store, "--accept-loss")) as salvage:
            try:
                wait_until("the index is read", lambda: salvage.poll() is not None or copy.exists(), JOB_TIMEOUT)
                if salvage.returncode is not None:
                    raise Failure(f"the salvage ended with status {salvage.returncode}")
                status: str = Path(f"/proc/{salvage.pid}/status").read_text()
            finally:
                salvage.kill()
        self._column.add("salvage of the index: s", time.monotonic() - began)
        self._column.add("salvage of the index: memory, MiB", int(status.split("VmHWM:")[1].split()[0]) / 1024)
