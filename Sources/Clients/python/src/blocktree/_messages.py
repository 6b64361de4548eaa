# SPDX-License-Identifier: Apache-2.0
"""Services that programs host in a directory, and messages to them."""

from __future__ import annotations

import asyncio
import functools
import inspect
import logging
import math
import posixpath
import queue
import random
import time
import weakref
from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any, Union

import grpc
from google.protobuf.message import Message as ProtobufMessage

from ._cluster import FIND
from ._connection import Connection, Method, Stream
from ._errors import UNDONE, Error, from_call, is_transient, make_error, was_not_sent
from ._mailbox import CONCURRENCY, Mailbox
from ._paths import depth, is_within, parent
from ._process import Process, in_dial_order, unanswered
from ._protocol import OutdatedNodes
from ._router import Redirect, Redirected, Router
from .v1 import discovery_pb2 as discovery
from .v1 import message_pb2 as messages
from .v1.types_pb2 import OperationId

RELAY = "/blocktree.v1.RelayService/"
CALL = Method("unary_unary", RELAY + "Call", messages.CallRequest.SerializeToString, messages.CallResponse.FromString)
SEND = Method("unary_unary", RELAY + "Send", messages.SendRequest.SerializeToString, messages.SendResponse.FromString)
ATTACH = Method(
    "stream_stream", RELAY + "Attach", messages.AttachRequest.SerializeToString, messages.AttachResponse.FromString
)

# A process ends the stream of a program that sends a larger answer.
ANSWER_SIZE_MAX = 1 << 20
# The pause between attempts to attach to a process.
PAUSE_MIN, PAUSE_MAX = 0.25, 4.0
# How long to cache which process hosts a service.
HOST_LIFETIME = 30.0
# Longer than the process's own timeout, so that its error arrives first.
MARGIN = 2.0


@dataclass(frozen=True)
class Message:
    """A message to a service."""

    data: bytes
    #: The type of the data: the full name of a protobuf message, or another name that the service knows.
    type_name: str
    #: The path of the principal that sent it, as the process has verified it.
    sender: str
    #: Whether the sender waits for a reply.
    is_call: bool


class Refusal(Exception):
    """Raise this in a service to refuse a call. The caller gets the text, with the reason MESSAGE_REFUSED."""


Data = Union[bytes, ProtobufMessage]
Handler = Callable[[Message], Union[Data, None, Awaitable[Union[Data, None]]]]


def payload(data: Data, type_name: str = "") -> messages.Payload:
    """Bytes of some type, or a protobuf message with its name."""
    if isinstance(data, ProtobufMessage):
        return messages.Payload(type_name=data.DESCRIPTOR.full_name, data=data.SerializeToString())
    return messages.Payload(type_name=type_name, data=data)


def failed_delivery(cause: grpc.RpcError) -> Error:
    """The error of a message, which tells whether a program may have received the message."""
    error = from_call(cause)
    is_unanswered = is_transient(error) or error.reason in ("", "ACTOR_STOPPED", "INTERNAL")
    error.may_be_done = is_unanswered and not (error.reason in UNDONE or was_not_sent(error) or error._is_outdated)
    return error


def no_such_service(service: str, directory: str) -> Error:
    return make_error(
        f"no program hosts the service {service} in {directory}", grpc.StatusCode.NOT_FOUND, "NO_SUCH_SERVICE"
    )


def ask(connection: Connection, request: discovery.FindRequest, timeout: float) -> discovery.FindResponse:
    """Calls `Find` for a message."""
    try:
        return connection.call(FIND)(request, timeout=timeout)
    except grpc.RpcError as cause:
        # A storage-only node cannot check permissions, so waiting for it does not help.
        if from_call(cause).reason == "NOT_SERVING":
            connection.require(timeout=timeout)
        raise


async def awaited(answer: Awaitable[Data | None]) -> Data | None:
    return await answer


