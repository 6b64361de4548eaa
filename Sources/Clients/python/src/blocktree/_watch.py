# SPDX-License-Identifier: Apache-2.0
"""Changes of files as a stream, which continues with another process after a failure."""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from typing import Any

from ._cancellation import Cancellation
from ._cluster import FILES, Patience
from ._connection import Connection, Method, Stream
from ._errors import UNDONE, Error, is_transient
from ._job import Job
from ._paths import is_within
from ._router import Router
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import OperationId

WATCH = Method("unary_stream", FILES + "Watch", fs.WatchRequest.SerializeToString, fs.WatchResponse.FromString)

PAUSE_MIN, PAUSE_MAX = 0.1, 4.0


class Watch(Generator[fs.WatchResponse, None, None]):
    """The reports of `Domain.watch` or `watch_async`, for `for` and `async for`.

    A cancelled wait leaves the watch open, and loses no report. `with` and `async with` close the watch at their end.
    """

    def __init__(self, reports: Iterator[fs.WatchResponse], cancellation: Cancellation, has_begun: bool = True) -> None:
        self._cancellation: Cancellation = cancellation
        self._has_begun: bool = has_begun
        # A job must not refer to the watch, or an abandoned watch would never be collected.
        self._read: Callable[[], fs.WatchResponse | None] = functools.partial(next_report, reports, cancellation)
        #: Reads the next report. It outlives a cancelled wait.
        self._job: Job[fs.WatchResponse | None] | None = None

    def close(self) -> None:
        """Ends the watch, and any loop that waits for a report. Thread-safe, and does not block."""
        self._cancellation.cancel()

    async def aclose(self) -> None:
        self.close()

    def __del__(self) -> None:
        # At exit, a job's thread may have been stopped while it held the lock of the call.
        if not sys.is_finalizing():
            self.close()

    def send(self, value: None) -> fs.WatchResponse:
        if (report := self._take()) is None:
            raise StopIteration
        return report

    def throw(self, *exception: Any) -> fs.WatchResponse:  # type: ignore[override]
        self.close()
        return super().throw(*exception)

    def __enter__(self) -> Watch:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __aiter__(self) -> Watch:
        return self

    async def __anext__(self) -> fs.WatchResponse:
        await self._wait()
        if (report := self._take()) is None:
            raise StopAsyncIteration
        return report

    async def __aenter__(self) -> Watch:
        try:
            if not self._has_begun:
                await self._wait()
        except BaseException:
            self.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    async def _wait(self) -> None:
        """Waits until `_take` cannot block. Another task may take the report first."""
        while not (self._cancellation.is_cancelled or (self._job and self._job.future.done())):
            self._job = self._job or Job(self._read)
            await self._job.wait()

    def _take(self) -> fs.WatchResponse | None:
        job, self._job, self._has_begun = self._job, None, True
        if self._cancellation.is_cancelled:
            return None
        return job.future.result() if job else self._read()


def next_report(reports: Iterator[fs.WatchResponse], cancellation: Cancellation) -> fs.WatchResponse | None:
    """Returns None at the end of the watch, and if it is closed meanwhile."""
    try:
        return next(reports, None)
    except Error:
        if cancellation.is_cancelled:
            return None
        raise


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


def watch(router: Router, timeout: float, path: str, options: fs.WatchRequest, is_lazy: bool = False) -> Watch:
    """Begins a watch now, or with `is_lazy` at its first use. Errors are raised by `next`."""
    cancellation = Cancellation()
    reports = follow(router, timeout, path, options, cancellation)
    if is_lazy:
        return Watch(reports, cancellation, has_begun=False)

    def resume(first: fs.WatchResponse | Error | None) -> Iterator[fs.WatchResponse]:
        with closing(reports):
            if isinstance(first, Error):
                raise first
            if first is not None:
                yield first
                yield from reports

    try:
        return Watch(resume(next(reports, None)), cancellation)
    except FileNotFoundError:
        # The program may create the file before it asks for the first report.
        return Watch(follow(router, timeout, path, options, cancellation), cancellation)
    except Error as error:
        return Watch(resume(error), cancellation)


def follow(
    router: Router, timeout: float, path: str, options: fs.WatchRequest, cancellation: Cancellation
) -> Generator[fs.WatchResponse, None, None]:
    """Yields the reports of processes, and continues after the last one that the caller has handled."""
    position: bytes = options.position
    has_begun = False
    may_retry_redirect: bool = False
    pause = PAUSE_MIN
    call: Any = None

    def send(connection: Connection, asked: str, _: OperationId | None, left: float) -> tuple[Any, Any, str]:
        request: fs.WatchRequest = fs.WatchRequest()
        request.CopyFrom(options)
        request.path, request.position = asked, position
        stream = Stream(connection, WATCH, request)
        cancellation.on_cancel(stream.cancel)
        return stream, stream.next_within(left), asked

    try:
        while True:
            try:
                call, report, asked = router.call(path, send, Patience(timeout, cancellation=cancellation))
            except Error as failure:
                error = failure
                can_continue = is_transient(error)
                if error.reason == "REDIRECTED":
                    # A drain can end during the search, which then looks like a loop. A real loop fails again.
                    can_continue, may_retry_redirect = may_retry_redirect, False
            else:
                has_begun = may_retry_redirect = True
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
            cancellation.sleep(pause)
            pause = min(pause * 2, PAUSE_MAX)
    finally:
        if call is not None:
            call.cancel()
