# SPDX-License-Identifier: Apache-2.0
"""Joins a channel of gRPC, which can only dial addresses, to a socket that the package opens."""

from __future__ import annotations

import contextlib
import shutil
import socket
import tempfile
import threading
from collections.abc import Callable

ACCEPT_TIMEOUT: float = 20.0
PIECE_SIZE: int = 256 << 10


def open_tunnel(dial: Callable[[], socket.socket], on_receive: Callable[[], None]) -> str:
    """Returns a private address for one connection, which leads to the socket from `dial`. Raises OSError."""
    with contextlib.ExitStack() as cleanup:
        folder: str = tempfile.mkdtemp(prefix="blocktree")
        cleanup.callback(shutil.rmtree, folder, ignore_errors=True)
        listener: socket.socket = cleanup.enter_context(socket.socket(socket.AF_UNIX))
        listener.bind(f"{folder}/s")
        listener.listen(1)
        listener.settimeout(ACCEPT_TIMEOUT)
        threading.Thread(target=_serve, args=[listener, cleanup.pop_all(), dial, on_receive], daemon=True).start()
    return f"unix:{folder}/s"


def _serve(
    listener: socket.socket,
    cleanup: contextlib.ExitStack,
    dial: Callable[[], socket.socket],
    on_receive: Callable[[], None],
) -> None:
    # gRPC reports each failure, because its connection closes.
    with contextlib.suppress(OSError):
        with cleanup:
            near: socket.socket = listener.accept()[0]
        with near, dial() as far:
            near.settimeout(None)
            far.settimeout(None)
            requests: threading.Thread = threading.Thread(target=_copy, args=[near, far], daemon=True)
            requests.start()
            _copy(far, near, on_receive)
            requests.join()


def _copy(source: socket.socket, target: socket.socket, on_receive: Callable[[], None] = lambda: None) -> None:
    with contextlib.suppress(OSError):
        while piece := source.recv(PIECE_SIZE):
            on_receive()
            target.sendall(piece)
    # This also ends the other direction, after the bytes that have arrived.
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)
