# SPDX-License-Identifier: Apache-2.0
"""Reads, writes and removes many files in batches."""

from __future__ import annotations

import functools
import itertools
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple, TypeAlias

from ._batches import BYTE_COUNT_MAX, COUNT_MAX, Batches, Change, Query
from ._cluster import Begun
from ._domain import Domain
from ._errors import Error, is_transient
from ._paths import depth, parent
from ._search import Search
from ._trees import DomainTree
from ._upload import SMALL, Upload, write_header
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import FILE_TYPE_DIRECTORY

# Bytes to request of a file whose size is unknown.
FIRST_LENGTH: int = BYTE_COUNT_MAX // COUNT_MAX

#: For each file: the change that was made, its error, or None if the caller must make the change.
Outcomes: TypeAlias = Iterator[Change | Error | None]


class Content(NamedTuple):
    """A file of up to SMALL bytes."""

    path: str
    data: bytes
    #: The mode bits of a new file; None for the default.
    mode: int | None = None


def next_change(outcomes: Outcomes | None) -> Change | None:
    """The next change, if a batch has made it. Raises its error."""
    outcome: Change | Error | None = next(outcomes) if outcomes else None
    if isinstance(outcome, Error):
        raise outcome
    return outcome


def by_depth(paths: Iterable[str], reverse: bool = False) -> Iterator[list[str]]:
    ordered: list[str] = sorted(paths, key=lambda path: (depth(path), path), reverse=reverse)
    return (list(level) for _, level in itertools.groupby(ordered, depth))


class ManyFiles:
    def __init__(self, domain: Domain, permanent: bool) -> None:
        self._domain: Domain = domain
        self._permanent: bool = permanent
        self._batches: Batches = Batches(domain._router, domain.timeout)
        self._search: Search = Search(DomainTree(domain), follows=True)

    def stat(self, paths: list[str]) -> Iterator[fs.FileInfo | None]:
        """Follows links. None only if a file is known to be absent."""
        queries = (Query(path, fs.FilesystemOperation(stat=fs.StatRequest(path=path, follow=True))) for path in paths)
        for path, result in zip(paths, self._batches.ask(queries), strict=True):
            if result.HasField("info"):
                yield result.info
            else:
                entry = None if result.failure.reason == "NOT_FOUND" else self._search.stat(path, follow=True)
                yield entry.info if entry else None

    def read(self, paths: list[str]) -> Iterator[fs.ReadResponse | None]:
        """The whole content of each small file. None if the caller must read the file, or get its error."""

        def query(path: str, length: int) -> Query | None:
            try:
                return Query(path, fs.FilesystemOperation(read=fs.ReadRequest(path=path, length=length)), length)
            except ValueError:
                return None  # The path is not Unicode.

        def is_whole(result: fs.FilesystemResult) -> bool:
            return result.HasField("read") and len(result.read.data) == result.read.info.size

        for start in range(0, len(paths), COUNT_MAX):
            part: list[str] = paths[start : start + COUNT_MAX]
            firsts: list[fs.FilesystemResult] = list(self._batches.ask(query(path, FIRST_LENGTH) for path in part))
            sizes: list[int] = [first.read.info.size for first in firsts]
            again = (
                query(path, size) if FIRST_LENGTH < size <= SMALL else None
                for path, size in zip(part, sizes, strict=True)
            )
            for first, second in zip(firsts, self._batches.ask(again), strict=True):
                yield first.read if is_whole(first) else second.read if is_whole(second) else None

    def write(self, contents: Iterable[Content | None], create: bool = False) -> Outcomes:
        """The paths must differ, and their directories must exist."""

        def change(content: Content) -> Change | None:
            header: fs.WriteHeader = write_header(create, content.mode, None, self._permanent)
            operation = fs.FilesystemOperation(write=fs.WriteRequest(header=header, data=content.data))
            try:
                operation.write.header.path = content.path
            except ValueError:
                return None  # The path is not Unicode.

            def alone(begun: Begun | None) -> None:
                Upload(self._domain._router, self._domain.timeout, content.data, header).run(content.path, begun)

            return Change(content.path, operation, alone, len(content.data))

        return self._batches.change(change(content) if content else None for content in contents)

    def make_directories(self, modes: Mapping[str, int | None], files: Iterable[str]) -> None:
        """Makes the missing directories of `modes`, and those above these and above `files`."""
        wanted: dict[str, int | None] = {**dict.fromkeys(map(parent, files)), **modes}
        infos: Iterator[fs.FileInfo | None] = self.stat(list(wanted))
        missing: list[str] = [
            path for path, info in zip(wanted, infos, strict=True) if not info or info.type != FILE_TYPE_DIRECTORY
        ]
        # Missing parents must not get the mode of a private directory.
        if private := [path for path in missing if wanted[path] is not None and parent(path) not in wanted]:
            self.make_directories({}, private)

        def change(path: str) -> Change:
            request = fs.MakeDirectoryRequest(path=path, parents=True, exact_mode=wanted[path])
            alone = functools.partial(self._domain._files.MakeDirectory.resume, request)
            return Change(path, fs.FilesystemOperation(make_directory=request), alone)

        for level in by_depth(missing):
            self._make(map(change, level))

    def remove(self, selected: Mapping[str, bool], has_whole_trees: bool) -> None:
        """`selected` tells whether each path is a directory. With `has_whole_trees`, it has all their contents."""
        trees: dict[str, list[str]] = {}
        for path in selected:
            top: str = path
            while has_whole_trees and not self._permanent and top != "/" and selected.get(parent(top)):
                top = parent(top)
            trees.setdefault(top, []).append(path)
        for level in by_depth(trees, reverse=True):
            self._remove_each(
                path
                for top in level
                if len(trees[top]) == 1 or not self._trash_whole(top, [each for each in trees[top] if selected[each]])
                for path in trees[top]
            )

    def _trash_whole(self, top: str, directories: list[str]) -> bool:
        """Returns False if the files must be removed one by one."""
        # A tree stays in the trash for the time that applies above it, even if a directory in it has another rule.
        if any(info is None or info.HasField("trash") for info in self.stat(directories)):
            return False
        try:
            self._domain._files.Remove(fs.RemoveRequest(path=top, kind=fs.REMOVE_KIND_DIRECTORY, with_contents=True))
        except Error as error:
            if error.may_be_done or is_transient(error):
                raise
            return False
        return True

    def _remove_each(self, paths: Iterable[str]) -> None:
        def change(path: str) -> Change:
            request = fs.RemoveRequest(path=path, kind=fs.REMOVE_KIND_ANY, permanent=self._permanent)
            alone = functools.partial(self._domain._files.Remove.resume, request)
            return Change(path, fs.FilesystemOperation(remove=request), alone)

        for level in by_depth(paths, reverse=True):
            self._make(map(change, level))

    def _make(self, changes: Iterable[Change]) -> None:
        for outcome in self._batches.change(changes):
            if isinstance(outcome, Error):
                raise outcome
