# SPDX-License-Identifier: Apache-2.0
"""The processes of one directory: connections, and calls that find the process that can answer."""

from __future__ import annotations

import os
import random
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import NamedTuple, TypeVar

import grpc

from ._cancellation import Cancellation
from ._connection import Connection, Method
from ._errors import UNDONE, Error, from_call, is_refusal, is_request_refused, make_error, not_connected, was_not_sent
from ._fork import GUARD
from ._memory import Member, Memory
from ._paths import parent
from ._process import HEAD_START, RELAYED, Dialer, Process, first_dialled, unanswered
from ._profile import Profile
from ._protocol import OutdatedNodes
from .v1 import discovery_pb2 as discovery
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import OperationId

Answer = TypeVar("Answer")

# How long to retry if no process has answered yet, and all connections fail at once.
FIRST_PATIENCE = 5.0
# How long a round of attempts waits for running dials before it asks DNS.
DIAL_WAIT: float = 5.0
# The pause after all processes were tried.
PAUSE_MIN, PAUSE_MAX = 0.01, 1.0
# The pause while the processes elect a leader.
ELECTION_PAUSE_MAX = 0.1
# A cluster drops sessions that were unused for a long time.
SESSION_LIFETIME = 600.0
PROCESS_COUNT_MAX = 128
# How long calls share the result of a lookup in DNS.
LOOKUP_INTERVAL = 2.0
# How long to try to cancel the change of an interrupted call.
CANCEL_TIMEOUT: float = 2.0
# How long all nodes must decline a call before each route check.
ROUTE_CHECK_INTERVAL: float = 1.0
# How long an outdated node may take to name the other members.
OUTDATED_FIND_TIMEOUT: float = 2.0
# The answers of the nodes of a removed site.
DECLINED: set[str] = {"NOT_LEADER", "NOT_SERVING", "PEER_UNREACHABLE"}

FILES = "/blocktree.v1.FilesystemService/"
OPEN_SESSION = Method(
    "unary_unary",
    FILES + "OpenSession",
    fs.FilesystemServiceOpenSessionRequest.SerializeToString,
    fs.FilesystemServiceOpenSessionResponse.FromString,
)
CANCEL_OPERATION = Method(
    "unary_unary",
    FILES + "CancelOperation",
    fs.CancelOperationRequest.SerializeToString,
    fs.CancelOperationResponse.FromString,
)
FIND = Method(
    "unary_unary",
    "/blocktree.v1.DiscoveryService/Find",
    discovery.FindRequest.SerializeToString,
    discovery.FindResponse.FromString,
)


class Patience:
    """The time limit for the attempts of a call. Time in which a transfer makes progress does not count."""

    __slots__ = ("cancellation", "end", "has_progressed", "is_change", "may_be_done", "route_check", "timeout", "transfers_left")

    def __init__(self, timeout: float, is_transfer: bool = False, cancellation: Cancellation | None = None) -> None:
        #: Prevents further attempts.
        self.cancellation: Cancellation | None = cancellation
        #: Tells, within the given seconds, whether another cluster serves the call's path now.
        self.route_check: Callable[[float], bool] | None = None
        self.is_change: bool = False
        self.timeout: float = timeout
        self.end = time.monotonic() + timeout
        #: Whether the running attempt has got further than all before it. The timeout then begins again.
        self.has_progressed: bool = False
        #: Whether an attempt that is being retried may have been applied.
        self.may_be_done: bool = False
        self.transfers_left = 10 if is_transfer else 0

    @property
    def left(self) -> float:
        return self.end - time.monotonic()

    def failed(self, begin: float) -> None:
        """Notes that an attempt has failed, and when it began."""
        if self.has_progressed:
            self.end, self.has_progressed = time.monotonic() + self.timeout, False
        elif self.transfers_left:
            self.transfers_left -= 1
            self.end += time.monotonic() - begin


