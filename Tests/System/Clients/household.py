# SPDX-License-Identifier: Apache-2.0
"""household.py PROGRAMS: sets up a household by the manual, and loses more and more of it.

Each way back uses only commands that a program has printed. Nodes get a directory and a loopback address, because they
share this machine. All other options have their defaults.
"""

import base64
import contextlib
import json
import os
import pty
import re
import select
import shlex
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Callable
from pathlib import Path

from domains import PROXY_PORT, Domain
from expectations import HANG_SECONDS, ScenarioError, eventually, expect, expect_equal

SITE, SITE_NODE, ISOLATED = "/site-b", "/site-b/nas1", "/projects"
#: The parent stores the names in a site's top directory, and the site stores those further down.
AT_HOME, AT_SITE = ("/letters", ISOLATED), (SITE, f"{SITE}/lab")
RESTORE = r"btnode restore --dir DIR --from BACKUPS .*"


def advice(report: str, pattern: str) -> str:
    """The text that a report must have."""
    found = re.search(pattern, report, re.MULTILINE)
    expect(found, f"nothing matches {pattern!r} in:\n{report}")
    return found[0]


def step(report: str, pattern: str, **placeholders: object) -> list[str]:
    """The words of a command that a report must name, with values for its placeholders."""
    return [str(placeholders.get(word, word)) for word in shlex.split(advice(report, pattern))]


