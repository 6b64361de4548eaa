# SPDX-License-Identifier: Apache-2.0
"""stress.py PROGRAMS short|long [PATTERN]: checks the local endpoint under stress, and the examples of coordination.

The long variant drops packets, so it moves into a network namespace of its own, which needs root.
"""

import contextlib
import json
import os
import queue
import random
import re
import signal
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import blocktree
import grpc
from blocktree.v1 import filesystem_pb2 as fs
from blocktree.v1 import message_pb2 as messages
from blocktree.v1.filesystem_pb2_grpc import FilesystemServiceStub
from blocktree.v1.lock_pb2 import HoldLockRequest
from blocktree.v1.lock_pb2_grpc import LockServiceStub
from blocktree.v1.message_pb2_grpc import RelayServiceStub
from domains import ReplicatedDomain
from examples import ROOT, running
from expectations import HANG_SECONDS, eventually, expect, expect_equal

EXAMPLES = ROOT / "Sources/Examples/coordination"
IS_LONG = sys.argv[2] != "short"

sys.path.append(str(EXAMPLES))
import bank  # noqa: E402
import config  # noqa: E402
import registry  # noqa: E402
from leader import Lock, now  # noqa: E402


class Programs(contextlib.ExitStack):
    """The programs of one check."""

    def endpoint(self, name: str = "api") -> tuple[Any, grpc.Channel]:
        program = self.enter_context(running("btrpc", "connect", "--grace", 0, f"unix:{name}"))
        # grpc-java sends the socket's path as the authority.
        options = [("grpc.default_authority", os.path.abspath(name)), ("grpc.use_local_subchannel_pool", 1)]
        return program, self.enter_context(grpc.insecure_channel(f"unix:{name}", options))

    def python(self, *words: Any) -> Any:
        program = self.enter_context(subprocess.Popen([sys.executable, *words], stdout=subprocess.PIPE, text=True))
        self.callback(program.kill)
        return program

    def example(self, module: str, call: str, profile: str = "./me") -> Any:
        """Runs a function of an example in a program of its own, which prints "fenced" if it is deposed."""
        start = f"import os, blocktree, {module}; domain = blocktree.connect({profile!r}, timeout={HANG_SECONDS})"
        return self.python("-c", f"{start}\ntry: {module}.{call}\nexcept blocktree.Fenced: print('fenced')")

    def library(self) -> blocktree.Domain:
        return self.enter_context(blocktree.connect(timeout=HANG_SECONDS))


@contextlib.contextmanager
def paused(program: Any) -> Iterator[None]:
    program.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        program.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def dropping_packets(address: str) -> Iterator[None]:
    rules = "".join(f"tcp {end} {address.split(':')[1]} drop; " for end in ("dport", "sport"))
    subprocess.run(
        ["nft", f"table inet cut {{ chain in {{ type filter hook input priority 0; {rules}}}; }}"], check=True
    )
    try:
        yield
    finally:
        subprocess.run(["nft", "delete table inet cut"], check=True)


def silent_node(domain: ReplicatedDomain, programs: Programs) -> None:
    programs.enter_context(running("btrpc", "message", "serve", "--scope", "/", "--service", "echo", "--", "cat"))
    request = messages.CallRequest(scope="/", service="echo", timeout_ms=5000)
    relay = RelayServiceStub(programs.endpoint()[1])

    def failures() -> list[Any]:
        # These calls have no deadline, so only the endpoint can end them.
        return [error for _ in range(40) if (error := relay.Call.future(request).exception(HANG_SECONDS / 3))]

    def host() -> str | None:
        return next((each.process for each in relay.ListHosts(messages.ListHostsRequest(scope="/")).hosts), None)

    for drops in [False, True] if IS_LONG else [False]:
        expect_equal(failures(), [])
        node = min(set(domain.MEMBERS) - {domain.leader(), host()})
        with dropping_packets(domain.address(node)) if drops else paused(domain.program(node)):
            errors = failures()
            expect(len(errors) <= 1, f"several messages have failed: {errors}")
            expect(all("blocktree-may-be-done" in dict(error.trailing_metadata()) for error in errors), f"{errors}")
            for _ in range(6):
                domain.btrpc("message", "call", "--scope", "/", "--service", "echo", "new client")
    if IS_LONG:
        with paused(domain.program(eventually("the service is hosted", host))):
            eventually("the host moves", lambda: not relay.Call.future(request).exception())


