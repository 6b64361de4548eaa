# SPDX-License-Identifier: Apache-2.0
"""lockouts.py PROGRAMS SCENARIO DRIVER...: situations in which the rule for private calls must not lock a user out."""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from domains import Domain, name_processes
from driver import Driver
from expectations import eventually, expect_equal

DAY = 86_400
RELEASED = Path(__file__).resolve().parent.parent / "ReleasedData"


class UsedDomain(Domain):
    def __init__(self, programs: Path, folder: Path, drivers: list[list[str]]) -> None:
        super().__init__(programs, folder)
        self._drivers = drivers
        self.profile = folder / "ann"

    def create(self, *members: str) -> None:
        """Ann has used the domain, which has revoked a node."""
        self._init()
        for member in members:
            self._join(member)
        self.wait_for_members(len(members) + 1)
        self.btrpc("mkdir", "-m", "0777", "/office")
        self.btrpc("user", "add", "/ann", "--create-profile", self.profile)
        self._enrol("/former", services="sector,filesystem")
        self.btrpc("node", "remove", "/former", "--keys-only")
        self.use()

    def wait_for_members(self, count: int) -> None:
        def are_complete() -> bool:
            status = self.query("cluster", "status")
            votes = [member["vote"] for member in status["members"] if not member.get("lag")]
            return len(votes) == count and (count < 3 or set(votes) == {"voter"}) and not status["membershipIsChanging"]

        eventually(f"{count} nodes have all changes", are_complete)

    def use(self, directory: str = "/office", prefix: tuple[str, ...] = ()) -> None:
        """Each client writes a file and reads it, at the first attempt."""
        path = f"{directory}/{time.monotonic_ns()}"
        btrpc = [*prefix, self._programs / "btrpc", "--profile", self.profile, "--timeout", "60"]
        subprocess.run([*btrpc, "put", "-", path], input=b"btrpc", check=True)
        expect_equal(subprocess.check_output([*btrpc, "cat", path]), b"btrpc")
        for command in self._drivers:
            with contextlib.closing(Driver([*prefix, *command])) as driver:
                driver.do("connect", profile=str(self.profile), timeout=60)
                size = driver.do("stat", path)
                driver.do("append", path, text="x")
                expect_equal(driver.do("stat", path), size + 1)

    @contextlib.contextmanager
    def clock(self, seconds: int) -> Iterator[None]:
        """Shifts the clocks of the programs that start meanwhile. Those of Go programs stay."""
        library = self._folder / f"clock{seconds}.so"
        if not library.exists():
            source = RELEASED / "shifted-clock.c"
            subprocess.run(["gcc", "-shared", "-fPIC", f"-DSHIFT={seconds}", "-o", library, source], check=True)
        os.environ["LD_PRELOAD"] = str(library)
        try:
            yield
        finally:
            del os.environ["LD_PRELOAD"]

    def restart(self, *nodes: str) -> None:
        for node in nodes:
            self.kill(node)
        for node in nodes:
            self._start(node)

    # The scenarios

    def lone_node(self) -> None:
        """Ann knows a second node, which is removed while she is away."""
        self.create("/node2")
        self.btrpc("node", "remove", "/node2", "--keys-only")
        self.kill("/node2")
        self.use()
        self.restart("/node1")
        self.use()

    def off_for_a_year(self) -> None:
        """Only two of three nodes come back."""
        self.create("/node2", "/node3")
        self.kill("/node1")
        with self.clock(365 * DAY):
            self.restart("/node2", "/node3")
            self.use()

    def site_without_uplink(self) -> None:
        self.create()
        self.btrpc("mkdir", "/site")
        self._join("/site/node2")
        self.btrpc("mkdir", "-m", "0777", "/site/lab")
        self.profile, unused = self._folder / "bea", self._folder / "unused"
        self.btrpc("user", "add", "/site/lab/bea", "--create-profile", self.profile)
        shutil.copytree(self.profile, unused)
        self.use("/site/lab")
        self.kill("/node1")
        self.use("/site/lab")
        self.profile = unused
        # By now, no saved answer counts.
        with self.clock(DAY):
            self.use("/site/lab")

    def clocks_a_month_apart(self) -> None:
        self.create("/node2")
        self._enrol("/node3", services="sector,filesystem")
        with self.clock(30 * DAY):
            self.use()
            self.btrpc("node", "remove", "/node3", "--keys-only")
        # The profile has times in the future, and so has the revocation.
        self.use()
        shutil.rmtree(self._directory("/node3"))
        self._addresses["former /node3"] = self._addresses.pop("/node3")
        self._enrol("/node3", services="sector,filesystem", replaces=True)
        self._start("/node3")
        self.wait_for_members(3)
        self.run("btrpc", "--profile", self.profile, "--address", self.address("/node3"), "ls", "/office")
        with self.clock(30 * DAY):
            self.restart("/node1", "/node2", "/node3")
        self.use()

    def read_only_profile(self) -> None:
        """The only node that the profile has met is replaced, and clients cannot save that."""

        def contents() -> dict[str, bytes]:
            return {file.name: file.read_bytes() for file in self.profile.iterdir()}

        self.create()
        self._join("/node2")
        self.wait_for_members(2)
        name_processes(self.profile, {node: self.address(node) for node in ("/node1", "/node2")})
        for file in (*self.profile.iterdir(), self.profile):
            file.chmod(0o500 if file.is_dir() else 0o400)
        before = contents()
        prefix = ("setpriv", "--inh-caps=-dac_override", "--bounding-set=-dac_override") if os.geteuid() == 0 else ()
        self.use(prefix=prefix)
        self.btrpc("node", "remove", "/node1", "--keys-only")
        self.kill("/node1")
        self.use(prefix=prefix)
        expect_equal(contents(), before)

    def profile_of_1_5(self) -> None:
        """The node's credential is from that release, too."""
        self._folder.mkdir()
        subprocess.run(["tar", "-xf", RELEASED / "1.5-level-4.tar.xz", "--touch", "-C", self._folder], check=True)
        former = (self._folder / "address").read_text().strip()
        self._assign_address("/node")
        for file in (*self.profile.glob("*.json"), self._directory("/node") / "node.json"):
            file.write_text(file.read_text().replace(former, self.address("/node")))
        # Its certificates last ten years.
        with self.clock(int((self._folder / "created").read_text()) + DAY - int(time.time())):
            self._start("/node")
            self.use("/team")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    programs, commands = Path(sys.argv[1]).resolve(), [shlex.split(command) for command in sys.argv[3:]]
    os.environ["PATH"] = f"{programs}:{os.environ['PATH']}"
    with (
        tempfile.TemporaryDirectory() as scratch,
        contextlib.closing(UsedDomain(programs, Path(scratch, "domain"), commands)) as domain,
    ):
        getattr(domain, sys.argv[2])()
