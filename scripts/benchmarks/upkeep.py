# SPDX-License-Identifier: Apache-2.0
"""Measures starts, backups, first copies and catching up, in stores of several sizes."""

import argparse
from collections.abc import Callable

from .cluster import Cluster
from .copies import catch_up, first_copy
from .report import Column, Report
from .store import COPIES, Store
from .workspace import common_options, home, isolate, positive, scratch


def size(text: str) -> tuple[int, int]:
    mib, files = map(positive, text.split(":"))
    if files % COPIES:
        raise argparse.ArgumentTypeError(f"the number of files must be a multiple of {COPIES}")
    return mib, files


def parse_options() -> argparse.Namespace:
    parser = common_options(__doc__, ["start", "backup", "sender", "receiver", "catch-up"])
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


def main() -> None:
    options = parse_options()
    isolate()
    with Report() as report, home(options.dir) as work:
        for mib, files in options.sizes * options.rounds:
            column = report.column("upkeep", f"{mib:,} MiB in {files:,} files")
            with column.attempt("fill"), scratch(work) as top, Cluster(options.programs, top) as cluster:
                measure(options, cluster, mib, files, column)


if __name__ == "__main__":
    main()
