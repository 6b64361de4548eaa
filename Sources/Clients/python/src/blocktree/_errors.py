# SPDX-License-Identifier: Apache-2.0
"""Errors of calls, with the reasons that Schema/blocktree/v1/errors.proto lists."""

from __future__ import annotations

import contextlib
import copy
import errno
import os
import posixpath
from collections.abc import Sequence
from typing import Any

import grpc
from google.protobuf.message import DecodeError
from google.rpc import error_details_pb2, status_pb2

# After these errors, nothing was done, so every request can be retried.
UNDONE = {
    "BUSY",
    "GENERATION_FROZEN",
    "NODE_REFUSED",
    "NOT_LEADER",
    "PARENT_UNREACHABLE",
    "REDIRECTED",
    "STALE_INCARNATION",
    "TOO_MANY_CONNECTIONS",
}

# The beginning of gRPC's text for a call without a connection.
NOT_CONNECTED: str = "failed to connect to all addresses"

# The rules for paths, by the metadata "rule".
PATH_RULES = {
    "empty": "it must not be empty",
    "notAbsolute": "it must begin with a slash",
    "emptyComponent": "it must not end with a slash, or have two in a row",
    "dotComponent": "it must not contain the names . and ..",
    "nul": "it must not contain NUL",
    "componentTooLong": "a name can have at most 255 bytes",
    "pathTooLong": "it can have at most 4,096 bytes",
}
# The limits that the errors of processes do not name, by the metadata "field".
FIELD_LIMITS = {"target": "4,095 bytes", "timeout_ms": "600 seconds"}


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
    # Whether the attempt has ended before its request was complete, so that no process can apply it.
    _is_undone: bool = False
    # Whether this client has refused the node for its protocol number. The node has changed nothing.
    _is_outdated: bool = False
    # Whether this client has not sent the call, because it names a path outside the node's directory.
    _is_foreign: bool = False
    # For the subclasses that are an OSError, too.
    _errno: int = 0
    _path: str = ""

    def __init__(
        self, message: str, code: grpc.StatusCode, reason: str = "", metadata: dict[str, str] | None = None
    ) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.metadata = metadata or {}
        if isinstance(self, OSError):
            self.errno, self.strerror = self._errno, os.strerror(self._errno)

    def __reduce__(self) -> tuple[Any, ...]:
        state = {**vars(self), "filename": self.filename} if isinstance(self, OSError) else vars(self)
        return type(self), (self.args[0], self.code), state

    def _about(self, path: str) -> Error:
        """A copy of the error whose text contains a path."""
        if path and path != self._path:
            self._path = path
            self.args = (f"{path}: {self.args[0]}",)
            if isinstance(self, OSError):
                self.filename = path
        return self

    def _about_part(self, part: str, directory: str, paths: Sequence[str]) -> None:
        """Names the path below `directory` whose index is in the metadata `part`, if there is one."""
        index: str = self.metadata.get(part, "")
        if index.isdecimal() and int(index) < len(paths):
            self.args = (f"{part} {index}: {self.args[0].removeprefix(f'{directory}: ')}",)
            self._path = ""
            self._about(directory if paths[int(index)] == "." else posixpath.join(directory, paths[int(index)]))

    def __str__(self) -> str:
        return f"{Exception.__str__(self).removesuffix('.')} ({self.reason or self.code.name})"


class NotFound(Error, FileNotFoundError):
    """The file or service does not exist."""

    _errno = errno.ENOENT


class AlreadyExists(Error, FileExistsError):
    """The name is taken."""

    _errno = errno.EEXIST


class PermissionDenied(Error, PermissionError):
    """The caller may not do this, or may not know whether the file exists."""

    _errno = errno.EACCES


class IsADirectory(Error, IsADirectoryError):
    """The operation does not support directories."""

    _errno = errno.EISDIR


class NotADirectory(Error, NotADirectoryError):
    """The operation needs a directory."""

    _errno = errno.ENOTDIR


class NotEmpty(Error, OSError):
    """The directory is not empty."""

    _errno = errno.ENOTEMPTY


class FileChanged(Error):
    """A file no longer has the content that the caller has read. Nothing was changed."""


class Locked(Error):
    """Another client has the lock, and the wait for it has ended."""


class Fenced(Error):
    """The caller's lock is no longer held."""


# Not an OSError: fsspec and other libraries take every OSError of a listing for a missing directory.
class Unavailable(Error):
    """No process has answered in time. A change may have been applied if its answer was lost."""


class UncheckedCall(grpc.RpcError):
    """A call that has changed nothing, because its node is refused or has not answered a check."""

    def __init__(self, error: Error) -> None:
        super().__init__(str(error))
        self.error: Error = error

    def code(self) -> grpc.StatusCode:
        return self.error.code

    def details(self) -> str:
        return self.error.args[0]

    def initial_metadata(self) -> tuple[()]:
        return ()

    def trailing_metadata(self) -> Any:
        return to_trailers(self.error, self.error.code)


