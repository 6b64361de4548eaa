# SPDX-License-Identifier: Apache-2.0
"""left_out.py PROGRAMS SCENARIO: loses nodes of a cluster of three, and follows what the programs print."""

import contextlib
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from domains import Domain
from expectations import HANG_SECONDS, eventually, expect, expect_equal

SURVIVORS = ("/node2", "/node3")


class Household(Domain):
    def create(self, third_services: str = "sector,filesystem") -> None:
        self.key, self.backup = self._folder.parent / "key.pem", self._folder / "old.backup"
        self.profile = self._folder / "owner"
        self._init("--root-key-to", str(self.key))
        (self._directory("/node1") / "profile").rename(self.profile)
        self._owner_options = ["--profile", str(self.profile)]
        self._join("/node2")
        self._join("/node3", services=third_services)
        self.wait_for_voters(3)
        self.btrpc("put", "-", "/old", data=b"old")
        self.btrpc("cluster", "backup", self.backup)
        self.btrpc("put", "-", "/new", data=b"new")
        self.wait_for_voters(3)

    def wait_for_voters(self, count: int) -> None:
        def are_complete() -> bool:
            members = self.query("cluster", "status")["members"]
            return sum(member["vote"] == "voter" and not member.get("lag") for member in members) == count

        eventually(f"{count} voters have all changes", are_complete)

    def said(self, program: str, *arguments: object) -> str:
        """All output of a command that may fail."""
        options = self._owner_options if program == "btrpc" else []
        command = [str(each) for each in (self._programs / program, *options, *arguments)]
        end = subprocess.run(command, capture_output=True, text=True, timeout=HANG_SECONDS, check=False)
        return end.stdout + end.stderr

    def lose(self, node: str) -> None:
        self.kill(node)
        shutil.rmtree(self._directory(node))

    def rejoin(self, node: str, *options: str) -> None:
        self.kill(node)
        self.run("btnode", "rejoin", "--dir", self._directory(node), *options)
        self._start(node)

    def restore_beside_survivors(self) -> None:
        """The restored node has new keys, and an address that the survivors do not know."""
        self.create()
        self.lose("/node1")
        options = [*self._assign_address("/restored"), "--backup", self.backup, "--root-key", self.key]
        options += ["--profile", self.profile]
        refusal = self.said("btnode", "restore", *options)
        expect("/node2 still answers" in refusal and "btnode rejoin" in refusal, refusal)
        self.run("btnode", "restore", *options, "--force")
        self._start("/restored")
        for node in SURVIVORS:
            log = self._directory(node).with_suffix(".log")
            eventually(f"{node} names both ways", lambda log=log: "give up the restore" in log.read_text())
            expect(self.program(node).poll() is None, f"{node} has ended")
            expect_equal([store.name for store in self._directory(node).glob("generation-*")], ["generation-1"])
        for node in SURVIVORS:
            eventually(f"{node} refuses", lambda node=node: "left it out" in self.change_at(node))
        expect("to accept the restore" in (report := self.said("btrpc", "doctor")), report)

    def change_at(self, node: str) -> str:
        return self.said("btrpc", "--timeout", 1, "--address", self.address(node), "mkdir", "/probe")

    def accept(self) -> None:
        self.restore_beside_survivors()
        self.btrpc("profile", "address", self.address("/restored"))
        for node in SURVIVORS:
            self.rejoin(node)
        self.wait_for_voters(3)
        expect_equal(self.btrpc("cat", "/old"), b"old")
        expect("does not exist" in self.said("btrpc", "cat", "/new"), "the restore has no effect")
        report = self.said("btrpc", "doctor")
        expect("generation-1.replaced-" in report and "rm -r" not in report, report)

    def give_up(self) -> None:
        self.restore_beside_survivors()
        self.kill("/restored")
        for node in SURVIVORS:
            (self._directory(node) / "warrant-1").unlink()
            self.kill(node)
            self._start(node)
        (self.profile / "lives.json").unlink(missing_ok=True)
        expect_equal(eventually("the survivors serve", lambda: self.btrpc("cat", "/new")), b"new")

    def storage_only(self) -> None:
        self.create(third_services="sector")
        for node in ("/node1", "/node2"):
            self.lose(node)
        at = ["--address", self.address("/node3")]
        survey = eventually("no leader is known", lambda: self.steps(self.said("btrpc", *at, "cluster", "recover")))
        expect_equal(self.steps(self.said("btrpc", *at, "doctor")), survey)
        words = {"-": self.key, "PROFILE": self.profile, "DIR": self._directory("/node1")}
        words["saved.backup"] = self._folder / "saved.backup"
        recover, back_up, restore = ([words.get(word, word) for word in shlex.split(step)[1:]] for step in survey[:3])
        self.btrpc(*recover)
        eventually("the node names its lack", lambda: "lacks the service 'filesystem'" in self.change_at("/node3"))
        self.btrpc(*back_up)
        self.run("btnode", *restore)
        self._start("/node1")
        self.rejoin("/node3", "--force")
        self.wait_for_voters(2)
        expect_equal(self.btrpc("cat", "/new"), b"new")

    @staticmethod
    def steps(report: str) -> list[str] | None:
        """The commands of all four steps, if the report has them."""
        commands = re.findall(r"\(\d\) [^']*'([^']*)'", report)
        return commands if len(commands) == 4 else None


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory() as scratch:
        # A restore installs the owner's profile for the present user.
        os.environ["BLOCKTREE_PROFILE"] = f"{scratch}/installed"
        with contextlib.closing(Household(Path(sys.argv[1]).resolve(), Path(scratch, "domain"))) as domain:
            getattr(domain, sys.argv[2])()
