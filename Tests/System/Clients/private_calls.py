# SPDX-License-Identifier: Apache-2.0
"""private_calls.py PROGRAMS SCENARIO DRIVER...: checks which calls a mock node with a real key receives.

Each scenario first gives the mock a valid key, to show that it would record the calls of each client.
"""

import base64
import contextlib
import functools
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
from blocktree._profile import Profile
from blocktree.v1 import discovery_pb2
from domains import FIRST_PORT, PROXY_PORT, ProxiedDomain, name_processes
from driver import Driver
from echo import EchoServer
from expectations import HANG_SECONDS, ScenarioError, eventually, expect, expect_equal
from mock_node import FIND, PROOF, MockNode

#: The nodes whose keys the mocks use. The image's key is valid until it is removed.
IMAGE, DISK, FOREIGN = "/image", "/disk", "/elsewhere/nas"
SITE_NODE = "/site/node2"
ECHO = ["--scope", "/", "--service", "echo"]
#: The timeout of a client that is expected to find no node.
SHORT_SECONDS = 2
PATIENT_SECONDS = 60

#: Works with a profile, and a timeout. It tries all its steps, and raises a ScenarioError if one has failed.
Client = Callable[[Path, int], None]


def perform_all(steps: dict[str, Callable[[], object]], *, at_once: int) -> None:
    with ThreadPoolExecutor(at_once) as pool:
        errors = {name: pool.submit(step) for name, step in steps.items()}
    faults = [
        f"{name}: {error if isinstance(error, ScenarioError) else ''.join(traceback.format_exception(error))}"
        for name, future in errors.items()
        if (error := future.exception())
    ]
    expect(not faults, "\n".join(faults))


