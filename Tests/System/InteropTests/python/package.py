# SPDX-License-Identifier: Apache-2.0
"""The package `blocktree` at one process."""

import concurrent.futures
import io
import pathlib
import random
import shutil
import subprocess
import sys
import tempfile
import threading

import blocktree
import grpc
from blocktree._cluster import Cluster, Patience
from blocktree._connection import Connection
from blocktree._errors import make_error
from blocktree._router import Router
from blocktree._stubs import FollowingChannel
from blocktree._watch import watch
from blocktree.v1 import filesystem_pb2 as fs
from blocktree.v1 import types_pb2 as types
from blocktree.v1.filesystem_pb2_grpc import (
    FilesystemServiceServicer,
    FilesystemServiceStub,
    add_FilesystemServiceServicer_to_server,
)
from ecosystem.mock_nodes import Announcer, PlainProfile
from google.rpc import error_details_pb2, status_pb2

from checks import check, main, same


def connect(scene, profile="node/profile", **arguments):
    return blocktree.connect(scene.directory / profile, **arguments)


def fails(kind, reason, action, *arguments, **options):
    """Expects an error of just this type and reason."""
    try:
        action(*arguments, **options)
    except blocktree.Error as error:
        same((type(error), error.reason), (kind, reason))
        return error
    raise AssertionError(f"expected {reason}, but nothing was raised")


@check
def writes_and_reads_what_streams_deliver(scene):
    data = random.Random(1).randbytes((5 << 20) + 1)
    with connect(scene) as domain, tempfile.TemporaryFile() as file:
        domain.make_directory("/streams")
        file.write(b"not this" + data)
        file.seek(8)
        sources = {
            "bytes": data,
            "file": file,
            "list": [data[:1], b"", data[1:3_000_000], data[3_000_000:]],
            "generator": (data[start : start + 50_000] for start in range(0, len(data), 50_000)),
        }
        for name, source in sources.items():
            same(domain.write(f"/streams/{name}", source).size, len(data))
            assert domain.read(f"/streams/{name}") == data, name
        same(domain.append("/streams/bytes", data).size, 2 * len(data))
        assert domain.read("/streams/bytes") == data + data
        domain.write("/streams/bytes", b"")
        same(domain.read("/streams/bytes"), b"")


@check
def reads_any_part_of_a_file(scene):
    data = b"".join(b"line %d\n" % number for number in range(100_000))
    with connect(scene) as domain:
        domain.write("/lines", data)
        with domain.open("/lines") as file, io.BytesIO(data) as expected:
            same(file.info.size, len(data))
            choices = random.Random(2)
            for _ in range(30):
                offset, count = choices.randrange(len(data) + 10), choices.choice([0, 1, 10, 300_000])
                for each in [file, expected]:
                    each.seek(offset)
                assert file.read(count) == expected.read(count), (offset, count)
            same(file.seek(-3, io.SEEK_END), len(data) - 3)
            same(file.read(), data[-3:])
            file.seek(0)
            same(sum(1 for _ in file), 100_000)
        file = domain.open("/lines")
        domain.write("/lines", b"other")
        file.seek(len(data) - 1)
        same(file.read(), data[-1:])


@check
def stores_nothing_of_a_source_that_fails(scene):
    def source():
        yield bytes(500_000)
        raise KeyError("mine")

    with connect(scene) as domain:
        for value, kind in [(source(), KeyError), ("text", TypeError), (["text"], TypeError)]:
            try:
                domain.write("/half", value)
            except kind:
                pass
            else:
                raise AssertionError(f"expected {kind}")
        fails(blocktree.NotFound, "NOT_FOUND", domain.stat, "/half")


