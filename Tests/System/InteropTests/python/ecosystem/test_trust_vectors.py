# SPDX-License-Identifier: Apache-2.0
"""The package's rule gives the verdicts of the vectors that all clients share."""

import base64
import contextlib
import json
import pathlib
import random
import ssl

import pytest
from blocktree._certificates import Root
from blocktree._news_log import NewsLog
from blocktree._node_trust import NodeTrust
from blocktree._paths import parent
from blocktree._privacy import Privacy, paths_in
from blocktree._statements import ProvenNode, Statement, Warrant
from blocktree._trust_file import TrustFile, read_lives
from blocktree.v1 import filesystem_pb2 as fs
from blocktree.v1 import message_pb2 as messages

VECTORS = json.loads((pathlib.Path(__file__).parents[3] / "Clients/trust-vectors.json").read_text())
BYTES = {name: base64.b64decode(text) for name, text in VECTORS["bytes"].items()}
ROOT = Root(ssl.DER_cert_to_PEM_cert(base64.b64decode(VECTORS["root"])).encode())


@pytest.mark.parametrize("case", VECTORS["cases"], ids=lambda case: case["name"])
def test_verdicts(case):
    trust = NodeTrust(ROOT)
    for proof in case["proofs"]:
        news = ([BYTES[name] for name in proof[kind]] for kind in ("statements", "warrants"))
        with contextlib.suppress(ValueError):
            trust.learn_proof(
                BYTES[proof["credential"]], proof["generation"], *news, proof["path"], BYTES[proof["key"]]
            )
    if "lives" in case:
        file = TrustFile(None, ROOT, trust.warrants.values())
        file.merge(trust, NewsLog(), 0)
        lives = [Warrant.verified(BYTES[name], ROOT) for name in case["lives"]]
        trust = TrustFile(json.loads(json.dumps(file.content)), ROOT, lives).trust
    privacy = Privacy.of(f"/{case['service']}/{case['method']}", case["paths"], parent(case["peer"]))
    assert trust.verdict(privacy, case["paths"], case["peer"], BYTES[case["key"]]) == case["verdict"]


@pytest.mark.parametrize("case", VECTORS["waits"], ids=lambda case: case["name"])
def test_waits(case):
    log = NewsLog()
    log.answers.update(case["answers"])
    if case["redirect"] is not None:
        log.redirects.note(parent(case["node"]), case["redirect"])
    assert log.wait(case["node"], set(case["known"]), set(case["failed"]), case["waited"], case["now"]) == case["wait"]


@pytest.mark.filterwarnings("ignore")
@pytest.mark.parametrize(
    ("name", "verify"),
    [
        ("signed again", lambda data, root: ProvenNode.verified(data, 1, bytes(32), root)),
        ("revoked", Statement.verified),
        ("listing reset", Statement.verified),
        ("2", Warrant.verified),
    ],
)
def test_changed_and_truncated_bytes_are_refused(name, verify):
    data, numbers = BYTES[name], random.Random(1)
    verify(data, ROOT)
    for index in numbers.sample(range(len(data)), min(len(data), 500)):
        for changed in (data[:index], data[:index] + bytes([data[index] ^ 0x41]) + data[index + 1 :]):
            with pytest.raises(ValueError):
                verify(changed, ROOT)


@pytest.mark.parametrize("field", ["statements", "warrants", "nodes", "answers", "/"])
def test_damaged_entries_are_skipped(field):
    for value in [None, 1, "é", [[]], ["é", 1, "AA=="], [{"path": 1}], [{"path": "/a", "time": "1"}]]:
        assert not any(TrustFile({field: value}, ROOT, []).content.values())
        assert not read_lives({field: value}, ROOT)


def test_the_paths_of_a_request_are_its_targets():
    operations = [{"rename": {"from": "/a", "to": "/b"}}, {"keep_files": {"open_files": ["/s/n@1"]}}]
    for request, paths in [
        (
            fs.DESCRIPTOR.services_by_name["FilesystemService"]
            .methods_by_name["Session"]
            .input_type._concrete_class(operations=operations),
            {"/a", "/b", "/s"},
        ),
        (fs.CopyRequest(source="/a", header={"path": "/b", "known": {"path": "/c"}}), {"/a", "/b", "/c"}),
        (fs.MakeSymbolicLinkRequest(path="/a", target="/b"), {"/a"}),
        (fs.AddCredentialRequest(credential=BYTES["site"]), {"/s/n"}),
        (messages.SendRequest(actor="/s/n@1", origin={"actor": "/n@1"}), {"/s"}),
    ]:
        assert set(paths_in(request)) == paths
