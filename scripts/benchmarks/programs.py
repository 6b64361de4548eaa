# SPDX-License-Identifier: Apache-2.0
"""Runs programs, and waits for their effects."""

import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

Argument = str | Path
# Only for hangs: no job takes this many seconds.
JOB_TIMEOUT: int = 1800


class Failure(Exception):
    """A measurement failed."""


def run(*command: Argument, discard: bool = False) -> str:
    """Runs a program that must succeed. Returns its output, unless that is discarded."""
    output = subprocess.DEVNULL if discard else subprocess.PIPE
    end = subprocess.run(
        command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.PIPE, text=True, timeout=JOB_TIMEOUT
    )
    if end.returncode != 0:
        raise Failure(f"{' '.join(map(str, command))}: status {end.returncode}: {end.stderr[-500:]}")
    return end.stdout or ""


@contextmanager
def background(*command: Argument, log: Path) -> Iterator[None]:
    """Runs a server until the block ends."""
    with (
        log.open("ab") as file,
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file) as process,
    ):
        try:
            yield
        finally:
            process.kill()


def wait_until(what: str, condition: Callable[[], object], timeout: float = 120, pause: float = 0.1) -> None:
    """Polls a condition, also after a `Failure`."""
    deadline = time.monotonic() + timeout
    reason = ""
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except Failure as failure:
            reason = f": {failure}"
        time.sleep(pause)
    raise Failure(f"timed out waiting until {what}{reason}")


def timer(duration: float) -> Callable[[], bool]:
    """Returns a function that tells whether the duration has passed."""
    end: float = time.monotonic() + duration
    return lambda: time.monotonic() >= end


def seconds(job: Callable[[], object]) -> float:
    began = time.monotonic()
    job()
    return time.monotonic() - began