@check
def raises_typed_errors(scene):
    with connect(scene) as domain, connect(scene, "alice") as alice:
        domain.make_directory("/errors/full", parents=True)
        domain.write("/errors/a", b"", mode=0o600)
        domain.write("/errors/b", b"")
        error = fails(blocktree.NotFound, "NOT_FOUND", domain.read, "/errors/none")
        assert "/errors/none" in str(error) and error.code is grpc.StatusCode.NOT_FOUND, error
        fails(blocktree.AlreadyExists, "ALREADY_EXISTS", domain.write, "/errors/a", b"", create=True)
        fails(blocktree.AlreadyExists, "ALREADY_EXISTS", domain.rename, "/errors/a", "/errors/b", replace=False)
        fails(blocktree.PermissionDenied, "PERMISSION_DENIED", alice.read, "/errors/a")
        fails(blocktree.NotEmpty, "NOT_EMPTY", domain.remove, "/errors")
        same(fails(blocktree.Error, "INVALID_PATH", domain.stat, "relative").metadata["rule"], "notAbsolute")
        domain.rename("/errors/a", "/errors/b")
        domain.remove("/errors/b")
        same([entry.name for entry in domain.list("/errors")], ["full"])
        same(next(domain.list("/errors", with_info=True)).info.type, types.FILE_TYPE_DIRECTORY)


@check
def hosts_a_service_that_others_call(scene):
    def echo(message):
        if not message.data:
            raise blocktree.Refusal("say something")
        told.append((message.sender, message.type_name, message.is_call))
        return message.data

    told, is_hosted = [], threading.Event()
    with connect(scene, "alice") as alice:
        domain = connect(scene)
        arguments = {"is_hosted": lambda _: is_hosted.set()}
        program = threading.Thread(target=domain.host, args=["/", {"echo": echo}], kwargs=arguments)
        program.start()
        is_hosted.wait()
        request = fs.StatRequest(path="/")
        same(fs.StatRequest.FromString(alice.call("/", "echo", request)), request)
        same(told, [("/alice", "blocktree.v1.StatRequest", True)])
        assert "say something" in str(fails(blocktree.Error, "MESSAGE_REFUSED", alice.call, "/", "echo"))
        alice.send("/", "echo", b"quiet")
        fails(blocktree.PermissionDenied, "PERMISSION_DENIED", alice.host, "/", {"echo": echo})
        domain.close()
        program.join()
        same(told[1:], [("/alice", "", False)])
        fails(blocktree.NotFound, "NO_SUCH_SERVICE", alice.call, "/", "nobody")


@check
def watches_a_directory(scene):
    def paths(reports):
        # Other checks may have removed files meanwhile, which is also reported after a break.
        kind = fs.WATCH_EVENT_KIND_CREATED
        reports = (report for report in reports if report.events)
        return next([event.path for event in report.events if event.kind == kind] for report in reports)

    with connect(scene) as domain:
        domain.make_directory("/watched")
        reports = domain.watch("/watched")
        first = next(reports)
        same(len(first.events), 0)
        domain.write("/watched/one", b"1")
        same(paths(reports), ["/watched/one"])
        reports.close()
        # Another watch continues at the position of the first one.
        same(paths(domain.watch("/watched", position=first.position)), ["/watched/one"])
        fails(blocktree.NotFound, "NOT_FOUND", lambda: next(domain.watch("/watched/none")))


def abort(context, code, reason):
    """Ends a call with an error, as a process does."""
    status = status_pb2.Status(code=code.value[0], message="The call failed.")
    status.details.add().Pack(error_details_pb2.ErrorInfo(domain="blocktree", reason=reason))
    context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
    context.abort(code, status.message)


class BusyProcess(FilesystemServiceServicer):
    """Ends each watch after one change, because it has too much to do."""

    def __init__(self):
        self.requests = []

    def Watch(self, request, context):
        self.requests.append(request)
        event = fs.WatchEvent(kind=fs.WATCH_EVENT_KIND_CREATED, path=f"{request.path}/file")
        yield fs.WatchResponse(events=[event], position=b"%d" % len(self.requests))
        abort(context, grpc.StatusCode.RESOURCE_EXHAUSTED, "BUSY")


