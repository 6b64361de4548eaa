# SPDX-License-Identifier: Apache-2.0
"""Messages to all programs that host a service in a directory."""

from __future__ import annotations

import contextlib
import copy
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import grpc

from ._connection import Method
from ._errors import Error, from_call, make_error, was_not_sent
from ._messages import MARGIN, RELAY, failed_delivery, no_such_service
from ._process import LONG_HEAD_START, Process, in_dial_order
from ._protocol import OutdatedNodes
from .v1 import message_pb2 as messages

LIST_HOSTS: Method = Method(
    "unary_unary",
    RELAY + "ListHosts",
    messages.ListHostsRequest.SerializeToString,
    messages.ListHostsResponse.FromString,
)
# In seconds. A process waits two for the other ones.
LIST_TIMEOUT: float = 8.0
CONCURRENT_MESSAGES_MAX: int = 32


@dataclass(frozen=True)
class HostResult:
    """The outcome of a message to all hosts of a service, for one of them."""

    #: The path of the process that the program is attached to.
    process: str
    #: The address of the program. Empty for a process that did not list its programs: these got no message.
    actor: str
    #: The answer to a call.
    data: bytes = b""
    #: None after a success.
    error: Error | None = None


def unreachable(message: str) -> Error:
    return make_error(message, grpc.StatusCode.UNAVAILABLE, "PEER_UNREACHABLE")


@dataclass(frozen=True)
class Broadcast:
    """Lists the hosts at one of the directory's processes, and delivers the message to each at most once."""

    processes: list[Process]
    method: Method
    request: messages.CallRequest | messages.SendRequest
    timeout: float

    def run(self) -> list[HostResult]:
        if not self.request.service:
            raise make_error("the service has no name", grpc.StatusCode.INVALID_ARGUMENT, "INVALID_REQUEST")
        lister, listed = self._list()
        hosts = [host for host in listed.hosts if host.kind == messages.SERVICE_KIND_MESSAGES]
        if not hosts and not listed.unlisted_processes:
            raise no_such_service(self.request.service, self.request.scope)
        with ThreadPoolExecutor(CONCURRENT_MESSAGES_MAX) as pool:
            results = list(pool.map(lambda host: self._deliver(host, lister), hosts))
        return results + [
            HostResult(path, "", error=unreachable(f"{path} did not list its programs"))
            for path in listed.unlisted_processes
        ]

    def _list(self) -> tuple[Process, messages.ListHostsResponse]:
        request = messages.ListHostsRequest(scope=self.request.scope, service=self.request.service)
        error = no_such_service(request.service, request.scope)
        outdated = OutdatedNodes()
        for process in in_dial_order(self.processes, LIST_TIMEOUT):
            try:
                return process, process.connection.call(LIST_HOSTS)(request, timeout=LIST_TIMEOUT)
            except grpc.RpcError as cause:
                error = from_call(cause)
            if error.code in (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.INVALID_ARGUMENT):
                raise error
            outdated.note(error)
            if was_not_sent(error):
                process.drop(process.connection)
        raise outdated.error or error

    def _deliver(self, host: messages.ServiceHost, lister: Process) -> HostResult:
        request = copy.copy(self.request)
        request.actor = host.actor
        direct = [process for process in self.processes if process.path == host.process]
        # A member forwards the message if this client cannot dial the host's process.
        route = [lister] if lister in direct else [*direct, lister]
        with contextlib.suppress(Error):
            for process in in_dial_order(route, self.timeout, LONG_HEAD_START):
                try:
                    answer: Any = process.connection.call(self.method)(request, timeout=self.timeout + MARGIN)
                except grpc.RpcError as cause:
                    error = failed_delivery(cause)
                except Error as failure:
                    error = failure
                else:
                    data = answer.payload.data if isinstance(answer, messages.CallResponse) else b""
                    return HostResult(host.process, host.actor, data)
                if was_not_sent(error):
                    process.drop(process.connection)
                elif error.reason == "NODE_REFUSED":
                    continue
                elif process in direct or error.reason != "NO_SUCH_ACTOR":
                    return HostResult(host.process, host.actor, error=error)
        return HostResult(host.process, host.actor, error=unreachable(f"cannot reach {host.process}"))
