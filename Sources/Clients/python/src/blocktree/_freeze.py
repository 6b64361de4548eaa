# SPDX-License-Identifier: Apache-2.0
"""Ends the calls at a frozen process, on connections whose pings may take minutes.

A late answer proves nothing, because it can queue behind data. A second connection has no such queue.
"""

from __future__ import annotations

import contextlib
import os
import socket
import ssl
import threading
import time
import weakref
from collections.abc import Callable
from typing import Any

from ._connection import PROBE, Connection
from ._errors import Error

# Seconds between two checks, and for the answer to one.
INTERVAL: float = 3.0
# Seconds for the first byte of a handshake on a local network.
GREETING_TIMEOUT: float = 9.0
# The round trips that are added to that, for lost packets.
ROUND_TRIP_COUNT: int = 8
TRIAL_COUNT: int = 2


def watch(connection: Connection, is_frozen: Callable[[], bool]) -> None:
    """Watches a connection until it is closed or freed. `is_frozen` examines the process, which takes seconds."""
    threading.Thread(target=_watch, args=[weakref.ref(connection), is_frozen], daemon=True).start()


def _watch(reference: weakref.ref[Connection], is_frozen: Callable[[], bool]) -> None:
    check: Any = None
    with contextlib.suppress(Error):
        while (connection := reference()) and not connection.is_closed:
            pause: float = INTERVAL
            if check is None or check.done():
                check = connection.begin(PROBE, b"") if connection.call_count and connection.is_ready else None
            elif all(is_frozen() and not check.done() for _ in range(TRIAL_COUNT)):
                connection.abandon()
            else:
                pause = GREETING_TIMEOUT  # Spare the thin line.
            del connection
            time.sleep(pause)


def is_frozen_at(address: str) -> bool:
    """Whether the machine accepts a connection, but the process does not answer on it. False if that is unknown."""
    host, _, port = address.rpartition(":")
    if not port.isdecimal() or os.environ.get("grpc_proxy"):  # noqa: SIM112
        return False
    begin: float = time.monotonic()
    # gRPC itself notices a machine that is gone.
    with (
        contextlib.suppress(OSError),
        socket.create_connection((host.strip("[]"), int(port)), GREETING_TIMEOUT) as peer,
    ):
        peer.settimeout(GREETING_TIMEOUT + ROUND_TRIP_COUNT * (time.monotonic() - begin))
        peer.sendall(_client_hello())
        try:
            peer.recv(1)
        except TimeoutError:
            return True
    return False


def is_frozen_behind(dial: Callable[[], socket.socket], has_received: threading.Event) -> bool:
    """Whether no relay gets a new connection from the process, while its present tunnel delivers nothing."""
    has_received.clear()
    end: float = time.monotonic() + GREETING_TIMEOUT
    if has_received.wait(INTERVAL):
        return False
    with contextlib.suppress(OSError), dial():
        return False
    return not has_received.wait(end - time.monotonic())


def _client_hello() -> bytes:
    output: ssl.MemoryBIO = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(
            ssl.MemoryBIO(), output, server_hostname="process"
        ).do_handshake()
    return output.read()
