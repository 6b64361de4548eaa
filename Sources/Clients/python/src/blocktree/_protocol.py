# SPDX-License-Identifier: Apache-2.0
"""The rules for refusing outdated nodes, which would silently ignore fields of requests.

A node sends its protocol number at the beginning of every answer. A connection carries no change until one of its
answers has had a sufficient number.
"""

from __future__ import annotations

import copy
import re
from typing import Any

import grpc

from ._errors import Error, error_info, make_error

#: The lowest protocol number that this package accepts.
PROTOCOL: int = 2
PROTOCOL_FIELD: str = "blocktree-protocol"

# Calls that change nothing, or only create state that expires by itself.
HARMLESS: re.Pattern[str] = re.compile(
    r"/blocktree\.v1\.(\w+/(Find|Get|List|Read|Stat|Watch)\w*"
    r"|FilesystemService/OpenSession|ExposureService/CheckExposed|LinkService/Connect)"
)
OPEN_FILE: str = "/blocktree.v1.FilesystemService/OpenFile"


def is_harmless(method: str, request: Any) -> bool:
    """Whether an outdated node may get a request. Its answer then replaces a health check."""
    if method == OPEN_FILE:
        return not (request.writes or request.creates)
    return HARMLESS.fullmatch(method) is not None


def is_current(call: Any, has_failed: bool) -> bool | None:
    """Whether the node that has answered a call has a sufficient number. None if gRPC itself has failed the call."""
    metadata: Any = call.initial_metadata() or (call.trailing_metadata() if has_failed else None)
    for key, value in metadata or ():
        if key == PROTOCOL_FIELD:
            return bool(value.isdecimal()) and int(value) >= PROTOCOL
    if has_failed and call.code() is not grpc.StatusCode.UNIMPLEMENTED and error_info(call) is None:
        return None
    return False


def outdated(node: str) -> Error:
    message: str = f"{node} runs an older release of Blocktree; upgrade it."
    error: Error = make_error(message, grpc.StatusCode.UNAVAILABLE, "NOT_SERVING", {"cause": "RELEASE"})
    error._is_outdated = True
    return error


class OutdatedNodes:
    """Tells from the errors of one round of attempts whether waiting can help."""

    __slots__ = ("_answer", "_refusal")

    def __init__(self) -> None:
        self._refusal: Error | None = None
        # The last error of a current node, which may serve later, such as after an election.
        self._answer: Error | None = None

    def note(self, error: Error) -> None:
        if error._is_outdated:
            self._refusal = self._refusal or error
        elif error.reason and error.reason != "NODE_REFUSED":
            self._answer = error

    @property
    def are_all(self) -> bool:
        """Whether a node is outdated, and all others were outdated, unreachable, or without the service."""
        return self._refusal is not None and self._answer is None

    @property
    def error(self) -> Error | None:
        """The error of the round, which names an outdated node. None if there was no such node."""
        if self._refusal is None or self._answer is None:
            return self._refusal
        error: Error = copy.copy(self._answer)
        error.args = (f"{error.args[0].removesuffix('.')}; {self._refusal.args[0]}",)
        return error
