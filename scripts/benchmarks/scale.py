# SPDX-License-Identifier: Apache-2.0
"""Counts the work of removals, lists, idle sites, watchers, expiry and offline mounts, at several sizes."""

import argparse
import json
import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, fields
from functools import partial
from pathlib import Path

from .cluster import Member
from .domain import Domain, calls_during, processor_seconds, wait_until_quiet
from .files import make_tree
from .programs import JOB_TIMEOUT, background, run, wait_until
from .report import Column, Report
from .workspace import common_options, home, isolate, scratch


@dataclass(frozen=True)
class Size:
    """For each part, the number of its files, sites or seconds."""

    removal: int
    lists: int
    hidden: int
    idle: int
    watchers: int
    batches: int
    keep: int


SIZES: dict[str, Size] = {
    "test": Size(removal=100, lists=600, hidden=2, idle=20, watchers=0, batches=0, keep=20),
    "small": Size(removal=400, lists=5_000, hidden=50, idle=30, watchers=200, batches=100, keep=20),
    "large": Size(removal=4_000, lists=50_000, hidden=100, idle=60, watchers=4_000, batches=1_000, keep=200),
}
# The highest values that --check accepts. Unit tests count the work of watchers and batches.
LIMITS: dict[str, float] = {
    "calls to a site to remove a user without keys": 30,
    "calls of node list": 30,
    "calls of trash list with one item": 30,
    "sites behind NAT that are not examined and mounted": 0,
    "traffic of an idle site, KiB/s": 1.5,
    "calls of a repeated git status with --keep": 10,
}
CREATES: int = 200


def put_tree(domain: Domain, count: int, directory: str, per_folder: int = 10) -> None:
    with scratch(domain.top) as top:
        domain.btrpc("put", "-r", make_tree(top / "tree", count, 100, per_folder), directory)


@contextmanager
def mounted(domain: Domain, directory: str, *options: str) -> Iterator[Path]:
    folder: Path = domain.top / "mount"
    folder.mkdir()
    domain.btrpc("mount", *options, directory, folder)
    try:
        yield folder
    finally:
        domain.btrpc("umount", folder)


def removal(domain: Domain, count: int, column: Column) -> None:
    site: Member = domain.add_site("/office")
    put_tree(domain, count, "/office/tree")
    domain.btrpc("user", "add", "/ann", "--create-profile", domain.top / "ann")
    wait_until_quiet(site)

    def remove() -> None:
        domain.btrpc("user", "remove", "/ann")
        domain.wait_for_tasks()

    column.add("calls to a site to remove a user without keys", calls_during(remove, site))


def lists(domain: Domain, count: int, column: Column) -> None:
    domain.btrpc("trash", "keep", "/", "30d")
    put_tree(domain, count, "/tree")
    domain.btrpc("rm", "/tree/1/10")
    root: Member = domain.members[0]
    column.add("calls of node list", calls_during(lambda: domain.btrpc("node", "list"), root))
    column.add("calls of trash list with one item", calls_during(lambda: domain.btrpc("trash", "list"), root))


def hidden(domain: Domain, count: int, column: Column) -> None:
    def has_made(directory: str) -> bool:
        domain.btrpc("mkdir", "-p", directory)
        return True

    for number in range(count):
        domain.add_site(f"/site{number}", is_hidden=True)
        # A node is ready before it has connected to its relay.
        wait_until("the site serves", partial(has_made, f"/site{number}/work"))
    report: str = run("sh", "-c", '"$@" || true', "sh", *domain.command, "doctor", "--json")
    with mounted(domain, "/") as folder:
        listed: int = sum((folder / f"site{number}/work").is_dir() for number in range(count))
    reached: int = min(listed, json.loads(report)["processCount"] - 1)
    column.add("sites behind NAT that are examined and mounted", reached)
    column.add("sites behind NAT that are not examined and mounted", count - reached)