@check
def continues_a_watch_that_a_busy_process_has_ended(_):
    process = BusyProcess()
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(4), interceptors=[Announcer()])
    add_FilesystemServiceServicer_to_server(process, server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:

        class LinkRouter:
            """Knows only this process, to which a symbolic link leads."""

            def call(self, path, send, patience):
                return send(Connection(channel, "/process"), "/target", None, patience.left)

        reports = watch(LinkRouter(), 30, "/link", fs.WatchRequest())
        found = [next(reports) for _ in range(3)]
        reports.close()
    server.stop(None)
    same([request.position for request in process.requests], [b"", b"1", b"2"])
    same([event.path for report in found for event in report.events], ["/link/file"] * 3)


class ScriptedProcess(FilesystemServiceServicer):
    """Answers calls from a list of responses and errors, and records the calls with their operation ids."""

    def __init__(self, answers):
        self.answers = list(answers)
        self.calls = []

    def OpenSession(self, request, context):
        return fs.FilesystemServiceOpenSessionResponse(session=bytes(16))

    def MakeDirectory(self, request, context):
        return self.answer("make", request.operation, context)

    def CancelOperation(self, request, context):
        return self.answer("cancel", request.cancelled, context)

    def answer(self, name, operation, context):
        self.calls.append((name, operation.sequence))
        answer = self.answers.pop(0)
        return abort(context, *answer) if isinstance(answer, tuple) else answer

    def make_directory(self, operation):
        """Calls this process through the package. Returns the error's reason and `may_be_done`, or None."""
        server = grpc.server(concurrent.futures.ThreadPoolExecutor(4), interceptors=[Announcer()])
        add_FilesystemServiceServicer_to_server(self, server)
        port = server.add_insecure_port("127.0.0.1:0")
        server.start()

        router = Router(PlainProfile({"/process": [f"127.0.0.1:{port}"]}), "/process")
        try:
            files = FilesystemServiceStub(FollowingChannel(router, 300))
            files.MakeDirectory(fs.MakeDirectoryRequest(path="/d", operation=operation))
            return None
        except blocktree.Error as error:
            return error.reason, error.may_be_done
        finally:
            router.close()
            server.stop(None)


@check
def cancels_an_operation_whose_retry_was_refused(_):
    codes = grpc.StatusCode
    lost, exists = (codes.UNAVAILABLE, "SHUTTING_DOWN"), (codes.ALREADY_EXISTS, "ALREADY_EXISTS")
    forgotten, late = (codes.FAILED_PRECONDITION, "SESSION_UNKNOWN"), (codes.DEADLINE_EXCEEDED, "")
    cancelled, applied = fs.CancelOperationResponse(), fs.CancelOperationResponse(was_applied=True)
    for answers, calls, outcome in [
        ([exists], "make", ("ALREADY_EXISTS", False)),
        ([lost, forgotten], "make make", ("SESSION_UNKNOWN", True)),
        ([lost, exists, cancelled], "make make cancel", ("ALREADY_EXISTS", False)),
        ([lost, exists, lost, cancelled], "make make cancel cancel", ("ALREADY_EXISTS", False)),
        ([lost, exists, applied, fs.MakeDirectoryResponse()], "make make cancel make", None),
        ([lost, exists, applied, forgotten], "make make cancel make", ("SESSION_UNKNOWN", True)),
        ([lost, exists, forgotten], "make make cancel", ("ALREADY_EXISTS", True)),
        ([lost, exists, late], "make make cancel", ("", True)),
    ]:
        process = ScriptedProcess(answers)
        same((process.make_directory(None), process.calls), (outcome, [(name, 1) for name in calls.split()]))
    # The caller may send its own id again.
    process = ScriptedProcess([lost, exists])
    same(process.make_directory(types.OperationId(session=bytes(16), sequence=7)), ("ALREADY_EXISTS", True))
    same(process.calls, [("make", 7)] * 2)


@check
def drops_all_sessions_when_one_is_lost(_):
    router = Router(PlainProfile({"/process": ["127.0.0.1:1"]}), "/process")
    cluster, numbers = router.cluster("/"), iter(range(9))
    cluster._open_session = lambda patience: bytes([next(numbers)])
    with cluster.session(None):
        with cluster.session(None), cluster.session(None):
            pass
        with cluster.session(None) as lost:
            lost.is_unknown = True
    with cluster.session(None) as session:
        same(session.id, bytes([3]))
    router.close()


@check
def waits_for_a_process_beside_a_storage_only_one(_):
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(1), interceptors=[Announcer()])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    stopping = make_error("stopping", grpc.StatusCode.UNAVAILABLE, "NOT_SERVING")
    unknown = make_error("not served", grpc.StatusCode.UNIMPLEMENTED)
    answers = [stopping, unknown, "answer"]

    def send(connection, left):
        if isinstance(answer := answers.pop(0), Exception):
            raise answer
        return answer

    cluster = Cluster(PlainProfile({}), "/")
    try:
        for path in ["/full", "/disk"]:
            cluster.learn(path, [f"127.0.0.1:{port}"])
        same(cluster.call(send, Patience(300), is_repeatable=True), "answer")
    finally:
        cluster.close()
        server.stop(None)


