# SPDX-License-Identifier: Apache-2.0
"""Lets a node copy a file, so that its content does not pass through the client."""

from __future__ import annotations

from ._cluster import FILES, Patience
from ._connection import Connection, Method, Stream
from ._errors import Error, is_transient
from ._paths import common_parent
from ._router import Router
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import OperationId

COPY: Method = Method("unary_stream", FILES + "Copy", fs.CopyRequest.SerializeToString, fs.CopyResponse.FromString)


def copy_at_node(router: Router, timeout: float, request: fs.CopyRequest) -> bool:
    """Returns False if nothing was written, and the caller must read and write the file, as between clusters."""
    patience: Patience = Patience(timeout, is_transfer=True)
    furthest: int = 0

    def send(connection: Connection, _: str, operation: OperationId | None, left: float) -> bool:
        nonlocal furthest
        if operation is None:
            return False
        connection.require([request.source, request.header.path], left)
        connection.check(left)
        request.header.operation.CopyFrom(operation)
        stream: Stream = Stream(connection, COPY, request)
        is_complete: bool = False
        try:
            for response in iter(stream.next, None):
                patience.has_progressed |= response.copied_byte_count > furthest
                furthest, is_complete = max(furthest, response.copied_byte_count), response.HasField("info")
        finally:
            stream.cancel()
        return is_complete

    target: str = request.header.path
    try:
        return router.call(target, send, patience, changes=True, common=common_parent(request.source, target))
    except Error as error:
        if error.may_be_done or is_transient(error):
            raise
        return False