class Session:
    """Numbers operations, so that the cluster applies each only once, even after retries."""

    __slots__ = ("id", "is_unknown", "sequence", "last_use", "pid")

    def __init__(self, id: bytes) -> None:
        self.id = id
        self.sequence = 0
        # The child of a fork needs its own sessions: it would repeat the numbers of its parent.
        self.pid = os.getpid()
        self.last_use = time.monotonic()
        #: Whether the cluster has dropped the session.
        self.is_unknown: bool = False

    def next_id(self) -> OperationId:
        self.sequence += 1
        return OperationId(session=self.id, sequence=self.sequence)


class Begun(NamedTuple):
    """A change that has not succeeded in a batch. Its single call keeps the id."""

    cluster: Cluster
    operation: OperationId
    may_be_done: bool


class Cluster:
    """The processes of one directory."""

    def __init__(
        self, profile: Profile, directory: str, memory: Memory | None = None, dialer: Dialer | None = None
    ) -> None:
        self.directory = directory
        #: Seconds between the starts of two dials.
        self.head_start: float = HEAD_START
        #: Until this time, operations go in single calls, because a batch has not reached the leader.
        self.next_batch: float = 0.0
        self._memory: Memory | None = memory
        self._dialer: Dialer = dialer or Dialer(profile)
        self._next_lookup: float = 0.0
        self._profile = profile
        #: In the order of attempts. The process that has answered last comes first.
        self._processes: tuple[Process, ...] = ()
        # One session for each running operation, because a number far below the highest one of its session is refused.
        self._sessions: list[Session] = []
        self._has_served = False

    @property
    def processes(self) -> tuple[Process, ...]:
        return self._processes

    def learn(self, path: str, addresses: Iterable[str], leads: bool = False) -> None:
        """Adds an address of a process."""
        if parent(path) != self.directory:
            return
        with GUARD.lock:
            known = {(process.path, process.address): process for process in self._processes}
            named = [
                known.get((path, address)) or Process(self._profile, path, address, self._dialer)
                for address in ([*addresses, RELAYED] if self._dialer.can_relay else addresses)
                if address
            ]
            processes = [*named, *self._processes] if leads else [*self._processes, *named]
            processes[1:] = sorted(processes[1:], key=lambda process: process.address == RELAYED)
            self._processes = tuple(dict.fromkeys(processes))[:PROCESS_COUNT_MAX]

    def close(self) -> None:
        for process in self._processes:
            process.close()

    # Calls

    def preferring(self, first: str) -> Sequence[Process]:
        """The processes in the order of attempts, beginning with the one that has the path `first`."""
        return sorted(self._processes, key=lambda process: process.path != first) if first else self._processes

    def call(
        self, send: Callable[[Connection, float], Answer], patience: Patience, is_repeatable: bool, first: str = ""
    ) -> Answer:
        """Makes a call, and repeats it until a process of the cluster has answered it.

        `send` gets a connection, and the seconds that are left. `is_repeatable` tells whether a request can be sent
        again that may have been carried out. Raises Error, whose `may_be_done` says whether that is still so.
        """
        asked: set[Process] = set()
        pause = PAUSE_MIN
        start = time.monotonic()
        first_end, next_check = start + FIRST_PATIENCE, start + ROUTE_CHECK_INTERVAL
        may_be_done = patience.is_change and patience.may_be_done
        # The processes that have refused the credential. Their other addresses may lead nowhere.
        refusing: set[str] = set()
        error: Error | None = None
        # The last error of a process that may serve the call later.
        outage: Error | None = None
        outdated = OutdatedNodes()
        has_searched = False
        # The processes that this client has refused, with the causes.
        refused: dict[Process, str] = {}
        # The last refusal of a node that a restore has left out. It says more than the silence of the restored node.
        left_out: Error | None = None
        while True:
            waiting = [process for process in self._processes if process not in asked]
            if not waiting:
                error = outdated.error or error
                if outdated.are_all:
                    if not has_searched:
                        has_searched = True
                        self._find_others(patience.left)
                        continue
                    # The nodes of a removed site are never upgraded.
                    error._is_unreachable = bool(patience.route_check and patience.route_check(patience.left / 2))
                    raise self._outcome(error, may_be_done)
                is_unanswered = error is None or (
                    error.code is grpc.StatusCode.UNAVAILABLE and error.reason in ("", "NODE_REFUSED")
                )
                keyless = [process for process, cause in refused.items() if cause == "keyless"]
                if is_unanswered:
                    if keyless and not has_searched:
                        has_searched = True
                        self._learn_members(keyless[0])
                    self._look_up(patience.left)
                    if not asked.issuperset(self._processes):
                        continue
                if error is None:
                    error = make_error(f"no node of {self.directory} is known", grpc.StatusCode.UNAVAILABLE)
                    error._is_unreachable = True
                    raise error
                if len(keyless) == len(asked):
                    raise self._outcome(error, may_be_done)  # A cluster above may have the key.
                if refusing and refusing >= {process.path for process in asked.difference(refused)}:
                    raise self._outcome(self._refusal(), may_be_done)
                # The parent serves a storage-only site while its gateways are off.
                may_leave = error.reason in DECLINED or (is_unanswered and not (may_be_done and patience.is_change))
                if patience.route_check and may_leave and time.monotonic() >= next_check:
                    if patience.route_check(patience.left / 2):
                        error.may_be_done, error._is_unreachable = may_be_done, True
                        raise error
                    next_check = time.monotonic() + ROUTE_CHECK_INTERVAL
                if pause > patience.left or (time.monotonic() > first_end and not self._has_served):
                    raise self._outcome(left_out if left_out and is_unanswered else error, may_be_done)
                time.sleep(pause * random.uniform(0.5, 1))
                pause = min(pause * 2, ELECTION_PAUSE_MAX if error.reason == "NOT_LEADER" else PAUSE_MAX)
                asked.clear()
                refusing.clear()
                refused.clear()
                outage, outdated = None, OutdatedNodes()
                continue
            candidates = [process for process in waiting if process.path == first] or waiting
            # A process that was asked may recover, so a silent one must not delay the next round.
            wait = self.head_start * (len(candidates) - 1) + (HEAD_START if asked and not outdated.are_all else DIAL_WAIT)
            try:
                process = first_dialled(candidates, min(wait, patience.left), self.head_start)
                if patience.cancellation:
                    patience.cancellation.check()
                if process is None:
                    error = error if error and asked.difference(refused) else not_connected()
                    asked.update(waiting)
                    first_end = patience.end
                    continue
                connection = process.connection
            except Error as failure:
                raise self._outcome(failure, may_be_done) from None
            begin = time.monotonic()
            try:
                answer = send(connection, patience.end - begin)
            except (grpc.RpcError, Error) as failure:
                if patience.has_progressed:
                    asked, pause, refusing, outdated, refused = set(), PAUSE_MIN, set(), OutdatedNodes(), {}
                latest = failure if isinstance(failure, Error) else from_call(failure)
                if latest.reason == "NODE_REFUSED":
                    # The error of a node that may serve the call says more.
                    error = error if error and asked.difference(refused) else latest
                    refused[process] = latest.metadata.get("cause", "")
                    left_out = latest if refused[process] == "outdated" else left_out
                    asked.add(process)
                    del latest
                    continue
                patience.failed(begin)
                error = latest
                del latest
                if error._is_foreign:
                    raise self._outcome(error, may_be_done) from None
            else:
                if not self._has_served or error or process is not candidates[0]:
                    self._served(process)
                # Their tracebacks would keep the variables of all calling functions alive.
                del error, outage, outdated, left_out
                return answer
            asked.add(process)
            outdated.note(error)
            if error._is_outdated:
                continue
            if error.code is grpc.StatusCode.UNAVAILABLE and "leader" not in error.metadata:
                outage = error
            if self._memory and was_not_sent(error) and process.address != RELAYED:
                self._memory.note_unreachable(process.address, connection.dial_seconds)
            if error.reason == "NOT_LEADER":
                leader = error.metadata.get("leader")
                if leader:
                    self.learn(leader, error.metadata.get("addresses", "").split(","), leads=True)
            elif error.reason == "NOT_EXPOSED" and is_repeatable:
                if not self._has_served:
                    self._served(process)  # A process that is still unknown may have the server.
                asked.update(other for other in self._processes if other.path == process.path)
            elif error.reason in ("STALE_INCARNATION", "TOO_MANY_CONNECTIONS"):
                pass  # Try another process.
            elif error.reason == "BUSY" or "retry_delay_ms" in error.metadata and error.reason != "NO_SPACE":
                delay = int(error.metadata.get("retry_delay_ms", 0)) / 1000
                if delay > patience.left:
                    raise self._outcome(error, may_be_done)
                time.sleep(delay)
            elif error.code is grpc.StatusCode.UNIMPLEMENTED and not error.reason:
                # Gateways, storage-only nodes and nodes without a store lack some services. Try another node.
                if outage and not self._has_served:
                    error = outage  # The profile may name a storage-only node, which cannot speak for the others.
                elif asked.issuperset(self._processes) and not outdated.are_all:
                    raise self._outcome(error, may_be_done)
            elif error.code is grpc.StatusCode.UNAVAILABLE and error.reason != "PARENT_UNREACHABLE":
                if not error.reason:
                    process.drop(connection)
                    # Processes only end the connection of a caller whose certificate is not valid.
                    try:
                        self._profile.check_credential()
                    except Error as failure:
                        raise self._outcome(failure, may_be_done or not was_not_sent(error)) from None
                    if is_refusal(error):
                        refusing.add(process.path)
                is_removed = error.reason == "NOT_SERVING" and error.metadata.get("cause") == "REMOVED"
                if not (was_not_sent(error) or error.reason in UNDONE or error._is_undone or is_removed):
                    may_be_done = patience.may_be_done = True
                    if not is_repeatable:
                        raise self._outcome(error, may_be_done)
            else:
                # Every refusal has a reason. Without one, the answer was lost.
                if self._memory and error.reason and process.address != RELAYED:
                    self._memory.note_reached(Member(process.path, process.address))
                    if self._memory.is_check_due(self.directory):
                        self._learn_members(process)
                raise self._outcome(error, may_be_done or not error.reason)

    def _find_others(self, timeout: float) -> None:
        """Looks for further members when all known ones are outdated. The profile may name only one."""
        self._look_up(timeout)
        process = next((each for each in self._processes if each.is_connected), None)
        with suppress(grpc.RpcError, Error):
            if process:
                answer = process.connection.ask_unchecked(FIND, self._member_query, min(timeout, OUTDATED_FIND_TIMEOUT))
                for member in answer.found.processes:
                    self.learn(member.path, member.addresses)

    @property
    def _member_query(self) -> discovery.FindRequest:
        return discovery.FindRequest(scope=self.directory, service="filesystem", kind=discovery.FIND_KIND_CONTAINED)

    def _look_up(self, timeout: float) -> None:
        """Learns a process of the root directory from DNS."""
        if self.directory != "/" or not self._profile.dns or time.monotonic() < self._next_lookup:
            return
        from ._dns import Lookup  # The import is slow, and rarely needed.

        if found := Lookup(self._profile, timeout).first_process():
            self.learn(found.path, [found.address], leads=True)
        self._next_lookup = time.monotonic() + LOOKUP_INTERVAL

    def _outcome(self, error: Error, may_be_done: bool) -> Error:
        error.may_be_done = may_be_done
        if error.reason == "NODE_REFUSED":
            error._is_unreachable = not may_be_done
        if error.code is not grpc.StatusCode.UNAVAILABLE or error.reason:
            return error
        return unanswered(self.directory, self._processes, error)

    def _refusal(self) -> Error:
        return make_error(
            f"the nodes of {self.directory} refuse the certificate in {self._profile.directory}: "
            "it was removed or replaced, or is of another domain",
            grpc.StatusCode.UNAUTHENTICATED,
            "CREDENTIAL_REFUSED",
        )

    def _served(self, process: Process) -> None:
        self._has_served = True
        with GUARD.lock:
            others = [other for other in self._processes if other is not process]
            self._processes = (process, *others)
        if self._memory and process.address != RELAYED:
            self._memory.note_reached(Member(process.path, process.address))
        self._learn_members(process)

    def refresh_members(self) -> None:
        """Asks a connected process, if there is one, for the present members."""
        if process := next((each for each in self._processes if each.is_connected), None):
            self._learn_members(process)

    def _learn_members(self, process: Process) -> None:
        """Finds the other processes of the directory, for when this one fails."""
        try:
            found = process.connection.call(FIND)(self._member_query, timeout=5).found
        except (grpc.RpcError, Error):
            found = discovery.FoundProcesses()  # The result is needed only after a failure.
        has_ended = self._dialer.checks.trust.has_ended
        if self._memory:
            listed = {member.path: member.addresses for member in found.processes}
            self._memory.note_members(self.directory, listed, has_ended)
        if found.directory != self.directory:
            return
        for member in found.processes:
            self.learn(member.path, member.addresses)
        members = {process.path, *(member.path for member in found.processes)}
        with GUARD.lock:
            self._processes = tuple(
                known for known in self._processes if known.path in members or not has_ended(known.path)
            )

    # Operations

    @contextmanager
    def operation(self, patience: Patience) -> Iterator[OperationId | None]:
        """An id for one change. Anonymous callers have none, because they cannot change anything."""
        if self._profile.is_anonymous:
            yield None
            return
        with self.session(patience) as session:
            yield session.next_id()

    @contextmanager
    def session(self, patience: Patience) -> Iterator[Session]:
        """A session that no other thread uses meanwhile."""
        idle: list[Session] = self._sessions
        try:
            session = idle.pop()
        except IndexError:
            session = None
        if session is None or session.pid != os.getpid() or time.monotonic() - session.last_use > SESSION_LIFETIME:
            session = Session(self._open_session(patience))
        try:
            yield session
        except Error as error:
            session.is_unknown |= error.reason == "SESSION_UNKNOWN"
            raise
        finally:
            if session.is_unknown:
                # The others are probably lost, too. Those that are in use return to the former list.
                self._sessions = []
            else:
                session.last_use = time.monotonic()
                idle.append(session)

    def call_or_cancel(
        self, send: Callable[[Connection, float], Answer], patience: Patience, operation: OperationId, first: str
    ) -> Answer:
        """Makes a change. Cancels it if its retry is refused, because an earlier attempt could still succeed."""
        try:
            return self.call(send, patience, is_repeatable=True, first=first)
        except Error as error:
            if error.may_be_done and patience.cancellation and patience.cancellation.is_cancelled:
                # Otherwise the change could still be applied later, such as after the caller has released a lock.
                with suppress(Error):
                    answer = self._cancel(operation, Patience(CANCEL_TIMEOUT))
                    error.may_be_done = answer is None or answer.was_applied
                raise
            if not error.may_be_done or not is_request_refused(error) or error.reason == "SESSION_UNKNOWN":
                raise
            refusal = error
        try:
            answer = self._cancel(operation, patience)
            if answer is not None and answer.was_applied:
                return self.call(send, patience, is_repeatable=True, first=first)
        except Error as error:
            error.may_be_done = True
            raise
        refusal.may_be_done = answer is None
        raise refusal

    def _cancel(self, operation: OperationId, patience: Patience) -> fs.CancelOperationResponse | None:
        """Returns None if the operation cannot be cancelled. Raises Error if no process answers."""
        request = fs.CancelOperationRequest(cancelled=operation)

        def send(connection: Connection, left: float) -> fs.CancelOperationResponse:
            return connection.call(CANCEL_OPERATION)(request, timeout=left)

        try:
            return self.call(send, Patience(patience.left), is_repeatable=True)
        except Error as error:
            if is_request_refused(error):
                return None
            raise

    def _open_session(self, patience: Patience) -> bytes:
        request = fs.FilesystemServiceOpenSessionRequest()
        own = Patience(patience.left, cancellation=patience.cancellation)
        own.route_check = patience.route_check
        try:
            return self.call(
                lambda connection, timeout: connection.call(OPEN_SESSION)(request, timeout=timeout).session,
                own,
                is_repeatable=True,
            )
        except Error as error:
            if error._is_unreachable:
                error.may_be_done = False  # The change itself was not sent, so it can go to another cluster.
            raise
