# SPDX-License-Identifier: Apache-2.0
"""A channel to an exposed server behaves like one of gRPC, and repeats a call only with a proof."""

import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import blocktree
import grpc
import pytest
from blocktree._cluster import FIND
from blocktree._connection import Connection
from blocktree._errors import NOT_CONNECTED, make_error, to_trailers
from blocktree._exposed import CHECK, MARK_FIELD
from blocktree._process import PING_TIMEOUT_MS_MAX
from blocktree._profile import PING_TIMEOUT_OPTION
from blocktree._replay import BYTE_COUNT_MAX
from blocktree.v1.discovery_pb2 import FindResponse
from mock_nodes import Announcer, PlainProfile
from test_forks import in_child

HANG = 300
CODES = grpc.StatusCode


class Process(grpc.GenericRpcHandler):
    """Answers the calls of /t/Echo by a script, and then with their requests."""

    def __init__(self):
        self.script, self.calls, self.is_exposed, self.mark = [], [], True, ((MARK_FIELD, "1"),)
        self.found, self.listed = {}, threading.Semaphore(0)
        self.server = grpc.server(ThreadPoolExecutor(8), [self], [Announcer()])
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def service(self, details):
        handler = {CHECK.name: self.check, FIND.name: self.find, "/t/Echo": self.echo}.get(details.method)
        return handler and grpc.stream_stream_rpc_method_handler(handler)

    def find(self, *_):
        if found := self.found:
            self.listed.release()
        yield FindResponse(found=found).SerializeToString()

    def check(self, _, context):
        yield b"" if self.is_exposed else self.fail(context)

    def echo(self, requests, context):
        self.calls.append(dict(context.invocation_metadata()))
        if self.script:
            self.script.pop(0)(requests, context)
        context.send_initial_metadata(self.mark)
        yield from requests

    def fail(self, context, reason="NOT_EXPOSED", code=CODES.UNAVAILABLE):
        context.set_trailing_metadata(self.mark + to_trailers(make_error("", code, reason), code))
        context.abort(code, NOT_CONNECTED)

    def fail_after(self, count, *error):
        self.script.append(
            lambda requests, context: ([next(requests) for _ in range(count)], self.fail(context, *error))
        )


class Profile(PlainProfile):
    def __init__(self, processes):
        super().__init__({f"/p{number}": [each.address] for number, each in enumerate(processes)})


@pytest.fixture
def process():
    yield (process := Process())
    process.server.stop(None).wait()


@pytest.fixture
def spare():
    yield (process := Process())
    process.server.stop(None).wait()


@pytest.fixture
def scripted(process, spare):
    with blocktree.connect(Profile([process, spare]), process="/p0", timeout=HANG) as domain:
        yield domain


@pytest.fixture
def channel(scripted):
    return scripted.channel("/a b/100%/é", "echo")


def test_interceptors_and_readiness(channel, process):
    class Tag(grpc.UnaryUnaryClientInterceptor, grpc.StreamStreamClientInterceptor):
        def intercept_unary_unary(self, proceed, details, request):
            return proceed(details._replace(metadata=[("tag-bin", b"\0")]), request)

        intercept_stream_stream = intercept_unary_unary

    grpc.channel_ready_future(channel).result(HANG)
    tagged = grpc.intercept_channel(channel, Tag())
    echo = tagged.unary_unary("/t/Echo", str.encode, bytes.decode)
    answer, call = echo.with_call("a", compression=grpc.Compression.Gzip)
    assert (answer, call.code(), call.time_remaining(), echo.future("b").result()) == ("a", CODES.OK, None, "b")
    assert list(tagged.stream_stream("/t/Echo")(iter([b"", b"c"]))) == [b"", b"c"]
    process.fail_after(0, "", CODES.ABORTED)
    with pytest.raises(grpc.RpcError, match="ABORTED"):
        echo("d")
    assert {(each["tag-bin"], each["blocktree-scope"]) for each in process.calls} == {(b"\0", "/a%20b/100%25/%C3%A9")}


def test_forgotten_futures_are_repeated_and_their_callbacks_can_call(channel, process):
    echo, answers = channel.unary_unary("/t/Echo"), queue.Queue()
    for reason in ["NOT_EXPOSED", "REDIRECTED", "LIMIT_REACHED"]:
        process.fail_after(1, reason)
    for number in range(250):
        echo.future(b"%d" % number).add_done_callback(lambda call: answers.put(int(echo(call.result()))))
    assert sorted(answers.get(timeout=HANG) for _ in range(250)) == list(range(250))
    assert len(process.calls) == 503


def test_a_request_that_a_refused_attempt_waits_for_goes_to_the_next(channel, process):
    requests = queue.Queue()
    process.fail_after(1)
    requests.put(b"a")
    chat = channel.stream_stream("/t/Echo")(iter(requests.get, None), HANG)
    assert process.mark[0] in chat.initial_metadata()
    assert next(chat) == b"a"
    requests.put(b"b")
    requests.put(None)
    assert list(chat) == [b"b"]


