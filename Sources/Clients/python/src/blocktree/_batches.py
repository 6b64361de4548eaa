# SPDX-License-Identifier: Apache-2.0
"""Sends many small operations in one `Session` call, where they share messages and commits.

A batch is only a shortcut. Each operation that fails in it goes to its single call, which follows redirects, waits
during outages, and gives the error.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple, TypeVar

from ._cluster import FILES, Begun, Cluster, Patience, Session
from ._connection import Connection, Method, Stream
from ._errors import UNDONE, Error, from_failure, is_request_refused, is_transient, make_error, was_not_sent
from ._files import RATE_MIN
from ._paths import is_within
from ._router import Router
from .v1 import filesystem_pb2 as fs

Item = TypeVar("Item", bound="Query | Change")

SESSION: Method = Method(
    "stream_stream",
    FILES + "Session",
    fs.FilesystemServiceSessionRequest.SerializeToString,
    fs.FilesystemServiceSessionResponse.FromString,
)
# The operations in a batch. Fewer are not worth a connection to the leader, and more save few commits.
COUNT_MIN: int = 4
COUNT_MAX: int = 64
# The bytes of file content in a batch.
BYTE_COUNT_MAX: int = 2 << 20
# Seconds to look for the leader, and to use single calls if it was not found. Other nodes pass those on to it.
LEADER_TIMEOUT: float = 2.0
PAUSE: float = 10.0


class Query(NamedTuple):
    """An operation that only reads."""

    path: str
    operation: fs.FilesystemOperation
    byte_count: int = 0


class Change(NamedTuple):
    """A write, a removal or a new directory."""

    path: str
    operation: fs.FilesystemOperation
    #: Makes the same request as a single call.
    alone: Callable[[Begun | None], object]
    byte_count: int = 0


def in_batches(items: Iterable[Item | None]) -> Iterator[tuple[dict[int, Item], int]]:
    """The items of each batch by their positions, and the number of positions. None takes a position, too."""
    batch: dict[int, Item] = {}
    count: int = 0
    byte_count: int = 0
    for item in items:
        size: int = item.byte_count if item else 0
        if count == COUNT_MAX or byte_count + size > BYTE_COUNT_MAX:
            yield batch, count
            batch, count, byte_count = {}, 0, 0
        if item:
            batch[count] = item
        count, byte_count = count + 1, byte_count + size
    yield batch, count


class Exchange:
    """The operations of one batch at one cluster."""

    def __init__(self, cluster: Cluster, items: dict[int, Item], timeout: float) -> None:
        self.results: dict[int, fs.FilesystemResult] = {}
        self._cluster: Cluster = cluster
        self._waiting: dict[int, fs.FilesystemOperation] = {index: item.operation for index, item in items.items()}
        # The operations that an attempt without a clear answer may have applied.
        self._unsure: set[int] = set()
        self._timeout: float = timeout
        self._answer_timeout: float = timeout + sum(item.byte_count for item in items.values()) / RATE_MIN
        self._has_reached_node: bool = False

    def run(self) -> None:
        for index, operation in self._waiting.items():
            operation.id = index
        try:
            self._cluster.call(self._send, Patience(min(self._timeout, LEADER_TIMEOUT), is_transfer=True), True)
        except Error:
            if self._has_reached_node:
                self._cluster.next_batch = time.monotonic() + PAUSE

    def may_be_done(self, index: int) -> bool:
        return index in self._unsure

    def _send(self, connection: Connection, _: float) -> None:
        connection.require((), self._timeout)
        connection.check(self._timeout)
        if self._has_reached_node:
            # Several nodes may refuse before the leader is found, so each gets only the smallest operation.
            self._call(connection, sorted(self._waiting.values(), key=lambda operation: operation.ByteSize())[:1])
        self._has_reached_node = True
        self._call(connection, list(self._waiting.values()))

    def _call(self, connection: Connection, operations: list[fs.FilesystemOperation]) -> None:
        if not operations:
            return
        request = fs.FilesystemServiceSessionRequest(operations=operations)
        unanswered: set[int] = {operation.id for operation in operations}
        not_leader: fs.FilesystemResult | None = None
        stream: Stream = Stream(connection, SESSION, iter([request]))
        try:
            while response := stream.next_within(self._answer_timeout):
                for result in response.results:
                    unanswered.discard(result.id)
                    if result.failure.reason == "NOT_LEADER":
                        not_leader = result
                    elif self._waiting.pop(result.id, None):
                        self._note(result)
        except Error as error:
            if was_not_sent(error) or error.reason in UNDONE:
                unanswered.clear()
            raise
        finally:
            stream.cancel()
            self._unsure |= unanswered
        if not_leader:
            raise from_failure(not_leader.failure)

    def _note(self, result: fs.FilesystemResult) -> None:
        self.results[result.id] = result
        if result.HasField("failure"):
            error: Error = from_failure(result.failure)
            if not (error.reason in UNDONE or is_request_refused(error)):
                self._unsure.add(result.id)


class Batches:
    """Takes operations only as its results are used, so that few are in memory. None stands for no operation."""

    def __init__(self, router: Router, timeout: float) -> None:
        self._router: Router = router
        self._timeout: float = timeout

    def ask(self, queries: Iterable[Query | None]) -> Iterator[fs.FilesystemResult]:
        """The result of each query, which is empty without an answer. The caller makes the single calls."""
        nothing: fs.FilesystemResult = fs.FilesystemResult()
        for batch, count in in_batches(queries):
            results: dict[int, fs.FilesystemResult] = {}
            for cluster, own in self._by_cluster(batch).items():
                exchange: Exchange = Exchange(cluster, own, self._timeout)
                exchange.run()
                results.update(exchange.results)
            yield from (results.get(index, nothing) for index in range(count))

    def change(self, changes: Iterable[Change | None]) -> Iterator[Change | Error | None]:
        """Yields each change when it is made, or its error. The changes must not depend on each other.

        A batch ends as a whole, so its first error has a note for each further one.
        """
        for batch, count in in_batches(changes):
            errors: dict[int, Error] = {}
            unsent: dict[int, Change] = dict(batch)
            for cluster, own in self._by_cluster(batch).items():
                with contextlib.ExitStack() as stack:
                    try:
                        session: Session = stack.enter_context(
                            cluster.session(Patience(min(self._timeout, LEADER_TIMEOUT)))
                        )
                    except Error:
                        continue
                    for index, begun in self._failures(cluster, session, own).items():
                        self._hand_over(own[index], begun, index, errors)
                for index in own:
                    del unsent[index]
            for index, change in unsent.items():
                self._hand_over(change, None, index, errors)
            if len(errors) > 1:
                first, *others = (errors[index] for index in sorted(errors))
                first.__dict__["__notes__"] = [f"also failed: {other}" for other in others]
            yield from (errors.get(index) or batch.get(index) for index in range(count))

    def _by_cluster(self, batch: dict[int, Item]) -> dict[Cluster, dict[int, Item]]:
        """Leaves out the items that need single calls."""
        found: dict[Cluster, dict[int, Item]] = {}
        for index, item in batch.items():
            cluster: Cluster = self._router.cluster(item.path)
            if is_within(item.path, cluster.directory):
                found.setdefault(cluster, {})[index] = item
        now: float = time.monotonic()
        return {cluster: own for cluster, own in found.items() if len(own) >= COUNT_MIN and now >= cluster.next_batch}

    def _failures(self, cluster: Cluster, session: Session, changes: dict[int, Change]) -> dict[int, Begun]:
        """Numbers and sends changes, and returns those that have not succeeded."""
        ids = {index: session.next_id() for index in changes}
        for index, change in changes.items():
            request = getattr(change.operation, change.operation.WhichOneof("operation") or "")
            getattr(request, "header", request).operation.CopyFrom(ids[index])
        exchange: Exchange = Exchange(cluster, changes, self._timeout)
        exchange.run()
        session.is_unknown = any(each.failure.reason == "SESSION_UNKNOWN" for each in exchange.results.values())
        return {
            index: Begun(cluster, ids[index], exchange.may_be_done(index))
            for index in changes
            if index not in exchange.results or exchange.results[index].HasField("failure")
        }

    @staticmethod
    def _hand_over(change: Change, begun: Begun | None, index: int, errors: dict[int, Error]) -> None:
        """Makes the single call. After an outage, the rest of the batch does not wait for its own timeouts."""
        if outage := next(filter(is_transient, errors.values()), None):
            errors[index] = make_error("given up after an outage", outage.code)._about(change.path)
            errors[index].may_be_done = bool(begun and begun.may_be_done)
            return
        try:
            change.alone(begun)
        except Error as error:
            errors[index] = error