def waiting_calls(domain: ReplicatedDomain, programs: Programs) -> None:
    channel = programs.endpoint()[1]
    files, relay, locks = FilesystemServiceStub(channel), RelayServiceStub(channel), LockServiceStub(channel)
    requests: queue.Queue[Any] = queue.Queue()
    requests.put(messages.AttachRequest(registration={"services": ["idle"], "concurrency": 1}))
    programs.callback(requests.put, None)
    attached = relay.Attach(iter(requests.get, None))
    actor = next(attached).registered.actor
    lock = locks.HoldLock(HoldLockRequest(path="/kept"))
    next(lock)
    calls = [relay.Call.future(messages.CallRequest(actor=actor, timeout_ms=600_000)) for _ in range(300)]
    calls += [locks.HoldLock(HoldLockRequest(path="/kept")) for _ in range(20)]
    watch = channel.unary_stream("/grpc.health.v1.Health/Watch")
    watches: list[Any] = []
    while missing := 4095 - 2 - len(calls) - len(watches):
        # On a busy machine, a single burst can occupy the endpoint for longer than the lock's lease.
        burst = [watch(b"") for _ in range(missing if IS_LONG else min(missing, 256))]
        for each in burst:
            next(each)
        watches += burst
    files.Stat(fs.StatRequest(path="/"), timeout=HANG_SECONDS)
    renewal = fs.KeepFilesRequest(open_files=[files.OpenFile(fs.OpenFileRequest(path="/kept")).open_file])
    next(last := watch(b""))
    refusal = files.Stat.future(fs.StatRequest(path="/"), timeout=HANG_SECONDS).exception()
    expect_equal(refusal and refusal.code(), grpc.StatusCode.RESOURCE_EXHAUSTED)
    expect(files.KeepFiles(renewal, timeout=HANG_SECONDS).files[0].lease_ms > 0, "the file was lost")
    for each in [*calls, *watches, last]:
        each.cancel()
    eventually("calls are admitted", lambda: not files.Stat.future(fs.StatRequest(path="/")).exception())
    expect(lock.is_active(), "the lock was lost")


def contended_lock(domain: ReplicatedDomain, programs: Programs) -> None:
    log, keep = Path("log"), Path("log.keep")
    log.touch()
    clients = {}
    for number in range(5):
        endpoint = programs.endpoint(f"api{number}")[0]
        client = programs.python(ROOT / "Tests/System/Clients/lock_contender.py", f"unix:api{number}", log)
        clients[client.pid] = (client, endpoint)

    def history() -> list[tuple[float, int, int]]:
        lines = map(str.split, log.read_text().split("\n")[:-1])
        return sorted((float(moment), int(token), int(pid)) for moment, token, pid in lines)

    def wait_for_next_holder() -> None:
        token = eventually("the lock is taken", history)[-1][1]
        eventually("the lock is taken again", lambda: history()[-1][1] > token)

    def steady_holder() -> tuple[Any, Any]:
        keep.touch()
        count = len(history())
        eventually("a client keeps the lock", lambda: len(new := history()[count:]) > 9 and new[-9][1] == new[-1][1])
        return clients[history()[-1][2]]

    for number in range(3 if IS_LONG else 1):
        wait_for_next_holder()
        if number == 1:
            steady_holder()
        moment, token, _ = history()[-1]
        domain.kill_leader()
        if number == 1:
            eventually("a lease has passed", lambda moment=moment: history()[-1][0] > moment + 12)
            expect_equal(history()[-1][1], token)
            keep.unlink()
        wait_for_next_holder()
        domain.repair()
    steady_holder()[0].kill()
    wait_for_next_holder()
    with paused(steady_holder()[1]):
        wait_for_next_holder()
    keep.unlink()
    count = len(history())
    eventually("all living clients get the lock", lambda: len({pid for _, _, pid in history()[count:]}) == 4)
    holders = [(token, pid) for _, token, pid in history()]
    expect(holders == sorted(holders) and len(set(holders)) == len(dict(holders)), "two valid periods overlap")


