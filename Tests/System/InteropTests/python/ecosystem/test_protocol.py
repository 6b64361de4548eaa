# SPDX-License-Identifier: Apache-2.0
"""The package refuses nodes whose protocol number is missing or too low, before they change anything."""

import asyncio
import socket
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any

import blocktree
import grpc
import pytest
from blocktree._cluster import FIND
from blocktree._errors import make_error, to_trailers
from blocktree._process import first_dialled
from blocktree._protocol import PROTOCOL
from blocktree.v1 import filesystem_pb2 as fs
from blocktree.v1 import filesystem_pb2_grpc as stubs
from blocktree.v1.discovery_pb2 import FindResponse
from mock_nodes import Announcer
from test_channels import HANG, Profile

SENTENCE: str = "/p0 runs an older release of Blocktree; upgrade it"
HARMLESS: set[str] = {
    "Check",
    "CheckExposed",
    "Find",
    "GetNodeProof",
    "List",
    "OpenFile",
    "OpenSession",
    "Read",
    "Stat",
    "Watch",
}


class Node(stubs.FilesystemServiceServicer):
    def __init__(self, number: int | str | None, address: str = "127.0.0.1:0") -> None:
        self.announcer: Announcer = Announcer(number)
        self.calls: list[str] = self.announcer.calls
        #: How many more calls fail because there is no leader.
        self.election: float = 0
        self.members: list[dict[str, Any]] = []
        self.server: grpc.Server = grpc.server(ThreadPoolExecutor(4), interceptors=[self.announcer])
        stubs.add_FilesystemServiceServicer_to_server(self, self.server)
        find = grpc.unary_unary_rpc_method_handler(self.find, None, FindResponse.SerializeToString)
        self.server.add_generic_rpc_handlers(
            [grpc.method_handlers_generic_handler(FIND.name.split("/")[1], {"Find": find})]
        )
        self.address: str = f"127.0.0.1:{self.server.add_insecure_port(address)}"
        self.server.start()

    def find(self, *_: object) -> FindResponse:
        return FindResponse(found={"directory": "/", "processes": self.members} if self.members else {})

    def lead(self, context: Any) -> None:
        if self.election:
            self.election -= 1
            code: grpc.StatusCode = grpc.StatusCode.UNAVAILABLE
            context.set_trailing_metadata(to_trailers(make_error("", code, "NOT_LEADER"), code))
            context.abort(code, "There is no leader.")

    def OpenSession(self, request: Any, context: Any) -> Any:
        self.lead(context)
        return fs.FilesystemServiceOpenSessionResponse(session=bytes(16))

    def Stat(self, request: Any, context: Any) -> Any:
        self.lead(context)
        return fs.StatResponse()

    def Read(self, request: Any, context: Any) -> Iterator[Any]:
        yield fs.ReadResponse(info=fs.FileInfo(size=4, type="FILE_TYPE_FILE"), data=b"text")

    def Remove(self, request: Any, context: Any) -> Any:
        return fs.RemoveResponse()


@pytest.fixture
def start(request: pytest.FixtureRequest) -> Callable[..., Node]:
    def start(*arguments: Any) -> Node:
        node = Node(*arguments)
        request.addfinalizer(lambda: node.server.stop(None).wait())
        return node

    return start


def connect(*nodes: Any, timeout: float = HANG) -> blocktree.Domain:
    domain: blocktree.Domain = blocktree.connect(Profile(nodes), process="/p0", timeout=timeout)
    domain._router.home.head_start = HANG  # Keeps the order of the nodes on a busy machine.
    return domain


def stop(node: Node, domain: blocktree.Domain) -> None:
    """Waits until the client has noticed. Otherwise its next attempt would count as one that may have been done."""
    node.server.stop(None).wait()
    while any(each.is_connected for each in domain._router.processes if each.address == node.address):
        time.sleep(0.01)


def assert_refused(operation: Callable[[], object]) -> None:
    begin: float = time.monotonic()
    with pytest.raises(blocktree.Unavailable, match=SENTENCE) as caught:
        operation()
    error: blocktree.Error = caught.value
    assert (error.code, error.reason, error.metadata) == (
        grpc.StatusCode.UNAVAILABLE,
        "NOT_SERVING",
        {"cause": "RELEASE"},
    )
    assert not error.may_be_done and time.monotonic() < begin + HANG / 2


async def lock_async(domain: blocktree.Domain) -> None:
    async with domain.lock_async("/file"):
        pass


OPERATIONS: dict[str, Callable[[blocktree.Domain], object]] = {
    "stat": lambda domain: domain.stat("/file"),
    "exists": lambda domain: domain.exists("/file"),
    "read": lambda domain: domain.read("/file"),
    "open": lambda domain: domain.open("/file"),
    "write": lambda domain: domain.write("/file", b""),
    "upload": lambda domain: domain.write("/file", iter([b""])),
    "append": lambda domain: domain.append("/file", b"a"),
    "remove": lambda domain: domain.remove("/file"),
    "lock": lambda domain: domain.lock("/file"),
    "lock_async": lambda domain: asyncio.run(lock_async(domain)),
    "watch": lambda domain: next(iter(domain.watch("/"))),
    "send": lambda domain: domain.send("/", "service", b""),
    "call_all": lambda domain: domain.call_all("/", "service", b""),
    "host": lambda domain: domain.host("/", {"service": lambda _: None}),
    "exposed": lambda domain: domain.stub(lambda channel: channel.unary_unary("/t/Echo"))(
        b"", metadata=[("blocktree-scope", "/"), ("blocktree-service", "echo")]
    ),
}


