# SPDX-License-Identifier: Apache-2.0
"""One channel of gRPC, and the calls that run on it."""

from __future__ import annotations

import functools
import os
import threading
import time
import weakref
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

import grpc

from ._cancellation import Cancellation
from ._errors import Error, UncheckedCall, cancelled, from_call, make_error, not_connected
from ._fork import GUARD
from ._protocol import is_current, is_harmless, outdated
from ._timer import Timer


class Method(NamedTuple):
    """A call of the schema, as generated stubs describe it."""

    #: The method of grpc.Channel: "unary_unary", "unary_stream", "stream_unary" or "stream_stream".
    kind: str
    name: str
    serialize: Callable[[Any], bytes]
    parse: Callable[[bytes], Any]


# A call without effects that normally runs until it is cancelled.
ENDLESS: Method = Method("unary_stream", "/grpc.health.v1.Health/Watch", bytes, bytes)
INTERRUPT_ATTEMPT_COUNT: int = 10
# A call without effects that makes gRPC connect.
PROBE: Method = Method("unary_unary", "/grpc.health.v1.Health/Check", bytes, bytes)
# Seconds for which a failed dial tells the state of a process.
FAILURE_LIFETIME: float = 2.0
METHOD_COUNT_MAX: int = 1024
# After this many streams within these seconds, gRPC keeps its thread for as long.
BURST_COUNT: int = 8
BURST_SECONDS: float = 1.0
STATES: dict[int, grpc.ChannelConnectivity] = {state.value[0]: state for state in grpc.ChannelConnectivity}


def closed() -> Error:
    return make_error("the connection to the domain was closed", grpc.StatusCode.CANCELLED, "CLOSED")