def lock_warning(domain: ReplicatedDomain, programs: Programs) -> None:
    def releases_after_warning() -> bool:
        name = uuid.uuid4().hex
        endpoint, channel = programs.endpoint(name)
        lock = LockServiceStub(channel).HoldLock(HoldLockRequest(path=f"/{name}"))
        grant, renewal = next(lock), next(lock)
        expect(grant.token == renewal.token and 0 < renewal.valid_ms <= 8000, f"{grant} {renewal}")
        refused = LockServiceStub(channel).HoldLock(HoldLockRequest(path=f"/{name}", shared=True, wait_ms=0))
        expect_equal(refused.code(), grpc.StatusCode.FAILED_PRECONDITION)
        endpoint.terminate()
        expect(any(response.valid_ms == 0 for response in lock), "no warning")
        lock.cancel()
        endpoint.wait()
        domain.btrpc("lock", "--wait", 0, f"/{name}", "--", "true")
        return True

    # On a busy machine, the cancellation can come too late.
    eventually("a holder that cancels after the warning releases its lock", releases_after_warning)


def lock_promises(domain: ReplicatedDomain, programs: Programs) -> None:
    endpoint, channel = programs.endpoint()
    other = programs.endpoint("other")[1]

    def hold_to_the_end(timeout: float | None, event: Callable[[], None] = lambda: None) -> Any:
        """Returns the ended call, if it had the lock. The next holder must begin after all of its promises."""
        start, ends = now(), []
        call = LockServiceStub(channel).HoldLock(HoldLockRequest(path="/promised"), timeout=timeout)
        with contextlib.suppress(grpc.RpcError):
            for response in call:
                ends.append(start + response.valid_until_ms / 1000)
                if len(ends) == 1:
                    event()
        Lock(other, "/promised").close()
        if ends and now() < max(ends):
            raise AssertionError(f"the lock was passed on {max(ends) - now():.1f} s before the promised time")
        return call if ends else None

    for timeout in (1, 3):
        call = eventually("a call with a deadline gets the lock", lambda timeout=timeout: hold_to_the_end(timeout))
        expect_equal(call.code(), grpc.StatusCode.DEADLINE_EXCEEDED)
    call = hold_to_the_end(None, endpoint.terminate)
    expect(b"FENCED" in dict(call.trailing_metadata())["grpc-status-details-bin"], call.details())


def replaced_lock_file(domain: ReplicatedDomain, programs: Programs) -> None:
    channel = programs.endpoint()[1]
    removed = programs.enter_context(contextlib.closing(Lock(channel, "/removed")))
    domain.btrpc("rm", "/removed")
    replaced = LockServiceStub(channel).HoldLock(HoldLockRequest(path="/replaced"), timeout=HANG_SECONDS)
    next(replaced)
    domain.btrpc("put", "-", "/replaced", data=b"address")
    expect(any(response.valid_ms == 0 for response in replaced), "no warning")
    expect("its file was replaced" in replaced.details(), replaced.details())
    expect(removed.is_valid(), "the lock on a removed file was withdrawn")


def site_endpoint(domain: ReplicatedDomain, programs: Programs) -> grpc.Channel:
    """Starts an endpoint, and waits until the single node of /site stores new files."""
    channel = programs.endpoint()[1]

    def is_delegated() -> bool:
        domain.btrpc("put", "-", path := f"/site/{uuid.uuid4().hex}")
        return FilesystemServiceStub(channel).Stat(fs.StatRequest(path=path)).info.file_id.generation > 1

    eventually("the site stores its files", is_delegated)
    return channel


def own_release(domain: ReplicatedDomain, programs: Programs) -> None:
    channel = site_endpoint(domain, programs)
    locks, refusals = LockServiceStub(channel), []
    for _ in range(20):
        next(held := locks.HoldLock(HoldLockRequest(path="/site/again")))
        # The new call overtakes the cancellation.
        again = locks.HoldLock(HoldLockRequest(path="/site/again", wait_ms=0))
        time.sleep(0.02)
        held.cancel()
        try:
            next(again)
        except grpc.RpcError as error:
            refusals.append(error.details())
        again.cancel()
    # The endpoint waits only briefly for the cancellation, which a busy machine can delay.
    expect(len(refusals) < 10, f"{refusals}")


def drained_lock(domain: ReplicatedDomain, programs: Programs) -> None:
    channel = site_endpoint(domain, programs)
    before = programs.enter_context(contextlib.closing(Lock(channel, "/site/lock"))).token
    command = programs.enter_context(subprocess.Popen(["btrpc", "lock", "/site/lock", "--", "true"]))
    programs.callback(command.kill)
    library = programs.python("-c", "import blocktree; blocktree.connect().lock('/site/lock').release()")
    domain.btrpc("node", "drain", "/site", "--wait")
    expect_equal([command.wait(HANG_SECONDS), library.wait(HANG_SECONDS)], [0, 0])

    def token(path: str) -> int:
        return int(domain.btrpc("lock", path, "--", "sh", "-c", "echo $BLOCKTREE_LOCK_TOKEN"))

    drained = token("/site/lock")
    domain.add_site("/later/node5")
    delegated = token("/later/lock")
    expect(before < drained < delegated, f"{before}, {drained}, {delegated}")


