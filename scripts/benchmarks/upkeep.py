# SPDX-License-Identifier: Apache-2.0
"""Measures starts, backups, restores, first copies and catching up, in stores of several sizes."""

import argparse
from collections.abc import Callable
from pathlib import Path

from .cluster import Cluster
from .copies import catch_up, first_copy
from .files import make_large
from .gigabyte import Gigabyte
from .report import Column, Report
from .store import COPIES, Store
from .terabyte import Terabyte
from .workspace import add_former_option, common_options, home, isolate, positive, scratch

SIZED_PARTS: list[str] = ["start", "backup", "sender", "receiver", "catch-up"]


def size(text: str) -> tuple[int, int]:
    mib, files = map(positive, text.split(":"))
    if files % COPIES:
        raise argparse.ArgumentTypeError(f"the number of files must be a multiple of {COPIES}")
    return mib, files


def parse_options() -> argparse.Namespace:
    parser = common_options(__doc__, [*SIZED_PARTS, "gigabyte", "terabyte"])
    add_former_option(parser)
    add = parser.add_argument
    add(
        "--sizes",
        nargs="+",
        type=size,
        default=[(512, 20_000), (5120, 200_000)],
        metavar="MIB:FILES",
        help="the stores",
    )
    add("--missed", type=positive, default=50, metavar="MIB", help="the data that an absent member misses")
    add("--large", type=positive, default=1024, metavar="MIB", help="the file of the part 'gigabyte'")
    add("--generated", type=positive, default=1100, metavar="GIB", help="the store of the part 'terabyte'")
    add("--rounds", type=positive, default=1, help="how often each store is filled and measured")
    return parser.parse_args()


def measure(options: argparse.Namespace, cluster: Cluster, mib: int, files: int, column: Column) -> None:
    """Fills one member only. The measured first copies make the other two."""
    cluster.grow(1)
    store = Store(cluster, column)
    store.fill(mib, files)
    parts: dict[str, Callable[[], None]] = {
        "start": store.starts,
        "backup": store.backups,
        "sender": lambda: first_copy(cluster, "sender", store.snapshot_bytes, column),
        "receiver": lambda: first_copy(cluster, "receiver", store.snapshot_bytes, column),
        "catch-up": lambda: catch_up(cluster, options.missed, column),
    }
    for name, part in parts.items():
        if name in options.only:
            with column.attempt(name):
                part()


def compare(options: argparse.Namespace, report: Report, work: Path) -> None:
    systems: list[tuple[str, Path | None]] = [("Blocktree", options.programs), *options.former, ("restic", None)]
    with scratch(work) as source:
        make_large(source / "large", options.large)
        for name, programs in systems * options.rounds:
            column: Column = report.column("for each GiB", name, shows_ratios=True)
            with column.attempt("gigabyte"), scratch(work) as top:
                if programs:
                    with Cluster(programs, top) as cluster:
                        Gigabyte(source, top, column).blocktree(cluster)
                else:
                    Gigabyte(source, top, column).restic()


def main() -> None:
    options = parse_options()
    isolate()
    with Report() as report, home(options.dir) as work:
        if "gigabyte" in options.only:
            compare(options, report, work)
        for _ in range(options.rounds if "terabyte" in options.only else 0):
            column = report.column("generated store", f"{options.generated:,} GiB")
            with column.attempt("terabyte"), scratch(work) as top, Cluster(options.programs, top) as cluster:
                Terabyte(cluster, column).run(options.generated)
        for mib, files in options.sizes * options.rounds if set(SIZED_PARTS) & set(options.only) else []:
            column = report.column("upkeep", f"{mib:,} MiB in {files:,} files")
            with column.attempt("fill"), scratch(work) as top, Cluster(options.programs, top) as cluster:
                measure(options, cluster, mib, files, column)


if __name__ == "__main__":
    main()