class Connection:
    """A channel to a node. It counts its running calls, and refuses the node if that is outdated."""

    def __init__(self, channel: grpc.Channel, node: str) -> None:
        #: Whether a stream has ended because the answer to a ping was late.
        self.has_late_ping: bool = False
        #: Whether `abandon` has ended the calls.
        self.is_abandoned: bool = False
        self._channel: grpc.Channel = channel
        self.node: str = node
        self.timer: Timer = Timer()
        # A refusal is not cached, so the node serves as soon as it is upgraded.
        self._is_checked: bool = False
        self._methods: dict[Method, Any] = {}
        self._running: dict[object, weakref.ref[Any]] = {}
        self._pid: int = os.getpid()
        self._is_closed: bool = False
        self._probe: Any = None
        # When the last dial began, and when a caller last saw it running.
        self._dial_begin: float = 0.0
        self._dial_seen: float = 0.0
        self._burst_count: int = 0
        self._burst_end: float = 0.0
        GUARD.track(channel)

    @property
    def call_count(self) -> int:
        return len(self._running)

    @property
    def is_closed(self) -> bool:
        return self._is_closed

    @property
    def is_inherited(self) -> bool:
        """Whether the connection belongs to the parent of a fork."""
        return self._pid != os.getpid()

    @property
    def is_ready(self) -> bool:
        with GUARD.lock:
            return not (self._is_closed or self.is_abandoned) and self._state() is grpc.ChannelConnectivity.READY

    @property
    def is_checked(self) -> bool:
        """Whether the node has shown a sufficient protocol number since gRPC last connected."""
        return self._is_checked and self.is_ready

    @property
    def is_accepted(self) -> bool:
        """Whether the node may get private calls."""
        return True

    @property
    def dial_seconds(self) -> float:
        """How long callers have waited for the last dial."""
        return self._dial_seen - self._dial_begin

    @property
    def has_stale_failure(self) -> bool:
        """Whether a dial has failed while no caller waited for it."""
        is_abandoned = self._probe is not None and time.monotonic() > self._dial_seen + FAILURE_LIFETIME
        return is_abandoned and self._state() is grpc.ChannelConnectivity.TRANSIENT_FAILURE

    def dial(self) -> bool:
        """Connects without waiting. Returns whether the dial has succeeded or failed."""
        with GUARD.lock:
            is_open = self._state() in (grpc.ChannelConnectivity.IDLE, grpc.ChannelConnectivity.CONNECTING)
            if not is_open or (self._probe is not None and self._probe.done()):
                self._probe = None
                return True
            self._dial_seen = time.monotonic()
            if self._probe is None:
                self._probe, self._dial_begin = self.begin(PROBE, b""), self._dial_seen
            return False

    def _state(self) -> grpc.ChannelConnectivity:
        # The public `subscribe` starts a thread that a fork cannot pause. Waiting for the probe costs a round trip.
        channel: Any = self._channel
        with GUARD.lock:
            if self._is_closed:
                raise closed()
            state: grpc.ChannelConnectivity = STATES[channel._channel.check_connectivity_state(False)]
            if state is not grpc.ChannelConnectivity.READY:
                self._is_checked = False  # gRPC reconnects by itself, and another program may answer then.
            return state

    def close(self) -> None:
        if not self.is_inherited:
            with GUARD.lock:
                self._is_closed = True
                self._channel.close()

    def abandon(self) -> None:
        """Ends the running calls as a lost connection would."""
        with GUARD.lock:
            self.is_abandoned = True
            for reference in self._running.copy().values():
                if (call := reference()) is not None:
                    # The public `cancel` takes no status.
                    call._call.cancel(grpc.StatusCode.UNAVAILABLE.value[0], "the node has stopped answering")

    def call(self, method: Method) -> Callable[..., Any]:
        """The function that a generated stub would have."""
        return functools.partial(self._answer if method.kind.endswith("unary") else self._answers, method)

    def admit(
        self,
        method: Method,
        request: Any,
        timeout: float | None = None,
        metadata: Any = None,
        cancellation: Cancellation | None = None,
    ) -> Any:
        """Returns the request to send. NodeConnection raises UncheckedCall if its node must not get the call."""
        return request

    def require(
        self, paths: Iterable[str] = (), timeout: float | None = None, cancellation: Cancellation | None = None
    ) -> None:
        """Like `admit`, for a private call with these paths whose request does not exist yet."""

    def check(self, timeout: float | None = None, cancellation: Cancellation | None = None, **options: Any) -> None:
        """Raises UncheckedCall unless the node is current. Makes a health check if no answer has shown that yet."""
        if self.is_checked:
            return
        try:
            self._checked_answer(PROBE, b"", timeout=timeout, cancellation=cancellation, **options)
        except UncheckedCall:
            raise
        except grpc.RpcError as cause:
            # Any answer with the number will do, even an error.
            if not is_current(cause, has_failed=True):
                error: Error = from_call(cause)
                is_closed: bool = error.code is grpc.StatusCode.CANCELLED
                raise UncheckedCall(error if is_closed else not_connected(error.args[0])) from None

    def check_answer(self, call: Any, has_failed: bool) -> None:
        """Raises UncheckedCall if an outdated node has answered a call."""
        verdict: bool | None = is_current(call, has_failed)
        if verdict is False:
            call.cancel()
            raise UncheckedCall(outdated(self.node)) from None
        if verdict:
            self._is_checked = True

    def ask_unchecked(self, method: Method, request: object, timeout: float) -> Any:
        """Accepts the answer of an outdated node, too. The answer must not reach the program."""
        return self._result(self.begin(method, self.admit(method, request), timeout=timeout))

    def begin(self, method: Method, *arguments: Any, **options: Any) -> Any:
        """Begins a call, and returns its future or its stream of answers. Does not check the node."""
        token = object()

        def end() -> None:
            self._running.pop(token, None)
            GUARD.running.pop(token, None)

        with GUARD.lock:
            function = self._function(method)
            call = (function.future if method.kind.endswith("unary") else function)(*arguments, **options)
            GUARD.track(call)
            self._running[token] = weakref.ref(call)
            GUARD.running[token] = self._interrupt
            if not call.add_callback(end):
                end()
        return call

    def note_stream(self) -> None:
        """gRPC starts a thread whenever no other call runs. In a burst of short streams, an idle call spares that."""
        with GUARD.lock:
            if (now := time.monotonic()) > self._burst_end:
                self._burst_count, self._burst_end = 0, now + BURST_SECONDS
            self._burst_count += 1
            if self._burst_count == BURST_COUNT:
                self._burst_end = now + BURST_SECONDS
                self.timer.start(BURST_SECONDS, self.begin(ENDLESS, b"").cancel)

    def _answers(self, method: Method, request: Any, timeout: float | None = None, *rest: Any, **options: Any) -> Any:
        request = self.admit(method, request, timeout, rest[0] if rest else options.get("metadata"))
        timeout = self._check_within(timeout, None, options.get("wait_for_ready"))
        return self.begin(method, request, timeout, *rest, **options)

    def _answer(
        self,
        method: Method,
        request: Any,
        timeout: float | None = None,
        *rest: Any,
        cancellation: Cancellation | None = None,
        **options: Any,
    ) -> Any:
        begin: float = time.monotonic()
        request = self.admit(method, request, timeout, rest[0] if rest else options.get("metadata"), cancellation)
        timeout = None if timeout is None else timeout - (time.monotonic() - begin)
        if not self.is_checked:
            if is_harmless(method.name, request):
                return self._checked_answer(method, request, timeout, *rest, cancellation=cancellation, **options)
            timeout = self._check_within(timeout, cancellation, options.get("wait_for_ready"))
        if method.kind == "unary_unary" and threading.active_count() == 1:
            # A blocking call is faster. A fork could not pause it, but no other thread exists that could fork.
            return self._function(method)(request, timeout, *rest, **options)
        return self._result(self.begin(method, request, timeout, *rest, **options), cancellation)

    def _check_within(
        self, timeout: float | None, cancellation: Cancellation | None, wait_for_ready: bool | None
    ) -> float | None:
        """Checks the node, and returns the rest of the timeout."""
        begin: float = time.monotonic()
        self.check(timeout, cancellation, wait_for_ready=wait_for_ready)
        return None if timeout is None else timeout - (time.monotonic() - begin)

    def _checked_answer(
        self, method: Method, *arguments: Any, cancellation: Cancellation | None, **options: Any
    ) -> Any:
        call: Any = self.begin(method, *arguments, **options)
        try:
            answer: Any = self._result(call, cancellation)
        except grpc.RpcError:
            self.check_answer(call, has_failed=True)
            raise
        self.check_answer(call, has_failed=False)
        return answer

    @staticmethod
    def _result(call: Any, cancellation: Cancellation | None = None) -> Any:
        try:
            if cancellation:
                cancellation.on_cancel(call.cancel)
            return call.result()
        except grpc.FutureCancelledError:
            raise cancelled() from None
        finally:
            call.cancel()  # Has an effect only if the program was interrupted.

    def _function(self, method: Method) -> Any:
        if self._is_closed:
            raise closed()
        if method not in self._methods:
            if len(self._methods) == METHOD_COUNT_MAX:
                self._methods.clear()
            make = getattr(self._channel, method.kind)
            self._methods[method] = make(method.name, method.serialize, method.parse)
        return self._methods[method]

    def _interrupt(self, function: Callable[[], None]) -> bool:
        """Runs a function in the channel's thread, as the callback of a cancelled call. Needs no answer."""
        for _ in range(0 if self._is_closed else INTERRUPT_ATTEMPT_COUNT):
            call = self._function(ENDLESS)(b"", wait_for_ready=True)
            if call.add_callback(function):
                call.cancel()
                return True
        return False


