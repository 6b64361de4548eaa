# SPDX-License-Identifier: Apache-2.0
"""A connection to a domain: the main interface for programs."""

from __future__ import annotations

import builtins
import io
import logging
import math
import os
import posixpath
import time
import weakref
from collections.abc import Callable, Iterable, Iterator
from typing import Any, BinaryIO, Literal, TypeVar, overload

import grpc

from . import _files, _messages, _watch
from ._broadcast import Broadcast, HostResult
from ._cancellation import Cancellation
from ._connection import closed
from ._errors import Locked, NotFound, make_error, refuse_filtered, refuse_stale
from ._exposed import ServiceName
from ._fork import GUARD
from ._held import HELD_WAIT, HeldName
from ._lock import Lock
from ._lock_request import LockRequest
from ._messages import CALL, SEND, Data, Handler, Services, payload
from ._paths import Path, parent
from ._pending import PendingFile, PendingText
from ._profile import Profile
from ._ranges import RangeSource
from ._router import Router
from ._service_channel import ServiceChannel
from ._service_finder import ServiceFinder
from ._snapshot import Snapshot, read_snapshot, relative_paths
from ._source import Source
from ._stubs import FollowingChannel
from ._transaction import Transaction, transact
from ._upload import Upload, write_header
from ._watch import Watch
from .v1 import filesystem_pb2 as fs
from .v1 import message_pb2 as messages
from .v1.filesystem_pb2_grpc import FilesystemServiceStub
from .v1.types_pb2 import FILE_TYPE_DIRECTORY

Stub = TypeVar("Stub")
Result = TypeVar("Result")


def warn_stale(path: str) -> None:
    logging.getLogger("blocktree").warning("%s may have other names, because its parent cluster is unreachable", path)


