# SPDX-License-Identifier: Apache-2.0
"""restores.py PROGRAMS SEED...: mixes backups, restores of a root and a site, and removals of users."""

import contextlib
import random
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

from domains import Domain
from expectations import ScenarioError, eventually, expect

ROOT, SITE = "/node1", "/site/node2"
#: For each cluster: its directory, one whose key all users get, and one for the credentials that it stores.
HOME, KEYED, USERS = {ROOT: "/", SITE: "/site"}, {ROOT: "/a", SITE: "/site/b"}, {ROOT: "/u", SITE: "/site/u"}


class Backup(NamedTuple):
    file: Path
    users: set[str]
    removals: set[str]
    holders: set[str]
    key_epoch: int
    #: Counts the restores with the root key.
    incarnation: int


class World(Domain):
    def create(self) -> None:
        self.key, self.profile = self._folder / "root-key.pem", self._folder / "owner"
        self._init()
        (self._directory(ROOT) / "profile").rename(self.profile)
        self._owner_options = ["--profile", str(self.profile)]
        self.btrpc("mkdir", "/site")
        self._join(SITE)
        self.btrpc("mkdir", *KEYED.values(), *USERS.values())
        self.profiles: dict[str, Path] = {}
        self.present: set[str] = set()
        self.removed: set[str] = set()
        #: The removals that no node remembers any more.
        self.forgotten: set[str] = set()
        self.backups: dict[str, list[Backup]] = {ROOT: [], SITE: []}
        self.incarnations = {ROOT: 0, SITE: 0}
        self.is_moved = False

    def add_user(self, node: str) -> None:
        user = f"{USERS[node]}/user{len(self.profiles)}."
        self.profiles[user] = self._folder / Path(user).name
        self.btrpc("user", "add", user, "--create-profile", self.profiles[user])
        for directory in KEYED.values():
            self.btrpc("grant", directory, user, "--key")
        self.present.add(user)

    def remove_user(self, user: str) -> None:
        self.btrpc("user", "remove", user)
        self.present.remove(user)
        self.removed.add(user)
        self.forgotten.discard(user)
        self.wait_for_tasks()
        eventually("the keys are withdrawn", lambda: all(user not in self.keys(node)[0] for node in KEYED))

    def wait_for_tasks(self) -> None:
        for home in ("/site", "/"):
            eventually("the tasks end", lambda home=home: self.btrpc("tasks", home, "--wait", "-q") is not None)

    def keys(self, node: str) -> tuple[set[str], int]:
        info = self.query("rpc", "blocktree.v1.FilesystemService/Stat", f'{{"path": "{KEYED[node]}"}}')["info"]
        return set(info.get("readcaps", [])), info["keyEpoch"]

    def back_up(self, node: str) -> None:
        file = self._folder / f"{Path(node).name}-{len(self.backups[node])}.backup"
        self.btrpc("cluster", "backup", file, "--path", HOME[node])
        removals = self.removed - self.forgotten
        self.backups[node].append(Backup(file, set(self.present), removals, *self.keys(node), self.incarnations[node]))

    def restore(self, node: str, backup: Backup, way: str) -> None:
        self.kill(node)
        options: list[object] = ["--set-aside"] if way == "without key" else ["--set-aside", "--root-key", self.key]
        own = {user for user in self.profiles if user.startswith(USERS[node])}
        if is_new := way == "new machine" and node == ROOT:
            shutil.rmtree(self._directory(node))
            options += ["--profile", self.profile]
            self.forgotten |= self.removed & own
        try:
            report = self.run("btnode", "restore", "--dir", self._directory(node), "--backup", backup.file, *options)
        except ScenarioError as error:
            is_outdated = way == "without key" and backup.incarnation < self.incarnations[node]
            expect(is_outdated and "--root-key" in str(error), f"{error}")
            self.repair()
            return
        self.incarnations[node] += way != "without key"
        self.removed |= backup.removals & own
        self.forgotten -= backup.removals & own
        readmitted = self.forgotten & backup.users & own
        expect(all(user in report.decode() for user in readmitted), f"not named: {readmitted} in {report!r}")
        self.removed -= readmitted
        self.forgotten -= readmitted
        self.present = self.present - own | backup.users & own - self.removed
        if is_new:
            # The new machine cannot know the last incarnation, which the site would insist on.
            self.kill(SITE)
            self.is_moved = True
        self.repair()
        for profile in (self.profile, *(self.profiles[user] for user in self.present)):
            eventually(f"{profile} works", lambda profile=profile: self.works(profile))
        self.check_keys(node, backup)

    def works(self, profile: Path) -> bool:
        try:
            return bool(self.run("btrpc", "--profile", profile, "--timeout", 5, "stat", *KEYED.values()))
        except ScenarioError as error:
            if self.is_moved and "delete lives.json" in str(error):
                (profile / "lives.json").unlink()
            raise

    def check_keys(self, node: str, backup: Backup) -> None:
        self.wait_for_tasks()
        self.btrpc("put", "-", f"{KEYED[node]}/new", data=b"secret")
        holders, epoch = self.keys(node)
        command = [self._programs / "btrpc", *self._owner_options, "doctor"]
        doctor = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        for user in backup.holders:
            if user in self.removed and (user not in self.forgotten or user not in holders):
                expect(user not in holders and epoch > backup.key_epoch, f"the key of {user} opens new files")
            else:
                expect(user in holders, f"{user} was not removed, but has lost its key")
                expect((user in doctor) == (user not in self.present), f"about {user}, doctor says: {doctor}")


def run(world: World, choices: random.Random) -> None:
    world.create()
    for step in (world.add_user, world.back_up):
        step(ROOT)
        step(SITE)
    for _ in range(4):
        for step in choices.choices(["add", "remove", "back up"], k=2):
            node = choices.choice([ROOT, SITE])
            print(step, node, flush=True)
            if step == "back up":
                world.back_up(node)
            elif step == "remove" and world.present:
                world.remove_user(choices.choice(sorted(world.present)))
            else:
                world.add_user(node)
        node, way = choices.choice([ROOT, SITE]), choices.choice(["with key", "without key", "new machine"])
        backup = choices.choice(world.backups[node])
        print("restore", backup.file.name, way, flush=True)
        world.restore(node, backup, way)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for seed in sys.argv[2:]:
        with (
            tempfile.TemporaryDirectory() as scratch,
            contextlib.closing(World(Path(sys.argv[1]).resolve(), Path(scratch, "domain"))) as world,
        ):
            run(world, random.Random(int(seed)))
        print("ok", seed, flush=True)
