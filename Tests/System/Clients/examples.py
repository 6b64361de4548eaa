# SPDX-License-Identifier: Apache-2.0
"""examples.py PROGRAMS COUNT HELLO: runs the examples at a site behind NAT, and COUNT rounds of once.rb with failures.

HELLO is the built example in Swift.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import endpoint_checks
import grpc
from blocktree.v1.filesystem_pb2_grpc import FilesystemServiceStub
from domains import HiddenDomain, ReplicatedDomain
from expectations import HANG_SECONDS, expect, expect_equal

ROOT = Path(__file__).resolve().parents[3]
HELLO = ROOT / "Sources/Examples/hello"


@contextlib.contextmanager
def running(*command: object) -> Iterator[Any]:
    """Starts a program, and waits for its first line."""
    words = [str(word) for word in command]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as program:
        try:
            expect(program.stdout and program.stdout.readline(), f"{words} has ended")
            yield program
        finally:
            program.terminate()


def check_examples(domain: HiddenDomain, address: str) -> None:
    commands: list[list[Any]] = [
        ["ruby", HELLO / "hello.rb", address],
        [sys.executable, HELLO / "hello.py", address],
        [ROOT / "scripts/go", "run", HELLO / "hello.go", address],
        [HELLO / "hello.sh"],
        [sys.argv[3], os.environ["BLOCKTREE_PROFILE"]],
    ]
    with running("btrpc", "message", "serve", "--scope", "/site", "--service", "shout", "--", "tr", "a-z", "A-Z"):
        for command in commands:
            printed = subprocess.check_output([*command, "/site"], text=True, timeout=4 * HANG_SECONDS).splitlines()
            expected = ["read: hello", "listed: hello.txt node2", "changed: /site/hello.txt", "answer: HELLO"]
            expect_equal(printed, expected)
            domain.btrpc("rm", "/site/hello.txt")


def check_failures(domain: ReplicatedDomain, address: str) -> None:
    with grpc.insecure_channel(address) as channel:
        endpoint_checks.new_session_follows_the_leader(domain, FilesystemServiceStub(channel))
    count = int(sys.argv[2])
    domain.btrpc("mkdir", "/once")
    with running("ruby", Path(__file__).with_name("once.rb"), address, "/once", count) as client:
        for number, line in enumerate(client.stdout, 2):
            expect(line.strip().isdigit(), line)
            if number in (count // 4, count // 2, count * 3 // 4):
                # The client would otherwise finish while the cluster recovers.
                client.send_signal(signal.SIGSTOP)
                domain.repair()
                leader = domain.leader()
                client.send_signal(signal.SIGCONT)
                domain.kill(leader)
        expect_equal(client.wait(), 0)
    numbers = sorted(map(str, range(count)))
    expect_equal(sorted(domain.btrpc("cat", "/once/log").decode().split()), numbers)
    expect_equal(sorted(domain.btrpc("ls", "/once").decode().split()), [*numbers, "log"])


def main() -> None:
    programs = Path(sys.argv[1]).resolve()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory() as scratch:
        os.environ.update(PATH=f"{programs}:{os.environ['PATH']}", RUBYLIB=scratch)
        plugin = f"--plugin=protoc-gen-grpc={shutil.which('grpc_ruby_plugin')}"
        schema = [f"-I{ROOT}/Schema", *ROOT.glob("Schema/blocktree/v1/*.proto")]
        subprocess.run(["protoc", f"--ruby_out={scratch}", f"--grpc_out={scratch}", plugin, *schema], check=True)
        checks: Any = {HiddenDomain: check_examples, ReplicatedDomain: check_failures}
        for kind, check in checks.items():
            folder = Path(scratch, kind.__name__)
            with contextlib.closing(kind(programs, folder)) as domain:
                domain.create()
                domain.copy_profile(folder / "profile")
                os.environ["BLOCKTREE_PROFILE"] = str(folder / "profile")
                socket = f"{folder}/api.sock"
                with running("btrpc", "connect", "--grace", HANG_SECONDS, f"unix:{socket}") as endpoint:
                    check(domain, f"unix:{socket}")
                    with grpc.insecure_channel(f"unix:{socket}") as channel:
                        files = FilesystemServiceStub(channel)
                        endpoint_checks.handles_of_two_nodes(files)
                        endpoint_checks.refused_append_says_whether_a_part_may_be_stored(domain, files)
                        endpoint_checks.only_complete_writes_are_stored(domain, files)
                        endpoint_checks.running_write_survives_an_orderly_stop(domain, files, endpoint, socket)


if __name__ == "__main__":
    main()
