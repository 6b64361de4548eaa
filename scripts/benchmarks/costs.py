# SPDX-License-Identifier: Apache-2.0
"""The costs of everyday work in a cluster of three: log entries, syncs, memory, and fairness between writers."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from .cluster import Cluster
from .files import MIB, make_tree
from .jobs import unpack
from .programs import Argument, run, timer
from .report import Column
from .systems import mounted
from .writer import write_until

SYNC_EVENTS: str = ",".join(f"syscalls:sys_enter_{call}" for call in ("fsync", "fdatasync", "syncfs"))
WRITERS_PER_MEMBER: int = 4
UPLOADS: int = 8


@dataclass
class Costs:
    cluster: Cluster
    column: Column
    files: int
    large: Path
    duration: int

    def entries(self) -> None:
        tree = make_tree(self.cluster.top / "tree", self.files)
        before = self.cluster.commit_index()
        self.cluster.btrpc("put", "-r", tree, "/tree")
        between = self.cluster.commit_index()
        self.column.add(f"put -r of {self.files:,} files: log entries", between - before)
        count, _ = unpack(lambda: mounted(self.cluster, defers=True), self.files, self.duration)
        entries: int = self.cluster.commit_index() - between
        self.column.add("tar x, deferring mount: log entries for each file", entries / count)

    def syncs(self) -> None:
        command: list[Argument] = [*self.cluster.command, "put", self.large, "/synced"]
        outputs = {member: member.log.with_suffix(".syncs") for member in self.cluster.members}
        for member, output in outputs.items():
            command = ["perf", "stat", "-x,", "-e", SYNC_EVENTS, "-o", output, "-p", str(member.pid), "--", *command]
        run(*command)
        # Fails if the upload has failed: perf does not pass on that status.
        self.cluster.btrpc("stat", "/synced")
        most = max(
            sum(int(line.split(",")[0]) for line in output.read_text().splitlines() if "syscalls:" in line)
            for output in outputs.values()
        )
        self.column.add("syncs at one member for each GiB", most * 1024 * MIB / self.large.stat().st_size)

    def turns(self) -> None:
        self.cluster.btrpc("mkdir", "/busy")
        leader = self.cluster.leader()
        follower = next(member for member in self.cluster.members if member is not leader)
        is_over = timer(self.duration)
        members = [leader, follower] * WRITERS_PER_MEMBER
        with ThreadPoolExecutor(len(members)) as pool:
            writers = list(pool.map(lambda member: write_until(is_over, self.cluster, member, "/busy"), members))
        at_leader, at_follower = (sum(each.successes for each in writers[side::2]) for side in (0, 1))
        self.column.add("one directory: errors", sum(each.errors for each in writers))
        self.column.add("one directory: writes/s at the leader", at_leader / self.duration)
        self.column.add("one directory: follower beside leader", at_follower / at_leader)

    def memory(self) -> None:
        for member in self.cluster.members:
            member.reset_peak()
        with ThreadPoolExecutor(UPLOADS) as pool:
            list(pool.map(lambda index: self.cluster.btrpc("put", self.large, f"/upload{index}"), range(UPLOADS)))
        peak = max(member.peak_mib() for member in self.cluster.members)
        self.column.add(f"memory of a member in {UPLOADS} uploads, MiB", peak)