def guide_has_examples(domain: ReplicatedDomain, programs: Programs) -> None:
    sources = "".join(file.read_text() for file in EXAMPLES.glob("*.py"))
    blocks = re.findall(r"```python\n([^#].*?)```", (ROOT / "docs/coordination.md").read_text(), re.DOTALL)
    expect_equal([block in sources for block in blocks], [True] * 4)


def leader_example(domain: ReplicatedDomain, programs: Programs) -> None:
    programs.endpoint()
    first = programs.python(EXAMPLES / "leader.py", "unix:api", "/leader")
    token = int(first.stdout.readline().split()[-1])
    second = programs.python(EXAMPLES / "leader.py", "unix:api", "/leader")
    first.kill()
    expect(int(second.stdout.readline().split()[-1]) > token, "the token has not grown")


def bank_example(domain: ReplicatedDomain, programs: Programs) -> None:
    """Transfers and audits run while the leader is killed. Each acknowledged transfer is made once."""
    library = programs.library()
    library.make_directory("/bank")
    expected = dict.fromkeys("abcde", 100)
    for name, amount in expected.items():
        bank.open_account(library, name, amount)
    expect(not bank.transfer(library, "a", "b", 101), "an account was overdrawn")
    transfers: list[tuple[str, str, int]] = []
    stop: list[bool] = []

    def keep_transferring(seed: int) -> None:
        choices = random.Random(seed)
        while not stop:
            source, target = choices.sample(sorted(expected), 2)
            if bank.transfer(library, source, target, amount := choices.randint(1, 30)):
                transfers.append((source, target, amount))

    def audit_during_transfers() -> None:
        count = len(transfers) + 20
        while len(transfers) < count and not any(client.done() for client in clients):
            expect_equal(sum(bank.balances(library).values()), 500)

    with ThreadPoolExecutor(3) as pool, contextlib.ExitStack() as cleanup:
        cleanup.callback(stop.append, True)
        clients = [pool.submit(keep_transferring, seed) for seed in range(3)]
        audit_during_transfers()
        with library.lock("/bank.lock"):
            domain.kill_leader()
        library.lock("/bank.lock", timeout=0).release()
        audit_during_transfers()
    for client in clients:
        client.result()
    for source, target, amount in transfers:
        expected[source] -= amount
        expected[target] += amount
    expect_equal(bank.balances(library), expected)
    expect_equal(list(library.list_trash("/bank")), [])
    domain.repair()


def config_example(domain: ReplicatedDomain, programs: Programs) -> None:
    library = programs.library()
    library.make_directory("/config")
    releases = [dict.fromkeys("abcde", b"%d" % number) for number in range(10)]
    loads = programs.enter_context(contextlib.closing(config.follow(library)))
    expect_equal(next(loads), {})
    with ThreadPoolExecutor(1) as pool:
        published = pool.map(lambda files: config.release(library, files), releases)
        while (loaded := next(loads)) != releases[-1]:
            expect(loaded in [{}, *releases], f"a part of a release was loaded: {loaded}")
        list(published)


def jobs_example(domain: ReplicatedDomain, programs: Programs) -> None:
    """A scheduler is deposed, and a worker dies in a job. Another user's worker finishes all jobs."""
    library = programs.library()
    domain.btrpc("user", "add", "/bob", "--create-profile", "./bob")
    for directory in (directories := ["/queue", "/queue/ready", "/queue/claimed", "/queue/done"]):
        library.make_directory(directory, mode=0o777)
    library.write("/queue/cursor", b"0")
    add_jobs = "schedule(domain, lambda: int(domain.read('/queue/cursor')) < {} or os.kill(os.getpid(), {:d}))"
    deposed = programs.example("jobs", add_jobs.format(2, signal.SIGSTOP))
    os.waitid(os.P_PID, deposed.pid, os.WSTOPPED)
    programs.example("jobs", "work(domain, lambda job: os._exit(0))").wait()
    expect_equal(len(list(library.list("/queue/claimed"))), 1)
    # The next scheduler waits until the paused one's file has gone.
    programs.example("jobs", add_jobs.format(4, signal.SIGKILL)).wait()
    deposed.send_signal(signal.SIGCONT)
    expect_equal((deposed.communicate(timeout=HANG_SECONDS)[0], library.read("/queue/cursor")), ("fenced\n", b"4"))
    programs.example("jobs", "work(domain, bytes.upper)", "./bob")
    eventually("all jobs are done", lambda: not list(library.list("/queue/ready")))
    results = {name: file.data for name, file in library.read_files("/queue/done").items()}
    expect_equal(results, {str(number): b"JOB %d" % number for number in range(4)})
    expect_equal([item for directory in directories for item in library.list_trash(directory)], [])


