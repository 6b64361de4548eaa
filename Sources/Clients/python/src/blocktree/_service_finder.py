# SPDX-License-Identifier: Apache-2.0
"""Finds a process that passes calls on to an exposed server."""

from __future__ import annotations

import functools
import os
import socket
import threading
import time
import weakref
from collections.abc import Callable
from dataclasses import dataclass

import grpc

from ._connection import Connection, closed
from ._errors import Error, from_call, is_transient, make_error, not_connected
from ._exposed import ServiceName
from ._fork import GUARD
from ._freeze import is_frozen_behind
from ._news_checks import NewsChecks
from ._node_connection import NodeConnection
from ._process import CALL_COUNT_MAX, PING_TIMEOUT_MS_MAX, RELAYED, Dialer, Options
from ._profile import PING_TIMEOUT_OPTION, Profile
from ._relay import dial_through_relay
from ._replay import BYTE_COUNT_MAX
from ._router import Router
from ._statements import ProvenNode
from ._tunnel import open_tunnel

SEARCH_TIMEOUT: float = 6.0
CHECK_TIMEOUT: float = 4.0
MEMBER_INTERVAL: float = 10.0
DEFAULT_OPTIONS: dict[str, object] = {
    "grpc.max_metadata_size": 64 << 10,
    # gRPC itself repeats a call that HTTP/2 has refused.
    "grpc.per_rpc_retry_buffer_size": BYTE_COUNT_MAX,
    # On a thin link, pings queue behind the data. A late one would end calls that cannot be repeated.
    PING_TIMEOUT_OPTION: PING_TIMEOUT_MS_MAX,
}


@dataclass
class Route:
    """A connection to a process that has confirmed the service."""

    connection: Connection
    #: Whether a call or a check has failed in a way that the process may have caused.
    is_suspect: bool = False

    @property
    def takes_calls(self) -> bool:
        has_room: bool = self.connection.call_count < CALL_COUNT_MAX
        return not self.is_suspect and has_room and self.connection.is_checked and self.connection.is_accepted


class RelayingDialer(Dialer):
    """Opens the connections of one channel, also through relays."""

    def __init__(
        self, profile: Profile, checks: NewsChecks, options: Options, relay: Callable[[str], socket.socket]
    ) -> None:
        super().__init__(profile, checks)
        self.can_relay: bool = hasattr(socket, "AF_UNIX")
        self._options: dict[str, object] = DEFAULT_OPTIONS | dict(options)
        self._relay: Callable[[str], socket.socket] = relay
        self._connections: weakref.WeakSet[Connection] = weakref.WeakSet()
        self.is_closed: bool = False

    def connect(self, path: str, address: str, options: Options, pin: ProvenNode | None) -> NodeConnection:
        if self.is_closed:
            raise closed()
        options = tuple((dict(options) | self._options).items())
        connection: NodeConnection = (
            self._connect_relayed(path, options, pin)
            if address == RELAYED
            else super().connect(path, address, options, pin)
        )
        self._connections.add(connection)
        return connection

    def _connect_relayed(self, path: str, options: Options, pin: ProvenNode | None) -> NodeConnection:
        has_received: threading.Event = threading.Event()
        # The threads of the tunnel and of its watch must not keep an unused channel alive.
        dial: Callable[[], socket.socket] = functools.partial(self._dial_relay, weakref.ref(self), path)
        try:
            address: str = open_tunnel(dial, has_received.set)
        except OSError as error:
            message: str = f"cannot create a socket for the relay to {path}: {error}; check TMPDIR"
            raise make_error(message, grpc.StatusCode.UNAVAILABLE) from error
        return self._open(path, address, options, pin, lambda: is_frozen_behind(dial, has_received))

    @staticmethod
    def _dial_relay(reference: weakref.ref[RelayingDialer], path: str) -> socket.socket:
        if (dialer := reference()) is None:
            raise ConnectionError("the channel was freed")
        return dialer._relay(path)

    def close(self) -> None:
        with GUARD.lock:
            self.is_closed = True
            for connection in list(self._connections):
                connection.close()


class ServiceFinder:
    """Searches with a call of our own schema, so that the router's retries never touch a call of the service."""

    def __init__(self, name: ServiceName, router: Router, options: Options) -> None:
        self.name: ServiceName = name
        #: Why the last process that answered has not taken calls, or else why none has answered.
        self.obstacle: Error = not_connected()
        self._dialer: RelayingDialer = RelayingDialer(router.profile, router.dialer.checks, options, self._relay)
        self._router: Router = router.with_dialer(self._dialer)
        self._has_answer: bool = False
        self._last_route: Route | None = None
        #: The process in which `_follow_members` runs. A fork does not copy its thread.
        self._following_pid: int | None = None

    @property
    def is_closed(self) -> bool:
        return self._dialer.is_closed

    def find(self) -> Route | None:
        """Returns None if a later search may succeed. Raises Error for a refusal."""
        if self._following_pid != os.getpid():
            threading.Thread(target=self._follow_members, args=[weakref.ref(self)], daemon=True).start()
            self._following_pid = os.getpid()
        self._has_answer = False
        try:
            return self._router.call(self.name.scope, lambda connection, *_: self._ask(connection), SEARCH_TIMEOUT)
        except Error as error:
            if error._is_outdated or not is_transient(error):
                raise
            if not self._has_answer:
                self.obstacle = error
            return None

    def close(self) -> None:
        self._dialer.close()

    @staticmethod
    def _follow_members(reference: weakref.ref[ServiceFinder]) -> None:
        """Checks the route and learns new members, until the channel is closed or freed."""
        while True:
            time.sleep(MEMBER_INTERVAL)
            if (finder := reference()) is None or finder.is_closed:
                return
            finder._check_route()
            finder._router.refresh_members()
            del finder

    def _check_route(self) -> None:
        """Turns new calls away from a silent connection, long before its ping times out. Running calls continue."""
        route: Route | None = self._last_route
        if route is None or route.connection.is_inherited or not route.takes_calls:
            return
        try:
            self.name.check(route.connection, CHECK_TIMEOUT)
        except grpc.RpcError as error:
            if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
                route.is_suspect = True
        except Error:
            pass  # The channel was closed meanwhile.

    def _ask(self, connection: Connection) -> Route:
        try:
            self.name.check(connection, CHECK_TIMEOUT)
        except grpc.RpcError as cause:
            error: Error = from_call(cause)
            if error.code is grpc.StatusCode.DEADLINE_EXCEEDED:
                raise not_connected() from None
            if error.reason not in ("LIMIT_REACHED", "NOT_EXPOSED"):
                raise
            self.obstacle, self._has_answer = error, True
            # For this reason, the router goes round the processes.
            raise make_error(error.args[0], grpc.StatusCode.UNAVAILABLE, "NOT_EXPOSED") from None
        self.obstacle = not_connected()
        self._last_route = Route(connection)
        return self._last_route

    def _relay(self, path: str) -> socket.socket:
        return dial_through_relay(self._router.profile, path, self._router.processes)