class Services:
    """Finds the processes that host services."""

    def __init__(self, router: Router, timeout: float) -> None:
        self._router = router
        self._timeout = timeout
        #: Processes by path and address.
        self._processes: dict[tuple[str, str], Process] = {}
        #: The process that has answered last for a directory and service, and until when to try it first.
        self._hosts: dict[tuple[str, str], tuple[Process, float]] = {}
        self.is_closed = False
        self._streams: set[Any] = set()
        self._mailboxes: weakref.WeakSet[Mailbox] = weakref.WeakSet()

    def stop_hosting(self, then: Callable[[], None]) -> None:
        """Takes no further messages, and waits for the confirmed ones, whose handlers may need the connections."""
        self.is_closed = True
        for stream in list(self._streams):
            stream.cancel()
        for mailbox in list(self._mailboxes):
            mailbox.drain()
        if not any(mailbox.defer(then) for mailbox in list(self._mailboxes)):
            then()

    def close(self) -> None:
        for process in list(self._processes.values()):
            process.close()

    def find(self, directory: str) -> list[Process]:
        """The nodes of a directory that carry messages, with all of their addresses."""
        try:
            processes: list[discovery.FoundProcess] = self.contained(directory)
        except PermissionError:
            if self._known_directory(directory) != directory:
                raise
            return list(self._router.cluster(directory).processes)
        random.shuffle(processes)
        processes = [each for each in processes if "filesystem" in each.services and is_within(directory, parent(each.path))]
        return [place for process in processes for place in self._places(process.path, process.addresses)]

    def contained(self, directory: str) -> list[discovery.FoundProcess]:
        """The processes in a directory, including those without an address."""
        request = discovery.FindRequest(scope=directory, kind=discovery.FIND_KIND_CONTAINED)

        def send(connection: Connection, _: str, __: OperationId | None, left: float) -> discovery.FoundProcesses:
            answer = ask(connection, request, left)
            if answer.HasField("redirect"):
                raise Redirected(Redirect.from_message(answer.redirect))
            return answer.found

        return list(self._router.call(directory, send, self._timeout).processes)

    def _known_directory(self, scope: str) -> str:
        """The closest directory at or above a path whose processes the profile or a redirect names; "" if none.

        `Find` needs permission to read its scope, but a call does not. Every principal is redirected for a name below
        a site.
        """
        with suppress(Error):
            self.contained(posixpath.join(scope, "_"))
        directory: str = self._router.cluster(scope).directory
        return directory if is_within(scope, directory) else ""

    def _places(self, path: str, addresses: Iterable[str]) -> list[Process]:
        """A process at each of its addresses.

        This begins with those that file operations use. The process itself may not know them: `btrpc forward` opens
        one, for example.
        """
        known = [process for process in self._router.cluster(path).processes if process.path == path]
        others = dict.fromkeys(addresses)
        for process in known:
            others.pop(process.address, None)
        return known + [
            self._processes.setdefault((path, address), Process(self._router.profile, path, address, self._router.dialer))
            for address in others
        ]

    def call(self, directory: str, method: Method, request: Any, timeout: float) -> Any:
        """Tries the processes of a directory until one hosts the service."""
        key = (directory, request.service)
        former, end = self._hosts.get(key, (None, 0.0))
        if former and time.monotonic() < end and former.dial():
            try:
                return former.connection.call(method)(request, timeout=timeout + MARGIN)
            except grpc.RpcError as cause:
                if not self._is_elsewhere(former, from_call(cause)):
                    raise failed_delivery(cause) from None
        missed: Error | None = None
        refusal: Error | None = None
        processes = self.find(directory)
        for process in in_dial_order(processes, timeout + MARGIN):
            try:
                answer = process.connection.call(method)(request, timeout=timeout + MARGIN)
            except grpc.RpcError as cause:
                error = failed_delivery(cause)
                if not self._is_elsewhere(process, error):
                    raise error from None
                if was_not_sent(error):
                    missed = error
                elif error._is_outdated or self._may_be_valid(error):
                    refusal = error
            else:
                self._hosts[key] = (process, time.monotonic() + HOST_LIFETIME)
                return answer
        if refusal:
            raise refusal  # That node may host the service.
        if missed:
            raise unanswered(directory, processes, missed)
        raise no_such_service(request.service, directory)

    def call_nearest(self, scope: str, method: Method, request: Any, timeout: float) -> Any:
        """Tries the directories with processes at or above a path, the closest first, until one hosts the service."""
        failure = no_such_service(request.service, f"or above {scope}")
        while True:
            directory, outage = self._nearest_directory(scope)
            if not directory:
                break
            request.scope = directory
            if outage is None:
                try:
                    return self.call(directory, method, request, timeout)
                except Error as error:
                    if error._is_unreachable:
                        outage = error
                    elif error.reason != "NO_SUCH_SERVICE":
                        raise
            if outage and outage.metadata.get("cause") != "keyless":
                failure = outage
            if directory == "/":
                break
            scope = parent(directory)
        raise failure

    def _nearest_directory(self, scope: str) -> tuple[str, Error | None]:
        """The closest directory at or above a path that has processes; "" if there is none.

        If the search ends at a site whose nodes are unreachable or storage-only, returns that site and the error.
        """
        request = discovery.FindRequest(scope=scope, kind=discovery.FIND_KIND_NEAREST)
        named: list[str] = []
        asked: list[str] = [self._router.cluster(scope).directory]

        def deepest(names: list[str]) -> str:
            return max((name for name in names if name and is_within(scope, name)), key=depth, default="")

        def send(connection: Connection, _: str, __: OperationId | None, left: float) -> None:
            answer = ask(connection, request, left)
            named.extend([answer.found.directory, answer.redirect.nearest_above.directory])
            if answer.HasField("redirect"):
                asked.append(answer.redirect.directory)
                raise Redirected(Redirect.from_message(answer.redirect))

        try:
            self._router.call(scope, send, self._timeout)
        except PermissionError:
            if not (directory := self._known_directory(scope)):
                raise
            named.append(directory)
        except Error as error:
            if not error._is_unreachable or error._is_outdated or deepest(asked) in ("", "/"):
                raise
            return deepest(asked), error
        return deepest(named), None

    @staticmethod
    def _is_elsewhere(process: Process, error: Error) -> bool:
        """Whether the message was not delivered, and another process may host the service."""
        if was_not_sent(error):
            process.drop(process.connection)
            return True
        is_declined = error._is_outdated or error._is_foreign or error.reason in ("NODE_REFUSED", "NO_SUCH_SERVICE")
        return is_declined or error.code is grpc.StatusCode.UNIMPLEMENTED

    @staticmethod
    def _may_be_valid(error: Error) -> bool:
        """Whether a refused node's path may still host the service. A storage-only node hosts none."""
        return error.reason == "NODE_REFUSED" and error.metadata.get("cause") != "keyless"

    def host(
        self, directory: str, services: dict[str, Handler], is_hosted: Callable[[str], None] | None = None
    ) -> None:
        """Hosts services at a process of a directory, and at another one after a failure."""
        if not services:
            raise make_error("no handler is given", grpc.StatusCode.INVALID_ARGUMENT, "INVALID_REQUEST")
        pause = PAUSE_MIN
        was_hosted = False
        with closing(Mailbox()) as mailbox:
            self._mailboxes.add(mailbox)
            while not self.is_closed:
                try:
                    processes = self.find(directory)
                    if not processes and not was_hosted:
                        message = f"{directory} has no node with keys; add a gateway, or host the service elsewhere"
                        raise make_error(message, grpc.StatusCode.NOT_FOUND, "PEER_UNREACHABLE")
                    outdated = OutdatedNodes()
                    for process in in_dial_order(processes, self._timeout):
                        if self._attach(process, services, mailbox, is_hosted, outdated):
                            pause = PAUSE_MIN
                            was_hosted = True
                            break
                    if outdated.are_all:
                        raise outdated.error
                except Error as error:
                    if self.is_closed:
                        return
                    # A running service outlasts the upgrade of its nodes.
                    if not is_transient(error) or (error._is_outdated and not was_hosted):
                        raise
                if not self.is_closed:
                    time.sleep(pause)
                    pause = min(pause * 2, PAUSE_MAX)

    def _attach(
        self,
        process: Process,
        services: dict[str, Handler],
        mailbox: Mailbox,
        is_hosted: Callable[[str], None] | None,
        outdated: OutdatedNodes,
    ) -> bool:
        """Hosts services until the connection to the process ends. Returns whether the process has accepted them."""
        requests: queue.SimpleQueue[messages.AttachRequest | None] = queue.SimpleQueue()
        registration = messages.Registration(services=filter(None, services), concurrency=CONCURRENCY, confirms=True)
        requests.put(messages.AttachRequest(registration=registration))
        connection = process.connection
        try:
            connection.require(timeout=self._timeout)
            connection.check(self._timeout)
        except grpc.RpcError as cause:
            outdated.note(failure := from_call(cause))
            if failure.reason != "NODE_REFUSED":
                process.drop(connection)
            return False
        stream = Stream(connection, ATTACH, iter(requests.get, None))
        self._streams.add(stream)
        was_taken = False
        try:
            for response in iter(stream.next, None):
                if response.HasField("registered"):
                    was_taken = True
                    if is_hosted:
                        is_hosted(response.registered.actor)
                    continue
                message = response.message
                handle = functools.partial(self._handle, message, services, requests)
                if message.call:
                    mailbox.add_call(handle, message.time_left_ms / 1000 or math.inf)
                elif mailbox.add_message(handle):
                    # The sender waits for this confirmation.
                    requests.put(messages.AttachRequest(replies=messages.Replies(received=1)))
                else:
                    requests.put(messages.AttachRequest(replies=messages.Replies(refused=1)))
        except Error as error:
            if self.is_closed:
                return was_taken
            if error.code is not grpc.StatusCode.UNAVAILABLE and error.reason != "ACTOR_STOPPED":
                raise error from None
            outdated.note(error)
            process.drop(connection)
        finally:
            stream.cancel()
            self._streams.discard(stream)
            requests.put(None)
        return was_taken

    @staticmethod
    def _handle(message: messages.Message, services: dict[str, Handler], requests: queue.SimpleQueue[Any]) -> None:
        reply = messages.Reply(call=message.call, refusal="")
        # Messages to the program's own address name no service.
        handler = services.get(message.service) or next(iter(services.values()))
        try:
            answer = handler(
                Message(message.payload.data, message.payload.type_name, message.sender, is_call=message.call != 0)
            )
            if inspect.isawaitable(answer):
                answer = asyncio.run(awaited(answer))
            content = payload(b"" if answer is None else answer, message.payload.type_name)
            if len(content.data) > ANSWER_SIZE_MAX:
                raise Refusal("the answer is too large: the limit is 1 MiB")
            reply.payload.CopyFrom(content)
        except Refusal as refusal:
            reply.refusal = str(refusal).encode()[:1000].decode(errors="ignore")
        except Exception:
            logging.getLogger("blocktree").exception("the service %s failed", message.service)
        finally:
            if message.call:
                requests.put(messages.AttachRequest(reply=reply))