def registry_example(domain: ReplicatedDomain, programs: Programs) -> None:
    """An entry ends with its program. A living program's entry survives an outage that is longer than its lease."""
    library = programs.library()
    library.make_directory("/services")
    members = programs.enter_context(contextlib.closing(registry.members(library)))

    def wait_for(expected: dict[str, str]) -> None:
        while next(members) != expected:
            pass

    program = programs.example("registry", "register(domain, 'a', 'host:1')")
    wait_for({"a": "host:1"})
    library.remove("/services/a")
    eventually("the program registers again", lambda: library.exists("/services/a"))
    with library.lock("/services/b", content=b"host:2") as entry:
        program.kill()
        for member in domain.MEMBERS[:2]:
            domain.kill(member)
        expect(entry.wait_for_loss(HANG_SECONDS), "the holder promises time without a quorum")
        expect(not entry.wait_for_end(3), "the holder has given up")
        domain.repair()
        eventually("the holder resumes", lambda: entry.is_held)
        with library.transaction("/services") as transaction:
            transaction.require_lock(entry)
            transaction.make_directory("fenced")
        wait_for({"b": "host:2"})
    wait_for({})


def transactions_at_a_site(domain: ReplicatedDomain, programs: Programs) -> None:
    """The package finds a site by the base directory, also through a symbolic link."""
    site_endpoint(domain, programs)
    domain.btrpc("mkdir", "/site/data")
    domain.btrpc("ln", "-s", "site/data", "/linked")
    library = programs.library()
    with library.lock("/site/data/held", content=b"address") as lock, library.transaction("/site/data") as transaction:
        transaction.require_lock(lock)
        transaction.write("copy", transaction.read("held"))
    expect_equal(programs.library().read_files("/linked")["copy"].data, b"address")


def errors_in_json(domain: ReplicatedDomain, programs: Programs) -> None:
    def failure(*words: str, output: str = "/dev/null") -> tuple[str | None, bool]:
        with open(output, "wb") as file:
            end = subprocess.run(["btrpc", "--json", *words], stdout=file, stderr=subprocess.PIPE, check=False)
        return json.loads(end.stderr).get("path"), json.loads(end.stderr)["mayBeDone"]

    make = ["rpc", "blocktree.v1.FilesystemService/MakeDirectory", '{"path": "/made"}']
    expect_equal(failure(*make, output="/dev/full"), (None, True))
    expect_equal(failure(*make), (None, False))
    expect_equal(failure("mv", "/no", "/x"), ("/no", False))
    service = ["--scope", "/", "--service", "dying"]
    programs.enter_context(running("btrpc", "message", "serve", *service, "--", "sh", "-c", "kill -9 $PPID"))
    expect_equal(failure("message", "call", *service, "text")[1], True)


CHECKS = (
    *(errors_in_json, guide_has_examples, leader_example, config_example, jobs_example, registry_example),
    *(bank_example, transactions_at_a_site, lock_warning, lock_promises, replaced_lock_file, own_release),
    *(waiting_calls, silent_node, contended_lock, drained_lock),
)


def main() -> None:
    if sys.argv[2] == "long":
        command = [sys.executable, *sys.argv[:2], "isolated", *sys.argv[3:]]
        os.execvp("unshare", ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", *command])
    folder = Path(sys.argv[1]).resolve()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with (
        tempfile.TemporaryDirectory() as scratch,
        contextlib.closing(ReplicatedDomain(folder, Path(scratch, "domain"))) as domain,
    ):
        os.chdir(scratch)
        os.environ.update(PATH=f"{folder}:{os.environ['PATH']}", PYTHONPATH=str(EXAMPLES), BLOCKTREE_PROFILE="./me")
        domain.create()
        domain.copy_profile(Path("me"))
        for check in CHECKS:
            if re.search("".join(sys.argv[3:]), check.__name__):
                with Programs() as programs:
                    check(domain, programs)
                print("ok", check.__name__, flush=True)


if __name__ == "__main__":
    main()
