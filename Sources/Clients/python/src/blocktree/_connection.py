# SPDX-License-Identifier: Apache-2.0
"""One channel of gRPC, and the calls that run on it."""

from __future__ import annotations

import functools
import os
import threading
from collections.abc import Callable
from typing import Any, NamedTuple

import grpc

from ._errors import from_call, make_error
from ._fork import GUARD


class Method(NamedTuple):
    """A call of the schema, as generated stubs describe it."""

    #: The method of grpc.Channel: "unary_unary", "unary_stream", "stream_unary" or "stream_stream".
    kind: str
    name: str
    serialize: Callable[[Any], bytes]
    parse: Callable[[bytes], Any]


class Connection:
    """A channel that counts its running calls."""

    def __init__(self, channel: grpc.Channel) -> None:
        self._channel: grpc.Channel = channel
        self._methods: dict[str, Any] = {}
        self._running: set[object] = set()
        self._pid: int = os.getpid()
        GUARD.track(channel)

    @property
    def call_count(self) -> int:
        return len(self._running)

    @property
    def is_inherited(self) -> bool:
        """Whether the connection belongs to the parent of a fork."""
        return self._pid != os.getpid()

    def close(self) -> None:
        if not self.is_inherited:
            self._channel.close()

    def call(self, method: Method) -> Callable[..., Any]:
        """The function that a generated stub would have. For "stream_unary", the function returns a future."""
        return functools.partial(self._invoke, method)

    def _invoke(self, method: Method, *arguments: Any, **options: Any) -> Any:
        token = object()
        tables = (self._running, GUARD.running)
        continues = False

        def end() -> None:
            for table in tables:
                table.discard(token)

        try:
            with GUARD.lock:
                for table in tables:
                    table.add(token)
                begin = self._methods.get(method.name)
                if begin is None:
                    make = getattr(self._channel, method.kind)
                    begin = self._methods[method.name] = make(method.name, method.serialize, method.parse)
            if method.kind == "unary_unary":
                return begin(*arguments, **options)
            call = (begin.future if method.kind == "stream_unary" else begin)(*arguments, **options)
            continues = call.add_callback(end)
            GUARD.track(call)
            return call
        finally:
            if not continues:
                end()


class Stream:
    """The answers of a call. In the child of a fork, it fails like a stream whose process is gone."""

    def __init__(self, connection: Connection, method: Method, request: object) -> None:
        self._connection: Connection = connection
        self._call: Any = connection.call(method)(request)

    def next(self) -> Any:
        """Waits for the next answer. Returns None at the end, and raises Error after a failure."""
        if self._connection.is_inherited:
            raise make_error("the stream belongs to the parent process", grpc.StatusCode.UNAVAILABLE)
        try:
            return next(self._call, None)
        except grpc.RpcError as cause:
            raise from_call(cause) from None

    def first(self, timeout: float) -> Any:
        """Waits for the first answer for a limited time. A timeout of gRPC would limit the whole stream."""
        is_late = threading.Event()

        def give_up() -> None:
            is_late.set()
            self.cancel()

        timer = threading.Timer(min(timeout, threading.TIMEOUT_MAX), give_up)
        timer.daemon = True
        timer.start()
        try:
            return self.next()
        finally:
            timer.cancel()
            if is_late.is_set():
                raise make_error("the process did not answer in time", grpc.StatusCode.DEADLINE_EXCEEDED) from None

    def cancel(self) -> None:
        if not self._connection.is_inherited:
            self._call.cancel()
