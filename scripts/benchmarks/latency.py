# SPDX-License-Identifier: Apache-2.0
"""Measures latency in an open loop. A client that awaited each response would send few probes during a stall."""

import math
import statistics
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

from .report import UNFINISHED, Column

MAX_IN_FLIGHT: int = 1000


def probe(send: Callable[[], bool], interval: float, is_over: Callable[[], bool]) -> list[float]:
    """Calls `send` at fixed intervals, at least once. `send` returns whether it has succeeded.

    Returns the milliseconds from each call's scheduled start to its end.
    """

    def measure(scheduled: float) -> float:
        return 1000 * (time.monotonic() - scheduled) if send() else UNFINISHED

    probes: list[Future[float]] = []
    due: float = time.monotonic()
    with ThreadPoolExecutor(MAX_IN_FLIGHT) as pool:
        while not probes or not is_over():
            probes.append(pool.submit(measure, due))
            due += interval
            time.sleep(max(0, due - time.monotonic()))
    return [each.result() for each in probes]


def add_latencies(column: Column, title: str, milliseconds: list[float]) -> None:
    column.add(f"{title}: median, ms", statistics.median(milliseconds))
    column.add(f"{title}: 99th percentile, ms", sorted(milliseconds)[math.ceil(0.99 * len(milliseconds)) - 1])
    if UNFINISHED in milliseconds:
        column.add(f"{title}: errors", milliseconds.count(UNFINISHED))
