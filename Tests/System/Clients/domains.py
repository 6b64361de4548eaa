# SPDX-License-Identifier: Apache-2.0
"""Domains of real processes on the loopback interface."""

import contextlib
import json
import random
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from expectations import HANG_SECONDS, eventually, expect
from proxy import Proxy

FIRST_PORT = 17701
PROXY_PORT = 17700
DEAD_PORT = 17699


class Domain:
    """A domain that keeps removed and replaced files."""

    #: The start of the scenarios' paths.
    TOP = ""
    _CLIENT_PROFILE = "node1/profile"

    def __init__(self, programs: Path, folder: Path) -> None:
        self._programs = programs
        self._folder = folder
        # Ports are free at an address that no other test uses.
        self._host = "127." + ".".join(str(random.randrange(1, 255)) for _ in range(3))
        self._addresses: dict[str, str] = {}
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        self._owner_options = ["--profile", str(folder / "node1/profile")]

    def create(self) -> None:
        raise NotImplementedError

    def repair(self) -> None:
        """Ends the faults that a scenario has injected."""
        for process in self._addresses.keys() - self._running.keys():
            self._start(process)

    @contextlib.contextmanager
    def stopped(self, process: str) -> Iterator[None]:
        """Stops a process in good order, and starts it again afterwards."""
        node = self._running.pop(process)
        node.terminate()
        node.wait()
        try:
            yield
        finally:
            self._start(process)

    def close(self) -> None:
        for process in list(self._running):
            self.kill(process)

    def copy_profile(self, target: Path) -> None:
        shutil.copytree(self._folder / self._CLIENT_PROFILE, target, ignore=shutil.ignore_patterns("*members.json*"))

    def address(self, process: str) -> str:
        return self._addresses[process]

    def program(self, process: str) -> subprocess.Popen[bytes]:
        return self._running[process]

    def run(self, program: str, *arguments: object, data: bytes = b"") -> bytes:
        command = [str(each) for each in (self._programs / program, *arguments)]
        end = subprocess.run(command, input=data, capture_output=True, timeout=HANG_SECONDS, check=False)
        expect(end.returncode == 0, end.stderr.decode().strip()[:500])
        return end.stdout

    def btrpc(self, *arguments: object, data: bytes = b"") -> bytes:
        """Runs a command as the owner, and returns its output."""
        return self.run("btrpc", *self._owner_options, *arguments, data=data)

    def query(self, *arguments: object) -> Any:
        return json.loads(self.btrpc(*arguments, "--json"))

    @contextlib.contextmanager
    def exposing(self, log: Path, *arguments: str) -> Iterator[None]:
        """Runs `btrpc expose` as the owner."""
        command = [self._programs / "btrpc", *self._owner_options, "expose", *arguments]
        with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as program:
            try:
                eventually("the server is exposed", lambda: "exposing" in log.read_text() or program.poll() is not None)
                expect(program.poll() is None, f"btrpc expose has ended: {log.read_text()[-500:]}")
                yield
            finally:
                program.terminate()

    def _directory(self, process: str) -> Path:
        return self._folder / Path(process).name

    def _assign_address(self, process: str) -> list[object]:
        self._addresses[process] = f"{self._host}:{FIRST_PORT + len(self._addresses)}"
        return ["--dir", self._directory(process), "--listen", self._addresses[process]]

    def _init(self, *options: str) -> None:
        self._folder.mkdir()
        key = [] if "--root-key-to" in options else ["--root-key-to", str(self._folder / "root-key.pem")]
        self.run("btnode", "init", *self._assign_address("/node1"), "--public", *key, *options)
        self._start("/node1")

    def _join(self, process: str, *options: str, services: str = "sector,filesystem") -> None:
        self._enrol(process, *options, services=services)
        self._start(process)

    def _enrol(self, process: str, *options: str, services: str, replaces: bool = False) -> None:
        request, package = self._folder / "request", self._folder / "package"
        request.write_bytes(self.run("btnode", "request", *self._assign_address(process), *options))
        add = ["node", "add", process, "--services", services, "--request", request]
        package.write_bytes(self.btrpc(*add, *["--replace"] * replaces))
        self.run("btnode", "join", "--dir", self._directory(process), "--credential", package)

    def _start(self, process: str) -> None:
        log = self._directory(process).with_suffix(".log")
        command = [self._programs / "btnode", "run", "--dir", self._directory(process)]
        with log.open("wb") as output:
            node = self._running[process] = subprocess.Popen(command, stdout=output, stderr=output)
        eventually(f"{process} is ready", lambda: "\nready " in "\n" + log.read_text() or node.poll() is not None)
        expect(node.poll() is None, f"{process} has ended: {log.read_text()[-500:]}")

    def kill(self, process: str) -> None:
        node = self._running.pop(process)
        node.kill()
        node.wait()