@pytest.mark.parametrize("has_session", [False, True])
@pytest.mark.parametrize("operation", OPERATIONS)
def test_an_outdated_node_gets_no_change(start: Callable[..., Node], operation: str, has_session: bool) -> None:
    current, old = start(PROTOCOL), start(None)
    with connect(old, current) as domain:
        if has_session:
            domain.remove("/file")
        stop(current, domain)
        assert_refused(lambda: OPERATIONS[operation](domain))
    assert set(old.calls) <= HARMLESS


def test_streams_and_channels_refuse_an_outdated_node(start: Callable[..., Node]) -> None:
    old: Node = start(None)
    with connect(old) as domain:
        with pytest.raises(grpc.RpcError, match=SENTENCE) as caught:
            domain.stub(stubs.FilesystemServiceStub).Write(iter([fs.WriteRequest()]))
        call: Any = domain.channel("/", "echo").unary_unary("/t/Echo").future(b"")
        for error in (caught.value, call):
            assert error.code() is grpc.StatusCode.UNAVAILABLE and error.details().endswith(SENTENCE + ".")
            assert blocktree.error_info(error).metadata == {"cause": "RELEASE"}
    assert set(old.calls) <= HARMLESS


@pytest.mark.parametrize("number", [PROTOCOL - 1, "", "two"])
def test_a_lower_or_malformed_number_is_refused(start: Callable[..., Node], number: int | str) -> None:
    with connect(start(number)) as domain:
        assert_refused(lambda: domain.stat("/"))


@pytest.mark.parametrize("number", [PROTOCOL, PROTOCOL + 8])
@pytest.mark.parametrize("first", ["stat", "read", "remove"])
def test_a_needed_answer_replaces_the_health_check(start: Callable[..., Node], number: int, first: str) -> None:
    node: Node = start(number)
    with connect(node) as domain:
        connection: Any = first_dialled(domain._router.home.processes, HANG).connection
        connection.begin(FIND, domain._router.home._member_query, wait_for_ready=True).result()
        connection._is_checked, checks = False, node.calls.count("Check")
        OPERATIONS[first](domain)
        domain.remove("/file")
    assert node.calls.count("Check") == checks


def test_a_connection_is_checked_once(start: Callable[..., Node]) -> None:
    node: Node = start(PROTOCOL)
    with connect(node) as domain:
        counts: list[int] = []
        for _ in range(3):
            with pytest.raises(grpc.RpcError, match="UNIMPLEMENTED"):
                domain.stub(lambda channel: channel.stream_unary("/t/Unknown"))(iter([b""]))
            counts.append(node.calls.count("Check"))
    assert len(set(counts)) == 1 and node.calls.count("Unknown") == 3


def test_the_client_waits_for_an_election_beside_outdated_nodes(start: Callable[..., Node]) -> None:
    nodes: list[Node] = [start(None), start(PROTOCOL), start(None)]
    nodes[1].election = 3
    with connect(*nodes) as domain:
        domain.remove("/file")
        assert domain.read("/file") == b"text"
    assert ["Remove" in node.calls for node in nodes] == [False, True, False]


def test_a_timeout_names_the_outdated_node(start: Callable[..., Node]) -> None:
    old, current = start(None), start(PROTOCOL)
    current.election = float("inf")
    with connect(old, current) as domain, pytest.raises(blocktree.Error, match=f"no leader; {SENTENCE}"):
        domain.stat("/")


def test_an_outdated_node_leads_to_the_other_members(start: Callable[..., Node]) -> None:
    old, current = start(None), start(PROTOCOL)
    old.members = [{"path": "/p1", "addresses": [current.address]}]
    with connect(old) as domain:
        domain.remove("/file")
    assert "Remove" in current.calls and "Remove" not in old.calls


def test_each_new_connection_is_checked(start: Callable[..., Node]) -> None:
    node: Node = start(None)
    with connect(node) as domain:
        assert_refused(lambda: domain.remove("/file"))
        stop(node, domain)
        node = start(PROTOCOL, node.address)
        domain.remove("/file")
        stop(node, domain)
        node = start(None, node.address)
        assert_refused(lambda: domain.remove("/file"))
    assert "Remove" not in node.calls


def test_a_failed_dial_proves_nothing() -> None:
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        node = SimpleNamespace(address=f"127.0.0.1:{port.getsockname()[1]}")
        with connect(node, timeout=0.2) as domain, pytest.raises(blocktree.Unavailable, match="no node of / answers"):
            domain.stat("/")
