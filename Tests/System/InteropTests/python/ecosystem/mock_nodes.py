# SPDX-License-Identifier: Apache-2.0
"""Makes a gRPC server announce a protocol number, as a node does."""

from collections.abc import Callable, Iterator
from typing import Any

import grpc
from blocktree._protocol import PROTOCOL, PROTOCOL_FIELD

Fields = tuple[tuple[str, str], ...]


class AnnouncingContext:
    """Adds fields to the beginning of an answer: to its header, or to the trailers of an early failure."""

    def __init__(self, context: Any, fields: Fields) -> None:
        self._context: Any = context
        self._fields: Fields = fields
        self._has_header: bool = False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._context, name)

    def send_initial_metadata(self, metadata: Fields = ()) -> None:
        if not self._has_header:
            self._has_header = True
            self._context.send_initial_metadata(self._fields + metadata)

    def abort(self, code: grpc.StatusCode, details: str) -> None:
        if not self._has_header:
            self._context.set_trailing_metadata((*self._fields, *(self._context.trailing_metadata() or ())))
        self._context.abort(code, details)

    def abort_with_status(self, status: grpc.Status) -> None:
        self._context.set_trailing_metadata(status.trailing_metadata)
        self.abort(status.code, status.details)


class Announcer(grpc.ServerInterceptor):
    """Also answers unknown calls. Without a number, the server behaves like a node of release 1.5."""

    def __init__(self, number: int | str | None = PROTOCOL) -> None:
        self.number: int | str | None = number
        #: The last part of the name of each call.
        self.calls: list[str] = []

    def intercept_service(self, proceed: Callable[[Any], Any], details: Any) -> Any:
        self.calls.append(details.method.rpartition("/")[2])
        fields: Fields = () if self.number is None else ((PROTOCOL_FIELD, str(self.number)),)
        handler: Any = proceed(details) or grpc.stream_unary_rpc_method_handler(
            lambda _, context: context.abort(grpc.StatusCode.UNIMPLEMENTED, "This node does not serve the call.")
        )
        serve: Any = handler.unary_unary or handler.unary_stream or handler.stream_unary or handler.stream_stream

        def answer(request: Any, plain: Any) -> Iterator[Any]:
            context = AnnouncingContext(plain, fields)
            result: Any = serve(request, context)
            for response in result if handler.response_streaming else [result]:
                context.send_initial_metadata()
                yield response
            context.send_initial_metadata()

        make = (
            grpc.stream_stream_rpc_method_handler if handler.request_streaming else grpc.unary_stream_rpc_method_handler
        )
        return make(answer, handler.request_deserializer, handler.response_serializer)