KINDS = {
    grpc.StatusCode.NOT_FOUND: NotFound,
    grpc.StatusCode.ALREADY_EXISTS: AlreadyExists,
    grpc.StatusCode.PERMISSION_DENIED: PermissionDenied,
    grpc.StatusCode.UNAVAILABLE: Unavailable,
    grpc.StatusCode.DEADLINE_EXCEEDED: Unavailable,
}
KINDS_BY_REASON = {
    "FENCED": Fenced,
    "FILE_CHANGED": FileChanged,
    "IS_DIRECTORY": IsADirectory,
    "LOCKED": Locked,
    "NOT_DIRECTORY": NotADirectory,
    "NOT_EMPTY": NotEmpty,
}


def make_error(message: str, code: grpc.StatusCode, reason: str = "", metadata: dict[str, str] | None = None) -> Error:
    kind = KINDS_BY_REASON.get(reason) or KINDS.get(code, Error)
    return kind(explained(message, metadata or {}), code, reason, metadata)


def explained(message: str, metadata: dict[str, str]) -> str:
    """Adds the rule, the field and the limit to the text of a refusal."""
    rule, field = metadata.get("rule", ""), metadata.get("field", "")
    limit = metadata.get("limit") or FIELD_LIMITS.get(field, "")
    limit = "" if limit in message else f"the limit is {limit}"
    details = ", ".join(filter(None, [PATH_RULES.get(rule, rule), field, limit]))
    return f"{message.removesuffix('.')}: {details}" if details else message


def error_info(error: grpc.RpcError) -> error_details_pb2.ErrorInfo | None:
    """The google.rpc.ErrorInfo in the trailers of a failed call."""
    for key, value in error.trailing_metadata() or ():
        if key == "grpc-status-details-bin":
            with contextlib.suppress(DecodeError):  # An exposed server can send any bytes.
                for detail in status_pb2.Status.FromString(value).details:
                    info = error_details_pb2.ErrorInfo()
                    if detail.Unpack(info) and info.domain == "blocktree":
                        return info
    return None


def to_trailers(error: Error, code: grpc.StatusCode) -> tuple[tuple[str, bytes], ...]:
    """The trailers from which `error_info` reads the reason of an error."""
    if not error.reason:
        return ()
    status: status_pb2.Status = status_pb2.Status(code=code.value[0], message=error.args[0])
    status.details.add().Pack(
        error_details_pb2.ErrorInfo(domain="blocktree", reason=error.reason, metadata=error.metadata)
    )
    return (("grpc-status-details-bin", status.SerializeToString()),)


def from_call(error: grpc.RpcError) -> Error:
    """Converts an error of gRPC to an error of this package."""
    # A call raises itself. That cycle would keep the variables of all calling functions alive.
    error.__traceback__ = None
    if isinstance(error, UncheckedCall):
        return copy.copy(error.error)
    info = error_info(error)
    message = error.details() or error.code().name
    if info is None:
        if error.code() is grpc.StatusCode.UNKNOWN and message.startswith("Stream removed"):
            return make_error("the connection broke", grpc.StatusCode.UNAVAILABLE)
        return make_error(message, error.code())
    # The reason that the service gives for its refusal, if any.
    message = info.metadata.get("refusal") or message
    return make_error(message, error.code(), info.reason, dict(info.metadata))


def from_failure(failure: Any) -> Error:
    """Converts the `Failure` of an operation in a session."""
    code = next((each for each in grpc.StatusCode if each.value[0] == failure.code), grpc.StatusCode.UNKNOWN)
    return make_error(failure.message, code, failure.reason, dict(failure.metadata))


def not_connected(cause: str = "timed out") -> Error:
    """The error for a call that was not sent, by default because the dials have not ended in time."""
    return make_error(cause if cause.startswith(NOT_CONNECTED) else f"{NOT_CONNECTED}: {cause}", grpc.StatusCode.UNAVAILABLE)


def cancelled() -> Error:
    return make_error("the operation was cancelled", grpc.StatusCode.CANCELLED)


def refuse_stale(path: str) -> None:
    """Fails a search whose listing comes from a cached copy."""
    message: str = "Names may be missing, because the parent cluster cannot be reached"
    raise make_error(message, grpc.StatusCode.UNAVAILABLE, "PARENT_UNREACHABLE")._about(path)


def refuse_filtered(path: str) -> None:
    """Fails the copy of a directory whose listing is filtered, because the copy would pass as complete."""
    message: str = "You may only traverse this directory, so names may be hidden from you"
    raise make_error(message, grpc.StatusCode.PERMISSION_DENIED, "PERMISSION_DENIED")._about(path)


def was_not_sent(error: Error) -> bool:
    """Whether no connection could be opened. Only the text of gRPC's error says so."""
    return not error.reason and str(error).startswith(NOT_CONNECTED)


def is_transient(error: Error) -> bool:
    """Whether a call can succeed later: no process can be reached, or the processes have too much to do."""
    return error.code in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED) or error.reason == "BUSY"


def is_request_refused(error: Error) -> bool:
    """Whether a process has refused the request itself, so that retries would not help."""
    unanswered = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED)
    return bool(error.reason) and error.reason not in UNDONE and error.code not in unanswered


def is_refusal(error: Error) -> bool:
    """Whether a process has closed the connection because of the caller's certificate."""
    return "TSI_DATA_CORRUPTED" in str(error)
