# SPDX-License-Identifier: Apache-2.0
"""Measures everyday work on a cluster of three, beside Garage, sshfs, rclone and former releases."""

import argparse
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from functools import partial
from itertools import product
from pathlib import Path

from . import jobs
from .cluster import Cluster
from .costs import Costs
from .files import make_large
from .garage import garage
from .homes import Homes
from .interfaces import INTERFACES, Interfaces
from .network import LOOPBACK, Network, delayed
from .report import Column, Report
from .sshfs import sshfs
from .systems import System, blocktree
from .workspace import add_former_option, common_options, home, isolate, named_path, positive, scratch


@dataclass
class Contestant:
    name: str
    start: Callable[[Path, Network], AbstractContextManager[System]]
    # The share of --files in its tree, without and with delay. A slow system gets fewer files, to end in seconds.
    share: float = 1
    delayed_share: float = 1 / 3


PEERS: dict[str, Contestant] = {
    "garage": Contestant("Garage, fsync", garage, share=1 / 5, delayed_share=1 / 10),
    "garage-defaults": Contestant("Garage, defaults", partial(garage, storage=""), share=1 / 2, delayed_share=1 / 5),
    "sshfs": Contestant("sshfs", sshfs, share=1 / 2, delayed_share=1 / 150),
}
JOBS: list[str] = ["trees", "large", "tar"]
COSTS: dict[str, Callable[[Costs], None]] = {
    part.__name__: part for part in (Costs.entries, Costs.syncs, Costs.turns, Costs.memory)
}
HOMES: dict[str, Callable[[Homes], None]] = {
    part.__name__: part
    for part in (Homes.thin, Homes.medium, Homes.lagging, Homes.beside, Homes.resume, Homes.loopback, Homes.failover)
}


def parse_options() -> argparse.Namespace:
    parts: list[str] = ["local", "delayed", *COSTS, "delayed-memory", "interfaces", *INTERFACES, "homes", *HOMES]
    peers: list[str] = [*PEERS, "rclone"]
    parser = common_options(__doc__, parts)
    add = parser.add_argument
    add("--jobs", nargs="+", choices=JOBS, default=JOBS, help="the jobs of the parts 'local' and 'delayed'")
    add_former_option(parser)
    add("--former-python", nargs="*", type=named_path, default=[], metavar="NAME=PYTHON", help="with their packages")
    add("--peers", nargs="*", choices=peers, default=peers, help="the other systems")
    add("--rounds", type=positive, default=3, help="how often the jobs, the interfaces and the home lines run")
    add("--files", type=positive, default=3000, help="files of 4 KiB in a tree; a third of them in 'fsspec'")
    add("--names", type=positive, default=10000, help="files in the directory of 'propfind'")
    add("--writes", type=positive, default=1000, help="writes of 4 KiB in 'scattered'")
    add("--mib", type=positive, default=256, help="the size of a large file; a quarter of it in the part 'delayed'")
    add("--seconds", type=positive, default=3, help="how long tar is fed, and writers compete")
    add("--delay", type=positive, default=20, help="milliseconds on every link, in each direction")
    options: argparse.Namespace = parser.parse_args()
    if unknown := dict(options.former_python).keys() - dict(options.former).keys():
        parser.error(f"--former-python names releases that --former lacks: {', '.join(sorted(unknown))}")
    return options


def compare(options: argparse.Namespace, work: Path, network: Network, table: str, report: Report) -> None:
    is_local = network == LOOPBACK
    large = make_large(work / "large", options.mib if is_local else max(1, options.mib // 4))
    releases = [("Blocktree", options.programs), *options.former]
    contestants = [Contestant(name, partial(blocktree, programs)) for name, programs in releases]
    contestants += [PEERS[name] for name in options.peers if name in PEERS]
    for _ in range(options.rounds):
        for contestant in contestants:
            column = report.column(table, contestant.name)
            share = contestant.share if is_local else contestant.delayed_share
            with column.attempt("servers"), scratch(work) as top, contestant.start(top, network) as system:
                if "trees" in options.jobs:
                    with column.attempt("trees"):
                        jobs.trees(system, top, max(1, round(options.files * share)), column)
                if "large" in options.jobs:
                    with column.attempt("large"):
                        jobs.large_file(system, large, column)
                if "tar" in options.jobs:
                    for kind, mount in system.mounts.items():
                        with column.attempt(f"tar, {kind}"):
                            count, duration = jobs.unpack(mount, options.files, options.seconds)
                            column.add(f"tar x, {kind} mount, files/s", count / duration)
        contestants.reverse()


def count_costs(
    options: argparse.Namespace, work: Path, network: Network, table: str, parts: list[str], report: Report
) -> None:
    large = make_large(work / "large", options.mib)
    for name, programs in [("Blocktree", options.programs), *options.former]:
        column = report.column(table, name)
        with column.attempt("servers"), scratch(work) as top, Cluster(programs, top, network) as cluster:
            cluster.grow(3)
            for part in parts:
                with column.attempt(part):
                    COSTS[part](Costs(cluster, column, options.files, large, options.seconds))


def measure_interfaces(options: argparse.Namespace, work: Path, report: Report) -> None:
    parts: list[str] = [part for part in INTERFACES if {part, "interfaces"} & set(options.only)]
    python: Path = Path(sys.executable)
    pythons: dict[str, Path] = {"Blocktree": python, **dict(options.former_python)}
    systems: list[tuple[str, Callable[[Interfaces], None]]] = [
        (name, partial(Interfaces.blocktree, programs=programs, python=pythons.get(name)))
        for name, programs in [("Blocktree", options.programs), *options.former]
    ]
    if "sshfs" in options.peers and {"fsspec", "scattered"} & set(parts):
        systems.append(("sshfs", partial(Interfaces.sshfs, python=python)))
    if "rclone" in options.peers and "propfind" in parts:
        systems.append(("rclone serve webdav", Interfaces.rclone))
    for _ in range(options.rounds if parts else 0):
        for name, measure in systems:
            column: Column = report.column("interfaces", name)
            with column.attempt("servers"), scratch(work) as top:
                measure(Interfaces(top, column, parts, max(1, options.files // 3), options.names, options.writes))
        systems.reverse()


def measure_homes(options: argparse.Namespace, work: Path, report: Report) -> None:
    releases: list[tuple[str, Path]] = [("Blocktree", options.programs), *options.former]
    parts: list[str] = [part for part in HOMES if {part, "homes"} & set(options.only)]
    for _ in range(options.rounds):
        for part, (name, programs) in product(parts, releases):
            column: Column = report.column("home lines", name)
            with column.attempt(part), scratch(work) as top:
                HOMES[part](Homes(programs, top, column))
        releases.reverse()


def main() -> None:
    options = parse_options()
    isolate()
    with Report() as report, home(options.dir) as work:
        if "local" in options.only:
            compare(options, work, LOOPBACK, "no delay", report)
        if {"delayed", "delayed-memory"} & set(options.only):
            table = f"{options.delay} ms of delay"
            with report.column(table, "Blocktree").attempt("network"), delayed(options.delay) as network:
                if "delayed" in options.only:
                    compare(options, work, network, table, report)
                if "delayed-memory" in options.only:
                    count_costs(options, work, network, table, ["memory"], report)
        if parts := [part for part in COSTS if part in options.only]:
            count_costs(options, work, LOOPBACK, "costs", parts, report)
        measure_interfaces(options, work, report)
        measure_homes(options, work, report)


if __name__ == "__main__":
    main()
