# SPDX-License-Identifier: Apache-2.0
"""One call of an exposed server, over all its attempts."""

from __future__ import annotations

import functools
import logging
import math
import os
import threading
import time
import weakref
from collections.abc import Callable
from types import TracebackType
from typing import Any, NamedTuple

import grpc

from ._connection import Method
from ._errors import Error, make_error, to_trailers
from ._exposed import Metadata, has_not_begun, is_marked
from ._replay import Replay
from ._service_finder import Route
from ._service_queue import CallQueue

# gRPC reports a refusal as empty metadata, and then a status. This is the longest wait for the status, in seconds.
STATUS_DELAY: float = 0.1


class Outcome(NamedTuple):
    code: grpc.StatusCode
    details: str
    trailers: Metadata = ()


CANCELLED: Outcome = Outcome(grpc.StatusCode.CANCELLED, "Locally cancelled by application!")


class ServiceCall(grpc.RpcError, grpc.Call, grpc.Future):  # type: ignore[type-arg]
    """Like the calls of gRPC, this is a future, an iterator of answers, and its own error. Freeing it cancels it."""

    def __init__(
        self,
        queue: CallQueue,
        method: Method,
        request: bytes | Replay,
        options: dict[str, Any],
        timeout: float | None,
        wait_limit: float,
    ) -> None:
        super().__init__()
        self.args = ()  # Exceptions keep their arguments, and loggers print them.
        self._deadline: float = math.inf if timeout is None else time.monotonic() + timeout
        self.wait_end: float = min(self._deadline, time.monotonic() + wait_limit)
        self._queue: CallQueue = queue
        self._method: Method = method
        self._request: bytes | Replay = request
        self._options: dict[str, Any] = options
        self._changed: threading.Condition = threading.Condition()
        #: The call of gRPC. None while this one waits for a route.
        self._attempt: Any = None
        self._has_answer: bool = False
        self._outcome: Outcome | None = None
        self._callbacks: list[Callable[[], object]] = []

    # Attempts

    def start(self, route: Route) -> None:
        request: object = self._request.messages() if isinstance(self._request, Replay) else self._request
        try:
            attempt: Any = route.connection.begin(self._method, request, self.time_remaining(), **self._options)
        except Error as error:
            return self.fail(error)
        except Exception as error:
            return self.fail(make_error(f"cannot start the call: {error!r}", grpc.StatusCode.INTERNAL))
        with self._changed:
            if self._outcome:
                attempt.cancel()
                return
            self._attempt = attempt
            self._changed.notify_all()
        notify: Callable[[], None] = functools.partial(self._attempt_ended, weakref.ref(self), route, self._callbacks)
        if not attempt.add_callback(notify):
            notify()

    def fail(self, error: Error) -> None:
        """Ends a call that no server has got."""
        code: grpc.StatusCode = grpc.StatusCode.DEADLINE_EXCEEDED if self.time_remaining() == 0 else error.code
        self._finish(Outcome(code, error.args[0], to_trailers(error, code)))

    @staticmethod
    def _attempt_ended(reference: weakref.ref[ServiceCall], route: Route, _callbacks: object) -> None:
        """Runs in the thread of the connection, which must not wait. `_callbacks` keep an awaited future alive."""
        if (call := reference()) is None or call.done():
            return
        if call._attempt.code() is grpc.StatusCode.OK:
            call._finish_as(call._attempt)
        else:
            threading.Thread(target=call._repeat_or_finish, args=[call._attempt, route], daemon=True).start()

    def _repeat_or_finish(self, attempt: Any, route: Route) -> None:
        is_answer: bool = is_marked(attempt.initial_metadata()) or is_marked(attempt.trailing_metadata())
        if not is_answer and attempt.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
            route.is_suspect = True
        if self._has_answer or not has_not_begun(attempt):
            return self._finish_as(attempt)
        route.is_suspect = True
        if time.monotonic() >= self.wait_end or (isinstance(self._request, Replay) and not self._request.rewind()):
            return self._finish_as(attempt)
        with self._changed:
            if self._outcome:
                return
            self._attempt = None
        self._queue.submit(self)

    def _note_answer(self) -> None:
        if not self._has_answer:
            self._has_answer = True
            self._release_request()

    def _release_request(self) -> None:
        if isinstance(self._request, Replay):
            self._request.release()

    def _finish_as(self, attempt: Any) -> None:
        self._finish(Outcome(attempt.code(), attempt.details(), attempt.trailing_metadata()))

    def _finish(self, outcome: Outcome) -> None:
        with self._changed:
            if self._outcome:
                return
            self._outcome = outcome
            self._changed.notify_all()
        self._release_request()
        if self._callbacks:
            threading.Thread(target=self._run_callbacks, daemon=True).start()

    def _run_callbacks(self) -> None:
        while self._callbacks:
            try:
                self._callbacks.pop(0)()
            except Exception:
                logging.getLogger("blocktree").exception("a callback of %s has failed", self._method.name)

    def _wait(self, condition: Callable[[], object], timeout: float | None = None) -> Any:
        """Waits for a condition or the end of the call. Returns the attempt of that moment."""
        if self._queue.pid != os.getpid():
            raise make_error("the call belongs to the parent process", grpc.StatusCode.FAILED_PRECONDITION, "FORKED")
        with self._changed:
            self._changed.wait_for(lambda: self._outcome or condition(), timeout)
            return self._attempt

    def _attempt_after(self, former: Any) -> Any:
        """Waits for the next attempt. Returns None if the call ends without one."""
        attempt: Any = self._wait(lambda: self._attempt not in (None, former))
        return None if attempt is former else attempt

    def _end(self, timeout: float | None = None) -> Outcome:
        if self._outcome is None:
            self._wait(lambda: False, timeout)
        if self._outcome is None:
            raise grpc.FutureTimeoutError
        return self._outcome

    # Answers

    def __iter__(self) -> ServiceCall:
        return self

    def __next__(self) -> Any:
        attempt: Any = None
        while attempt := self._attempt_after(attempt):
            try:
                answer: Any = next(attempt)
            except StopIteration:
                break
            except grpc.RpcError as error:
                error.__traceback__ = None
                if error.code() is grpc.StatusCode.INTERNAL:
                    self._finish_as(attempt)  # After a malformed answer, gRPC runs no callback.
            else:
                self._note_answer()
                return answer
        raise StopIteration if self.code() is grpc.StatusCode.OK else self

    # grpc.Call

    def initial_metadata(self) -> Any:
        attempt: Any = None
        while attempt := self._attempt_after(attempt):
            if metadata := attempt.initial_metadata():
                self._note_answer()
                return metadata
            if self._wait(attempt.done, STATUS_DELAY) is attempt and not attempt.done():
                break
        return ()

    def trailing_metadata(self) -> Any:
        return self._end().trailers

    def code(self) -> grpc.StatusCode:
        return self._end().code

    def details(self) -> str:
        return self._end().details

    def debug_error_string(self) -> str:
        return f"{self.code().name}: {self.details()}"

    def is_active(self) -> bool:
        return not self.done()

    def time_remaining(self) -> Any:
        return None if self._deadline == math.inf else max(self._deadline - time.monotonic(), 0)

    def add_callback(self, callback: Callable[[], object]) -> bool:
        with self._changed:
            if self._outcome is None:
                self._callbacks.append(callback)
            return self._outcome is None

    def cancel(self) -> bool:
        if self._outcome or self._queue.pid != os.getpid():
            return False
        self._finish(CANCELLED)
        if attempt := self._attempt:
            attempt.cancel()
        return self.cancelled()

    # grpc.Future

    def cancelled(self) -> bool:
        return self._outcome is CANCELLED

    def running(self) -> bool:
        return not self.done()

    def done(self) -> bool:
        return self._outcome is not None

    def result(self, timeout: float | None = None) -> Any:
        if self.exception(timeout):
            raise self
        return self._attempt.result()

    def exception(self, timeout: float | None = None) -> Exception | None:
        if self._end(timeout) is CANCELLED:
            raise grpc.FutureCancelledError
        return None if self.code() is grpc.StatusCode.OK else self

    def traceback(self, timeout: float | None = None) -> TracebackType | None:
        try:
            self.result(timeout)
        except grpc.RpcError as error:
            return error.__traceback__
        return None

    def add_done_callback(self, fn: Callable[[Any], object]) -> None:
        if not self.add_callback(functools.partial(fn, self)):
            fn(self)

    def __str__(self) -> str:
        return f"{self._method.name}: {self.debug_error_string() if self.done() else 'running'}"

    def __repr__(self) -> str:
        return f"<ServiceCall {self}>"
