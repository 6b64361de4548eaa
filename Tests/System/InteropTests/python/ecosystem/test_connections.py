# SPDX-License-Identifier: Apache-2.0
"""The package draws the right conclusions from broken connections."""

import blocktree
import grpc
import pytest
from blocktree._cluster import Cluster, Patience
from blocktree._connection import PROBE, Stream
from blocktree._errors import NOT_CONNECTED
from blocktree._process import Process
from blocktree._profile import PING_TIMEOUT_OPTION


class BrokenCall(grpc.RpcError):
    def __next__(self):
        raise self

    def code(self):
        return grpc.StatusCode.UNAVAILABLE

    def details(self):
        return str(self)

    def trailing_metadata(self):
        return ()


class UnconnectedChannel:
    def __init__(self, address, credentials, options):
        self.address, self.options = address, options


@pytest.fixture
def profile(monkeypatch):
    monkeypatch.setattr(grpc, "secure_channel", UnconnectedChannel)
    monkeypatch.setattr(Process, "dial", lambda _: True)
    return blocktree.Profile()


def test_only_a_late_ping_raises_the_ping_timeout(profile):
    process, timeouts = Process(profile, "/node", "127.0.0.1:1"), []
    for text in ["Socket closed"] + ["ping timeout"] * 4:
        connection = process.connection
        timeouts += [value for name, value in connection._channel.options if name == PING_TIMEOUT_OPTION]
        connection.begin, connection.check = lambda _, request: request, lambda: None
        with pytest.raises(blocktree.Unavailable):
            Stream(connection, PROBE, BrokenCall(text)).next()
        if text == "Socket closed":
            process.drop(connection)
    assert timeouts == [15_000, 15_000, 60_000, 240_000, 240_000]


@pytest.mark.parametrize(("dead", "reason"), [("/node", "CREDENTIAL_REFUSED"), ("/other", "")])
def test_a_dead_address_does_not_hide_that_its_process_refuses_the_credential(profile, dead, reason):
    def send(connection, _):
        raise BrokenCall(NOT_CONNECTED if connection._channel.address.endswith(":1") else "TSI_DATA_CORRUPTED")

    cluster = Cluster(profile, "/")
    cluster.learn(dead, ["127.0.0.1:1"])
    cluster.learn("/node", ["127.0.0.1:2"])
    with pytest.raises(blocktree.Error) as caught:
        cluster.call(send, Patience(0), is_repeatable=True)
    assert caught.value.reason == reason
