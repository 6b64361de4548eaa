# SPDX-License-Identifier: Apache-2.0
"""lost_twice.py PROGRAMS: loses the machine twice, and reads key-isolated files that were written in between."""

import contextlib
import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from domains import Domain
from expectations import eventually, expect, expect_equal

#: Key-isolated directories: one of the root cluster, and a site that keeps running.
PROJECTS, SITE = "/projects", "/vault"


class LostTwice(Domain):
    def create(self) -> None:
        self.key, self.backups = self._folder.parent / "key.pem", self._folder / "backups"
        self.profile = self._folder / "owner"
        # A restore installs the owner's new profile there.
        os.environ["BLOCKTREE_PROFILE"] = str(self.profile)
        self._init("--root-key-to", str(self.key))
        (self._directory("/node1") / "profile").rename(self.profile)
        self._owner_options = ["--profile", str(self.profile)]
        self.btrpc("mkdir", PROJECTS, SITE)
        self._join(f"{SITE}/node2")
        self.btrpc("grant", PROJECTS, "/node1", "--key")
        for directory in (PROJECTS, SITE):
            self.btrpc("revoke", directory, "--parent")
            self.btrpc("rekey", directory, "--wait")
            self.btrpc("put", "-", f"{directory}/first", data=b"first")

    def follow_doctor(self) -> None:
        commands = [["grant", directory, "/owner", "--key"] for directory in (PROJECTS, SITE)]
        report = eventually("the doctor finds no problem", lambda: self.btrpc("doctor")).decode()
        for command in commands:
            expect(f"btrpc {' '.join(command)}" in report, report)
            self.btrpc(*command)
        expect(b"only nodes" not in self.btrpc("doctor"), "the remark stays after the grant")

    def lose_and_restore(self, copy: str) -> None:
        """Only the backups, the root key and a copy of the latest profile survive."""
        self.btrpc("backup", "create", self.backups)
        self.kill("/node1")
        shutil.rmtree(self._directory("/node1"))
        safe = self.profile.rename(self._folder / copy)
        options = ["--from", self.backups, "--root-key", self.key, "--key-from", safe]
        self.run("btnode", "restore", "--dir", self._directory("/node1"), *options)
        self.repair()
        for directory in (PROJECTS, SITE):
            eventually(f"the new profile has the key of {directory}", lambda top=directory: self.read(f"{top}/first"))
        for home in (SITE, "/"):
            eventually("the tasks end", lambda home=home: self.btrpc("tasks", home, "--wait", "-q") is not None)

    def read(self, path: str) -> bytes:
        """Decrypts a file with the keys of the owner's profile."""
        return self.btrpc("cat", "--sealed", path)


def run(domain: LostTwice) -> None:
    domain.create()
    domain.follow_doctor()
    domain.lose_and_restore("first-copy")
    for directory in (PROJECTS, SITE):
        domain.btrpc("put", "-", f"{directory}/between", data=b"between")
    domain.lose_and_restore("second-copy")
    for directory in (PROJECTS, SITE):
        expect_equal(domain.btrpc("cat", f"{directory}/between"), b"between")
        expect_equal(domain.read(f"{directory}/between"), b"between")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with (
        tempfile.TemporaryDirectory() as scratch,
        contextlib.closing(LostTwice(Path(sys.argv[1]).resolve(), Path(scratch, "domain"))) as domain,
    ):
        run(domain)
