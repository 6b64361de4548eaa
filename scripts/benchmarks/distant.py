# SPDX-License-Identifier: Apache-2.0
"""A cluster of three across sites, and the costs of an upload to it."""

import os
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from .cluster import Cluster
from .links import Line
from .programs import Argument, Failure, run, wait_until
from .sites import Internet, internet

ETHERNET_MTU: int = 1500
HEADER_BYTES: int = 52
# Heartbeats need less in a second, and a transfer over the thinnest line needs more.
IDLE_BYTES: int = 100_000
THIN_LINE: Line = Line(delay_ms=10, up_mbit=2, down_mbit=50, queue_ms=1000)


def wire_seconds(size: int, line: Line) -> float:
    """The time in which plain TCP sends two copies over an uplink."""
    return 2 * size * ETHERNET_MTU / (ETHERNET_MTU - HEADER_BYTES) * 8e-6 / line.up_mbit


@dataclass
class Upload:
    # Why the file was not stored; None if it was.
    failure: str | None
    seconds: float
    new_terms: int
    # The bytes that all sites have sent, beside the file's.
    copies: float


@dataclass
class DistantCluster:
    cluster: Cluster
    internet: Internet

    @contextmanager
    def putting(self, file: Path, site: int = 0) -> Iterator[subprocess.Popen[str]]:
        """Runs `btrpc put` at a site, at most until the block ends."""
        btrpc: list[Argument] = self.cluster.command_at(self.internet.sites[site].network)
        with subprocess.Popen([*btrpc, "put", file, f"/{file.name}"], stderr=subprocess.PIPE, text=True) as put:
            try:
                yield put
            finally:
                put.kill()

    def upload(self, file: Path, timeout: float) -> Upload:
        """Stores a file from the leader's site. Afterwards, the lines have no limits on their rates."""
        term: int = self.cluster.status()["term"]
        before: int = self.internet.sent_bytes()
        began: float = time.monotonic()
        with self.putting(file) as put:
            failure: str | None = failure_of(put, timeout)
        seconds: float = time.monotonic() - began
        if not failure:
            # A member may still be receiving its copy. If it takes too long, it gets the rest without a limit.
            with suppress(Failure):
                wait_until("the lines are idle", self._is_idle, timeout, pause=0)
        self.internet.lift_rate_limits()
        wait_until("all members are current", self.cluster.is_settled, pause=1)
        copies: float = (self.internet.sent_bytes() - before) / file.stat().st_size
        if not failure:
            self.verify(file)
        return Upload(failure, seconds, self.cluster.status()["term"] - term, copies)

    def verify(self, file: Path) -> None:
        self.cluster.btrpc("get", f"/{file.name}", self.cluster.top / "copy")
        run("cmp", file, self.cluster.top / "copy")

    def _is_idle(self) -> bool:
        before: int = self.internet.sent_bytes()
        time.sleep(1)
        return self.internet.sent_bytes() - before < IDLE_BYTES


def failure_of(program: subprocess.Popen[str], timeout: float) -> str | None:
    """Waits for a program. Returns None if it succeeds in time."""
    try:
        errors: str = program.communicate(timeout=timeout)[1]
    except subprocess.TimeoutExpired:
        return f"unfinished after {timeout:.0f} s"
    return f"status {program.returncode}: {errors[-500:].strip()}" if program.returncode else None


def _allocate_data_files(cluster: Cluster) -> None:
    """Stores a file that needs a tree node, so that later members allocate their data files with their first copy.

    On tmpfs, allocation zeroes memory. On a busy machine, that takes so long that a leader counts its disk as stalled.
    """
    file: Path = cluster.top / "first"
    file.write_bytes(os.urandom(64 << 10))
    cluster.btrpc("put", file, "/first")


@contextmanager
def distant_cluster(
    programs: Path, top: Path, lines: Sequence[Line], member_sites: Sequence[int] = (0, 1, 2), mtu: int = ETHERNET_MTU
) -> Iterator[DistantCluster]:
    """The first member leads, and commands run at the first site."""
    with internet(lines, mtu) as net, Cluster(programs, top, net.sites[0].network) as cluster:
        for site in member_sites:
            cluster.add(net.sites[site].network).start()
            cluster.members[0].wait_until_ready()
            if len(cluster.members) == 1:
                _allocate_data_files(cluster)
        wait_until("all members vote", cluster.is_settled, pause=0.5)

        def first_leads() -> bool:
            if cluster.status().get("leader") == cluster.members[0].name:
                return True
            cluster.btrpc("cluster", "transfer", "--to", cluster.members[0].name)
            return False

        wait_until("the first member leads", first_leads)
        yield DistantCluster(cluster, net)
