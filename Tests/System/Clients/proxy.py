# SPDX-License-Identifier: Apache-2.0
"""A TCP proxy that injects faults between a client and a process."""

import contextlib
import socket
import threading


class Proxy:
    def __init__(self, address: tuple[str, int], target: tuple[str, int]) -> None:
        self._listener = socket.create_server(address)
        #: The bytes that clients have sent and received through the proxy.
        self.sent_byte_count = 0
        self.received_byte_count = 0
        self.port = self._listener.getsockname()[1]
        self._target = target
        self._lock = threading.RLock()
        self._sockets: set[socket.socket] = set()
        self._loses_answers = False
        self._refuses = False
        self._refuses_after_cut = False
        self._bytes_until_cut: int | None = None
        threading.Thread(target=self._accept, daemon=True).start()

    def lose_answers(self) -> None:
        """Drops all bytes from the process, until the next cut."""
        self._loses_answers = True

    def cut_after(self, byte_count: int, *, refuse: bool = False) -> None:
        """Cuts once, when this many further bytes have passed in either direction."""
        self._refuses_after_cut, self._bytes_until_cut = refuse, byte_count

    @property
    def is_cut_pending(self) -> bool:
        return self._bytes_until_cut is not None

    def cut(self, *, refuse: bool = False) -> None:
        """Breaks all connections, and ends all faults. With `refuse`, new connections break until the next cut."""
        with self._lock:
            self._shut_down(*self._sockets)
            self._refuses, self._loses_answers, self._bytes_until_cut = refuse, False, None

    def adopt(self, client: socket.socket) -> None:
        """Joins an accepted connection to the process."""
        threading.Thread(target=self._serve, args=[client], daemon=True).start()

    @staticmethod
    def _shut_down(*sockets: socket.socket) -> None:
        for each in sockets:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)

    def _accept(self) -> None:
        while True:
            self.adopt(self._listener.accept()[0])

    def _serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(self._target) as process:
            with self._lock:
                if self._refuses:
                    return
                self._sockets |= {client, process}
            answers = threading.Thread(target=self._forward, args=[process, client, True], daemon=True)
            answers.start()
            self._forward(client, process, False)
            answers.join()
            with self._lock:
                self._sockets -= {client, process}

    def _forward(self, source: socket.socket, target: socket.socket, is_answer: bool) -> None:
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(256 << 10):
                with self._lock:
                    self.sent_byte_count += 0 if is_answer else len(data)
                    self.received_byte_count += len(data) if is_answer else 0
                    if self._bytes_until_cut is not None:
                        self._bytes_until_cut -= len(data)
                        if self._bytes_until_cut <= 0:
                            self.cut(refuse=self._refuses_after_cut)
                if not (is_answer and self._loses_answers):
                    target.sendall(data)
        self._shut_down(source, target)
