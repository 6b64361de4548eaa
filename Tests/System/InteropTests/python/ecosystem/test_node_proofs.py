# SPDX-License-Identifier: Apache-2.0
"""Nodes with real keys that answer every call get only the calls to which they have a right."""

import json
import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import blocktree
import grpc
import pytest
from blocktree import _cluster, _news_log, _node_connection
from blocktree._errors import make_error, to_trailers
from blocktree.v1 import discovery_pb2 as discovery
from blocktree.v1 import filesystem_pb2 as fs
from blocktree.v1.filesystem_pb2_grpc import FilesystemServiceStub
from mock_nodes import ROOT, Announcer, Principal
from test_protocol import OPERATIONS

HANG = 300


class Node(grpc.GenericRpcHandler):
    def __init__(self, path, services=(b"filesystem",), serial=1, address="127.0.0.1:0"):
        self.path, self.principal = path, Principal(path, ROOT)
        self.proof = discovery.GetNodeProofResponse(
            credential=self.principal.credential(services, serial), generation=1
        )
        self.private, self.parent, self.site, self.members = [], None, None, []
        self.announcer, self.is_watched = Announcer(), threading.Event()
        self.server = grpc.server(ThreadPoolExecutor(8), [self], [self.announcer])
        keys = grpc.ssl_server_credentials([(self.principal.key_pem, self.principal.pem)])
        self.address = f"127.0.0.1:{self.server.add_secure_port(address, keys)}"
        self.entry = {"path": path, "addresses": [self.address]}
        self.server.start()

    def service(self, details):
        name = details.method.rpartition("/")[2]

        def answer(requests, context):
            request = next(requests, b"")
            if name == "Find" and discovery.FindRequest.FromString(request).scope in ("/", "/site"):
                yield self.find(discovery.FindRequest.FromString(request).scope).SerializeToString()
            elif name in ("Check", "GetNodeProof"):
                yield self.proof.SerializeToString()
            else:
                self.private.append(name)
                if self.site:
                    code = grpc.StatusCode.FAILED_PRECONDITION
                    route = {"directory": "/site", "processes": f"{self.site.path}={self.site.address}"}
                    error = make_error("", code, "REDIRECTED", {**route, "lifetime_ms": "600000"})
                    context.set_trailing_metadata(to_trailers(error, code))
                    context.abort(code, "")
                yield b""
                if name == "Watch":
                    context.add_callback((ended := threading.Event()).set)
                    self.is_watched.set()
                    ended.wait(HANG)

        return grpc.stream_stream_rpc_method_handler(answer)

    def find(self, scope):
        if scope == "/" and self.parent:
            return discovery.FindResponse(redirect={"directory": "/", "processes": [self.parent.entry]})
        processes = [{**each.entry, "services": ["filesystem"]} for each in self.members or [self]]
        return discovery.FindResponse(found={"directory": self.path.rpartition("/")[0] or "/", "processes": processes})


@pytest.fixture
def start(request, monkeypatch):
    monkeypatch.setattr(_cluster, "FIRST_PATIENCE", 0)
    monkeypatch.setattr(_news_log, "WAIT_MS_MAX", HANG * 1000)

    def start(*arguments, **options):
        node = Node(*arguments, **options)
        request.addfinalizer(lambda: node.server.stop(None).wait())
        return node

    return start


@pytest.fixture
def connect(tmp_path):
    """Connects by one anonymous profile."""

    def connect(*nodes, **options):
        (tmp_path / "root.pem").write_bytes(ROOT.pem)
        (tmp_path / "profile.json").write_text(json.dumps({"processes": [node.entry for node in nodes]}))
        domain = blocktree.connect(tmp_path, **{"timeout": HANG, **options})
        domain._router.home.head_start = HANG
        return domain

    return connect


def refusal(operation):
    with pytest.raises((blocktree.Error, grpc.RpcError)) as caught:
        operation()
    error = caught.value if isinstance(caught.value, blocktree.Error) else blocktree.error_info(caught.value)
    assert not getattr(error, "may_be_done", False)
    return error.metadata.get("cause") or error.reason


def upload(domain):
    requests = iter([fs.WriteRequest(header={"path": "/file"})])
    return domain.stub(FilesystemServiceStub).Write(requests)


CALLS = {**{name: call for name, call in OPERATIONS.items() if name != "host"}, "stream": upload}


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("cause", ["keyless", "revoked", "CROSS_GENERATION"])
def test_a_refused_node_gets_no_private_call(start, connect, cause, call):
    node = start(
        "/site/n" if cause == "CROSS_GENERATION" else "/n", [b"sector" if cause == "keyless" else b"filesystem"]
    )
    if cause == "revoked":
        node.proof.news.statements.append(node.principal.revocation())
    with connect(node) as domain:
        # A storage-only node hosts no service, and no site hosts one for the root.
        is_message = call in ("send", "call_all")
        assert refusal(lambda: CALLS[call](domain)) in (cause, is_message and "NO_SUCH_SERVICE")
    assert not node.private


def test_messages_and_channels_pass_over_a_storage_only_node(start, connect):
    disk, full = start("/disk", [b"sector"]), start("/full")
    disk.members = full.members = [disk, full]
    with connect(disk) as domain:
        domain.send("/", "service")
        assert domain.channel("/", "echo").unary_unary("/t/Echo")(b"") == b""
        domain.stat("/file")
    assert (disk.private, full.private) == ([], ["Send", "CheckExposed", "Echo", "Stat"])


