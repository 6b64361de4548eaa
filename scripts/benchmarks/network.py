# SPDX-License-Identifier: Apache-2.0
"""The links between the programs, within the benchmark's own network namespace."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from .links import Line, Port, connected, tun_device
from .programs import run

# Nearly that of the loopback interface. Small packets would make the delaying process the bottleneck.
MTU: int = 65000


@dataclass(frozen=True)
class Network:
    """Servers listen at one address, and all their callers dial the other."""

    listen: str
    dial: str
    # Runs the command that follows it in this network.
    enter: tuple[str, ...] = ()


LOOPBACK: Network = Network("127.0.0.1", "127.0.0.1")


def loopback_bytes() -> int:
    """The bytes that all programs have sent so far, including TCP and TLS."""
    return int(Path("/proc/net/dev").read_text().split(" lo:")[1].split()[0])


@contextmanager
def delayed(milliseconds: int) -> Iterator[Network]:
    """A network that delays each packet."""
    network = Network("192.0.2.1", "192.0.2.2")
    with tun_device("delay") as device:
        run("ip", "address", "add", network.listen, "peer", network.dial, "dev", "delay")
        run("ip", "link", "set", "delay", "mtu", str(MTU), "txqueuelen", "10000", "up")
        with connected({network.dial: Port(device, Line(delay_ms=milliseconds / 2), mirrors=True)}):
            yield network
