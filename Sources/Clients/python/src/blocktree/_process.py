# SPDX-License-Identifier: Apache-2.0
"""The connections to a process, and dials to several processes that run side by side."""

from __future__ import annotations

import time
import weakref
from collections.abc import Callable, Iterator, Sequence

import grpc
from cryptography.hazmat.primitives.serialization import Encoding

from ._connection import Connection, closed
from ._errors import Error, make_error, not_connected, was_not_sent
from ._fork import GUARD
from ._freeze import is_frozen_at, watch
from ._news_checks import NewsChecks
from ._node_connection import NodeConnection
from ._paths import parent
from ._profile import PING_TIMEOUT_MS, PING_TIMEOUT_OPTION, Profile
from ._statements import ProvenNode

# A connection carries 256 calls, or 32 of an anonymous caller. The rest is for threads that choose it at the same time.
CALL_COUNT_MAX, ANONYMOUS_CALL_COUNT_MAX = 200, 24
CONNECTION_COUNT_MAX = 64
# Seconds between the starts of two dials: normally, and where the later process is only a fallback.
HEAD_START: float = 0.25
LONG_HEAD_START: float = 5.0
# Seconds between two checks of running dials.
POLL_MIN: float = 0.001
POLL_MAX: float = 0.02
PING_TIMEOUT_MS_MAX: int = 240_000
# The address of a process that another process relays to.
RELAYED: str = "a relay"
# In gRPC's text for a handshake with an unexpected certificate.
WRONG_CERTIFICATE: str = "CERTIFICATE_VERIFY_FAILED"

Options = tuple[tuple[str, object], ...]


class Dialer:
    """Opens connections to processes."""

    #: Whether `connect` takes the address RELAYED.
    can_relay: bool = False
    is_closed: bool = False

    def __init__(self, profile: Profile, checks: NewsChecks | None = None) -> None:
        self._profile: Profile = profile
        self.checks: NewsChecks = checks or NewsChecks(profile)

    def connect(self, path: str, address: str, options: Options, pin: ProvenNode | None) -> NodeConnection:
        return self._open(path, address, options, pin, lambda: is_frozen_at(address))

    def _open(
        self, path: str, address: str, options: Options, pin: ProvenNode | None, is_frozen: Callable[[], bool]
    ) -> NodeConnection:
        certificate: bytes | None = pin.subject.certificate.public_bytes(Encoding.PEM) if pin else None
        channel: grpc.Channel = self._profile.channel(path, address, certificate=certificate, options=options)
        connection: NodeConnection = NodeConnection(channel, path, self.checks, pin)
        if dict(options).get(PING_TIMEOUT_OPTION, PING_TIMEOUT_MS) != PING_TIMEOUT_MS:
            watch(connection, is_frozen)
        return connection