class Household(Domain):
    """Commands find the programs, the profile and the logins by the environment, as in a user's shell."""

    def create(self) -> None:
        self._folder.mkdir()
        self._owner_options = []
        self.home, self.backups = self._folder / "home", self._folder / "external-disk"
        self.profile, self.safe_profile = self.home / ".config/blocktree", self._folder / "safe-profile"
        self.code = ""
        self.files: dict[str, bytes] = {}
        self._prepare_environment()

        report = self.at_terminal(["btnode", "setup", "--new", *self._assign_address("/node1")])
        expect(self.code, f"setup shows no recovery code: {report}")
        self.start("/node1", report)
        for node in ("/node2", "/node3"):
            self.add_node(node, report)
        self.btrpc("mkdir", "/letters", SITE, ISOLATED)
        self.start(SITE_NODE, self.invite(["btrpc", "node", "invite", SITE_NODE], SITE_NODE))
        self.btrpc("mkdir", f"{SITE}/lab")
        for holder in ("/owner", *self.nodes_at_home()):
            self.btrpc("grant", ISOLATED, holder, "--key")
        self.btrpc("revoke", ISOLATED, "--parent")
        self.btrpc("rekey", ISOLATED, "--wait")
        shutil.copytree(self.profile, self.safe_profile)
        self.password = self.btrpc("login", "add", "/carol", "--create").decode().splitlines()[1].split()[-1]
        self.btrpc("share", "add", "/letters", "/carol")
        self.write("first")
        self.btrpc("backup", "schedule", self.backups)
        self.run_timer()
        self.check()

    def _prepare_environment(self) -> None:
        for name in [name for name in os.environ if name.startswith(("BLOCKTREE_", "XDG_", "SUDO_"))]:
            del os.environ[name]
        stubs = self._folder / "stubs"
        for folder in (stubs, self.home):
            folder.mkdir()
        # No real timer may be enabled.
        for tool in ("systemctl", "loginctl"):
            (stubs / tool).write_text(f'#!/bin/sh\necho {tool} "$@" >> "$HOME/systemd.log"\n')
            (stubs / tool).chmod(0o755)
        (self._folder / "runtime/systemd/private").mkdir(parents=True)
        os.environ.update(
            HOME=str(self.home),
            PATH=f"{stubs}:{self._programs}:{os.environ['PATH']}",
            XDG_RUNTIME_DIR=str(self._folder / "runtime"),
            BLOCKTREE_LOGINS=str(self.home / "logins"),
        )

    # Running commands

    @staticmethod
    def say(words: list[object], *, may_fail: bool = False, text: str = "") -> str:
        """Runs a command without a terminal, and returns all its output."""
        command = [str(word) for word in words]
        end = subprocess.run(command, input=text, capture_output=True, text=True, timeout=HANG_SECONDS, check=False)
        expect(may_fail or end.returncode == 0, f"{shlex.join(command)}: {end.stdout}{end.stderr}")
        return end.stdout + end.stderr

    def at_terminal(self, words: list[object], *, may_fail: bool = False) -> str:
        """Runs a command for a user who writes down the recovery code, and types it when asked."""
        command = [str(word) for word in words]
        keyboard, terminal = pty.openpty()
        program = subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal, start_new_session=True)
        os.close(terminal)
        screen = ""
        try:
            # Reading fails when the program has closed the terminal.
            with contextlib.suppress(OSError):
                while select.select([keyboard], [], [], HANG_SECONDS)[0] and (chunk := os.read(keyboard, 4096)):
                    screen += chunk.decode(errors="replace").replace("\r", "")
                    if not self.code and (shown := re.search(r"\b(\w{5}-){7}\w{5}\b", screen)):
                        self.code = shown[0]
                    if screen.endswith(("your note: ", "(not shown): ")):
                        os.write(keyboard, self.code.lower().replace("-", " ").encode() + b"\n")
            status = program.wait(HANG_SECONDS)
        finally:
            program.kill()
            os.close(keyboard)
        expect(may_fail or status == 0, f"{shlex.join(command)}: {screen}")
        return screen

    def doctor_names(self, pattern: str) -> str:
        """The doctor's report, once it has this step."""

        def probe() -> str:
            report = self.say(["btrpc", "doctor"], may_fail=True)
            advice(report, pattern)
            return report

        return eventually("the doctor names the step", probe)

    def start(self, node: str, report: str) -> None:
        expect_equal(step(report, r"btnode run --dir \S+")[-1], str(self._directory(node)))
        self._start(node)

    def invite(self, command: list[str], node: str, *options: str) -> str:
        """Enters the code of an invitation on a new machine."""
        place = self.new_machine(node)
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as invitation:
            try:
                report = self.say(
                    ["btnode", "setup", "--code", "-", *place, *options], text=invitation.stdout.readline()
                )
                expect_equal(invitation.wait(HANG_SECONDS), 0)
            finally:
                invitation.kill()
        return report

    def new_machine(self, node: str) -> list[object]:
        """The options for a node's directory, and for an address that no node has had."""
        if node in self._addresses:
            self._addresses[f"former {len(self._addresses)}"] = self._addresses.pop(node)
        return self._assign_address(node)

    def add_node(self, node: str, report: str) -> None:
        self.start(node, self.invite([*step(report, r"btrpc node invite(?= /\w)"), node], node))

        def votes() -> bool:
            status = self.query("cluster", "status")
            voters = [member["process"] for member in status["members"] if member["vote"] == "voter"]
            return node in voters and not status["membershipIsChanging"]

        eventually(f"{node} votes", votes)

    def nodes_at_home(self) -> list[str]:
        return [node for node in self._running if node != SITE_NODE]

    def lose(self, *nodes: str) -> None:
        for node in nodes:
            self.kill(node)
            shutil.rmtree(self._directory(node))

    # Files and backups

    def write(self, name: str, directories: tuple[str, ...] = AT_HOME + AT_SITE) -> None:
        for path in (f"{directory}/{name}" for directory in directories):
            self.files[path] = path.encode() * 2_000
            self.btrpc("put", "-", path, data=self.files[path])

    def run_timer(self) -> None:
        """Runs the service of the timer that was enabled."""
        calls = (self.home / "systemd.log").read_text()
        advice(calls, "^loginctl enable-linger")
        timer = Path(step(calls, r"^systemctl --user enable --now \S+")[-1])
        service = (self.home / ".config/systemd/user" / timer.with_suffix(".service")).read_text()
        program, *arguments = step(service, r"(?<=^ExecStart=).*")
        self.say([program.removeprefix(":"), *arguments])
        self.backed_up = dict(self.files)

    def back_up(self, report: str) -> None:
        self.say(step(report, r"btrpc (--profile \S+ )?backup create FOLDER", FOLDER=self.backups))
        self.backed_up = dict(self.files)

    def forget_later_files(self, directories: tuple[str, ...]) -> None:
        """No surviving node has the files of these directories."""
        for path in self.files.keys() - self.backed_up.keys():
            if str(Path(path).parent) in directories:
                del self.files[path]

    def check(self) -> None:
        """Follows the doctor until all is well. Then all files must be there, and Carol must be able to log in."""

        def is_well() -> bool:
            report = self.say(["btrpc", "doctor"], may_fail=True)
            for command in re.findall(r": (btrpc (?:node remove|revoke) /.*)", report):
                self.say(shlex.split(command))
            expect(report.startswith("All is well") and "under way" not in report, report)
            return True

        eventually("all is well", is_well)
        listed = [f"{top}/{name}" for top in AT_HOME + AT_SITE for name in self.btrpc("ls", top).decode().split()]
        expect_equal(sorted({path.rstrip("/") for path in listed} - {SITE_NODE, *AT_SITE}), sorted(self.files))
        for path, content in self.files.items():
            expect_equal(self.btrpc("cat", path), content)
        expect_equal(self.download("/letters/first"), self.files["/letters/first"])

    def download(self, path: str) -> bytes:
        """Reads a file as Carol, from a web server."""
        address = f"{self._host}:{PROXY_PORT}"
        login = base64.b64encode(f"carol:{self.password}".encode()).decode()
        request = urllib.request.Request(f"https://{address}/dav{path}", headers={"Authorization": f"Basic {login}"})

        def fetch() -> bytes:
            try:
                context = ssl.create_default_context(cafile=self.home / "logins/self-signed.pem")
                handlers = (urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
                with urllib.request.build_opener(*handlers).open(request, timeout=HANG_SECONDS) as response:
                    return response.read()
            except OSError as error:
                raise ScenarioError(str(error)) from error

        command = ["btrpc", "web", "--listen", address]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
            try:
                return eventually("Carol gets her file", fetch)
            finally:
                server.kill()

    # The ways back

    def replace_nodes(self, *new: str) -> None:
        for node in new:
            self.add_node(node, self.doctor_names(r"btrpc node invite /NAME"))
            self.btrpc("grant", ISOLATED, node, "--key")
            self.check()

    def restore_root(self, command: list[object]) -> str:
        """Restores into the directory `restored`, and returns the report."""
        self.new_machine("/restored")
        return self.at_terminal([*command, "--listen", self.address("/restored")])

    def replace_login(self, report: str) -> None:
        added = self.say(step(report, r"btrpc (--profile \S+ )?login add /carol --replace"))
        self.password = step(added, r"^/carol .*")[-1]

    def restore_site(self) -> str:
        invitation = r"btrpc node invite \S+ --replace"
        steps = self.doctor_names(invitation)
        advice(steps, "btnode setup --dir DIR --no-start")
        self.invite(step(steps, invitation), SITE_NODE, "--no-start")
        report = self.at_terminal(step(steps, RESTORE, DIR=self._directory(SITE_NODE), BACKUPS=self.backups))
        self.start(SITE_NODE, report)
        removal = step(report, r"btrpc check --remove [^,]+")
        self.forget_later_files(AT_SITE)
        eventually("no name is broken", lambda: "nothing is wrong" in self.say(removal, may_fail=True))
        return report

    # The losses

    def lose_one_node(self) -> None:
        self.write("before-one")
        self.lose("/node1")
        # A restore would be the wrong way.
        restore = ["btnode", "restore", *self.new_machine("/mistake"), "--from", self.backups, "--root-key", "-"]
        advice(self.at_terminal(restore, may_fail=True), "still answers.*btrpc node invite")
        self.doctor_names("btrpc node remove /node1")
        self.replace_nodes("/node4")

    def lose_two_nodes(self) -> None:
        self.write("before-two")
        survivor = self.query("cluster", "status")["leader"]
        self.lose(*(node for node in self.nodes_at_home() if node != survivor))
        pattern = r"btrpc --address \S+ cluster recover"
        recover = step(self.doctor_names(pattern), pattern)
        self.at_terminal(recover + step(self.say(recover), "--root-key -"))
        self.replace_nodes("/node5", "/node6")

    def lose_all_at_home(self) -> None:
        """The site and the owner's laptop survive."""
        # The profile has lost its first nodes, and its backups must still cover the whole domain.
        self.btrpc("backup", "create", self.backups)
        self.backed_up = dict(self.files)
        self.write("before-fire")
        self.lose(*self.nodes_at_home())
        shutil.rmtree(self.home / "logins")
        self.forget_later_files(AT_HOME)
        places = {"DIR": self._directory("/restored"), "BACKUPS": self.backups, "PROFILE": self.profile}
        report = self.restore_root(step(self.doctor_names(RESTORE), RESTORE, **places))
        self.start("/restored", report)
        self.say(step(report, r"btrpc profile address \S+"))
        seeds = advice(report, r'"cluster": \{"seeds".*')
        with self.stopped(SITE_NODE):
            settings = self._directory(SITE_NODE) / "node.json"
            settings.write_text(json.dumps(json.loads(settings.read_text()) | json.loads("{" + seeds + "}")))
        self.replace_login(report)
        self.check()
        self.back_up(report)

    def lose_the_site(self) -> None:
        self.write("before-flood")
        self.lose(SITE_NODE)
        report = self.restore_site()
        self.check()
        self.write("after-flood")
        self.back_up(report)

    def lose_everything(self) -> None:
        """Only the backups, the recovery code, and the copy of the profile for the key-isolated folder survive."""
        self.write("before-the-end")
        self.lose(*list(self._running))
        shutil.rmtree(self.home)
        self.home.mkdir()
        self.forget_later_files(AT_HOME)
        usage = self.say(["btnode", "help", "restore"])
        places = {"node1": self._directory("/restored"), "/mnt/disk/backups": self.backups}
        restore = step(usage, r"btnode restore .* --root-key -$", **places)
        again = [*restore, *step(self.restore_root(restore), "(?<=restore again with )--key-from"), self.safe_profile]
        report = self.at_terminal(again + step(self.at_terminal(again, may_fail=True), "(?<=add )--set-aside"))
        os.environ["BLOCKTREE_PROFILE"] = step(report, r"btrpc --profile \S+")[-1]
        self.start("/restored", report)
        advice(report, f"sites {SITE}(?s:.*) doctor")
        self.restore_site()
        self.replace_login(report)
        self.say(step(report, r"btrpc (--profile \S+ )?backup schedule FOLDER", FOLDER=self.backups))
        self.run_timer()
        self.check()

    def check_secrets(self) -> None:
        """The user's note must be the only copy of the recovery code."""
        for file in (file for file in self._folder.rglob("*") if file.is_file() and file.stat().st_size < 100_000):
            expect("root-key" not in file.name and self.code.encode() not in file.read_bytes(), f"{file} has the key")


def run(household: Household) -> None:
    stages: list[Callable[[], None]] = [
        household.create,
        household.check_secrets,
        household.lose_one_node,
        household.lose_two_nodes,
        household.lose_all_at_home,
        household.lose_the_site,
        household.lose_everything,
    ]
    for stage in stages:
        print(stage.__name__, flush=True)
        stage()


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with (
        tempfile.TemporaryDirectory() as scratch,
        contextlib.closing(Household(Path(sys.argv[1]).resolve(), Path(scratch, "domain").resolve())) as domain,
    ):
        run(domain)
