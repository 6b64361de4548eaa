# SPDX-License-Identifier: Apache-2.0
"""The rules for calls of exposed servers: their metadata, and the proofs that no server has begun one."""

from __future__ import annotations

import string
from collections.abc import Sequence
from typing import Any, NamedTuple
from urllib.parse import quote, unquote

import grpc

from ._connection import Connection, Method
from ._errors import NOT_CONNECTED, UncheckedCall, error_info
from .v1.exposure_pb2 import CheckExposedRequest

Metadata = Sequence[tuple[str, str | bytes]]

SCOPE_FIELD: str = "blocktree-scope"
SERVICE_FIELD: str = "blocktree-service"
# A node adds this field to the first metadata of each answer.
MARK_FIELD: str = "blocktree-proxy"
CHECK: Method = Method(
    "unary_unary", "/blocktree.v1.ExposureService/CheckExposed", CheckExposedRequest.SerializeToString, bytes
)


class ServiceName(NamedTuple):
    scope: str
    service: str

    @classmethod
    def from_metadata(cls, metadata: Metadata | None) -> ServiceName | None:
        """The server that a call names. None if the process would answer the call itself."""
        if not metadata:
            return None
        fields: dict[str, str | bytes] = {_text(key): value for key, value in metadata}
        if SCOPE_FIELD not in fields and SERVICE_FIELD not in fields:
            return None
        return cls(unquote(fields.get(SCOPE_FIELD, "")), _text(fields.get(SERVICE_FIELD, "")))

    def added_to(self, metadata: Metadata | None) -> Metadata:
        """Replaces the fields `blocktree-*`."""
        return (
            (SCOPE_FIELD, quote(self.scope, safe=string.punctuation.replace("%", ""))),
            (SERVICE_FIELD, self.service),
            *((key, value) for key, value in metadata or () if not _text(key).startswith("blocktree-")),
        )

    def check(self, connection: Connection, timeout: float) -> None:
        """Raises grpc.RpcError unless the process would pass a call on. No server gets a call."""
        connection.call(CHECK)(CheckExposedRequest(scope=self.scope, service=self.service), timeout=timeout)


def _text(value: str | bytes) -> str:
    return value if isinstance(value, str) else value.decode("latin-1")


def is_marked(metadata: Metadata | None) -> bool:
    return any(key == MARK_FIELD for key, _ in metadata or ())


def has_not_begun(call: Any) -> bool:
    """Whether the end of a call proves that no server has got it.

    A server can send any code and text, but none of our reasons. So a text counts only if it cannot be an answer.
    """
    if isinstance(call, UncheckedCall):
        return True
    if call.code() is grpc.StatusCode.OK or call.initial_metadata():
        return False
    if info := error_info(call):
        return info.reason in ("LIMIT_REACHED", "NOT_EXPOSED", "REDIRECTED")
    return not call.trailing_metadata() and (call.details() or "").startswith(NOT_CONNECTED)