class Domain:
    """The files and services of a domain. Threads can share it, and the child of a fork can use it.

    Calls go to the processes that serve a path, wherever these are. A call that fails because a process is gone, or
    another one leads, is repeated until `timeout` seconds are over. A change that is repeated is still made once.
    """

    def __init__(
        self, profile: Profile, *, process: str | None = None, address: str | None = None, timeout: float = 30.0
    ) -> None:
        self.profile = profile
        self.timeout = timeout
        profile.check_credential()
        self._router = Router(profile, process, address)
        self._services = Services(self._router, timeout)
        self._files: Any = self.stub(FilesystemServiceStub)
        self._locks: weakref.WeakSet[Lock] = weakref.WeakSet()
        self._finders: weakref.WeakSet[ServiceFinder] = weakref.WeakSet()
        self._is_closed: bool = False

    def __enter__(self) -> Domain:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Lets hosted services finish their sent messages. Then releases all locks, and ends connections and calls."""
        self._services.stop_hosting(then=self._disconnect)

    def _disconnect(self) -> None:
        with GUARD.lock:
            locks = list(self._locks)
            self._is_closed = True
            for finder in list(self._finders):
                finder.close()
        for lock in locks:
            lock._stop()
        self._services.close()
        self._router.close()

    # Files

    def stat(self, path: Path, *, follow: bool = True) -> fs.FileInfo:
        """Describes a file or directory, or with `follow=False` a symbolic link itself."""
        return self._files.Stat(fs.StatRequest(path=os.fsdecode(path), follow=follow)).info

    def exists(self, path: Path, *, follow: bool = True) -> bool:
        """Whether a file or directory exists. Raises an error if that is unknown, or the caller may not know."""
        try:
            self.stat(path, follow=follow)
        except (FileNotFoundError, NotADirectoryError):
            return False
        return True

    def list(self, path: Path, *, with_info: bool = False, partial: bool = False, on_stale: Callable[[str], object] = warn_stale) -> Iterator[fs.DirectoryEntry]:
        """The entries of a directory, in no particular order. Fetches up to 1,000 at a time.

        `with_info` raises the error of a file that is damaged or cannot be reached. With `partial`, its entry has no
        `info` instead. An entry that the caller may not examine has `is_withheld`, and no `info`.
        `on_stale` gets the path for each page from a cached copy, which may lack names. The default logs a warning.
        """
        request = fs.ListRequest(path=os.fsdecode(path), with_info=with_info)
        for entry in self._entries(request, on_stale):
            if with_info and not (partial or entry.is_withheld or entry.HasField("info")):
                try:
                    entry.info.CopyFrom(self.stat(posixpath.join(request.path, entry.name), follow=False))
                except PermissionError:
                    entry.is_withheld = True
            yield entry

    def _entries(
        self, request: fs.ListRequest, on_stale: Callable[[str], object], needs_all: bool = False
    ) -> Iterator[fs.DirectoryEntry]:
        while True:
            page = self._files.List(request)
            if needs_all and page.is_filtered:
                refuse_filtered(request.path)
            if page.is_stale:
                on_stale(request.path)
            yield from page.entries
            if not page.next_cursor:
                return
            request.cursor = page.next_cursor

    def walk(self, path: Path) -> Iterator[tuple[str, builtins.list[str], builtins.list[str]]]:
        """Yields each directory of a tree with the names of its subdirectories and other entries, as `os.walk` does.

        Remove names from the first list to skip these directories. Symbolic links are not followed. Errors are raised.
        """
        waiting = [os.fsdecode(path)]
        while waiting:
            directory = waiting.pop()
            listed: Iterator[fs.DirectoryEntry] = self.list(directory, on_stale=refuse_stale)
            entries = sorted((entry.name, entry.type == FILE_TYPE_DIRECTORY) for entry in listed)
            below = [name for name, is_directory in entries if is_directory]
            yield directory, below, [name for name, is_directory in entries if not is_directory]
            waiting += [posixpath.join(directory, name) for name in reversed(below)]

    def read(self, path: Path) -> bytes:
        """Reads a whole file into memory."""
        with self._download(os.fsdecode(path)) as file:
            return file.read()

    @overload
    def open(self, path: Path, mode: Literal["rb"] = "rb") -> _files.OpenedFile: ...
    @overload
    def open(self, path: Path, mode: Literal["wb", "xb", "ab"], **options: Any) -> PendingFile: ...
    @overload
    def open(self, path: Path, mode: Literal["w", "x", "a"], **options: Any) -> PendingText: ...
    @overload
    def open(self, path: Path, mode: Literal["r"], **options: Any) -> io.TextIOWrapper: ...
    @overload
    def open(self, path: Path, mode: str, **options: Any) -> Any: ...

    def open(
        self,
        path: Path,
        mode: str = "rb",
        *,
        encoding: str | None = None,
        errors: str | None = None,
        newline: str | None = None,
        if_unchanged: fs.FileInfo | str | None = None,
        permanent: bool = False,
    ) -> Any:
        """Opens a file with the mode "r", "w", "x" or "a": as text in UTF-8, or with "b" as bytes.

        All that is read is from one version: if the file changes meanwhile, reading may fail with the reason CONFLICT.
        All that is written is stored when the file is closed: see `PendingFile`, and `write` for the last two options.
        """
        path, access = os.fsdecode(path), mode.replace("b" if "b" in mode else "t", "", 1)
        if access not in ("r", "w", "x", "a"):
            raise ValueError(f"invalid mode {mode!r}: use r, w, x or a, and b for bytes")
        if "b" in mode and (encoding, errors, newline) != (None, None, None):
            raise ValueError("encoding, errors and newline need a text mode")
        if if_unchanged is not None and access != "w":
            raise ValueError("if_unchanged needs the mode w")
        cancellation = Cancellation()

        def store(content: BinaryIO) -> fs.FileInfo:
            if access == "a":
                return _files.append(self._router, self.timeout, path, content, None, cancellation)
            header = write_header(access == "x", None, if_unchanged, permanent)
            return Upload(self._router, self.timeout, content, header, cancellation).run(path)

        if access != "r":
            pending: PendingFile = PendingFile(path, store, self._writing_offset(path, access), cancellation)
            return pending if "b" in mode else PendingText(pending, encoding or "utf-8", errors, newline)
        # Without a handle, a small file arrives at once, so that reading it cannot conflict with a writer.
        file: _files.OpenedFile = self._download(path, length=_files.BUFFER, stays_open=True)
        return file if "b" in mode else io.TextIOWrapper(file, encoding or "utf-8", errors, newline)

    def _download(self, path: str, start: int = 0, length: int = _files.FILE_SIZE_MAX, stays_open: bool = False) -> _files.OpenedFile:
        """Opens a file for reading at `start`, and requests `length` bytes in the same call."""
        source: RangeSource = RangeSource(self._router, self.timeout, path)
        return _files.OpenedFile(_files.Download(source, start, length, stays_open), _files.BUFFER)

    def _writing_offset(self, path: str, access: str) -> int:
        """The position at which writing begins. Raises the errors that programs expect from `open`, not `close`."""
        try:
            info = self.stat(path)
        except FileNotFoundError:
            if not self.exists(parent(path)):
                raise
            return 0
        except PermissionError:
            return 0  # The caller may still be permitted to write.
        if access == "x":
            raise make_error("The name is taken", grpc.StatusCode.ALREADY_EXISTS, "ALREADY_EXISTS")._about(path)
        if info.type == FILE_TYPE_DIRECTORY:
            raise make_error("It is a directory", grpc.StatusCode.FAILED_PRECONDITION, "IS_DIRECTORY")._about(path)
        return info.size if access == "a" else 0

    def write(
        self,
        path: Path,
        source: Source,
        *,
        create: bool = False,
        mode: int | None = None,
        if_unchanged: fs.FileInfo | str | None = None,
        permanent: bool = False,
    ) -> fs.FileInfo:
        """Writes a file with bytes, with the content of an open binary file, or with what an iterable yields.

        The file is as it was until all is written. With `create`, it must not exist. `mode` is for a new file. After
        an interruption, the upload continues behind the stored bytes. The reason of the error is INTERRUPTED if the
        source has changed by then, or if the stored bytes are gone and the source can be read only once.

        With `if_unchanged`, the file must still have the content that this describes, or the reason is FILE_CHANGED.
        Pass a description, or its `content_token`.
        Where a trash rule applies, the replaced content stays as a version, unless `permanent` is set.
        """
        header = write_header(create, mode, if_unchanged, permanent)
        return Upload(self._router, self.timeout, source, header).run(os.fsdecode(path))

    def append(self, path: Path, source: Source, *, mode: int | None = None) -> fs.FileInfo:
        """Appends bytes to a file, and creates it if it does not exist. Up to 1 MiB are added in one atomic step."""
        return _files.append(self._router, self.timeout, os.fsdecode(path), source, mode)

    def make_directory(self, path: Path, *, parents: bool = False, mode: int | None = None) -> fs.FileInfo:
        """Creates a directory. With `parents`, creates missing parents, and accepts an existing directory."""
        request = fs.MakeDirectoryRequest(path=os.fsdecode(path), parents=parents, exact_mode=mode)
        return self._files.MakeDirectory(request).info

    def remove(self, path: Path, *, if_unchanged: fs.FileInfo | str | None = None, permanent: bool = False) -> None:
        """Removes a file, a symbolic link or an empty directory, to the trash where possible.

        With `permanent`, deletes it at once, together with its versions. `if_unchanged` is as in `write`.
        """
        request = fs.RemoveRequest(path=os.fsdecode(path), kind=fs.REMOVE_KIND_ANY, permanent=permanent)
        if if_unchanged is not None:
            request.kind = fs.REMOVE_KIND_UNCHANGED
            if isinstance(if_unchanged, str):
                request.expected.content_token = if_unchanged
            elif if_unchanged.HasField("file_id"):
                request.expected.content_token, request.expected.version = if_unchanged.content_token, if_unchanged.version
                request.expected.file_id.CopyFrom(if_unchanged.file_id)
            if not request.expected.ListFields():
                raise ValueError("if_unchanged needs the description or token of an existing file")
        self._files.Remove(request)

    def rename(self, source: Path, target: Path, *, replace: bool = True, permanent: bool = False) -> fs.FileInfo:
        """Renames a file or directory. Replaces an existing file or empty directory; `permanent` is as in `write`."""
        names: Any = {"from": os.fsdecode(source), "to": os.fsdecode(target)}  # "from" is a keyword in Python.
        request = fs.RenameRequest(no_replace=not replace, permanent=permanent, **names)
        return self._files.Rename(request).info

    def list_trash(self, directory: Path) -> Iterator[fs.DirectoryEntry]:
        """The removed files and previous versions of one directory that the caller may restore, in no particular order.

        The field `trash` of each entry has its former name, its kind, and the time of its removal.
        """
        return self._entries(fs.ListRequest(path=os.fsdecode(directory), trash=True, with_info=True), warn_stale)

    def restore(self, directory: Path, item: fs.DirectoryEntry, *, to: Path | None = None) -> fs.FileInfo:
        """Gives an item of `list_trash(directory)` its former name, or the path `to`. Never replaces a file.

        Files that were removed from a restored directory one by one stay in that directory's trash.
        """
        if not item.trash.name:
            raise ValueError("restore needs an item of list_trash")
        target: Path = posixpath.join(directory, item.trash.original_name) if to is None else to
        return self.rename(posixpath.join(directory, item.trash.name), target, replace=False)

    # Several files as one

    def read_files(self, directory: Path, paths: Iterable[Path] | None = None) -> Snapshot:
        """Reads files below a directory as of one moment, with their content tokens: up to 1,000 files and 2 MiB.

        `paths` are relative to the directory. Without them, this reads all regular files directly in it.
        """
        return read_snapshot(self._files, os.fsdecode(directory), None if paths is None else relative_paths(paths))

    def transaction(self, directory: Path, *, permanent: bool = False) -> Transaction:
        """Begins a transaction below a directory, which the end of a `with` block commits.

        With `permanent`, replaced and removed files skip the trash.
        """
        return Transaction(self._files, os.fsdecode(directory), permanent)

    def transact(
        self,
        directory: Path,
        function: Callable[[Transaction], Result],
        *,
        permanent: bool = False,
        timeout: float | None = None,
    ) -> Result:
        """Calls a function with a new transaction, commits that, and returns the function's result.

        If a file that the function has read through the transaction changes first, the function runs again, so it
        should have no other effects. After `timeout` seconds of conflicts, this raises `FileChanged`.
        """
        seconds: float = self.timeout if timeout is None else timeout
        return transact(lambda: self.transaction(directory, permanent=permanent), function, seconds)

    # Locks and watches

    def lock(
        self, path: Path, shared: bool = False, timeout: float | None = None, *, content: bytes | None = None
    ) -> Lock:
        """Locks a file, and creates it if it does not exist. Use the result in a `with` statement.

        Waits for other clients without a limit, or for `timeout` seconds: then it raises `Locked`. The lock is lost
        within seconds if the path leads to another file.

        With `content`, of up to 64 KiB, creates a held file, which exists only as long as the lock. An ordinary file
        with that path raises `AlreadyExists`.
        """
        return self._acquire(path, shared, timeout, content, None)

    def lock_async(
        self, path: Path, shared: bool = False, timeout: float | None = None, *, content: bytes | None = None
    ) -> LockRequest:
        """Locks a file as `lock` does, in an `async with` statement. A cancelled task leaves no lock behind."""
        return LockRequest(lambda cancellation: self._acquire(path, shared, timeout, content, cancellation))

    def _acquire(
        self, path: Path, shared: bool, timeout: float | None, content: bytes | None, cancellation: Cancellation | None
    ) -> Lock:
        if shared and content is not None:
            raise ValueError("the lock of a held file cannot be shared")
        path = os.fsdecode(path)
        deadline: float = math.inf if timeout is None else time.monotonic() + timeout
        while True:
            if content is None:
                lock = Lock(self._router, path, shared, deadline - time.monotonic(), self.timeout, cancellation)
            else:
                name: HeldName = HeldName(self._router, self._files, path, self.timeout, cancellation)
                held: fs.FileInfo = name.create(content, deadline)
                try:
                    lock = Lock(self._router, path, False, HELD_WAIT, self.timeout, cancellation, held)
                except NotFound:
                    continue  # The leader removes a new file that stays unlocked, as during an outage.
                except Locked:
                    if time.monotonic() >= deadline:
                        raise
                    continue
            with GUARD.lock:
                self._locks.add(lock)
            is_usable: bool = False
            try:
                # The former holder may have removed or replaced the file. Its lock would then exclude no later client.
                is_usable = self.stat(path).file_id == lock._file_id and lock.is_held
            except FileNotFoundError:
                pass
            except PermissionError:
                is_usable = True  # The caller may be permitted only to write the file.
            finally:
                if not is_usable:
                    lock._stop()
            if is_usable:
                return lock

    def watch(self, path: Path, *, recursive: bool = False, missing_ok: bool = False, position: bytes = b"") -> Watch:
        """Yields the changes of a file, or of a directory and the names in it, as they happen.

        The watch begins with this call, and its first report confirms that it has begun. After a failure, the watch
        continues at another process, and may repeat events. It follows its path when a symbolic link or directory is
        swapped, and ends when a watched directory is gone. With `missing_ok`, it waits while the path does not exist.
        To continue an earlier watch, pass the `position` of its last report.
        """
        options: fs.WatchRequest = fs.WatchRequest(recursive=recursive, accepts_absence=missing_ok, position=position)
        return _watch.watch(self._router, self.timeout, os.fsdecode(path), options)

    def watch_async(
        self, path: Path, *, recursive: bool = False, missing_ok: bool = False, position: bytes = b""
    ) -> Watch:
        """Watches as `watch` does, but does not block. The watch begins with `async with` or `async for`."""
        options: fs.WatchRequest = fs.WatchRequest(recursive=recursive, accepts_absence=missing_ok, position=position)
        return _watch.watch(self._router, self.timeout, os.fsdecode(path), options, is_lazy=True)

    # Services

    def call(
        self,
        directory: Path,
        service: str,
        data: Data = b"",
        *,
        type_name: str = "",
        timeout: float = 10.0,
        nearest: bool = False,
    ) -> bytes:
        """Asks a service that a program hosts in a directory. The program gets the message once at most.

        `data` is a protobuf message, or bytes, whose meaning `type_name` can tell. With `nearest`, the call goes to
        the closest directory at or above the path that has the service.
        """
        directory = os.fsdecode(directory)
        request = messages.CallRequest(
            scope=directory, service=service, payload=payload(data, type_name), timeout_ms=int(timeout * 1000)
        )
        deliver = self._services.call_nearest if nearest else self._services.call
        return deliver(directory, CALL, request, timeout).payload.data

    def send(
        self, directory: Path, service: str, data: Data = b"", *, type_name: str = "", nearest: bool = False
    ) -> None:
        """Sends a message to a service, without a reply. Returns when a program has received it."""
        directory = os.fsdecode(directory)
        request = messages.SendRequest(scope=directory, service=service, payload=payload(data, type_name))
        deliver = self._services.call_nearest if nearest else self._services.call
        deliver(directory, SEND, request, self.timeout)

    def call_all(
        self, directory: Path, service: str, data: Data = b"", *, type_name: str = "", timeout: float = 10.0
    ) -> builtins.list[HostResult]:
        """Asks each program that hosts a service in a directory, at most once. Check the `error` of each result.

        Raises an error only if nothing was sent: `NotFound` if no program hosts the service.
        """
        directory = os.fsdecode(directory)
        request = messages.CallRequest(
            scope=directory, service=service, payload=payload(data, type_name), timeout_ms=int(timeout * 1000)
        )
        return Broadcast(self._services.find(directory), CALL, request, timeout).run()

    def send_all(
        self, directory: Path, service: str, data: Data = b"", *, type_name: str = ""
    ) -> builtins.list[HostResult]:
        """Sends a message without a reply to each program that hosts a service. The results are as in `call_all`."""
        directory = os.fsdecode(directory)
        request = messages.SendRequest(scope=directory, service=service, payload=payload(data, type_name))
        return Broadcast(self._services.find(directory), SEND, request, self.timeout).run()

    def host(
        self, directory: Path, services: dict[str, Handler], *, is_hosted: Callable[[str], None] | None = None
    ) -> None:
        """Hosts services in a directory until `close` is called in another thread, or the program is interrupted.

        Each function gets a `Message` and returns the answer, as bytes or as a protobuf message, or raises `Refusal`.
        Calls are handled in 16 threads, and messages without a reply in one more, in order. An `async` function gets a
        new event loop for each message.
        `is_hosted` is called whenever the services can be reached, with the address of this program. The name ""
        stands for that address, and needs no permission.
        """
        self._services.host(os.fsdecode(directory), services, is_hosted)

    def channel(self, scope: Path, service: str, *, options: Iterable[tuple[str, object]] = ()) -> grpc.Channel:
        """A channel for the stubs of a server that `btrpc expose` has put into a scope.

        A call waits up to `timeout` seconds for a running server, and is repeated only if no server has begun it.
        Errors are `grpc.RpcError`. `options` are channel arguments of gRPC. Each channel has its own connections.
        """
        finder: ServiceFinder = ServiceFinder(ServiceName(os.fsdecode(scope), service), self._router, tuple(options))
        with GUARD.lock:
            if self._is_closed:
                raise closed()
            self._finders.add(finder)
        return ServiceChannel(finder, self.timeout)

    # Everything else

    def stub(self, stub: Callable[[grpc.Channel], Stub]) -> Stub:
        """Makes a generated stub, such as `FilesystemServiceStub`, whose calls go where those of this class go.

        That is for calls with one request and one answer, which raise `blocktree.Error`, too. Streams go to the
        process that has answered last, and raise `grpc.RpcError`.
        """
        return stub(FollowingChannel(self._router, self.timeout))  # type: ignore[arg-type]


def connect(
    profile: Profile | str | os.PathLike[str] | None = None,
    *,
    process: str | None = None,
    address: str | None = None,
    timeout: float = 30.0,
) -> Domain:
    """Connects to a domain by a profile folder. By default, this is the one that `btrpc` uses.

    `process` and `address` name another process to begin with, such as "/site/nas1" at "127.0.0.1:7000", where
    `btrpc forward /site/nas1` leads to it. `timeout` is in seconds, for each call, or for each outage during a
    transfer.
    """
    if not isinstance(profile, Profile):
        profile = Profile(profile)
    return Domain(profile, process=process, address=address, timeout=timeout)