def test_a_stream_beyond_the_buffer_is_not_repeated(channel, process):
    process.fail_after(3)
    call = channel.stream_unary("/t/Echo").future([bytes(BYTE_COUNT_MAX // 2)] * 3)
    assert (blocktree.error_info(call).reason, len(process.calls)) == ("NOT_EXPOSED", 1)


def test_only_a_local_failure_to_connect_is_a_proof(channel, process, spare, monkeypatch):
    echo = channel.unary_unary("/t/Echo")
    echo(b"")
    process.fail_after(1, "")
    assert (echo.future(b"").details(), len(process.calls)) == (NOT_CONNECTED, 2)
    echo(b"")
    # The process stops between the channel's check of the connection and the call.
    process.server.stop(HANG).wait()
    monkeypatch.setattr(Connection, "is_ready", True)
    assert (echo.future(b"").code(), len(spare.calls)) == (CODES.OK, 1)


def test_only_new_calls_leave_a_late_process(scripted, channel, process, spare, monkeypatch):
    monkeypatch.setattr("blocktree._service_finder.MEMBER_INTERVAL", 0.01)
    requests, left, thawed = queue.Queue(), threading.Event(), threading.Event()

    def check_late(*_):
        thawed.wait(HANG)
        yield b""

    chat = channel.stream_stream("/t/Echo")(iter(requests.get, None))
    chat.initial_metadata()
    assert scripted.profile.options[0][PING_TIMEOUT_OPTION] == PING_TIMEOUT_MS_MAX
    channel.subscribe(lambda state: state is grpc.ChannelConnectivity.READY or left.set())
    process.check = check_late
    monkeypatch.setattr("blocktree._service_finder.CHECK_TIMEOUT", 0.5)
    assert left.wait(HANG)
    assert (channel.unary_unary("/t/Echo")(b"a"), len(spare.calls)) == (b"a", 1)
    thawed.set()
    requests.put(b"b")
    requests.put(None)
    assert list(chat) == [b"b"]


def test_a_later_member_takes_over(process, spare, monkeypatch):
    monkeypatch.setattr("blocktree._service_finder.MEMBER_INTERVAL", 0.01)
    with blocktree.connect(Profile([process]), process="/p0", timeout=HANG) as domain:
        echo = domain.channel("/", "echo").unary_unary("/t/Echo")
        echo(b"")
        process.found = {"directory": "/", "processes": [{"path": "/p1", "addresses": [spare.address]}]}
        # The second request shows that the first answer has arrived.
        assert all(process.listed.acquire(timeout=HANG) for _ in range(2))
        process.server.stop(HANG).wait()
        assert (echo(b"a"), len(spare.calls)) == (b"a", 1)


def test_waiting_calls_end(scripted, process, spare):
    process.is_exposed = spare.is_exposed = False
    scripted.timeout = 0.01
    echo = scripted.channel("/", "echo").unary_unary("/t/Echo")
    cancelled, served = (echo.future(b"a", wait_for_ready=True) for _ in range(2))
    assert echo.future(b"").code() is CODES.UNAVAILABLE
    assert echo.future(b"", 0.05, wait_for_ready=True).code() is CODES.DEADLINE_EXCEEDED
    with pytest.raises(grpc.FutureTimeoutError):
        cancelled.result(0)
    assert cancelled.cancel()
    with pytest.raises(grpc.FutureCancelledError):
        cancelled.result()
    spare.is_exposed = True
    assert (served.result(HANG), len(spare.calls)) == (b"a", 1)


@pytest.mark.parametrize("ending", ["free", "channel", "domain"])
def test_freeing_and_closing_cancel(scripted, channel, process, ending):
    requests, ended = queue.Queue(), threading.Event()
    process.script.append(lambda _, context: context.add_callback(ended.set))
    chat = channel.stream_stream("/t/Echo")(iter(requests.get, None))
    chat.initial_metadata()
    if ending == "free":
        del chat
    else:
        (channel if ending == "channel" else scripted).close()
        assert chat.code() is channel.unary_unary("/t/Echo").future(b"").code() is CODES.CANCELLED
    assert ended.wait(HANG)
    requests.put(None)


def test_malformed_data_fails_its_call(channel, process):
    def send_bad_details(_, context):
        context.set_trailing_metadata([("grpc-status-details-bin", b"\xff")])
        context.abort(CODES.ABORTED, "")

    process.script.append(send_bad_details)
    assert channel.unary_unary("/t/Echo").future(b"").code() is CODES.ABORTED
    assert channel.unary_unary("/t/Echo").future(b"", metadata=[("A B", "")]).code() is CODES.INTERNAL
    assert channel.unary_unary("/t/Echo", None, int).future(b"x").code() is CODES.INTERNAL
    assert channel.stream_unary("/t/Echo").future(bytes(size) for size in [1, -1]).code() is CODES.UNKNOWN
    with pytest.raises(grpc.RpcError, match="INTERNAL"):
        next(channel.unary_stream("/t/Echo", None, int)(b"x"))


@pytest.mark.parametrize("code", [CODES.UNIMPLEMENTED, CODES.UNAVAILABLE])
def test_a_stub_of_the_domain_repeats_no_foreign_call(scripted, process, spare, code):
    process.fail_after(1, "", code)
    echo = scripted.stub(lambda channel: channel.unary_unary("/t/Echo"))
    with pytest.raises(blocktree.Error) as caught:
        echo(b"", metadata=[("blocktree-scope", "/"), ("blocktree-service", "echo")])
    assert (caught.value.code, caught.value.may_be_done, len(process.calls + spare.calls)) == (code, True, 1)


def test_the_child_of_a_fork_can_use_a_channel(domain):
    def call():
        assert blocktree.error_info(channel.unary_unary("/t/Echo").future(b"")).reason == "INVALID_REQUEST"

    with domain.channel("/", "not a name") as channel:
        call()
        in_child(call)
        call()