def test_a_copied_credential_is_useless(start, connect):
    thief = start("/n")
    thief.proof.credential = Principal("/n", ROOT).credential()
    with connect(thief) as domain:
        refusal(lambda: domain.stat("/file"))
    assert not thief.private


@pytest.mark.parametrize("services", [b"filesystem", b"sector"])
def test_a_site_leads_to_its_parent(start, connect, services):
    site, root = start("/site/n", [services]), start("/n")
    site.parent = root
    with connect(site) as domain:
        domain.stat("/file" if services == b"filesystem" else "/site/file")
        domain.rename("/site/a", "/b")
        upload(domain)
    assert (site.private, root.private) == ([], ["Stat", "Rename", "Write"])


def test_the_parent_serves_a_site_whose_gateway_is_off(start, connect):
    root, gateway = start("/n"), start("/site/door")
    root.site = gateway
    with connect(root) as domain:
        domain.stat("/site/file")
        gateway.server.stop(None).wait()
        root.site = None
        domain.stat("/site/file")
    assert gateway.private == ["Stat"]


def test_a_returning_client_hears_of_a_removal_before_its_first_call(start, connect):
    image, real = start("/old"), start("/new")
    real.proof.news.statements.append(image.principal.revocation())
    with connect(image, real) as domain:
        domain.stat("/file")
    real.server.stop(None).wait()
    with connect(image) as domain:
        assert refusal(lambda: domain.stat("/file")) == "revoked"
    assert (image.private, real.private) == ([], ["Stat"])


def test_a_stream_leaves_a_removed_node_without_a_further_call(start, connect, monkeypatch):
    image, real = start("/old"), start("/new")
    with connect(image, real) as domain:
        reports, ended = domain.watch("/file"), queue.Queue()
        next(reports)
        threading.Thread(target=lambda: ended.put(next(reports)), daemon=True).start()
        real.proof.news.statements.append(image.principal.revocation())
        monkeypatch.setattr(_news_log, "CHECK_INTERVAL_MS", 1)
        ended.get(timeout=HANG)
    assert (image.private, real.private) == (["Watch"], ["Watch"])


def test_a_profile_in_use_needs_no_proof(start, connect):
    node = start("/n")
    for _ in range(2):
        node.announcer.calls.clear()
        with connect(node) as domain:
            domain.stat("/file")
    assert "GetNodeProof" not in node.announcer.calls


def test_a_new_key_or_credential_lifts_a_refusal(start, connect, monkeypatch):
    monkeypatch.setattr(_node_connection, "PROOF_INTERVAL", 0)
    node = start("/n", [b"sector"])
    with connect(node) as domain:
        assert refusal(lambda: domain.stat("/file")) == "keyless"
        node.proof.credential = node.principal.credential(serial=2)
        try:
            domain.stat("/file")
        except blocktree.Error as error:
            # The check of members may have fetched the old proof, which this call has then used up.
            assert error.metadata["cause"] == "keyless"
            domain.stat("/file")
    node.server.stop(None).wait()
    successor = start("/n", serial=3, address=node.address)
    with connect(successor) as domain:
        domain.stat("/file")
    assert node.private == successor.private == ["Stat"]


@pytest.mark.parametrize("is_named", [False, True])
def test_a_named_address_asks_no_others_and_leaves_no_warrant(start, connect, tmp_path, monkeypatch, is_named):
    monkeypatch.setattr("blocktree._news_checks.FINAL_WAIT", HANG)
    restored, other = start("/n"), start("/other")
    restored.proof.news.warrants.append(restored.principal.warrant(2))
    restored.proof.news.statements.append(other.principal.revocation())
    with connect(restored, other, address=restored.address if is_named else None) as domain:
        domain.stat("/file")
    assert bool(other.announcer.calls) == (tmp_path / "lives.json").exists() == (not is_named)
    (tmp_path / "lives.json").unlink(missing_ok=True)
    with connect(other) as domain:
        domain.stat("/file")
    assert other.private == ["Stat"]


def test_a_running_client_gives_up_a_deleted_warrant(start, connect, tmp_path, monkeypatch):
    monkeypatch.setattr(_node_connection, "PROOF_INTERVAL", 0)
    restored, other = start("/n"), start("/other")
    restored.proof.news.warrants.append(restored.principal.warrant(2))
    restored.members = [restored, other]
    lives = tmp_path / "lives.json"
    with connect(restored, other, timeout=2) as domain:
        domain.stat("/file")
        other.private.clear()
        restored.server.stop(None).wait()
        lives.write_text("{")
        assert refusal(lambda: domain.stat("/file")) == "outdated"
        lives.unlink()
        domain.stat("/file")
    assert other.private == ["Stat"]
    assert not lives.exists()


def test_a_read_only_profile_works(start, connect, tmp_path, monkeypatch):
    monkeypatch.setattr("os.access", lambda *_: False)
    with connect(start("/n")) as domain:
        domain.stat("/file")
    assert sorted(file.name for file in tmp_path.iterdir()) == ["profile.json", "root.pem"]
