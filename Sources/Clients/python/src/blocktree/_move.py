# SPDX-License-Identifier: Apache-2.0
"""Performs the pairs of a move. A source goes only when its replacement is stored."""

from __future__ import annotations

import contextlib
import errno
import math
import posixpath
import shutil
from collections.abc import Iterator
from typing import Any

from ._domain import Domain
from ._errors import Error
from ._key_holders import require_no_more_readers
from ._moved_copy import MovedCopy
from ._pairs import Pair
from ._paths import parent
from ._search import Search
from ._trees import DomainTree, Entry, domain_entry
from .v1 import filesystem_pb2 as fs
from .v1.filesystem_pb2_grpc import FilesystemServiceStub


def can_merge(source: fs.FileInfo, target: fs.FileInfo) -> bool:
    """Whether the entries of a directory keep their protection in another one."""
    if source.HasField("share") or source.is_cut_off:
        return False
    is_open: bool = source.mode & 0o055 == 0o055 and not source.access
    return is_open or all(
        getattr(source, rule) == getattr(target, rule) for rule in ("mode", "owner", "group", "access")
    )


class Move:
    """One move. After an error, each file is at its source, at its target, or at both."""

    def __init__(self, domain: Domain, permanent: bool) -> None:
        self._domain: Domain = domain
        self._files: Any = domain.stub(FilesystemServiceStub)
        self._permanent: bool = permanent
        self._search: Search = Search(DomainTree(domain, is_copied=True), follows=False)
        # The sources and their copies, which must not be replaced. Links give a file many paths, so these are ids.
        self._moved_ids: set[tuple[int, int]] = set()
        self._merged: list[str] = []

    def run(self, pairs: list[Pair]) -> None:
        renames: list[Pair] = [rename for pair in pairs for rename in self._renames(pair)]
        self._moved_ids = {pair.source.id for pair in renames}
        for source, target, _ in renames:
            try:
                self._rename(source.path, target, source)
            except Error as error:
                if error.reason != "CROSS_GENERATION":
                    raise
                self._copy(source, target)
        for path in self._merged:
            kind: fs.RemoveKind = fs.REMOVE_KIND_DIRECTORY
            self._files.Remove(fs.RemoveRequest(path=path, kind=kind, permanent=self._permanent))

    def _renames(self, pair: Pair) -> Iterator[Pair]:
        """The pair itself, or the pairs of its entries if they join an existing directory."""
        source: Entry = pair.source
        present: Entry | None = self._search.stat(pair.target, True) if pair.merges and source.is_directory else None
        if present and present.info and present.is_directory and present.id != source.id:
            if can_merge(self._domain.stat(source.path), present.info):
                for entry in self._search.below(source, 1):
                    yield from self._renames(Pair(entry, posixpath.join(pair.target, entry.name)))
                self._merged.append(source.path)
            else:
                message: str = f"{source.path} would lose its access rules in an existing directory; move its entries"
                raise FileExistsError(errno.EEXIST, message, pair.target)
        else:
            yield pair

    def _rename(self, path: str, target: str, source: Entry) -> None:
        """Renames a source, or its copy at `path`."""
        try:
            info: fs.FileInfo = self._domain.rename(path, target, replace=False)
        except FileNotFoundError:
            self._domain.make_directory(parent(target), parents=True)
            info = self._domain.rename(path, target, replace=False)
        except FileExistsError:
            self._check_replaceable(target, source)
            info = self._domain.rename(path, target, permanent=self._permanent)
        self._moved_ids.add(domain_entry(target, info, info).id)

    def _check_replaceable(self, target: str, source: Entry) -> None:
        present: Entry | None = None
        linked: Entry | None = None
        # The caller may replace files that it may not examine.
        with contextlib.suppress(PermissionError):
            present = self._search.lookup(target)
            linked = self._search.stat(source.path, follow=True) if source.is_link else None
        if present and (present.id in self._moved_ids or (linked and linked.id == present.id)):
            raise shutil.SameFileError(f"cannot move {source.path} to {target}, which is a source of this move")

    def _copy(self, source: Entry, target: str) -> None:
        if not self._domain.exists(parent(target)):
            self._domain.make_directory(parent(target), parents=True)
        require_no_more_readers(self._domain, parent(source.path), parent(target))
        copy: MovedCopy = MovedCopy(self._domain, [source, *self._search.below(source, math.inf)], parent(target))
        try:
            copy.store()
            self._rename(copy.path, target, source)
        except BaseException:
            copy.discard()
            raise
        copy.remove_originals(self._permanent)
