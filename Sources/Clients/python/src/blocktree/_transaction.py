# SPDX-License-Identifier: Apache-2.0
"""Conditions and changes of several files, which take effect together or not at all."""

from __future__ import annotations

import contextlib
import os
import posixpath
import random
import time
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

import grpc

from ._errors import Error, make_error
from ._lock import Lock
from ._paths import Path, is_above
from ._snapshot import Snapshot, read_snapshot, relative_paths
from .v1 import filesystem_pb2 as fs

Result = TypeVar("Result")

# The limit for the random pause after a conflict, in seconds. It doubles with each attempt.
PAUSE_MIN: float = 0.004
PAUSE_MAX: float = 0.25
# The errors of a failed check on a file that was read.
CONFLICTS: set[str] = {"ALREADY_EXISTS", "FILE_CHANGED", "NOT_FOUND"}
# How many earlier paths a read fetches again without first trying to do without them.
REREAD_COUNT_MAX: int = 3
# The limits of ReadFiles. They apply to all reads of a transaction together, which may have to be fetched again.
SNAPSHOT_FILE_COUNT_MAX: int = 1000
SNAPSHOT_BYTE_COUNT_MAX: int = 2 << 20


class Transaction:
    """Collects reads, conditions and changes below one directory, from `Domain.transaction` or `Domain.transact`.

    All paths are relative to that directory. Nothing changes until `commit`, or the successful end of a `with` block.
    All reads show one moment. A later read, or the commit, raises `FileChanged` if a file that was read has changed.
    A transaction is for one thread.
    """

    def __init__(self, files: Any, directory: str, permanent: bool) -> None:
        self.directory: str = directory
        #: After the commit: the content token for each change, in order; "" for a removal.
        self.content_tokens: list[str] = []
        self._files: Any = files
        self._permanent: bool = permanent
        # The token of each path that was read; None if it had no file.
        self._seen: dict[str, str | None] = {}
        self._seen_byte_count: int = 0
        # The directory's token at the last moment when all paths were read together; "" if it is unknown.
        self._directory_token: str = ""
        # Whether a read without the earlier paths was in vain. So a busy directory costs only one more call.
        self._has_missed: bool = False
        self._checks: list[fs.Check] = []
        self._steps: list[fs.Step] = []
        # Kept, because the program may catch the error and go on.
        self._conflict: Error | None = None
        self._has_ended: bool = False

    def __enter__(self) -> Transaction:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None and (self._conflict or not self._has_ended):
            self.commit()
        self._has_ended = True

    # Reads

    def read(self, path: Path) -> bytes:
        """Reads a file, which must then stay unchanged until the commit. After `NotFound`, it must stay absent."""
        name: str = os.fsdecode(path)
        if (file := self.read_files([name]).get(name)) is None:
            raise self._error(name, "The file does not exist", grpc.StatusCode.NOT_FOUND, "NOT_FOUND")
        return file.data

    def read_files(self, paths: Iterable[Path] | None = None) -> Snapshot:
        """Reads as `Domain.read_files` does. The files must stay unchanged, and without `paths` also the names."""
        self._require_open()
        names: list[str] | None = None if paths is None else relative_paths(paths)
        changed: set[str] = {path for step in self._steps for path in (step.path, step.rename_to) if path}
        if changed and (names is None or changed.intersection(names)):
            raise ValueError("a transaction cannot read its own changes; read before you change")
        if names is not None:
            present: Snapshot = self._read_further(names)
            snapshot: Snapshot = Snapshot((name, present[name]) for name in names if name in present)
            snapshot.directory_token = present.directory_token
            return snapshot
        has_read: bool = bool(self._seen)
        snapshot = read_snapshot(self._files, self.directory, None)
        # An append changes a file's token, but not its directory's.
        self._note([".", *snapshot], snapshot)
        if has_read:
            self._read_with_earlier([])
        return snapshot

    def _read_further(self, names: list[str]) -> Snapshot:
        """Reads paths as of the same moment as the earlier ones, and fetches those again only if necessary."""
        has_many: bool = REREAD_COUNT_MAX < len(self._seen) <= SNAPSHOT_FILE_COUNT_MAX - len(names)
        # The directory's token says nothing about subdirectories.
        if has_many and self._directory_token and not self._has_missed and "/" not in "".join(names):
            snapshot: Snapshot = read_snapshot(self._files, self.directory, names)
            byte_count: int = self._seen_byte_count + sum(len(file.data) for file in snapshot.values())
            # If no name has changed, a file with its first version was the same at the moment of the earlier reads.
            is_original: bool = all(file.info.version == 1 for file in snapshot.values())
            has_same_names: bool = snapshot.directory_token == self._directory_token
            if is_original and has_same_names and byte_count <= SNAPSHOT_BYTE_COUNT_MAX:
                self._note(names, snapshot)
                return snapshot
            self._has_missed = True
        return self._read_with_earlier(names)

    def _read_with_earlier(self, names: list[str]) -> Snapshot:
        """Reads the earlier paths again in the same call, which proves that all reads belong to this moment."""
        paths: list[str] = list(dict.fromkeys([*self._seen, *names]))
        snapshot: Snapshot = read_snapshot(self._files, self.directory, paths)
        self._note(paths, snapshot)
        self._directory_token = snapshot.directory_token
        return snapshot

    def _note(self, paths: list[str], snapshot: Snapshot) -> None:
        tokens: dict[str, str] = {path: file.info.content_token for path, file in snapshot.items()}
        tokens["."] = snapshot.directory_token
        if "." in paths and not snapshot.directory_token:
            message: str = "A transaction cannot depend on names that the caller may not list; read named files"
            raise self._error(".", message, grpc.StatusCode.PERMISSION_DENIED, "PERMISSION_DENIED")
        self._seen_byte_count += sum(len(file.data) for path, file in snapshot.items() if path not in self._seen)
        for path in paths:
            if self._seen.setdefault(path, tokens.get(path)) != tokens.get(path):
                raise self._note_conflict(path)

    def _note_conflict(self, path: str) -> Error:
        message: str = "The file has changed since the transaction read it"
        self._conflict = self._error(path, message, grpc.StatusCode.FAILED_PRECONDITION, "FILE_CHANGED")
        return self._conflict

    def _error(self, path: str, message: str, code: grpc.StatusCode, reason: str) -> Error:
        return make_error(message, code, reason)._about(posixpath.normpath(posixpath.join(self.directory, path)))

    # Conditions

    def require_unchanged(self, path: Path, expected: fs.FileInfo | str) -> None:
        """The file must have the content of this description or token, or the commit raises `FileChanged`."""
        token: str = expected if isinstance(expected, str) else expected.content_token
        if not token:
            raise ValueError("require_unchanged needs the description or token of an existing file")
        self._check(path, content_token=token)

    def require_exists(self, path: Path) -> None:
        """The name must exist, or the commit raises `NotFound`."""
        self._check(path, exists=True)

    def require_absent(self, path: Path) -> None:
        """The name must be free, or the commit raises `AlreadyExists`."""
        self._check(path, exists=False)

    def require_lock(self, lock: Lock | Path, token: int | None = None) -> None:
        """An exclusive lock on a file below the directory must still be held, or the commit raises `Fenced`.

        Pass a `Lock`, or the relative path and the fencing token of another program's lock.
        """
        if isinstance(lock, Lock) == (token is not None):
            raise TypeError("require_lock needs either a Lock, or a path and a token")
        if isinstance(lock, Lock):
            if not is_above(self.directory, lock.path):
                raise ValueError(f"the lock on {lock.path} is not below {self.directory}")
            self._check(posixpath.relpath(lock.path, self.directory), lock_token=lock.token)
        else:
            self._check(lock, lock_token=token)

    def _check(self, path: Path, **condition: Any) -> None:
        self._require_open()
        self._checks.append(fs.Check(path=os.fsdecode(path), **condition))

    # Changes

    def write(self, path: Path, data: bytes, *, mode: int | None = None) -> None:
        """Creates or replaces a file. `mode` is for a new file."""
        self._step(path, write=bytes(memoryview(data)), mode=mode)

    def remove(self, path: Path) -> None:
        """Removes a file, a symbolic link or an empty directory."""
        self._step(path, remove=True)

    def rename(self, source: Path, target: Path) -> None:
        """Renames a file, and replaces a file at the target."""
        self._step(source, rename_to=os.fsdecode(target))

    def make_directory(self, path: Path, *, mode: int | None = None) -> None:
        """Creates a directory. The other changes of the transaction cannot use it."""
        self._step(path, make_directory=True, mode=mode)

    def _step(self, path: Path, **change: Any) -> None:
        self._require_open()
        self._steps.append(fs.Step(path=os.fsdecode(path), **change))

    def commit(self) -> list[str]:
        """Makes all changes if all conditions hold, and returns `content_tokens`. A repeated request is applied once.

        An error's text names the path, and its metadata has the index of the "check" or "step". The checks for reads
        come before the other conditions. Conditions without a change are refused.
        """
        self._require_open()
        self._has_ended = True
        if not (self._steps or self._checks):
            return []  # The reads are from one moment already.
        checks: list[fs.Check] = [
            fs.Check(path=path, exists=False) if token is None else fs.Check(path=path, content_token=token)
            for path, token in self._seen.items()
        ] + self._checks
        request: fs.TransactRequest = fs.TransactRequest(
            directory=self.directory, checks=checks, steps=self._steps, permanent=self._permanent
        )
        try:
            self.content_tokens = list(self._files.Transact(request).content_tokens)
        except Error as error:
            error._about_part("check", self.directory, [check.path for check in checks])
            error._about_part("step", self.directory, [step.path for step in self._steps])
            self._find_conflict(error)
            if self._conflict:
                self._conflict.metadata = error.metadata
                raise self._conflict from error
            raise
        return self.content_tokens

    def _find_conflict(self, error: Error) -> None:
        """Notes a conflict if outdated reads can explain the refusal of a commit."""
        if error.may_be_done or error.reason == "FENCED" or not self._seen:
            return
        index: int = int(error.metadata.get("check", -1))
        if 0 <= index < len(self._seen) and error.reason in CONFLICTS:
            self._note_conflict(list(self._seen)[index])
        elif index >= 0 or "step" in error.metadata:
            # A node can refuse a step, such as one on a path that is gone, before it evaluates the checks.
            with contextlib.suppress(Error):
                self._read_with_earlier([])

    def _require_open(self) -> None:
        if self._conflict:
            raise self._conflict
        if self._has_ended:
            raise ValueError("the transaction has ended")


def transact(begin: Callable[[], Transaction], function: Callable[[Transaction], Result], timeout: float) -> Result:
    """Runs a function in new transactions until its reads were current, or `timeout` seconds have passed."""
    deadline: float = time.monotonic() + timeout
    pause: float = PAUSE_MIN
    while True:
        transaction: Transaction = begin()
        try:
            with transaction:
                return function(transaction)
        except Exception:
            # After a conflict, any other error can be its consequence.
            if transaction._conflict is None:
                raise
        if (left := deadline - time.monotonic()) <= 0:
            raise transaction._conflict
        time.sleep(min(random.uniform(0, pause), left))
        pause = min(2 * pause, PAUSE_MAX)
