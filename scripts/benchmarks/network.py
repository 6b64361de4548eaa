# SPDX-License-Identifier: Apache-2.0
"""The links between the programs, within the benchmark's own network namespace."""

import fcntl
import multiprocessing
import os
import select
import struct
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from .programs import run

TUNSETIFF: int = 0x400454CA
IFF_TUN_NO_PI: int = 0x1001
# Nearly that of the loopback interface. Small packets would make the delaying process the bottleneck.
MTU: int = 65000


@dataclass(frozen=True)
class Network:
    """Servers listen at one address, and all their callers dial the other."""

    listen: str
    dial: str


LOOPBACK: Network = Network("127.0.0.1", "127.0.0.1")


def loopback_bytes() -> int:
    """The bytes that all programs have sent so far, including TCP and TLS."""
    return int(Path("/proc/net/dev").read_text().split(" lo:")[1].split()[0])


@contextmanager
def delayed(milliseconds: int) -> Iterator[Network]:
    """A network that delays each packet. It uses a TUN device, because many kernels lack netem."""
    network = Network("192.0.2.1", "192.0.2.2")
    with open("/dev/net/tun", "r+b", buffering=0) as device:
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"delay", IFF_TUN_NO_PI))
        run("ip", "address", "add", network.listen, "peer", network.dial, "dev", "delay")
        run("ip", "link", "set", "delay", "mtu", str(MTU), "txqueuelen", "10000", "up")
        mirror = multiprocessing.get_context("fork").Process(
            target=_mirror, args=(device.fileno(), milliseconds / 1000)
        )
        mirror.start()
        try:
            yield network
        finally:
            mirror.kill()
            mirror.join()


def _mirror(device: int, delay: float) -> None:
    """Returns each IPv4 packet late, with source and destination swapped. The checksums stay valid."""
    queue: deque[tuple[float, bytes]] = deque()
    while True:
        if select.select([device], [], [], max(0, queue[0][0] - time.monotonic()) if queue else None)[0]:
            packet = os.read(device, MTU)
            if packet[0] >> 4 == 4:
                queue.append((time.monotonic() + delay, packet))
        while queue and queue[0][0] <= time.monotonic():
            due = memoryview(queue.popleft()[1])
            os.writev(device, [due[:12], due[16:20], due[12:16], due[20:]])
