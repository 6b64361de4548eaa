# SPDX-License-Identifier: Apache-2.0
"""A channel for generated stubs that sends each call to the process that can answer it."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import grpc

from ._cluster import FILES, Begun
from ._connection import Connection, Method
from ._errors import Error, UncheckedCall, from_call
from ._exposed import ServiceName, has_not_begun
from ._paths import common_parent
from ._privacy import BASED_REQUESTS
from ._router import Router
from .v1.types_pb2 import OperationId

# Calls without an operation id that change no file, so that retries are safe. The schema names reads by these verbs.
READING: re.Pattern[str] = re.compile(
    r"/blocktree\.v1\.(\w+/(Find|Get|List|Read|Stat)\w*"
    r"|FilesystemService/(CancelOperation|CancelUpload|KeepFiles|OpenSession))"
)


def process_of(request: Any) -> str:
    """The path of the process at which the file of a request is open; "" if it names no open file."""
    address = getattr(request, "open_file", "") or next(iter(getattr(request, "open_files", ())), "")
    return address.rpartition("@")[0]


class Shape(NamedTuple):
    """The fields of a request that determine which process to call."""

    #: The names of the fields with a path: none, one or two.
    paths: tuple[str, ...]
    #: Whether the request has a field for an operation id.
    is_numbered: bool

    @classmethod
    def of(cls, request: Any) -> Shape:
        fields = request.DESCRIPTOR.fields_by_name
        pairs = [("from", "to"), ("existing", "path"), ("path",)]
        if request.DESCRIPTOR.full_name in BASED_REQUESTS:
            pairs = [("directory",)]
        paths = next((names for names in pairs if all(name in fields for name in names)), ())
        return cls(paths, "operation" in fields and fields["operation"].message_type is OperationId.DESCRIPTOR)


class FollowingCall:
    """A call with one request and one answer, which follows redirects and retries after errors."""

    def __init__(self, router: Router, timeout: float, method: Method) -> None:
        self._router = router
        self._timeout = timeout
        self._method = method
        self._is_reading: bool = READING.fullmatch(method.name) is not None
        self._shape: Shape | None = None

    def __call__(
        self,
        request: Any,
        timeout: float | None = None,
        metadata: Any = None,
        credentials: None = None,
        wait_for_ready: bool | None = None,
        compression: grpc.Compression | None = None,
        *,
        _begun: Begun | None = None,
    ) -> Any:
        timeout = self._timeout if timeout is None else timeout
        metadata = metadata and tuple(metadata)
        if name := ServiceName.from_metadata(metadata):
            return self._call_exposed(name, request, timeout, metadata=metadata, compression=compression)
        shape = self._shape
        if shape is None:
            shape = self._shape = Shape.of(request)
        method = self._method
        paths = [getattr(request, name) for name in shape.paths]
        original = paths[0] if paths else ""

        def send(connection: Connection, path: str, operation: OperationId | None, left: float) -> Any:
            message = request
            if operation is not None or path != original:
                # Do not change the caller's request: the caller may use it again, for another operation.
                message = type(request)()
                message.CopyFrom(request)
                if operation is not None and not request.HasField("operation"):
                    message.operation.CopyFrom(operation)
                if path != original:
                    setattr(message, shape.paths[0], path)
            return connection.call(method)(message, timeout=left, metadata=metadata, compression=compression)

        return self._router.call(
            original,
            send,
            timeout,
            changes=shape.is_numbered,
            is_repeatable=shape.is_numbered or self._is_reading,
            can_cancel=shape.is_numbered and method.name.startswith(FILES) and not request.HasField("operation"),
            common=common_parent(*paths) if len(paths) == 2 else None,
            process=process_of(request),
            begun=_begun,
        )

    def resume(self, request: Any, begun: Begun | None) -> Any:
        """Makes a change that a batch may have begun."""
        return self(request, _begun=begun)

    def _call_exposed(self, name: ServiceName, request: Any, timeout: float, **options: Any) -> Any:
        """Calls an exposed server. The router sees only the errors of attempts that no server has begun."""

        def send(connection: Connection, path: str, operation: OperationId | None, left: float) -> Any:
            connection.require([name.scope], left)
            if not connection.is_checked:
                name.check(connection, left)
            try:
                return connection.call(self._method)(request, timeout=left, **options)
            except grpc.RpcError as error:
                if has_not_begun(error):
                    raise
                return from_call(error)

        outcome: Any = self._router.call(name.scope, send, timeout)
        if isinstance(outcome, Error):
            outcome.may_be_done = outcome.reason != "INVALID_REQUEST"
            raise outcome
        return outcome


class FollowingChannel:
    """The methods of grpc.Channel that generated stubs use."""

    def __init__(self, router: Router, timeout: float) -> None:
        self._router = router
        self._timeout = timeout

    def unary_unary(
        self, method: str, request_serializer: Any = None, response_deserializer: Any = None, **_: Any
    ) -> FollowingCall:
        return FollowingCall(
            self._router, self._timeout, Method("unary_unary", method, request_serializer, response_deserializer)
        )

    def unary_stream(self, method: str, request_serializer: Any = None, response_deserializer: Any = None, **_: Any):
        return self._plain(Method("unary_stream", method, request_serializer, response_deserializer))

    def stream_unary(self, method: str, request_serializer: Any = None, response_deserializer: Any = None, **_: Any):
        return self._plain(Method("stream_unary", method, request_serializer, response_deserializer))

    def stream_stream(self, method: str, request_serializer: Any = None, response_deserializer: Any = None, **_: Any):
        return self._plain(Method("stream_stream", method, request_serializer, response_deserializer))

    def _plain(self, method: Method) -> Callable[..., Iterator[Any]]:
        """Sends a stream to the process of its open file, or the one that has answered last. Never retries it."""

        def begin(request: Any = None, *arguments: Any, request_iterator: Any = None, **options: Any) -> Any:
            first = request = request_iterator if request is None else request
            if method.name == FILES + "Write":
                request = iter(request)
                head = list(itertools.islice(request, 1))
                first, request = head[0].header if head else None, itertools.chain(head, request)
            path = process_of(first) if method.name.startswith("/blocktree.v1.") else ""
            timeout = arguments[0] if arguments else options.get("timeout")
            metadata = arguments[1] if arguments[1:] else options.get("metadata")
            # Only a request that exists already can choose the node. The connection checks the later ones.
            is_known = first is not request or method.kind == "unary_stream"
            probe = method._replace(kind="unary_unary") if is_known and first is not None else method

            def choose(connection: Connection, _: str, __: OperationId | None, left: float) -> Connection:
                connection.admit(probe, first, left, metadata)
                connection.check(left)
                return connection

            try:
                connection = self._router.call("", choose, self._timeout if timeout is None else timeout, process=path)
            except Error as error:
                raise UncheckedCall(error) from None
            return connection.call(method)(request, *arguments, **options)

        return begin
