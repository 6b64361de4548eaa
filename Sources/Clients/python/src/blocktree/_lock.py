# SPDX-License-Identifier: Apache-2.0
"""Locks on files, which survive the loss of the process that has granted them."""

from __future__ import annotations

import contextlib
import math
import os
import threading
import time
from collections.abc import Callable
from typing import Any

import grpc

from ._cancellation import Cancellation
from ._cluster import FILES, Patience
from ._connection import Connection, Method
from ._errors import UNDONE, Error, from_call, is_transient, make_error
from ._job import Job
from ._router import Router
from ._stubs import FollowingChannel
from .v1 import filesystem_pb2 as fs
from .v1 import types_pb2 as types
from .v1.filesystem_pb2_grpc import FilesystemServiceStub

# The longest wait for a conflicting lock in one call.
WAIT_MAX: float = 2.0
# A process that takes longer to answer may be gone, so the lock moves to another process.
ANSWER_TIMEOUT: float = 2.0
RENEWAL_INTERVAL: float = 1.0
PATH_CHECK_INTERVAL: float = 3.0
RETRY_PAUSE: float = 0.1
# A lock counts as lost this long before its lease ends, so that the program has time to stop.
LEASE_MARGIN: float = 2.0
# A process without contact to the leader still answers, but its lease runs out. Below this, the lock moves.
LEASE_MS_MIN: int = 5000
OPENING_COUNT_MAX: int = 8
# The errors for a path without a file. A caller that may not list a parent gets no NOT_FOUND.
PATH_GONE: set[str] = {"NOT_DIRECTORY", "NOT_FOUND", "PERMISSION_DENIED"}


