# SPDX-License-Identifier: Apache-2.0
"""Routes to a site whose nodes decline all calls."""

from types import SimpleNamespace

import grpc
import pytest
from blocktree._errors import make_error
from blocktree._router import Router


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
