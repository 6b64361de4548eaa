# SPDX-License-Identifier: Apache-2.0
"""A Blocktree cluster of real processes."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

from .network import LOOPBACK, Network
from .programs import JOB_TIMEOUT, Argument, Failure, run, wait_until


class Member:
    def __init__(self, btnode: Path, top: Path, number: int, network: Network) -> None:
        self.name: str = f"/node{number}"
        self.folder: Path = top / f"node{number}"
        self.store: Path = self.folder / "generation-1"
        self.log: Path = top / f"node{number}.log"
        self.listen: str = f"{network.listen}:{7000 + number}"
        self.address: str = f"{network.dial}:{7000 + number}"
        self.metrics_port: int = 8000 + number
        self._btnode: list[Argument] = [*network.enter, btnode]
        self._process: subprocess.Popen[bytes] | None = None

    def command(self, name: str, *options: Argument) -> list[Argument]:
        return [*self._btnode, name, "--dir", self.folder, *options]

    def btnode(self, command: str, *options: Argument) -> str:
        return run(*self.command(command, *options))

    def start(self, **settings: str) -> None:
        """Starts the process, without scrubs: their reads would count as those of a job."""
        with self.log.open("wb") as log:
            self._process = subprocess.Popen(
                self.command("run"),
                stdout=log,
                stderr=log,
                env={**os.environ, "BLOCKTREE_SCRUB_RATE_BYTES": "0", **settings},
            )

    def wait_until_ready(self) -> None:
        wait_until(f"{self.name} is ready", lambda: self.pid and "\nready " in "\n" + self.log.read_text(), pause=0.02)

    def stop(self) -> None:
        if self._process:
            self._process.terminate()
            if self._process.wait(JOB_TIMEOUT) != 0:
                raise Failure(f"{self.name} did not stop cleanly: {self.log.read_text()[-500:]}")

    def kill(self) -> None:
        if self._process:
            self._process.kill()
            self._process.wait()

    @property
    def pid(self) -> int:
        """Raises an error that ends any wait if the process has died."""
        if self._process is None or self._process.poll() is not None:
            raise ProcessLookupError(f"{self.name} has ended: {self.log.read_text()[-500:]}")
        return self._process.pid

    @property
    def tls_name(self) -> str:
        return self.log.read_text().split("tls.name=")[1].split()[0]

    def read_bytes(self) -> int:
        return self._counter("io", "rchar:")

    def disk_read_bytes(self) -> int:
        return self._counter("io", "read_bytes:")

    def peak_mib(self) -> float:
        return self._counter("status", "VmHWM:") / 1024

    def reset_peak(self) -> None:
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")

    def _counter(self, file: str, name: str) -> int:
        return int(Path(f"/proc/{self.pid}/{file}").read_text().split(name)[1].split()[0])


class Cluster:
    """Has no members at first. Kills them when its block ends."""

    def __init__(self, programs: Path, top: Path, network: Network = LOOPBACK) -> None:
        self.top: Path = top
        self.members: list[Member] = []
        self.profile: Path = top / "node1/profile"
        self._btrpc: Path = programs.resolve() / "btrpc"
        self.command: list[Argument] = self.command_at(network)
        self._btnode: Path = programs.resolve() / "btnode"
        self._network: Network = network

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, *_: object) -> None:
        for member in self.members:
            member.kill()

    def command_at(self, network: Network) -> list[Argument]:
        return [*network.enter, self._btrpc, "--profile", self.profile]

    def btrpc(self, *arguments: Argument, discard: bool = False) -> str:
        return run(*self.command, *arguments, discard=discard)

    def status(self) -> Any:
        return json.loads(self.btrpc("cluster", "status", "--json"))

    def commit_index(self) -> int:
        return int(self.status()["commitIndex"])

    def leader(self) -> Member:
        return {member.name: member for member in self.members}[self.status()["leader"]]

    def add(self, network: Network | None = None) -> Member:
        """Prepares another member, but does not start it."""
        member = Member(self._btnode, self.top, len(self.members) + 1, network or self._network)
        addresses = ["--listen", member.listen, "--advertise", member.address]
        if self.members:
            request, credential = self.top / "request", self.top / "credential"
            request.write_text(member.btnode("request", *addresses))
            credential.write_text(
                self.btrpc("node", "add", member.name, "--services", "sector,filesystem", "--request", request)
            )
            member.btnode("join", "--credential", credential)
        else:
            # Releases without --public make such a domain by default.
            has_option = "--public" in member.btnode("init", "--help")
            key: list[Argument] = ["--root-key-to", self.top / "root-key.pem"]
            member.btnode("init", *addresses, *key, *(["--public", "--trash-days", "0"] if has_option else []))
        self.members.append(member)
        return member

    def grow(self, count: int, **settings: str) -> None:
        while len(self.members) < count:
            self.add().start(**settings)
            self.members[0].wait_until_ready()
        self.settle()

    def settle(self) -> None:
        wait_until("all members vote and are current", self.is_settled, JOB_TIMEOUT, pause=0.5)

    def is_settled(self) -> bool:
        running = [member.pid for member in self.members]
        status = self.status()
        applied = [each.get("appliedIndex", 0) for each in status["members"] if each.get("vote") == "voter"]
        return len(applied) == len(running) and bool(min(applied) >= status["commitIndex"])