def now() -> float:
    """The time for leases, which also pass while this machine is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) if hasattr(time, "CLOCK_BOOTTIME") else time.monotonic()


def ask(
    connection: Connection, name: str, request: Any, timeout: float, cancellation: Cancellation | None = None
) -> Any:
    """Makes one attempt of a filesystem call."""
    response = getattr(fs, name + "Response")
    method = Method("unary_unary", FILES + name, type(request).SerializeToString, response.FromString)
    try:
        return connection.call(method)(request, timeout=timeout, cancellation=cancellation)
    except grpc.RpcError as cause:
        raise from_call(cause) from None


def can_move(error: Error) -> bool:
    """Whether another opening of the file may succeed."""
    return is_transient(error) or error.reason == "NO_SUCH_ACTOR" or error.reason in UNDONE


class Opening:
    """A file that is open at one process."""

    def __init__(self, connection: Connection, response: fs.OpenFileResponse) -> None:
        self.connection: Connection = connection
        self.address: str = response.open_file
        self.file_id: types.FileId = response.info.file_id
        self.holder: bytes = response.holder
        self.proof: bytes = response.proof

    def close(self) -> None:
        """Closes the file. After a failure, the end of its lease closes it."""
        with contextlib.suppress(Error):
            ask(self.connection, "CloseFiles", fs.CloseFilesRequest(open_files=[self.address]), ANSWER_TIMEOUT)


class LockLease:
    """The calls that acquire, renew, move and release a lock. One thread at a time makes them."""

    def __init__(
        self,
        router: Router,
        path: str,
        shared: bool,
        cancellation: Cancellation | None = None,
        held_id: types.FileId | None = None,
    ) -> None:
        """With `held_id`, the lock is on that held file, and `renew` tries to get it back after an outage."""
        #: Until when the program can rely on the lock.
        self.end: float = 0.0
        self._router: Router = router
        self._path: str = path
        self._shared: bool = shared
        self._held_id: types.FileId | None = held_id
        # The openings that may have the lock, the newest last. There are several after a lost answer.
        self._openings: list[Opening] = []
        self._has_dropped_openings: bool = False
        self._must_move: bool = False
        # Interrupts only `acquire`, never a renewal.
        self._cancellation: Cancellation | None = cancellation

    def acquire(self, wait: float, timeout: float) -> int:
        """Waits for the lock, and returns its token. `timeout` limits the time without an answer."""
        deadline = now() + wait
        self._openings = [self._open_by_path(timeout)]
        last_answer = now()
        while True:
            try:
                if self._must_move:
                    # A waiter needs the file that has the path now. The former id may be gone, as after a drain.
                    self._move_to(self._open_by_path(timeout, self._openings[-1].connection), timeout)
                    self._must_move = self._has_dropped_openings = False
                token = self._lock(min(max(deadline - now(), 0), WAIT_MAX), timeout)
                if now() + RENEWAL_INTERVAL < self.end:
                    self._cancellation = None
                    return token
                raise make_error("the lock was granted too late to use it", grpc.StatusCode.DEADLINE_EXCEEDED)
            except Error as error:
                if error.reason == "LOCKED" and now() < deadline:
                    last_answer = now()  # Asking again at once keeps the place in the queue.
                elif (can_move(error) or error.reason == "FENCED") and now() < last_answer + timeout:
                    self._must_move = True
                    time.sleep(RETRY_PAUSE)
                else:
                    raise error._about(self._path) from None

    def renew(self) -> bool:
        """Extends the lease. Returns False if the lock is lost, and raises Error if that is unknown."""
        if not self._must_move:
            self._must_move = True
            opening, asked = self._openings[-1], now()
            request = fs.KeepFilesRequest(open_files=[opening.address])
            kept = ask(opening.connection, "KeepFiles", request, ANSWER_TIMEOUT).files[0]
            if kept.has_lost_locks:
                self.end = 0.0
                # A node says so after each long outage, but a new leader restarts all leases.
                if self._held_id is None:
                    return False
            elif kept.lease_ms >= LEASE_MS_MIN:
                self._must_move = False
                opening.proof = kept.proof or opening.proof
                self._extend(asked, kept.lease_ms)
                return True
        try:
            return self._move(ANSWER_TIMEOUT)
        except Error:
            if self._held_id is not None:
                self._keep_first_opening()
            raise

    def _keep_first_opening(self) -> None:
        """A node that closes an abandoned opening also releases its lock."""
        opening: Opening = self._openings[0]
        with contextlib.suppress(Error):
            ask(opening.connection, "KeepFiles", fs.KeepFilesRequest(open_files=[opening.address]), ANSWER_TIMEOUT)

    def release(self, timeout: float) -> None:
        """Returns when the cluster has confirmed that the lock is gone. Raises Error after about `timeout` seconds."""
        deadline: float = now() + timeout
        while True:
            try:
                if self._unlock():
                    return
                raise make_error("no node has confirmed the release", grpc.StatusCode.UNAVAILABLE)
            except FileNotFoundError:
                return
            except Error as error:
                if not (can_move(error) or error.reason == "FENCED") or now() >= deadline:
                    error.may_be_done = True
                    raise error._about(self._path) from None
            time.sleep(RETRY_PAUSE)

    def _unlock(self) -> bool:
        """Returns whether the lock is certainly gone. Closing the file would not report a failed release."""
        if self._must_move and not self._move(ANSWER_TIMEOUT):
            return not self._has_dropped_openings
        self._must_move = True
        opening: Opening = self._openings[-1]
        request: fs.LockFileRequest = fs.LockFileRequest(open_file=opening.address, kind="LOCK_KIND_NONE")
        return not ask(opening.connection, "LockFile", request, ANSWER_TIMEOUT).were_lost

    def close(self) -> None:
        """Closes the file. A lock that remains ends with its lease."""
        while self._openings:
            self._openings.pop().close()

    def _extend(self, asked: float, lease_ms: int) -> None:
        self.end = max(self.end, asked + lease_ms / 1000 - LEASE_MARGIN)

    def _lock(self, wait: float, timeout: float, former_holder: bytes = b"") -> int:
        opening, asked = self._openings[-1], now()
        request = fs.LockFileRequest(
            open_file=opening.address,
            kind="LOCK_KIND_SHARED" if self._shared else "LOCK_KIND_EXCLUSIVE",
            wait_ms=math.ceil(wait * 1000),
            former_holder=former_holder,
        )
        response: fs.LockFileResponse = ask(opening.connection, "LockFile", request, wait + timeout, self._cancellation)
        opening.holder = response.holder
        self._extend(asked, response.lease_ms)
        return response.token

    def _move(self, timeout: float) -> bool:
        """Opens the file again, and returns whether the new opening has taken the lock over."""
        former = self._openings[-1]
        known = fs.KnownFile(file_id=former.file_id)
        request = fs.OpenFileRequest(writes=not self._shared, known=known, proof=former.proof)
        return self._move_to(self._open(request, timeout, avoided=former.connection), timeout)

    def _move_to(self, opening: Opening, timeout: float) -> bool:
        # A delayed takeover passes the lock only to a newer opening, so this order cannot miss it.
        holders = [former.holder for former in self._openings]
        # Never close an opening here: it may have the lock.
        self._openings.append(opening)
        self._has_dropped_openings |= len(self._openings) > OPENING_COUNT_MAX
        del self._openings[1 : 1 - OPENING_COUNT_MAX]
        has_lock = any(self._take_over(holder, timeout) for holder in holders)
        self._openings, self._must_move = [opening], not has_lock
        self._has_dropped_openings &= not has_lock
        return has_lock

    def _take_over(self, holder: bytes, timeout: float) -> bool:
        try:
            self._lock(0, timeout, holder)
        except Error as error:
            if error.reason in ("FENCED", "INVALID_REQUEST", "LOCKED"):
                return False
            raise
        return True

    def _open_by_path(self, timeout: float, avoided: Connection | None = None) -> Opening:
        if self._held_id is not None:
            known: fs.KnownFile = fs.KnownFile(file_id=self._held_id)
            return self._open(fs.OpenFileRequest(writes=not self._shared, known=known), timeout, avoided)
        if self._shared:
            with contextlib.suppress(FileNotFoundError):
                return self._open(fs.OpenFileRequest(), timeout, avoided)
        return self._open(fs.OpenFileRequest(writes=True, creates=True), timeout, avoided)

    def _open(self, request: fs.OpenFileRequest, timeout: float, avoided: Connection | None = None) -> Opening:
        def send(connection: Connection, path: str, operation: types.OperationId | None, left: float) -> Opening:
            if connection is avoided:
                # Makes the router try other processes first, and this one over a new connection.
                raise make_error("the node has not renewed the lock", grpc.StatusCode.UNAVAILABLE)
            message = fs.OpenFileRequest(path=path, operation=operation)
            message.MergeFrom(request)
            return Opening(connection, ask(connection, "OpenFile", message, left))

        patience = Patience(timeout, cancellation=self._cancellation)
        return self._router.call(self._path, send, patience, changes=request.creates)


class Lock:
    """A lock on a whole file, from `Domain.lock`. A thread renews it until it is released."""

    def __init__(
        self,
        router: Router,
        path: str,
        shared: bool,
        wait: float,
        timeout: float,
        cancellation: Cancellation | None,
        held: fs.FileInfo | None = None,
    ) -> None:
        """With `held`, locks that new held file, and removes it at the end, or if the lock is not granted."""
        self.path: str = path
        self._held: fs.FileInfo | None = held
        self._timeout: float = timeout
        self._files: Any = FilesystemServiceStub(FollowingChannel(router, timeout))  # type: ignore[no-untyped-call]
        self._lease: LockLease = LockLease(router, path, shared, cancellation, held.file_id if held else None)
        self._pid: int = os.getpid()
        self._has_ended: threading.Event = threading.Event()
        self._is_released: bool = False
        self._is_stopped: bool = False
        self._renewer: threading.Thread = threading.Thread(target=self._renew, name="blocktree-lock", daemon=True)
        self._stopping: threading.RLock = threading.RLock()
        try:
            #: The fencing token, which is larger than that of every earlier holder.
            self.token: int = self._lease.acquire(wait, timeout)
            self._file_id: types.FileId = self._lease._openings[-1].file_id
            # In a thread of its own, because a slow lookup must not delay a renewal.
            threading.Thread(target=self._check_path, name="blocktree-lock-path", daemon=True).start()
            self._renewer.start()
        except BaseException:
            self._has_ended.set()
            self._remove_held(ANSWER_TIMEOUT)
            self._lease.close()
            raise

    @property
    def is_held(self) -> bool:
        """Whether the program can rely on the lock. False in the child of a fork.

        Once false, it stays false. Only the lock of a held file can become valid again, after an outage.
        """
        # In this order, an expired lock is marked as ended before the answer is False.
        is_valid: bool = now() < self._lease.end
        return not self._is_over() and is_valid

    def check(self) -> None:
        """Raises `Fenced` unless the lock is held."""
        if not self.is_held:
            message = f"the lock on {self.path} is no longer held; another client may have it"
            raise make_error(message, grpc.StatusCode.FAILED_PRECONDITION, "FENCED")

    def wait_for_loss(self, timeout: float | None = None) -> bool:
        """Waits until `is_held` is false. Returns False if the lock is still held after `timeout` seconds."""
        return self._wait_until(lambda: not self.is_held, timeout)

    def wait_for_end(self, timeout: float | None = None) -> bool:
        """Waits as `wait_for_loss` does, but goes on during an outage that the lock of a held file may survive."""
        return self._wait_until(self._is_over, timeout)

    def release(self) -> None:
        """Releases the lock, and removes a held file. Does nothing in a forked child.

        Raises `Fenced` if the lock was lost, and `Unavailable` if no node confirms the release in time. The lock then
        ends with its lease.
        """
        if self._pid != os.getpid():
            return
        with self._stopping:
            if self._is_released:
                return
            self._is_released = True
            try:
                self.check()
                deadline: float = now() + self._timeout
                # The periodic check may not have seen a removal yet.
                if self._held is not None and self._is_gone():
                    self._has_ended.set()
                    self.check()
                self._end(max(deadline - now(), min(self._timeout, ANSWER_TIMEOUT)))
            finally:
                self._stop()

    def close(self) -> None:
        """Releases the lock, as `release` does. Any thread can call either method."""
        self.release()

    def __enter__(self) -> Lock:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None:
            self.release()
        else:
            self._stop()

    async def __aenter__(self) -> Lock:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await Job(lambda: self.__exit__(kind)).result()

    def _is_over(self) -> bool:
        if self._pid != os.getpid():
            return True
        if self._held is None and now() >= self._lease.end:
            self._has_ended.set()
        return self._has_ended.is_set()

    def _wait_until(self, condition: Callable[[], bool], timeout: float | None) -> bool:
        deadline: float = math.inf if timeout is None else now() + timeout
        while not (is_met := condition()) and (moment := now()) < deadline:
            valid: float = self._lease.end - moment
            self._has_ended.wait(min(deadline - moment, RENEWAL_INTERVAL, valid if valid > 0 else RETRY_PAUSE))
        return is_met

    def _stop(self) -> None:
        """Releases the lock if that is possible soon, and raises no error."""
        if self._pid == os.getpid():
            with contextlib.suppress(Error):
                self._end(ANSWER_TIMEOUT)

    def _end(self, timeout: float) -> None:
        with self._stopping:
            if self._is_stopped:
                return
            self._is_stopped = True
            self._has_ended.set()
            self._renewer.join()
            deadline: float = now() + timeout
            with contextlib.closing(self._lease):
                if not self._remove_held(timeout):
                    self._lease.release(deadline - now())

    def _remove_held(self, timeout: float) -> bool:
        """Returns whether it has removed a held file. After a failure, the cluster's leader removes the file."""
        if self._held is None:
            return False
        request: fs.RemoveRequest = fs.RemoveRequest(path=self.path, known=fs.KnownFile(file_id=self._held.file_id))
        try:
            self._files.Remove(request, timeout=timeout)
        except Error:
            return False
        return True

    def _renew(self) -> None:
        pause = RENEWAL_INTERVAL
        while not self._has_ended.wait(pause) and not self._is_over():
            try:
                may_be_held, pause = self._lease.renew(), RENEWAL_INTERVAL
            except Error as error:
                may_be_held, pause = can_move(error), RETRY_PAUSE
            if not may_be_held:
                self._has_ended.set()

    def _check_path(self) -> None:
        """Withdraws the lock when its path leads to another file, which a second client could lock."""
        while not self._has_ended.wait(PATH_CHECK_INTERVAL):
            if self._is_gone():
                self._has_ended.set()

    def _is_gone(self) -> bool:
        """False if that cannot be found out."""
        try:
            return bool(self._files.Stat(fs.StatRequest(path=self.path, follow=True)).info.file_id != self._file_id)
        except Error as error:
            # A missing file has no second holder. But a held file's lock promises that the file exists.
            return self._held is not None and error.reason in PATH_GONE
