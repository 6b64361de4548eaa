# SPDX-License-Identifier: Apache-2.0
"""The cost of each GiB in uploads, backups, restores and scrubs, for Blocktree and for restic."""

import os
import resource
import time
from dataclasses import dataclass
from pathlib import Path

from .cluster import Cluster, Member
from .domain import processor_seconds
from .files import MIB, evict
from .programs import Argument, run
from .report import Column


def disk_flushes(path: Path) -> int | None:
    """The flushes of all programs on the disk with this path, or None if Linux does not count them."""
    number: int = path.stat().st_dev
    device: Path = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    counters: Path = (device.parent if (device / "partition").exists() else device) / "stat"
    fields: list[str] = counters.read_text().split() if counters.exists() else []
    return (int(fields[15]) or None) if len(fields) > 15 else None


@dataclass
class Gigabyte:
    """Measures jobs on the files in `source`."""

    source: Path
    top: Path
    column: Column

    def blocktree(self, cluster: Cluster) -> None:
        cluster.grow(1)
        node: Member = cluster.members[0]
        target: Path = self.top / "backups"
        self._measure("put", [*cluster.command, "put", "-r", self.source, "/files"], node)
        names: list[str] = [f"/files/{path.name}" for path in self.source.iterdir()]
        self._measure("cat", [*cluster.command, "cat", *names], node)
        self._measure("first backup", [*cluster.command, "backup", "create", target], node)
        self._measure("verification", [*cluster.command, "backup", "verify", target, "--temporary", self.top])
        evict(list((node.store / "data").iterdir()))
        before: int = node.disk_read_bytes()
        cluster.btrpc("cluster", "scrub", "--wait", "--rate", "1000")
        self.column.add("scrub: GiB read from the disk", (node.disk_read_bytes() - before) / (1024 * MIB) / self._gib)
        node.stop()
        self._measure("restore", node.command("restore", "--from", target, "--set-aside"))

    def restic(self) -> None:
        restic: list[Argument] = [
            "env",
            "RESTIC_PASSWORD=bench",
            "restic",
            "--no-cache",
            "--repo",
            self.top / "backups",
        ]
        run(*restic, "init")
        self._measure("first backup", [*restic, "backup", self.source])
        self._measure("verification", [*restic, "check", "--read-data"])
        self._measure("restore", [*restic, "restore", "latest", "--target", self.top / "restored"])

    @property
    def _gib(self) -> float:
        return sum(path.stat().st_size for path in self.source.iterdir()) / (1024 * MIB)

    def _measure(self, job: str, command: list[Argument], node: Member | None = None) -> None:
        def used() -> float:
            usage: resource.struct_rusage = resource.getrusage(resource.RUSAGE_CHILDREN)
            return usage.ru_utime + usage.ru_stime + (processor_seconds(node) if node else 0)

        os.sync()
        flushes, before, began = disk_flushes(self.top), used(), time.monotonic()
        run(*command, discard=True)
        self.column.add(f"{job}: s", (time.monotonic() - began) / self._gib)
        self.column.add(f"{job}: processor, s", (used() - before) / self._gib)
        if flushes and job in ("first backup", "restore"):
            self.column.add(f"{job}: disk flushes", ((disk_flushes(self.top) or 0) - flushes) / self._gib)