@check
def makes_stubs_that_number_operations(scene):
    with connect(scene) as domain:
        files = domain.stub(FilesystemServiceStub)
        request = fs.MakeDirectoryRequest(path="/stubs")
        same(files.MakeDirectory(request).info.type, types.FILE_TYPE_DIRECTORY)
        # The request is the caller's. Used again, it is another operation.
        assert not request.HasField("operation")
        fails(blocktree.AlreadyExists, "ALREADY_EXISTS", files.MakeDirectory, request)
        same(next(files.Read(fs.ReadRequest(path=scene.owner.process))).info.type, types.FILE_TYPE_CREDENTIAL)


@check
def tells_why_it_cannot_connect(scene):
    with tempfile.TemporaryDirectory() as folder:
        profile = pathlib.Path(folder, "profile")
        shutil.copytree(scene.directory / "node/profile", profile)
        for name in ["credential.pem", "key.pem"]:
            shutil.copy(scene.directory / "unknown" / name, profile / name)
        fails(blocktree.Error, "CREDENTIAL_REFUSED", connect(scene, profile).stat, "/")
        for name in ["credential.pem", "key.pem"]:
            shutil.copy(scene.directory / "expired" / name, profile / name)
        assert "expired on" in str(fails(blocktree.Error, "CREDENTIAL_EXPIRED", connect, scene, profile))
        (profile / "profile.json").write_text("{}")
        fails(blocktree.Error, "PROFILE", connect, scene, profile)
        (profile / "profile.json").write_text('{"processes": [], "processes": []}')
        assert '"processes" is given twice' in str(fails(blocktree.Error, "PROFILE", connect, scene, profile))


@check
def names_the_file_of_a_profile_that_is_damaged(scene):
    with tempfile.TemporaryDirectory() as folder:
        profile = pathlib.Path(folder, "profile")
        assert "root.pem" in str(fails(blocktree.Error, "PROFILE", connect, scene, profile))
        shutil.copytree(scene.directory / "node/profile", profile)
        another = (scene.directory / "alice/key.pem").read_bytes()
        for name in ["root.pem", "credential.pem", "key.pem"]:
            content = (profile / name).read_bytes()
            # gRPC would end this program if it got an empty key.
            for damaged in [b"", b"not in PEM", *([another] if name == "key.pem" else [])]:
                (profile / name).write_bytes(damaged)
                assert name in str(fails(blocktree.Error, "PROFILE", connect, scene, profile)), (name, damaged)
            (profile / name).write_bytes(content)
        with connect(scene, profile) as domain:
            domain.stat("/")
        (profile / "key.pem").unlink()
        assert "key.pem" in str(fails(blocktree.Error, "PROFILE", connect, scene, profile))


# Exits while a daemon thread holds the lock of a call, as gRPC's threads do when an event of the call arrives.
EXITING = """
import gc, sys, threading, time
import blocktree

def hold(lock, is_held):
    with lock:
        is_held.set()
        time.sleep(1)

def main():
    with blocktree.connect(sys.argv[1]) as domain:
        domain.write("/exiting", bytes(1 << 20))
        # Only a download of several messages has a call under way.
        with domain._download("/exiting") as file:
            cycle = [file.raw._call._call]
    cycle.append(cycle)
    is_held = threading.Event()
    threading.Thread(target=hold, args=[cycle[0]._state.condition, is_held], daemon=True).start()
    is_held.wait()

gc.set_threshold(0)
main()
"""


@check
def lets_a_program_exit_while_grpc_handles_an_event(scene):
    subprocess.run([sys.executable, "-c", EXITING, scene.directory / "node/profile"], check=True, timeout=120)


if __name__ == "__main__":
    main()
