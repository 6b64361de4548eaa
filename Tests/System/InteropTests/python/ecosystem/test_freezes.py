# SPDX-License-Identifier: Apache-2.0
"""A frozen process ends its calls, and a slow one does not."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import blocktree
import grpc
import pytest
from blocktree import _freeze
from blocktree._connection import PROBE, Connection


def test_only_an_open_and_silent_port_counts_as_frozen(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_freeze, "GREETING_TIMEOUT", 300)
    assert not _freeze.is_frozen_at(next(iter(blocktree.Profile().processes.values()))[0])
    monkeypatch.setattr(_freeze, "GREETING_TIMEOUT", 0.2)
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        address: str = f"127.0.0.1:{port.getsockname()[1]}"
        assert not _freeze.is_frozen_at(address)
        port.listen()
        assert _freeze.is_frozen_at(address)


def test_late_answers_end_calls_only_after_two_failed_trials_in_a_row(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_freeze, "INTERVAL", 0.01)
    monkeypatch.setattr(_freeze, "GREETING_TIMEOUT", 0.01)
    end: threading.Event = threading.Event()
    methods = {"Check": grpc.unary_unary_rpc_method_handler(lambda *_: bytes(end.wait()))}
    server = grpc.server(
        ThreadPoolExecutor(4), [grpc.method_handlers_generic_handler("grpc.health.v1.Health", methods)]
    )
    connection = Connection(grpc.insecure_channel(f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"), "/node")
    server.start()
    try:
        trials: list[bool] = [False, True, False, True, True]
        _freeze.watch(connection, lambda: not trials or trials.pop(0))
        assert connection.begin(PROBE, b"", timeout=300).code() is grpc.StatusCode.UNAVAILABLE
        assert not trials
        assert not connection.is_ready
    finally:
        end.set()
        connection.close()
        server.stop(0).wait()
