# SPDX-License-Identifier: Apache-2.0
"""actors.py PROGRAMS: runs the example `actors`, and then hosts services beside a storage-only node."""

import contextlib
import signal
import subprocess
import sys
import tempfile
import threading
from pathlib import Path
from typing import Any

import blocktree
from domains import Domain, name_processes
from expectations import HANG_SECONDS, eventually, expect, expect_equal

PROGRAMS = Path(sys.argv[1]).resolve()
EXAMPLE = Path(__file__).resolve().parents[3] / "Sources/Examples/actors"


class Scene(Domain, contextlib.ExitStack):
    """One node in the root directory, and programs that are killed at the end."""

    def __init__(self, folder: Path) -> None:
        Domain.__init__(self, PROGRAMS, folder)
        contextlib.ExitStack.__init__(self)
        self.callback(self.close)
        self.owner = folder / "owner"

    def create(self) -> None:
        self._init()
        self.copy_profile(self.owner)

    def start(self, name: str, *command: object) -> Any:
        """Starts a program, whose output goes to a file."""
        with (self._folder / f"{name}.out").open("wb") as output:
            words = [str(word) for word in command]
            program = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=output, stderr=output, bufsize=0)
        self.enter_context(program)
        self.callback(program.kill)
        return program

    def line(self, name: str, text: str) -> str:
        """Waits for a line of a program's output that has the text."""

        def probe() -> str:
            output = (self._folder / f"{name}.out").read_text()
            found = [line for line in output.split("\n")[:-1] if text in line]
            expect(found, output)
            return found[0]

        return eventually(f"{name} prints '{text}'", probe)

    def endpoint(self, profile: Path) -> str:
        address = f"unix:{profile}.sock"
        self.start(profile.name, PROGRAMS / "btrpc", "--profile", profile, "connect", address)
        self.line(profile.name, "listening")
        return address

    def objects_end_with_their_owners(self) -> None:
        ann = self._folder / "ann"
        self.btrpc("mkdir", "/site")
        self._join("/site/node2")
        self.btrpc("user", "add", "/ann", "--create-profile", ann)
        name_processes(ann, {"/site/node2": self.address("/site/node2")})
        eventually("the site serves Ann", lambda: self.run("btrpc", "--profile", ann, "ls", "/site"))
        self.start("service", sys.executable, EXAMPLE / "counters.py", self.endpoint(self.owner))
        host = self.line("service", "serving as /node1@").split()[-1]
        address = self.endpoint(ann)
        programs = {name: self.start(name, sys.executable, EXAMPLE / "count.py", address, "/") for name in "ab"}
        keys = {name: self.line(name, "/site/node2@").split()[-1] for name in programs}

        def count(name: str) -> str:
            command = [PROGRAMS / "btrpc", *self._owner_options, "message", "call", "--actor", host, keys[name]]
            end = subprocess.run(command, capture_output=True, text=True, timeout=HANG_SECONDS, check=False)
            return (end.stdout + end.stderr).strip()

        programs["a"].stdin.write(b"\n\n")
        eventually("a has counted", lambda: (self._folder / "a.out").read_text().endswith("\n1\n2\n"))
        programs["a"].kill()
        expect_equal(self.line("service", keys["a"]), f"dropped {keys['a']}: its owner has ended")
        expect("the counter does not exist" in count("a"), "the dropped counter still answers")
        expect_equal(count("b"), "1")
        self.kill("/site/node2")
        expect_equal(self.line("service", keys["b"]), f"dropped {keys['b']}: its owner is unreachable")

    def python_package_attaches_without_services(self) -> None:
        self.btrpc("user", "add", "/bob", "--create-profile", self._folder / "bob")
        addresses: list[str] = []
        with blocktree.connect(self._folder / "bob") as bob:
            handlers = {"": lambda message: message.sender.encode()}
            threading.Thread(target=lambda: bob.host("/", handlers, is_hosted=addresses.append), daemon=True).start()
            actor = eventually("Bob's program is attached", lambda: addresses)[0]
            expect_equal(self.btrpc("message", "call", "--actor", actor, "who").strip(), b"/owner")

    def hosts_avoid_a_storage_only_node(self) -> None:
        self._join("/rented", services="sector")
        btrpc = [PROGRAMS / "btrpc", "--profile", self.owner]
        with blocktree.connect(self.owner) as owner:
            expect_equal({owner._services.find("/")[0].path for _ in range(20)}, {"/node1"})
        for name in "abcd":
            self.start(name, *btrpc, "message", "serve", "--scope", "/", "--service", name, "--", "cat")
            expect_equal(self.line(name, "hosting at").split()[3], "/node1,")


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for checks in [
        [Scene.python_package_attaches_without_services, Scene.objects_end_with_their_owners],
        [Scene.hosts_avoid_a_storage_only_node],
    ]:
        with tempfile.TemporaryDirectory() as scratch, Scene(Path(scratch, "domain")) as scene:
            scene.create()
            for check in checks:
                check(scene)


if __name__ == "__main__":
    main()
