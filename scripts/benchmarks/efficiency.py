# SPDX-License-Identifier: Apache-2.0
"""Measures what small calls and uploads cost a node, and how long writes wait, relative to former releases."""

import argparse
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from functools import cached_property
from itertools import product
from pathlib import Path

from .cluster import Cluster, Member
from .domain import processor_seconds, thread_seconds
from .files import MIB, SMALL_BYTES, make_large, make_tree
from .grpcload import IN_FLIGHT, GoClient, go_server
from .latency import add_latencies, probe
from .network import LOOPBACK, Network
from .preload import Preload
from .programs import Failure, run, seconds, timer
from .report import Column, Report
from .sites import LAN, Site, lan_site
from .workspace import add_former_option, common_options, home, isolate, positive, scratch
from .writer import small_writer

# The operations of grpcload that change nothing, and their titles.
READS: dict[str, str] = {"health": "empty call", "stat": "Stat", "read": "read of 4 KiB"}
WARM_UP_CALLS: int = 4 * IN_FLIGHT
PROBE_INTERVAL: float = 0.02
# An upload counts as alone this many seconds after other writes.
QUIET_SECONDS: int = 2
CLIENTS: int = 8


@dataclass
class Parts:
    """The measurements on one cluster."""

    cluster: Cluster
    column: Column
    options: argparse.Namespace
    preload: Preload
    laptop: Site
    large: Path
    medium: Path

    def reads(self) -> None:
        node, client = self._warm_reader()
        for operation, title in READS.items():
            before: float = processor_seconds(node)
            client.call(operation, "/small", self.options.calls)
            spent: float = processor_seconds(node) - before
            self.column.add(f"{title}: calls for each second of the node's processor", self.options.calls / spent)

    def download(self) -> None:
        self._put(self.large, "/large")
        _, client = self._leader_and_client()
        # The first read warms each server up.
        client.download("/large")
        rate: float = client.download("/large")
        with go_server(self.cluster.top, self.large.stat().st_size) as reference:
            reference.download("/large")
            baseline: float = reference.download("/large")
        self.column.add("large read by a Go client, MiB/s", rate)
        self.column.add("large read from grpc-go's memory, MiB/s", baseline)
        self.column.add("large read, relative to grpc-go", rate / baseline)

    def put(self) -> None:
        self.column.add("large put, MiB/s", self._large_put_rate)

    def wait(self) -> None:
        self._write_beside(self.large, self._large_put_rate, "fast disk")

    def writes(self) -> None:
        _, client = self._warm_writer()
        rate: float = client.call("write", "/writes", max(1, self.options.calls // 10))
        self.column.add(f"writes of 4 KiB, {IN_FLIGHT} in flight, calls/s", rate)

    def cp(self) -> None:
        self._put(self.large, "/large")
        before: int = self.laptop.sent_bytes() + self.laptop.received_bytes()
        run(*self.cluster.command_at(self.laptop.network), "cp", "/large", "/copy")
        traffic: int = self.laptop.sent_bytes() + self.laptop.received_bytes() - before
        self.cluster.btrpc("get", "/copy", self.cluster.top / "copy")
        run("cmp", self.large, self.cluster.top / "copy")
        self.column.add(f"cp of {self.options.mib} MiB: KiB on the client's link", traffic / 1024)

    def loops(self) -> None:
        calls: int = max(1, self.options.calls // 4)
        files: int = max(1, self.options.files // CLIENTS)
        tree: Path = make_tree(self.cluster.top / "tree", files)
        for count in (1, 4):
            self._restart(BLOCKTREE_THREADS=str(count))
            self._share_loops(f"threads={count}", calls, tree, files)

    def du(self) -> None:
        count: int = self.options.files
        self.cluster.btrpc("put", "-r", make_tree(self.cluster.top / "tree", count, per_folder=count), "/tree")
        self.cluster.btrpc("mkdir", "/single")
        # With one write in flight, the files share no commit, and so no signature.
        with small_writer(self.cluster, self.cluster.leader(), "/single") as write:
            if not all(write() for _ in range(count)):
                raise Failure("a write has failed")
        for path, title in (("/tree", "files from put -r"), ("/single", "files written singly")):
            self._restart()
            node: Member = self.cluster.leader()
            before: float = processor_seconds(node)
            self.cluster.btrpc("du", path)
            self.column.add(f"cold du of {title}: node, µs a file", (processor_seconds(node) - before) * 1e6 / count)

    def read_allocations(self) -> None:
        node, client = self._warm_reader()
        count: int = max(1, self.options.calls // 4)
        for operation, title in READS.items():
            with self.preload.counting(node) as counts:
                client.call(operation, "/small", count)
            self.column.add(f"{title}: allocations", counts.allocations / count)

    def copies(self) -> None:
        with self.preload.counting(self.cluster.leader()) as counts:
            self._put(self.medium, "/counted")
            # The slower follower may still be receiving its copy.
            self.cluster.settle()
        size: int = self.medium.stat().st_size
        self.column.add("copies of each uploaded byte at the leader", counts.copied_bytes / size)
        self.column.add("zero fills for each uploaded byte at the leader", counts.zeroed_bytes / size)

    def write_allocations(self) -> None:
        leader, client = self._warm_writer()
        count: int = max(1, self.options.calls // 40)
        with self.preload.counting(leader) as counts:
            client.call("write", "/writes", count)
        self.column.add("write of 4 KiB: allocations at the leader", counts.allocations / count)

    def slow_wait(self) -> None:
        """Must be the last part on its cluster, whose disks stay slow."""
        for member in self.cluster.members:
            self.preload.state(member).disk_bytes_per_second = self.options.disk_rate * MIB
        rate: float = self._put_alone(self.medium)
        if rate > self.options.disk_rate:
            raise Failure("the upload was faster than the disk; add the node's write calls to preload.c")
        self._write_beside(self.medium, rate, f"disk of {self.options.disk_rate} MiB/s")

    def _restart(self, **settings: str) -> None:
        for member in self.cluster.members:
            member.stop()
        for member in self.cluster.members:
            member.start(**settings)
        for member in self.cluster.members:
            member.wait_until_ready()
        self.cluster.settle()

    def _share_loops(self, setting: str, calls: int, tree: Path, files: int) -> None:
        _, client = self._warm_reader()
        self._run_clients(
            f"{CLIENTS} readers, {setting}", "read", calls, lambda _: client.call("read", "/small", calls)
        )
        self._run_clients(
            f"{CLIENTS} put -r, {setting}",
            "file",
            files,
            lambda index: self.cluster.btrpc("put", "-r", tree, f"/{setting}.{index}"),
        )

    def _run_clients(self, title: str, unit: str, count: int, job: Callable[[int], object]) -> None:
        """Each client performs `count` units of work, over its own connection."""
        leader: Member = self.cluster.leader()
        total, threads = processor_seconds(leader), thread_seconds(leader)
        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(job, range(CLIENTS)))
        spent: float = processor_seconds(leader) - total
        busiest: float = max(now - threads.get(thread, 0) for thread, now in thread_seconds(leader).items())
        if self.cluster.leader() is not leader:
            raise Failure("the leader has changed")
        self.column.add(f"{title}: leader, µs a {unit}", spent * 1e6 / (CLIENTS * count))
        self.column.add(f"{title}: busiest thread, µs a {unit}", busiest * 1e6 / (CLIENTS * count))

    def _write_beside(self, file: Path, rate_alone: float, disk: str) -> None:
        self.cluster.btrpc("mkdir", "/probes")
        self.cluster.settle()
        with small_writer(self.cluster, self.cluster.leader(), "/probes") as write, ThreadPoolExecutor() as pool:
            alone: list[float] = probe(write, PROBE_INTERVAL, timer(0.5))
            upload: Future[float] = pool.submit(self._put, file, "/beside")
            beside: list[float] = probe(write, PROBE_INTERVAL, upload.done)
        rate: float = upload.result()
        add_latencies(self.column, f"{disk}, small write alone", alone)
        add_latencies(self.column, f"{disk}, small write beside an upload", beside)
        self.column.add(f"{disk}, upload alone, MiB/s", rate_alone)
        self.column.add(f"{disk}, upload beside small writes, MiB/s", rate)
        self.column.add(f"{disk}, share of its rate that the upload keeps", rate / rate_alone)

    @cached_property
    def _large_put_rate(self) -> float:
        """Measured once for `put` and `wait`."""
        return self._put_alone(self.large)

    def _put_alone(self, file: Path) -> float:
        time.sleep(QUIET_SECONDS)
        return self._put(file, "/alone")

    def _put(self, file: Path, path: str) -> float:
        """Returns MiB a second."""
        return file.stat().st_size / MIB / seconds(lambda: self.cluster.btrpc("put", file, path))

    def _warm_reader(self) -> tuple[Member, GoClient]:
        (self.cluster.top / "small").write_bytes(b"x" * SMALL_BYTES)
        self.cluster.btrpc("put", self.cluster.top / "small", "/small")
        leader, client = self._leader_and_client()
        client.call("read", "/small", WARM_UP_CALLS)
        return leader, client

    def _warm_writer(self) -> tuple[Member, GoClient]:
        self.cluster.btrpc("mkdir", "/writes")
        self.cluster.settle()
        leader, client = self._leader_and_client()
        client.call("write", "/writes", WARM_UP_CALLS)
        return leader, client

    def _leader_and_client(self) -> tuple[Member, GoClient]:
        leader: Member = self.cluster.leader()
        return leader, GoClient(self.cluster.profile, leader.address, leader.tls_name)


@dataclass
class Setup:
    """A cluster, and the parts that share it."""

    members: int
    preloads: bool
    parts: dict[str, Callable[[Parts], None]]
    network: Network = LOOPBACK


SETUPS: list[Setup] = [
    Setup(1, preloads=False, parts={"reads": Parts.reads, "download": Parts.download}),
    Setup(3, preloads=False, parts={"put": Parts.put, "wait": Parts.wait, "writes": Parts.writes}),
    Setup(1, preloads=False, parts={"cp": Parts.cp}, network=LAN),
    Setup(3, preloads=False, parts={"loops": Parts.loops}),
    Setup(1, preloads=False, parts={"du": Parts.du}),
    Setup(1, preloads=True, parts={"allocations": Parts.read_allocations}),
    Setup(
        3,
        preloads=True,
        parts={"copies": Parts.copies, "write-allocations": Parts.write_allocations, "slow-wait": Parts.slow_wait},
    ),
]


def parse_options() -> argparse.Namespace:
    parser: argparse.ArgumentParser = common_options(__doc__, [part for setup in SETUPS for part in setup.parts])
    add_former_option(parser)
    parser.add_argument("--rounds", type=positive, default=5, help="how often each part runs")
    parser.add_argument("--calls", type=positive, default=16000, help="of each kind in 'reads'; other parts make fewer")
    parser.add_argument("--files", type=positive, default=4000, help="in all in 'loops'; of each kind in 'du'")
    parser.add_argument("--mib", type=positive, default=256, help="of a file; a quarter in 'copies' and 'slow-wait'")
    parser.add_argument("--disk-rate", type=positive, default=20, help="MiB/s of each disk in 'slow-wait'")
    return parser.parse_args()


def main() -> None:
    options: argparse.Namespace = parse_options()
    isolate()
    releases: list[tuple[str, Path]] = [("Blocktree", options.programs), *options.former]
    setups: list[Setup] = [setup for setup in SETUPS if setup.parts.keys() & options.only]
    with Report(shows_ratios=True) as report, home(options.dir) as work, lan_site() as laptop:
        preload: Preload = Preload(work)
        large: Path = make_large(work / "large", options.mib)
        medium: Path = make_large(work / "medium", max(1, options.mib // 4))
        for _ in range(options.rounds):
            for setup, (name, programs) in product(setups, releases):
                column: Column = report.column("efficiency", name)
                with column.attempt("servers"), scratch(work) as top, Cluster(programs, top, setup.network) as cluster:
                    cluster.grow(setup.members, **(preload.environment if setup.preloads else {}))
                    parts: Parts = Parts(cluster, column, options, preload, laptop, large, medium)
                    for part, measure in setup.parts.items():
                        if part in options.only:
                            with column.attempt(part):
                                measure(parts)
            releases.reverse()


if __name__ == "__main__":
    main()
