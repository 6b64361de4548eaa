# SPDX-License-Identifier: Apache-2.0
"""Changes of files as a stream, which continues with another process after a failure."""

from __future__ import annotations

import time
from collections.abc import Generator, Iterator
from contextlib import closing
from typing import Any

from ._cluster import FILES
from ._connection import Connection, Method, Stream
from ._errors import UNDONE, Error, is_transient
from ._paths import is_within
from ._router import Router
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import OperationId

WATCH = Method("unary_stream", FILES + "Watch", fs.WatchRequest.SerializeToString, fs.WatchResponse.FromString)

PAUSE_MIN, PAUSE_MAX = 0.1, 4.0


def restore_paths(report: fs.WatchResponse, asked: str, path: str) -> None:
    """Names the files as the caller does. The process was asked for another path, to which a symbolic link leads."""

    def restored(name: str) -> str:
        below = name[len(asked) :].lstrip("/")
        return path.rstrip("/") + "/" + below if below else path

    for event in report.events:
        if is_within(event.path, asked):
            event.path = restored(event.path)
        if event.former_path and is_within(event.former_path, asked):
            event.former_path = restored(event.former_path)


def watch(router: Router, timeout: float, path: str, recursive: bool, position: bytes) -> Iterator[fs.WatchResponse]:
    """Begins a watch now, not at the first `next`. Errors are raised by `next`."""
    reports = follow(router, timeout, path, recursive, position)

    def resume(first: fs.WatchResponse | Error | None) -> Iterator[fs.WatchResponse]:
        with closing(reports):
            if isinstance(first, Error):
                raise first
            if first is not None:
                yield first
                yield from reports

    try:
        return resume(next(reports, None))
    except FileNotFoundError:
        # The program may create the file before it asks for the first report.
        return follow(router, timeout, path, recursive, position)
    except Error as error:
        return resume(error)


def follow(
    router: Router, timeout: float, path: str, recursive: bool, position: bytes
) -> Generator[fs.WatchResponse, None, None]:
    """Yields the reports of processes, and continues after the last one that the caller has handled."""
    has_begun = False
    pause = PAUSE_MIN
    call: Any = None

    def send(connection: Connection, asked: str, _: OperationId | None, left: float) -> tuple[Any, Any, str]:
        request = fs.WatchRequest(path=asked, recursive=recursive, position=position)
        stream = Stream(connection, WATCH, request)
        return stream, stream.first(left), asked

    try:
        while True:
            try:
                call, report, asked = router.call(path, send, timeout)
            except Error as failure:
                error = failure
                can_continue = is_transient(error)
            else:
                has_begun = True
                pause = PAUSE_MIN
                while report is not None:
                    if asked != path:
                        restore_paths(report, asked, path)
                    # The caller asks for the next report when it has handled this one.
                    yield report
                    position = report.position
                    try:
                        report = call.next()
                    except Error as cause:
                        error = cause._about(path)
                        # Another process may continue the watch, or this one later.
                        can_continue = is_transient(error) or error.reason in UNDONE
                        break
                else:
                    return
            if not has_begun or not can_continue:
                raise error
            time.sleep(pause)
            pause = min(pause * 2, PAUSE_MAX)
    finally:
        if call is not None:
            call.cancel()
