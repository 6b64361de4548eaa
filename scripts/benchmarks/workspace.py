# SPDX-License-Identifier: Apache-2.0
"""The common options of the benchmarks, and the namespaces and folders in which they run."""

import argparse
import os
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from .programs import run


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def common_options(description: str | None, parts: Sequence[str]) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--programs", type=Path, default=".build/shipped/release", help="holds btnode and btrpc")
    parser.add_argument("--dir", type=Path, default=".build", help="on the disk to measure")
    parser.add_argument("--only", nargs="+", choices=parts, default=parts, help="the parts to run")
    return parser


def named_path(text: str) -> tuple[str, Path]:
    name, _, path = text.rpartition("=")
    return name or path, Path(path)


def add_former_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--former", nargs="*", type=named_path, default=[], metavar="[NAME=]DIR", help="programs of former releases"
    )


def isolate() -> None:
    """Restarts this program with its own network, mounts and processes, which all end with it.

    The environment is dropped, so that no setting or credential of the user reaches a measured program.
    """
    if "BENCH_ISOLATED" not in os.environ:
        user = ["--map-root-user"] if os.geteuid() else []
        os.execvpe(
            "unshare",
            ["unshare", *user, "--net", "--pid", "--mount-proc", "--kill-child", sys.executable, *sys.orig_argv[1:]],
            {"BENCH_ISOLATED": "1", "PATH": os.environ["PATH"] + ":/usr/sbin:/sbin"},
        )
    run("ip", "link", "set", "lo", "up")


@contextmanager
def scratch(parent: Path) -> Iterator[Path]:
    """A new folder, which is removed when the block ends."""
    with tempfile.TemporaryDirectory(prefix="bench.", dir=parent.resolve()) as folder:
        yield Path(folder)


@contextmanager
def home(parent: Path) -> Iterator[Path]:
    """A scratch folder that is also the home of all programs."""
    parent.mkdir(parents=True, exist_ok=True)
    with scratch(parent) as folder:
        os.environ["HOME"] = str(folder)
        yield folder
