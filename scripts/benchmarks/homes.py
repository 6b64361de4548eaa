# SPDX-License-Identifier: Apache-2.0
"""Uploads over home lines, and two figures on loopback that tuning for such lines could spoil."""

import uuid
from dataclasses import dataclass
from pathlib import Path

from .cluster import Cluster, Member
from .distant import THIN_LINE, Upload, distant_cluster, failure_of, wire_seconds
from .files import MIB, make_large
from .latency import add_latencies, probe
from .links import Line
from .programs import Failure, seconds, timer, wait_until
from .report import UNFINISHED, Column
from .sites import Site

# On fast lines, smaller packets would make the relaying process the bottleneck.
JUMBO_MTU: int = 9000
PROBE_SECONDS: int = 20
SMALL_WRITE_TIMEOUT: int = 40
FAST_UPLOAD_TIMEOUT: int = 120


@dataclass
class Homes:
    """Each part starts a cluster of its own in `top`."""

    programs: Path
    top: Path
    column: Column

    def thin(self) -> None:
        self._upload(6, THIN_LINE)

    def medium(self) -> None:
        self._upload(16, Line(delay_ms=10, up_mbit=10, down_mbit=50, queue_ms=500))

    def lagging(self) -> None:
        lines: list[Line] = [Line(), Line(up_mbit=95, down_mbit=95, queue_ms=20)]
        with distant_cluster(self.programs, self.top, lines, (0, 0, 1), JUMBO_MTU) as homes:
            upload: Upload = homes.upload(self._file(128), FAST_UPLOAD_TIMEOUT)
        if upload.failure:
            raise Failure(upload.failure)
        self.column.add("128 MiB, one member behind 95 Mbit/s: copies sent to it", upload.copies)

    def beside(self) -> None:
        with distant_cluster(self.programs, self.top, [THIN_LINE] * 3) as homes:

            def write() -> bool:
                with homes.putting(self._small_file()) as put:
                    if failure := failure_of(put, SMALL_WRITE_TIMEOUT):
                        self.column.announce(failure)
                return not failure

            before: int = homes.internet.sent_bytes()
            with homes.putting(self._file(32)) as upload:
                wait_until("the upload has begun", lambda: homes.internet.sent_bytes() - before > MIB / 4)
                waits: list[float] = probe(write, interval=1, is_over=timer(PROBE_SECONDS))
                if upload.poll() is not None:
                    raise Failure(f"the upload has ended early: {failure_of(upload, 1)}")
        add_latencies(self.column, "two bytes beside an upload at 2 Mbit/s", waits)

    def resume(self) -> None:
        file: Path = self._file(256)
        lines: list[Line] = [Line(), Line(delay_ms=5, up_mbit=200, down_mbit=200, queue_ms=100)]
        with distant_cluster(self.programs, self.top, lines, (0, 0, 0), JUMBO_MTU) as homes:
            laptop: Site = homes.internet.sites[1]
            with homes.putting(file, site=1) as put:
                wait_until("192 MiB are sent", lambda: laptop.sent_bytes() > 192 * MIB or put.poll() is not None)
                laptop.change_address()
                if laptop.sent_bytes() >= 256 * MIB:
                    raise Failure("the interruption came too late")
                if failure := failure_of(put, FAST_UPLOAD_TIMEOUT):
                    raise Failure(failure)
            homes.verify(file)
            self.column.add("256 MiB, interrupted after 192: MiB sent again", laptop.sent_bytes() / MIB - 256)

    def loopback(self) -> None:
        file: Path = self._file(256)
        with Cluster(self.programs, self.top) as cluster:
            cluster.grow(3)
            self.column.add("loopback: put of 256 MiB, MiB/s", 256 / seconds(lambda: cluster.btrpc("put", file, "/a")))

    def failover(self) -> None:
        small: Path = self._small_file()
        with Cluster(self.programs, self.top) as cluster:
            cluster.grow(3)
            leader: Member = cluster.leader()
            cluster.btrpc("put", small, "/before")
            gap: float = seconds(leader.kill) + seconds(lambda: cluster.btrpc("put", small, "/after"))
        self.column.add("loopback: gap after kill -9 of the leader, ms", 1000 * gap)

    def _upload(self, mib: int, line: Line) -> None:
        wire: float = wire_seconds(mib * MIB, line)
        with distant_cluster(self.programs, self.top, [line] * 3) as homes:
            upload: Upload = homes.upload(self._file(mib), 3 * wire)
        title: str = f"{mib} MiB at {line.up_mbit} Mbit/s"
        self.column.add(f"{title}: time, beside the wire's", self._time_unless(upload.failure, upload.seconds / wire))
        self.column.add(f"{title}: new terms", upload.new_terms)
        self.column.add(f"{title}: copies sent", upload.copies)

    def _time_unless(self, failure: str | None, duration: float) -> float:
        if failure:
            self.column.announce(failure)
        return UNFINISHED if failure else duration

    def _file(self, mib: int) -> Path:
        return make_large(self.top / "large", mib)

    def _small_file(self) -> Path:
        file: Path = self.top / uuid.uuid4().hex
        file.write_text("x\n")
        return file