class Stream:
    """The answers of a call. In the child of a fork, it fails like a stream whose process is gone."""

    def __init__(self, connection: Connection, method: Method, request: object) -> None:
        self._connection: Connection = connection
        self._must_check: bool = is_harmless(method.name, request) and not connection.is_checked
        try:
            request = connection.admit(method, request)
            if not self._must_check:
                connection.check()
        except UncheckedCall as cause:
            raise from_call(cause) from None
        connection.note_stream()
        self._call: Any = connection.begin(method, request)

    def next(self) -> Any:
        """Waits for the next answer. Returns None at the end, and raises Error after a failure."""
        if self._connection.is_inherited:
            raise make_error("the stream belongs to the parent process", grpc.StatusCode.UNAVAILABLE)
        try:
            return self._checked_first() if self._must_check else next(self._call, None)
        except grpc.RpcError as cause:
            self._connection.has_late_ping |= "ping timeout" in str(cause)
            raise from_call(cause) from None

    def _checked_first(self) -> Any:
        self._must_check = False
        try:
            answer: Any = next(self._call, None)
        except grpc.RpcError:
            self._connection.check_answer(self._call, has_failed=True)
            raise
        self._connection.check_answer(self._call, has_failed=False)
        return answer

    def next_within(self, timeout: float) -> Any:
        """Waits for the next answer for a limited time. A timeout of gRPC would limit the whole stream."""
        if self._connection.is_inherited:
            return self.next()
        self._connection.timer.start(timeout, self.cancel)
        try:
            return self.next()
        finally:
            if not self._connection.timer.stop(self.cancel):
                raise make_error("the node did not answer in time", grpc.StatusCode.DEADLINE_EXCEEDED) from None

    def cancel(self) -> None:
        if not self._connection.is_inherited:
            self._call.cancel()
