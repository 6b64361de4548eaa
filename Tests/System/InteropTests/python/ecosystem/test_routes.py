# SPDX-License-Identifier: Apache-2.0
"""Routes to a site whose nodes decline all calls."""

from types import SimpleNamespace

import grpc
import pytest
from blocktree._errors import Error, make_error
from blocktree._router import Router
from blocktree._watch import watch
from blocktree.v1.filesystem_pb2 import WatchRequest


@pytest.mark.parametrize(
    ("reason", "directory"), [("NOT_FOUND", "/"), ("REDIRECTED", "/site"), ("PERMISSION_DENIED", "/site")]
)
def test_a_site_is_left_only_if_the_parent_serves_its_path(reason, directory):
    def refuse(*_):
        raise make_error("", grpc.StatusCode.UNKNOWN, reason, {"directory": "/site", "lifetime_ms": "1000"})

    site = SimpleNamespace(directory="/site")
    router = Router.__new__(Router)
    router._clusters = {
        "/site": (site, float("inf")),
        "/": (SimpleNamespace(directory="/", call=refuse), float("inf")),
    }
    assert router._check_route(site, "/site/file", 60) == (directory == "/")
    assert router.cluster("/site/file").directory == directory


def test_a_watch_retries_one_loop_of_redirects_after_each_report():
    def freeze():
        raise make_error("", grpc.StatusCode.UNAVAILABLE, "GENERATION_FROZEN")

    def call(path, *_):
        if (position := positions.pop(0)) is None:
            raise make_error("", grpc.StatusCode.FAILED_PRECONDITION, "REDIRECTED")
        return SimpleNamespace(next=freeze, cancel=lambda: None), SimpleNamespace(position=position), path

    positions = [b"1", None, b"2", None, None]
    reports = watch(SimpleNamespace(call=call), 60, "/site/work", WatchRequest())
    assert [next(reports).position, next(reports).position] == [b"1", b"2"]
    with pytest.raises(Error) as failure:
        next(reports)
    assert failure.value.reason == "REDIRECTED" and not positions