def idle(domain: Domain, seconds: int, column: Column) -> None:
    """Counts whole packets on the loopback interface, in both directions."""

    def byte_count() -> int:
        return int(Path("/proc/net/dev").read_text().split("lo:")[1].split()[0])

    domain.add_site("/sites/office")
    put_tree(domain, 10, "/sites/office/tree")
    time.sleep(10)
    before: int = byte_count()
    time.sleep(seconds)
    column.add("traffic of an idle site, KiB/s", (byte_count() - before) / seconds / 1024)


def watchers(domain: Domain, count: int, column: Column) -> None:
    put_tree(domain, count, "/tree", per_folder=count)
    (domain.top / "new").write_text("text")
    logs: list[Path] = []

    def cost(watcher_count: int) -> float:
        while len(logs) < watcher_count:
            logs.append(domain.top / f"watch{len(logs)}")
            stack.enter_context(background(*domain.command, "watch", "/tree/0", log=logs[-1]))
        wait_until("the watches have begun", lambda: all(log.read_text() for log in logs))
        before: float = processor_seconds(domain.members[0])
        for number in range(CREATES):
            domain.btrpc("put", domain.top / "new", f"/tree/0/new-{watcher_count}-{number}")
        last: str = f"new-{watcher_count}-{CREATES - 1}"
        wait_until("all watchers have seen the files", lambda: all(last in log.read_text() for log in logs))
        return processor_seconds(domain.members[0]) - before

    with ExitStack() as stack:
        few, many = cost(3), cost(30)
    column.add("a create with 30 watchers: processor time, ms", many / CREATES * 1000)
    column.add("the same, relative to three watchers", many / few)


def batches(domain: Domain, count: int, column: Column) -> None:
    put_tree(domain, count, "/tree", per_folder=count)
    before: int = domain.commit_index()
    domain.btrpc("rekey", "/tree", "--wait")
    column.add("commits to rekey small files", domain.commit_index() - before)
    domain.btrpc("trash", "keep", "/tree", "1h")
    domain.btrpc("rm", *(f"/tree/0/{number}" for number in range(count)))
    before = domain.commit_index()
    domain.btrpc("trash", "keep", "/tree", "1s")
    wait_until("the trash is empty", lambda: not json.loads(domain.btrpc("trash", "list", "--json")), JOB_TIMEOUT, 2)
    column.add("commits to expire small files", domain.commit_index() - before)


def keep(domain: Domain, count: int, column: Column) -> None:
    repository: Path = make_tree(domain.top / "repository", count, 100)
    for file in repository.glob("*/*"):
        os.utime(file, (0, time.time() - 3600))
    for command in ("init -q --template=", "add .", "-c user.name=a -c user.email=a@example.org commit -qm first"):
        run("git", "-C", repository, *command.split())
    domain.btrpc("put", "-r", repository, "/repository")
    with mounted(domain, "/repository", "--keep") as folder:
        run("git", "-C", folder, "status")
        wait_until_quiet(domain.members[0])

        def status() -> None:
            run("git", "-C", folder, "--no-optional-locks", "status")

        status()
        column.add("calls of a repeated git status with --keep", calls_during(status, domain.members[0]))


PARTS: dict[str, Callable[[Domain, int, Column], None]] = {
    part.__name__: part for part in (removal, lists, hidden, idle, watchers, batches, keep)
}


def main() -> None:
    parser: argparse.ArgumentParser = common_options(__doc__, [field.name for field in fields(Size)])
    parser.add_argument("--sizes", nargs="+", choices=SIZES, default=["small", "large"], help="see README.md")
    parser.add_argument("--check", action="store_true", help="fail if a count is above its limit")
    options: argparse.Namespace = parser.parse_args()
    isolate()
    excesses: list[str] = []
    with Report() as report, home(options.dir) as work:
        for size in options.sizes:
            column: Column = report.column("scale", size)
            for name in filter(lambda name: getattr(SIZES[size], name), options.only):
                with column.attempt(name), scratch(work) as top, Domain(options.programs, top) as domain:
                    PARTS[name](domain, getattr(SIZES[size], name), column)
            excesses += [row for row, limit in LIMITS.items() if max(column.rows.get(row, [0])) > limit]
    if options.check and excesses:
        sys.exit(f"error: above the limit: {'; '.join(excesses)}")


if __name__ == "__main__":
    main()