class ProxiedDomain(Domain):
    """One process, which clients reach through a proxy. The runner's own commands go directly to the process."""

    def create(self) -> None:
        self.proxy = Proxy((self._host, PROXY_PORT), (self._host, FIRST_PORT))
        self._owner_options += ["--address", f"{self._host}:{FIRST_PORT}"]
        self._init("--advertise", f"{self._host}:{PROXY_PORT}")

    def repair(self) -> None:
        self.proxy.cut()

    def copy_profile(self, target: Path) -> None:
        super().copy_profile(target)
        name_processes(target, {"/node1": f"{self._host}:{PROXY_PORT}"})


class SharingDomain(ProxiedDomain):
    """The client is a mere member of a share, two levels below a closed directory."""

    TOP = "/closed/hidden/share"
    _CLIENT_PROFILE = "member"

    def create(self) -> None:
        super().create()
        self.btrpc("user", "add", "/member", "--create-profile", self._folder / self._CLIENT_PROFILE)
        self.btrpc("mkdir", "-p", "-m", "0700", self.TOP)
        self.btrpc("share", "add", self.TOP, "/member")


class HiddenDomain(Domain):
    """One process in the root directory, and one in /site that cannot be dialled."""

    def create(self) -> None:
        self._init()
        self.btrpc("mkdir", "/site")
        self._join("/site/node2", "--advertise", f"{self._host}:{DEAD_PORT}")

    def restart_site(self) -> None:
        self.kill("/site/node2")
        self.repair()


class ReplicatedDomain(Domain):
    """Three processes in the root directory, and one in /site."""

    MEMBERS = ("/node1", "/node2", "/node3")

    def create(self) -> None:
        self._init()
        self.btrpc("mkdir", "/site")
        for process in (*self.MEMBERS[1:], "/site/node4"):
            self._join(process)

    def add_site(self, process: str, services: str = "sector,filesystem") -> None:
        self.btrpc("mkdir", Path(process).parent)
        self._join(process, services=services)

    def copy_profile(self, target: Path) -> None:
        """The profile names the leader first, so that the client notices its loss, and no process of /site."""
        super().copy_profile(target)
        name_processes(target, {path: self._addresses[path] for path in (self.leader(), *self.MEMBERS)})

    def kill_leader(self) -> None:
        self.kill(self.leader())

    def kill_busiest(self) -> None:
        """Kills the member that has received the most bytes on an open connection of a client."""

        def byte_count(member: str) -> int:
            links = self.query("links", member)["connections"]
            return max(link["receivedBytes"] for link in links if link.get("peer") == "/owner")

        self.kill(max(self.MEMBERS, key=byte_count))

    def leader(self) -> str:
        def probe() -> str | None:
            status = self.query("cluster", "status")
            voters = [member for member in status["members"] if member["vote"] == "voter"]
            is_complete = len(voters) == len(self.MEMBERS) and not status["membershipIsChanging"]
            return status.get("leader") if is_complete else None

        return eventually("the cluster has a leader and three voters", probe)


def name_processes(profile: Path, addresses: dict[str, str], **settings: str) -> None:
    file = profile / "profile.json"
    processes = [{"path": path, "addresses": [address]} for path, address in addresses.items()]
    file.write_text(json.dumps({**json.loads(file.read_text()), "processes": processes, **settings}))
