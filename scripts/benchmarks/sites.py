# SPDX-License-Identifier: Apache-2.0
"""Network namespaces that reach each other only over their lines."""

import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from .links import Line, Port, connected, tun_device
from .network import Network
from .programs import Failure, run

# The benchmark's own end of the link to `lan_site`.
LAN: Network = Network("198.18.0.1", "198.18.0.1")


class Site:
    def __init__(self, number: int, pid: int) -> None:
        """`pid` is a process in the site's namespace."""
        self.addresses: list[str] = [f"198.18.{number}.{host}" for host in (1, 2)]
        self.network: Network = Network(self.addresses[0], self.addresses[0], ("nsenter", f"--net=/proc/{pid}/ns/net"))
        self._pid: int = pid

    def attach(self, mtu: int) -> None:
        """Moves the device `wan` into the site."""
        run("ip", "link", "set", "wan", "netns", str(self._pid))
        self._ip("link set lo up")
        self._ip(f"link set wan mtu {mtu} txqueuelen 10000 up")
        self._ip(f"address add {self.addresses[0]}/16 dev wan")
        # Every kernel permits Reno. Like CUBIC, it fills a queue until packets are dropped.
        run(*self.network.enter, "sh", "-c", "echo reno > /proc/sys/net/ipv4/tcp_congestion_control")

    def change_address(self) -> None:
        """Breaks all connections silently, as a move to another network does."""
        self._ip("address flush dev wan")
        self._ip(f"address add {self.addresses[1]}/16 dev wan")

    def sent_bytes(self) -> int:
        """Includes all headers, and packets that a router has dropped."""
        return self._counter(8)

    def received_bytes(self) -> int:
        return self._counter(0)

    def _counter(self, index: int) -> int:
        return int(Path(f"/proc/{self._pid}/net/dev").read_text().split("wan:")[1].split()[index])

    def _ip(self, command: str) -> None:
        run(*self.network.enter, "ip", *command.split())


@dataclass
class Internet:
    sites: list[Site]
    lift_rate_limits: Callable[[], None]

    def sent_bytes(self) -> int:
        return sum(site.sent_bytes() for site in self.sites)


@contextmanager
def internet(lines: Sequence[Line], mtu: int) -> Iterator[Internet]:
    """One site behind each line."""
    sites: list[Site] = []
    ports: dict[str, Port] = {}
    with ExitStack() as stack:
        for number, line in enumerate(lines, 1):
            site: Site = Site(number, stack.enter_context(_namespace()))
            ports |= dict.fromkeys(site.addresses, Port(stack.enter_context(tun_device("wan")), line))
            site.attach(mtu)
            sites.append(site)
        yield Internet(sites, stack.enter_context(connected(ports)))


@contextmanager
def lan_site() -> Iterator[Site]:
    """A site that reaches `LAN` directly, without a process that relays packets."""
    with _namespace() as pid:
        run("ip", "link", "add", "lan", "up", "type", "veth", "peer", "name", "wan")
        run("ip", "address", "add", f"{LAN.listen}/16", "dev", "lan")
        site: Site = Site(1, pid)
        site.attach(mtu=1500)
        yield site


@contextmanager
def _namespace() -> Iterator[int]:
    """Yields the id of a process in a new network namespace."""
    command: list[str] = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        if not (holder.stdout and holder.stdout.readline()):
            raise Failure("cannot create a network namespace")
        yield holder.pid
