# SPDX-License-Identifier: Apache-2.0
"""split.py PROGRAMS: verifies and restores a backup with an offline root key, and lets the former node return."""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from domains import FIRST_PORT, Domain
from expectations import HANG_SECONDS, expect


class Split(Domain):
    def create(self) -> None:
        self.key, self.backups = self._folder.parent / "key.pem", self._folder / "backups"
        self._init("--root-key-to", str(self.key))
        line = self.key.read_bytes().splitlines()[2]
        copies = [file for file in self._folder.rglob("*") if file.is_file() and line in file.read_bytes()]
        expect(not copies, f"the root key is in {copies}")

    def verify_isolated(self) -> None:
        self.btrpc("mkdir", "/vault")
        for holder in ("/owner", "/node1"):
            self.btrpc("grant", "/vault", holder, "--key")
        self.btrpc("revoke", "/vault", "--parent")
        self.btrpc("rekey", "/vault", "--wait")
        self.btrpc("backup", "create", self.backups)
        report = self.btrpc("backup", "verify", self.backups, "--root-key", self.key)
        expect(b"/vault is key-isolated" in report, f"{report!r}")

    def diagnose_split(self) -> None:
        self.kill("/node1")
        options = [*self._assign_address("/restored"), "--from", self.backups, "--root-key", "/dev/stdin"]
        self.run("btnode", "restore", *options, data=self.key.read_bytes())
        self._start("/node1")
        command = [self._programs / "btrpc", "doctor"]
        command += ["--address", f"{self._host}:{FIRST_PORT}"]
        end = subprocess.run(command, capture_output=True, text=True, timeout=HANG_SECONDS, check=False)
        expect("data from before" in end.stdout and "refuses your credential" not in end.stdout, f"{end}")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory() as scratch:
        # A restore installs the owner's new profile for the present user.
        os.environ["BLOCKTREE_PROFILE"] = f"{scratch}/owner"
        with contextlib.closing(Split(Path(sys.argv[1]).resolve(), Path(scratch, "domain"))) as domain:
            domain.create()
            domain.verify_isolated()
            domain.diagnose_split()
