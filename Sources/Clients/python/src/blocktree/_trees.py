# SPDX-License-Identifier: Apache-2.0
"""One view of the names in a domain and on the local disk, so that both can be searched in the same way."""

from __future__ import annotations

import contextlib
import os
import posixpath
import stat
from collections.abc import Callable
from typing import NamedTuple, Protocol

from ._domain import Domain
from ._errors import refuse_stale
from .v1 import filesystem_pb2 as fs
from .v1 import types_pb2 as types

TYPES: dict[int, str] = {types.FILE_TYPE_FILE: "file", types.FILE_TYPE_DIRECTORY: "directory"}
LOCAL_TYPES: dict[int, str] = {stat.S_IFREG: "file", stat.S_IFDIR: "directory"}


class Entry(NamedTuple):
    """A name that exists."""

    path: str
    #: "file", "directory" or "other". A link is "other" unless it was followed to a target.
    type: str
    id: tuple[int, int]
    is_link: bool
    #: The description, if it came with the name.
    info: fs.FileInfo | None = None

    @property
    def name(self) -> str:
        return posixpath.basename(self.path)

    @property
    def is_directory(self) -> bool:
        return self.type == "directory"


class Tree(Protocol):
    def stat(self, path: str, follow: bool) -> Entry: ...

    def entries(self, directory: str) -> list[Entry]:
        """All entries, without following links."""


class DomainTree:
    def __init__(self, domain: Domain, with_info: bool = False, is_copied: bool = False) -> None:
        """With `is_copied`, a filtered listing is an error."""
        self._is_copied: bool = is_copied
        self._domain: Domain = domain
        self._with_info: bool = with_info

    def stat(self, path: str, follow: bool) -> Entry:
        info: fs.FileInfo = self._domain.stat(path, follow=follow)
        return domain_entry(path, info, info)

    def entries(self, directory: str, on_stale: Callable[[str], object] = refuse_stale) -> list[Entry]:
        request: fs.ListRequest = fs.ListRequest(path=directory, with_info=self._with_info)
        return [
            domain_entry(posixpath.join(directory, each.name), each, each.info if each.HasField("info") else None)
            for each in self._domain._entries(request, on_stale, needs_all=self._is_copied)
        ]


def file_id(file: fs.FileInfo | fs.DirectoryEntry) -> tuple[int, int]:
    return file.file_id.generation, file.file_id.inode


def domain_entry(path: str, file: fs.FileInfo | fs.DirectoryEntry, info: fs.FileInfo | None) -> Entry:
    is_link: bool = file.type == types.FILE_TYPE_SYMBOLIC_LINK
    return Entry(path, TYPES.get(file.type, "other"), file_id(file), is_link, info)


class LocalTree:
    def stat(self, path: str, follow: bool) -> Entry:
        status: os.stat_result = os.stat(path, follow_symlinks=follow)
        kind: int = stat.S_IFMT(status.st_mode)
        return Entry(path, LOCAL_TYPES.get(kind, "other"), (status.st_dev, status.st_ino), kind == stat.S_IFLNK)

    def entries(self, directory: str) -> list[Entry]:
        found: list[Entry] = []
        for name in os.listdir(directory):
            with contextlib.suppress(FileNotFoundError):
                found.append(self.stat(posixpath.join(directory, name), follow=False))
        return found