class MockedDomain(ProxiedDomain):
    """One real node, and the credentials of nodes that never run."""

    def __init__(self, programs: Path, folder: Path, drivers: list[list[str]]) -> None:
        super().__init__(programs, folder)
        self._drivers = {Path(command[-1]).name: command for command in drivers}

    def create(self) -> None:
        super().create()
        self.btrpc("mkdir", "-m", "0777", "/office", "/elsewhere", "/site")
        self.btrpc("put", "-", "/office/plan", data=b"plan")
        self.btrpc("chmod", "666", "/office/plan")
        self.owner = self._folder / "node1/profile"
        #: A profile that has never been used.
        self.unused = self._folder / "unused"
        self.copy_profile(self.unused)
        (self.unused / "trust.json").unlink(missing_ok=True)
        for node, services in {IMAGE: "sector,filesystem", DISK: "sector", FOREIGN: "sector,filesystem"}.items():
            self._enrol(node, services=services)

    def mock(self, node: str, caller: Path, address: str = "") -> contextlib.closing[MockNode]:
        real = f"{self._host}:{FIRST_PORT}"
        return contextlib.closing(MockNode(node, self._directory(node), address or f"{self._host}:0", caller, real))

    def new_profile(self, source: Path, addresses: dict[str, str]) -> Path:
        profile = Path(tempfile.mkdtemp(dir=self._folder), "profile")
        shutil.copytree(source, profile, ignore=shutil.ignore_patterns("*members.json*"))
        name_processes(profile, addresses)
        return profile

    def remove_image(self) -> None:
        self.btrpc("node", "remove", IMAGE, "--keys-only")

    @contextlib.contextmanager
    def started(self, profile: Path, *arguments: object) -> Iterator[Callable[[str], str]]:
        """Runs a command of btrpc. Yields a function that waits for a text or the end, and returns the output."""
        log = profile.with_name("log")
        command = [str(each) for each in (self._programs / "btrpc", "--profile", profile, *arguments)]

        def output_with(text: str) -> str:
            eventually(f"btrpc prints {text}", lambda: text in log.read_text() or program.poll() is not None)
            expect(text in log.read_text(), f"btrpc has ended: {log.read_text()[-500:]}")
            return log.read_text()

        with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as program:
            try:
                yield output_with
            finally:
                program.kill()

    # The clients

    def use_btrpc(self, profile: Path, timeout: int) -> None:
        commands = [
            ["put", "-", f"/office/{profile.parent.name}"],
            ["cat", "/office/plan"],
            ["ls", "/office"],
            ["lock", "--shared", "--wait", timeout, "/office/plan", "--", "true"],
            ["share", "links", "/office"],
            ["message", "call", *ECHO, "secret"],
        ]
        run = functools.partial(self.run, "btrpc", "--profile", profile, "--timeout", timeout, data=b"secret")
        perform_all({str(words[0]): functools.partial(run, *words) for words in commands}, at_once=len(commands))

    def use_driver(self, command: list[str], profile: Path, timeout: int) -> None:
        with contextlib.closing(Driver(command)) as driver:
            driver.do("connect", profile=str(profile), timeout=timeout)
            requests = {
                "write": driver.start("write", f"/office/{profile.parent.name}", text="secret"),
                "list": driver.start("list", "/office"),
                "call": driver.start("call", "/", service="echo", text="secret"),
            }
            # These have no timeout.
            watch, lock = driver.start("watch", "/office"), driver.start("lock", "/office/plan", shared=True)
            perform_all({name: request.succeeds for name, request in requests.items()}, at_once=1)
            watch.events("watching")
            lock.events("locked")

    def use_mount(self, profile: Path, timeout: int) -> None:
        (folder := profile.with_name("mounted")).mkdir()
        self.run("btrpc", "--profile", profile, "--timeout", timeout, "mount", "/office", folder)
        try:
            # Other threads start programs, which would inherit a file that this program has open.
            copy = ["cp", folder / "plan", folder / profile.parent.name]
            expect_equal(subprocess.run(copy, capture_output=True, timeout=HANG_SECONDS, check=False).stderr, b"")
        finally:
            self.run("btrpc", "umount", "--lazy", folder)

    def use_web(self, profile: Path, timeout: int) -> None:
        with self.started(profile, "--timeout", timeout, "web", "--no-browser") as output:
            url, user, password = re.findall(r"(http\S+)  user (\S+)  password (\S+)", output("Ctrl-C"))[0]
            login = base64.b64encode(f"{user}:{password}".encode()).decode()
            request = urllib.request.Request(
                f"{url.rstrip('/')}/office/{profile.parent.name}",
                data=b"secret",
                headers={"Authorization": f"Basic {login}"},
                method="PUT",
            )
            try:
                urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=HANG_SECONDS).close()
            except OSError as error:
                raise ScenarioError(str(error)) from error

    def use_expose(self, profile: Path, timeout: int) -> None:
        name = ["--scope", "/", "--service", profile.parent.name.replace("_", "x")]
        with (
            contextlib.closing(EchoServer()) as server,
            self.started(profile, "--timeout", timeout, "expose", *name, server.address) as output,
        ):
            if timeout == PATIENT_SECONDS:
                output("exposing")
            # It goes on to connect to all other nodes, and never gives up.
            time.sleep(SHORT_SECONDS)

    # The scenarios

    def clients(self) -> None:
        """The mock is the first node of each client's profile, or the only one."""
        clients: dict[str, Client] = {
            "btrpc": self.use_btrpc,
            "mount": self.use_mount,
            "web": self.use_web,
            "expose": self.use_expose,
            **{name: functools.partial(self.use_driver, command) for name, command in self._drivers.items()},
        }
        real = {"/node1": f"{self._host}:{FIRST_PORT}"}

        def control(client: Client) -> None:
            def reaches_mock() -> bool:
                """On a busy machine, the real node can win the race."""
                client(self.new_profile(self.unused, {IMAGE: mock.address, **real}), PATIENT_SECONDS)
                return bool(mock.private)

            with self.mock(IMAGE, self.owner) as mock:
                expect(any(reaches_mock() for _ in range(5)), "the mock with a valid key has recorded no private call")

        def trial(client: Client, node: str, source: Path, others: dict[str, str]) -> None:
            with self.mock(node, self.owner) as mock:
                profile = self.new_profile(source, {node: mock.address, **others})
                try:
                    client(profile, PATIENT_SECONDS if others else SHORT_SECONDS)
                except ScenarioError:
                    if others:
                        raise
                expect(not mock.private, f"the mock has received {sorted(set(mock.private))}")

        def for_all(title: str, check: Callable[..., None], *arguments: object) -> dict[str, Callable[[], object]]:
            return {f"{title}, {name}": functools.partial(check, each, *arguments) for name, each in clients.items()}

        with self.started(self.new_profile(self.owner, real), "message", "serve", *ECHO, "--", "cat"):
            eventually("the service answers", lambda: self.btrpc("message", "call", *ECHO, "ready"))
            perform_all(for_all("control", control), at_once=4)
            self.remove_image()
            informed = self.new_profile(self.unused, real)
            self.run("btrpc", "--profile", informed, "stat", "/office")
            perform_all(
                for_all("storage-only, first", trial, DISK, self.unused, real)
                | for_all("storage-only, alone", trial, DISK, self.unused, {})
                | for_all("foreign, alone", trial, FOREIGN, self.unused, {})
                | for_all("revoked, alone", trial, IMAGE, informed, {}),
                at_once=4,
            )
            # These clients have slept through the removal, and wait only two seconds for the real node's news.
            perform_all(for_all("revoked, first", trial, IMAGE, self.unused, real), at_once=1)

    def running_clients(self) -> None:
        """Clients that call a node every ten seconds leave it within 70 seconds of its removal."""
        with contextlib.ExitStack() as stack:
            clients: dict[str, tuple[Driver, MockNode]] = {}
            # Without the real node, each client begins at the image.
            self.proxy.cut(refuse=True)
            for name, command in self._drivers.items():
                mock = stack.enter_context(self.mock(IMAGE, self.owner))
                driver = stack.enter_context(contextlib.closing(Driver(command)))
                profile = self.new_profile(self.unused, {IMAGE: mock.address, "/node1": f"{self._host}:{PROXY_PORT}"})
                driver.do("connect", profile=str(profile), timeout=PATIENT_SECONDS)
                clients[name] = driver, mock

            def at_image() -> list[str]:
                """Lets each client call once, and returns those whose call has reached the image."""
                for _, mock in clients.values():
                    mock.private.clear()
                for request in [driver.start("list", "/office") for driver, _ in clients.values()]:
                    request.succeeds()
                return [name for name, (_, mock) in clients.items() if mock.private]

            expect_equal(at_image(), list(clients))
            self.remove_image()
            self.proxy.cut()
            for _ in range(6):
                time.sleep(10)
                at_image()
            time.sleep(10)
            expect_equal(at_image(), [])

    def site(self) -> None:
        """A site starts without its parent's real node, and knows only a mock besides it."""
        self._join(SITE_NODE)

        def ask_site(method: str, request: Any) -> bytes:
            """Uses a stock client, because ours would keep the call from the site."""
            with Profile(self.owner).channel(SITE_NODE, self.address(SITE_NODE)) as channel:
                try:
                    return channel.unary_unary(method)(request.SerializeToString(), timeout=SHORT_SECONDS)
                except grpc.RpcError:
                    return b""

        def work() -> None:
            """Makes the site ask its parent about a new directory, for which it has cached no answer."""
            scope = f"/secret-{time.monotonic_ns()}"
            ask_site(FIND, discovery_pb2.FindRequest(scope=scope, service="filesystem", kind="FIND_KIND_NEAREST"))

        def keep_working() -> None:
            for _ in range(12):
                work()
                time.sleep(0.5)

        @contextlib.contextmanager
        def only(node: str) -> Iterator[MockNode]:
            with self.mock(node, self._directory(SITE_NODE), self.address(node)) as mock:
                mock.shown_directories.append(Path(SITE_NODE).parent)
                with self.stopped(SITE_NODE):
                    self.proxy.cut(refuse=True)
                    file = self._directory(SITE_NODE) / "node.json"
                    addresses = {node: mock.address, "/node1": f"{self._host}:{PROXY_PORT}"}
                    known = {path: {"path": path, "addresses": [address]} for path, address in addresses.items()}
                    file.write_text(json.dumps(json.loads(file.read_text()) | {"startFrom": known}))
                yield mock
            self.proxy.cut()

        def knows_of_removal() -> bool:
            proof = ask_site(PROOF, discovery_pb2.GetNodeProofRequest())
            return bool(discovery_pb2.GetNodeProofResponse.FromString(proof).news.statements)

        self.btrpc("mkdir", "/site/lab")
        with only(IMAGE) as mock:
            eventually("the site sends a private call to a valid key", lambda: work() or mock.private)
        for node in (DISK, FOREIGN):
            with only(node) as mock:
                keep_working()
                expect(not mock.private, f"{node} has received {mock.private}")
        self.remove_image()
        eventually("the site knows the revocation", knows_of_removal)
        with only(IMAGE) as mock:
            keep_working()
            expect_equal(mock.private + mock.operational, [])


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    programs, commands = Path(sys.argv[1]).resolve(), [shlex.split(command) for command in sys.argv[3:]]
    with tempfile.TemporaryDirectory() as scratch:
        # Mounts must not store their copies and logs in the user's home.
        os.environ.update(XDG_STATE_HOME=scratch, XDG_DATA_HOME=scratch, PATH=f"{programs}:{os.environ['PATH']}")
        with contextlib.closing(MockedDomain(programs, Path(scratch, "domain"), commands)) as domain:
            domain.create()
            getattr(domain, sys.argv[2])()
