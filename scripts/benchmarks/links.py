# SPDX-License-Identifier: Apache-2.0
"""Passes IP packets between TUN devices, with delay, rates and queues. Many kernels lack netem."""

import fcntl
import heapq
import itertools
import math
import multiprocessing
import os
import select
import socket
import struct
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from multiprocessing.synchronize import Event

TUNSETIFF: int = 0x400454CA
IFF_TUN_NO_PI: int = 0x1001
LARGEST_PACKET: int = 65535


@dataclass(frozen=True)
class Line:
    """The link between a site and the internet. A packet crosses the lines of its sender and of its receiver."""

    delay_ms: float = 0
    up_mbit: float = math.inf
    down_mbit: float = math.inf
    # The router drops a packet that would wait longer.
    queue_ms: float = math.inf


@dataclass
class Port:
    """A TUN device behind a line."""

    device: int
    line: Line
    # Whether arriving packets have source and destination swapped, so that a machine can call itself over the line.
    mirrors: bool = False
    _busy_until: dict[bool, float] = field(default_factory=dict)

    def cross(self, size: int, now: float, is_upward: bool) -> float | None:
        """The time at which a packet has crossed the line; None if it is dropped."""
        start: float = max(now, self._busy_until.get(is_upward, now))
        if start - now > self.line.queue_ms / 1000:
            return None
        self._busy_until[is_upward] = start + size * 8e-6 / (self.line.up_mbit if is_upward else self.line.down_mbit)
        return self._busy_until[is_upward] + self.line.delay_ms / 1000

    def deliver(self, packet: bytes) -> None:
        view: memoryview = memoryview(packet)
        # A swap leaves the checksums valid.
        os.writev(self.device, [view[:12], view[16:20], view[12:16], view[20:]] if self.mirrors else [view])


@contextmanager
def tun_device(name: str) -> Iterator[int]:
    with open("/dev/net/tun", "r+b", buffering=0) as device:
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN_NO_PI))
        yield device.fileno()


@contextmanager
def connected(ports: dict[str, Port]) -> Iterator[Callable[[], None]]:
    """Passes each IPv4 packet to the port of its destination. Yields a function that lifts the limits on all rates."""
    is_unlimited: Event = multiprocessing.get_context("fork").Event()
    routes: dict[bytes, Port] = {socket.inet_aton(address): port for address, port in ports.items()}
    relay: multiprocessing.context.ForkProcess = multiprocessing.get_context("fork").Process(
        target=_relay, args=(routes, is_unlimited)
    )
    relay.start()
    try:
        yield is_unlimited.set
    finally:
        relay.kill()
        relay.join()


def _relay(routes: dict[bytes, Port], is_unlimited: Event) -> None:
    senders: dict[int, Port] = {port.device: port for port in routes.values()}
    # The time, the order, the packet, and whether it has crossed the receiver's line.
    due: list[tuple[float, int, bytes, bool]] = []
    order: Iterator[int] = itertools.count()

    def send(packet: bytes, port: Port, now: float, is_upward: bool) -> None:
        if arrival := port.cross(0 if is_unlimited.is_set() else len(packet), now, is_upward):
            heapq.heappush(due, (arrival, next(order), packet, not is_upward))

    while True:
        for device in select.select(senders, [], [], max(0, due[0][0] - time.monotonic()) if due else None)[0]:
            packet: bytes = os.read(device, LARGEST_PACKET)
            if packet[0] >> 4 == 4 and packet[16:20] in routes:
                send(packet, senders[device], time.monotonic(), is_upward=True)
        while due and due[0][0] <= time.monotonic():
            now, _, packet, has_arrived = heapq.heappop(due)
            if has_arrived:
                routes[packet[16:20]].deliver(packet)
            else:
                send(packet, routes[packet[16:20]], now, is_upward=False)