class Process:
    """A process at one of its addresses."""

    def __init__(self, profile: Profile, path: str, address: str, dialer: Dialer | None = None) -> None:
        self.path = path
        self.address = address
        self._profile = profile
        self._dialer: Dialer = dialer or Dialer(profile)
        self._connections: list[NodeConnection] = []
        self._dropped: weakref.WeakSet[Connection] = weakref.WeakSet()
        self._is_closed = False
        self._ping_timeout_ms: int = PING_TIMEOUT_MS
        #: The credential whose certificate new connections expect; None while it must be fetched.
        self._pin: ProvenNode | None = None
        #: Whether the pin comes from this address, and no handshake has tested it yet.
        self._is_pin_new: bool = False
        self._needs_proof: bool = False
        with GUARD.lock:
            self._dialer.checks.processes.add(self)

    @property
    def is_closed(self) -> bool:
        return self._is_closed or self._dialer.is_closed

    @property
    def is_relayed(self) -> bool:
        return self.address == RELAYED

    @property
    def connection(self) -> NodeConnection:
        """A connection that has room for another call."""
        limit = ANONYMOUS_CALL_COUNT_MAX if self._profile.is_anonymous else CALL_COUNT_MAX
        with GUARD.lock:
            if self._is_closed:
                raise closed()
            if self._connections and self._connections[0].is_inherited:
                self._connections = []
            for connection in list(self._connections):
                if connection.has_late_ping or connection.is_abandoned:
                    self.drop(connection)
                elif connection.call_count < limit:
                    return connection
            if GUARD.is_grpc_broken:
                message = "gRPC cannot work after this fork; unset GRPC_ENABLE_FORK_SUPPORT"
                raise make_error(message, grpc.StatusCode.FAILED_PRECONDITION, "FORKED")
            if len(self._connections) == CONNECTION_COUNT_MAX:
                message = f"{limit * CONNECTION_COUNT_MAX} calls are running; close some files or watches"
                raise make_error(message, grpc.StatusCode.RESOURCE_EXHAUSTED, "LIMIT_REACHED")
            options: tuple[tuple[str, int]] = ((PING_TIMEOUT_OPTION, self._ping_timeout_ms),)
            pin: ProvenNode | None = (
                None if self._needs_proof else self._pin or self._dialer.checks.trust.latest(self.path)
            )
            # A pinned handshake does not check the dates of the authorities.
            pin = pin if pin and time.time() <= pin.subject.expiry else None
            self._connections.append(self._dialer.connect(self.path, self.address, options, pin))
            return self._connections[-1]

    @property
    def is_connected(self) -> bool:
        with GUARD.lock:
            return any(not each.is_inherited and each.is_ready for each in self._connections)

    def dial(self) -> bool:
        """Connects and gets a proof, without waiting. Returns whether a call would now be sent, or fail, at once."""
        if (connection := self.connection).has_stale_failure:
            self.drop(connection)
            connection = self.connection
        if not connection.dial():
            return False
        if connection.pin is None:
            return connection.poll_proof() and not (connection.shown and self._repin(connection, connection.shown))
        if connection.is_ready:
            if self._is_pin_new:
                self._dialer.checks.trust.confirm(connection.pin)
            self._pin, self._is_pin_new = connection.pin, False
            # A refusal from cached facts is never final, because a node can get a new credential.
            return connection.is_accepted or connection.poll_proof()
        # Only the error of a call tells why the dial has failed.
        if not connection.poll_proof(time.monotonic()):
            return False
        if WRONG_CERTIFICATE not in str(connection.proof_error):
            return True
        if self._is_pin_new:
            self._is_pin_new = False  # The node has shown a credential that is not its own.
            return True
        return not self._repin(connection, None)

    def _repin(self, connection: NodeConnection, pin: ProvenNode | None) -> bool:
        """Replaces a connection by one with another pin. Returns False if the pin has expired."""
        if pin and time.time() > pin.subject.expiry:
            return False
        with GUARD.lock:
            if connection in self._connections:
                self._pin, self._is_pin_new, self._needs_proof = pin, pin is not None, pin is None
                for other in [each for each in self._connections if each.pin is connection.pin]:
                    self.drop(other)
        return True

    def poll_news(self, since: float) -> bool:
        """Asks for a proof without waiting. Returns whether the node has answered after `since`, or has failed."""
        if not self.dial():
            return False
        connection: NodeConnection = self.connection
        if not connection.is_ready:
            self.drop(connection)  # A later call must not find this old failure.
            return True
        return connection.pin is None or connection.poll_proof(since)

    def drop(self, connection: Connection) -> None:
        """Makes the next call open a new connection. Does not close this one, because other calls may use it."""
        with GUARD.lock:
            if connection in self._connections:
                self._connections = [each for each in self._connections if each is not connection]
                self._dropped.add(connection)
                # A stopped process fails the next dial anyway. On a thin link, the ping needs more time.
                if connection.has_late_ping:
                    self._ping_timeout_ms = min(4 * self._ping_timeout_ms, PING_TIMEOUT_MS_MAX)

    def close(self) -> None:
        with GUARD.lock:
            connections, self._connections = [*self._connections, *self._dropped], []
            self._is_closed = True
        for connection in connections:
            connection.close()


def unanswered(directory: str, processes: Sequence[Process], error: Error) -> Error:
    """The same error, whose text names the processes that were tried, and says what to do."""
    places = ", ".join(dict.fromkeys(f"{process.path} at {process.address}" for process in processes[:4]))
    advice = ""
    if WRONG_CERTIFICATE in error.args[0]:
        advice = "; check the address, which another node has, and that the profile is of the same domain"
    elif was_not_sent(error) and all(process.address != RELAYED for process in processes):
        advice = "; start one, or use 'btrpc forward' if it is behind NAT"
    named = make_error(f"no node of {directory} answers ({places}){advice}: {error.args[0]}", error.code)
    named.may_be_done, named._is_unreachable = error.may_be_done, not error.may_be_done
    return named


def first_dialled(processes: Sequence[Process], timeout: float, head_start: float = HEAD_START) -> Process | None:
    """Dials processes in order, and returns the first whose dial succeeds or fails; None after the timeout.

    The other dials continue, so that a later call can use a slow connection.
    """
    begin = time.monotonic()
    while True:
        waited = time.monotonic() - begin
        for process in processes[: 1 + int(waited / head_start)]:
            if process.dial():
                return process
        if waited >= timeout:
            return None
        time.sleep(min(POLL_MIN + waited / 10, POLL_MAX))


def in_dial_order(processes: Sequence[Process], timeout: float, head_start: float = HEAD_START) -> Iterator[Process]:
    """Yields each process when its dial has succeeded or failed. Raises Error if the remaining dials time out."""
    waiting = list(processes)
    while waiting:
        process = first_dialled(waiting, timeout + head_start * (len(waiting) - 1), head_start)
        if process is None:
            raise unanswered(parent(waiting[0].path), waiting, not_connected())
        waiting.remove(process)
        yield process
