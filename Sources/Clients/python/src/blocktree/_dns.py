# SPDX-License-Identifier: Apache-2.0
"""Finds processes of the root directory by the domain's DNS name. The answers are not trusted."""

from __future__ import annotations

import contextlib
import os
import socket
import ssl
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from typing import Any
from urllib.parse import unquote, urlsplit

import dns.exception
import dns.nameserver
import dns.resolver

from ._memory import Member
from ._paths import parent
from ._profile import Profile

DEFAULT_PORT: int = 7777
SERVER_COUNT_MAX: int = 8
TARGET_COUNT_MAX: int = 16
ADDRESS_COUNT_MAX: int = 64
# In seconds, for each query and each connection.
STEP_TIMEOUT: float = 5.0


class Lookup:
    """One search, with a time limit."""

    def __init__(self, profile: Profile, timeout: float) -> None:
        self._profile: Profile = profile
        self._end: float = time.monotonic() + timeout
        self._servers: list[str] = os.environ.get("BLOCKTREE_DNS_SERVERS", "").replace(",", " ").split()

    def first_process(self) -> Member | None:
        """The process of the root directory that answers first. It knows the other ones."""
        name = self._profile.dns or ""
        records = sorted(self._query(f"_blocktree._tcp.{name}", "SRV"), key=lambda record: record.priority)
        targets = [(str(record.target).rstrip("."), record.port) for record in records] or [(name, DEFAULT_PORT)]
        places = [(ip, port) for host, port in targets[:TARGET_COUNT_MAX] if host for ip in self._addresses(host)]
        pool = ThreadPoolExecutor(ADDRESS_COUNT_MAX)
        try:
            probes = [pool.submit(self._identify, *place) for place in places[:ADDRESS_COUNT_MAX]]
            return next(filter(None, (probe.result() for probe in as_completed(probes))), None)
        finally:
            pool.shutdown(wait=False)

    @property
    def _step_timeout(self) -> float:
        return max(0.001, min(STEP_TIMEOUT, self._end - time.monotonic()))

    def _query(self, name: str, kind: str) -> list[Any]:
        with contextlib.suppress(dns.exception.DNSException, OSError, ValueError):
            resolver = dns.resolver.Resolver(configure=not self._servers)
            if self._servers:
                servers = [urlsplit(f"//{server}") for server in self._servers[:SERVER_COUNT_MAX]]
                resolver.nameservers = [
                    dns.nameserver.Do53Nameserver(server.hostname or "", server.port or 53) for server in servers
                ]
            return list(resolver.resolve(name, kind, lifetime=self._step_timeout))
        return []

    def _addresses(self, host: str) -> list[str]:
        return [record.address for kind in ("A", "AAAA") for record in self._query(host, kind)]

    def _identify(self, ip: str, port: int) -> Member | None:
        """Reads the path from the certificate. gRPC needs it before it connects, and then verifies it."""
        with contextlib.suppress(OSError, ValueError):
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname = False
            context.load_verify_locations(cadata=self._profile.root.decode())
            context.set_alpn_protocols(["h2"])
            with socket.create_connection((ip, port), self._step_timeout) as plain, context.wrap_socket(plain) as tls:
                certificate: Any = tls.getpeercert()
            path = unquote(urlsplit(dict(certificate.get("subjectAltName", ())).get("URI", "")).path)
            if path and parent(path) == "/":
                return Member(path, f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}")
        return None
