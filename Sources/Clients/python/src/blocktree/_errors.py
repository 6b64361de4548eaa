# SPDX-License-Identifier: Apache-2.0
"""Errors of calls, with the reasons that Schema/blocktree/v1/errors.proto lists."""

from __future__ import annotations

import grpc
from google.rpc import error_details_pb2, status_pb2

from .v1.sector_pb2 import Failure

# After these errors, nothing was done, so every request can be retried.
UNDONE = {
    "BUSY",
    "GENERATION_FROZEN",
    "NOT_LEADER",
    "PARENT_UNREACHABLE",
    "REDIRECTED",
    "STALE_INCARNATION",
    "TOO_MANY_CONNECTIONS",
}


class Error(Exception):
    """A call that failed. Act on `reason` or `code`, never on the text: that may change between releases."""

    #: The status code of gRPC.
    code: grpc.StatusCode
    #: A name from errors.proto without its prefix, such as "NOT_EMPTY"; "" if there is none.
    reason: str
    #: Details for this reason, as errors.proto lists them.
    metadata: dict[str, str]
    #: Whether a change may have been applied, because the answer was lost.
    may_be_done: bool = False
    # Whether no process could be reached. Processes of another directory may still answer.
    _is_unreachable: bool = False

    def __init__(
        self, message: str, code: grpc.StatusCode, reason: str = "", metadata: dict[str, str] | None = None
    ) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.metadata = metadata or {}

    def _about(self, path: str) -> Error:
        """A copy of the error whose text contains a path."""
        if path:
            self.args = (f"{path}: {self.args[0]}",)
        return self

    def __str__(self) -> str:
        return f"{super().__str__().removesuffix('.')} ({self.reason or self.code.name})"


class NotFound(Error):
    """The file or service does not exist."""


class AlreadyExists(Error):
    """The name is taken."""


class PermissionDenied(Error):
    """The caller may not do this, or may not know whether the file exists."""


class Unavailable(Error):
    """No process has answered in time. A change may have been applied if its answer was lost."""


KINDS = {
    grpc.StatusCode.NOT_FOUND: NotFound,
    grpc.StatusCode.ALREADY_EXISTS: AlreadyExists,
    grpc.StatusCode.PERMISSION_DENIED: PermissionDenied,
    grpc.StatusCode.UNAVAILABLE: Unavailable,
    grpc.StatusCode.DEADLINE_EXCEEDED: Unavailable,
}


def make_error(message: str, code: grpc.StatusCode, reason: str = "", metadata: dict[str, str] | None = None) -> Error:
    return KINDS.get(code, Error)(message, code, reason, metadata)


def error_info(error: grpc.RpcError) -> error_details_pb2.ErrorInfo | None:
    """The google.rpc.ErrorInfo in the trailers of a failed call."""
    for key, value in error.trailing_metadata() or ():
        if key == "grpc-status-details-bin":
            for detail in status_pb2.Status.FromString(value).details:
                info = error_details_pb2.ErrorInfo()
                if detail.Unpack(info) and info.domain == "blocktree":
                    return info
    return None


def from_call(error: grpc.RpcError) -> Error:
    """Converts an error of gRPC to an error of this package."""
    info = error_info(error)
    message = error.details() or error.code().name
    if info is None:
        return make_error(message, error.code())
    # The reason that the service gives for its refusal, if any.
    message = info.metadata.get("refusal") or message
    return make_error(message, error.code(), info.reason, dict(info.metadata))


def from_message(failure: Failure) -> Error:
    """The error of an operation that was sent over a session stream."""
    codes = {code.value[0]: code for code in grpc.StatusCode}
    code = codes.get(failure.code, grpc.StatusCode.UNKNOWN)
    return make_error(failure.message, code, failure.reason, dict(failure.metadata))


def was_not_sent(error: Error) -> bool:
    """Whether no connection could be opened. Only the text of gRPC's error says so."""
    return not error.reason and str(error).startswith("failed to connect to all addresses")


def is_request_refused(error: Error) -> bool:
    """Whether a process has refused the request itself, so that retries would not help."""
    unanswered = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED)
    return bool(error.reason) and error.reason not in UNDONE and error.code not in unanswered


def is_refusal(error: Error) -> bool:
    """Whether a process has closed the connection because of the caller's certificate."""
    return "TSI_DATA_CORRUPTED" in str(error)
