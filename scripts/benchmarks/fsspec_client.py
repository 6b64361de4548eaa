# SPDX-License-Identifier: Apache-2.0
"""fsspec_client.py PROTOCOL JOB SOURCE [TARGET]: runs one job on a tree, and prints its seconds.

Each release runs this file with its own Python package, so it imports no other file of the benchmarks.
"""

import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TypeVar

import fsspec

Result = TypeVar("Result")


def timed(job: Callable[[], Result]) -> Result:
    began: float = time.monotonic()
    result: Result = job()
    print(time.monotonic() - began)
    return result


def cat(files: fsspec.AbstractFileSystem, tree: str, original: Path) -> None:
    """Reads all files of a tree by name, and compares them with the local original."""
    expected: dict[str, bytes] = {
        f"{tree}/{path.relative_to(original)}": path.read_bytes() for path in original.rglob("*") if path.is_file()
    }
    if timed(partial(files.cat, list(expected))) != expected:
        sys.exit(f"the files of {tree} differ from those of {original}")


def main(protocol: str, job: str, *paths: str) -> None:
    files: fsspec.AbstractFileSystem = fsspec.filesystem(protocol)
    # Connects before the clock starts.
    files.info("/")
    if job == "cat":
        cat(files, paths[0], Path(paths[1]))
    else:
        timed(partial(getattr(files, job), *paths, recursive=True))
    if job == "rm" and files.exists(paths[0]):
        sys.exit(f"{paths[0]} still exists")


if __name__ == "__main__":
    main(*sys.argv[1:])
