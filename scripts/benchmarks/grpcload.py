# SPDX-License-Identifier: Apache-2.0
"""Runs scripts/grpcload: a plain Go client, and a grpc-go server to compare a node with."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from .files import MIB
from .programs import background, run, wait_until

IN_FLIGHT: int = 64
SERVER_ADDRESS: str = "127.0.0.1:7400"


@dataclass
class GoClient:
    profile: Path
    address: str
    tls_name: str

    def call(self, operation: str, path: str, count: int) -> float:
        """Returns calls a second."""
        return self._rate(f"-operation={operation}", f"-path={path}", f"-calls={count}", f"-in-flight={IN_FLIGHT}")

    def download(self, path: str) -> float:
        """Returns MiB a second."""
        return self._rate("-operation=download", f"-path={path}") / MIB

    def _rate(self, *options: str) -> float:
        output: str = run(*_command(self.profile, self.address), f"-name={self.tls_name}", *options)
        result: dict[str, float] = json.loads(output)
        return result["count"] / result["seconds"]


@contextmanager
def go_server(folder: Path, size: int) -> Iterator[GoClient]:
    """Yields the client of a server that answers each `Read` with `size` bytes. Both use one certificate."""
    request: str = "req -x509 -newkey ed25519 -nodes -subj /CN=bench -addext subjectAltName=DNS:bench"
    run("openssl", *request.split(), "-keyout", folder / "key.pem", "-out", folder / "root.pem")
    (folder / "credential.pem").symlink_to("root.pem")
    log: Path = folder / "grpcload.log"
    with background(*_command(folder, SERVER_ADDRESS), f"-size={size}", log=log):
        wait_until("grpc-go listens", lambda: "ready\n" in log.read_text(), timeout=10)
        yield GoClient(folder, SERVER_ADDRESS, "bench")


def _command(keys: Path, address: str) -> list[str]:
    tls: list[str] = [f"-ca={keys}/root.pem", f"-certificate={keys}/credential.pem", f"-key={keys}/key.pem"]
    return ["grpcload", f"-address={address}", *tls]
