# SPDX-License-Identifier: Apache-2.0
"""The section "Leaders and errors": calls the sector service of one cluster."""

import time
from collections.abc import Iterator
from itertools import count, cycle
from pathlib import PurePosixPath

import grpc
from blocktree.v1.sector_pb2 import SectorServiceOpenSessionRequest
from blocktree.v1.sector_pb2_grpc import SectorServiceStub
from blocktree.v1.types_pb2 import OperationId
from certificates import Domain
from google.protobuf.message import Message
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status

PATIENCE_SECONDS = 120

Member = tuple[PurePosixPath, str]
"""The path of a process, and one of its addresses."""


class CallFailed(Exception):
    """A failed call. Without an ErrorInfo, its reason is the name of the status code."""

    def __init__(self, error: grpc.RpcError) -> None:
        self.info: ErrorInfo = ErrorInfo(reason=error.code().name)
        trailer = dict(error.trailing_metadata() or ()).get("grpc-status-details-bin", b"")
        for detail in Status.FromString(trailer).details:
            detail.Unpack(self.info)
        super().__init__(f"{self.info.reason}: {error.details()} {dict(self.info.metadata)}")


class Cluster:
    def __init__(self, domain: Domain, tls: grpc.ChannelCredentials, members: list[Member]) -> None:
        self._domain: Domain = domain
        self._tls: grpc.ChannelCredentials = tls
        self._members: Iterator[Member] = cycle(members)
        self._session: bytes = b""
        self._sequence: Iterator[int] = count(1)
        self.dial(next(self._members))

    def dial(self, member: Member) -> None:
        path, address = member
        options = [("grpc.ssl_target_name_override", self._domain.tls_name(path)), ("grpc.enable_http_proxy", 0)]
        self.stub: SectorServiceStub = SectorServiceStub(grpc.secure_channel(address, self._tls, options))

    def new_operation(self) -> OperationId:
        self._session = self._session or self.call("OpenSession", SectorServiceOpenSessionRequest()).session
        return OperationId(session=self._session, sequence=next(self._sequence))

    def call(self, method: str, request: Message) -> Message | list[Message]:
        """Returns the answer, or all messages of a stream. Follows the leader, and retries transient failures."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        for attempt in count():
            try:
                answer = getattr(self.stub, method)(request, timeout=PATIENCE_SECONDS)
                return answer if isinstance(answer, Message) else list(answer)
            except grpc.RpcError as error:
                failure = CallFailed(error)
            reason, metadata = failure.info.reason, failure.info.metadata
            if time.monotonic() > deadline:
                raise failure
            if reason == "NOT_LEADER" and metadata.get("addresses"):
                addresses = metadata["addresses"].split(",")
                self.dial((PurePosixPath(metadata["leader"]), addresses[attempt % len(addresses)]))
            elif reason in ("NOT_LEADER", "NOT_SERVING", "UNAVAILABLE", "UNIMPLEMENTED"):
                self.dial(next(self._members))
            elif reason not in ("BUSY", "NO_SPACE"):
                raise failure
            time.sleep(int(metadata.get("retry_delay_ms", 50)) / 1000)
