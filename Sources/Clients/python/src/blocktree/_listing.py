# SPDX-License-Identifier: Apache-2.0
"""The results of a search, in the form that fsspec expects."""

from __future__ import annotations

import stat
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ._domain import Domain
from ._search import Search
from ._trees import DomainTree, Entry
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import FILE_TYPE_DIRECTORY, FILE_TYPE_SYMBOLIC_LINK

TYPE_BITS: dict[int, int] = {FILE_TYPE_DIRECTORY: stat.S_IFDIR, FILE_TYPE_SYMBOLIC_LINK: stat.S_IFLNK}


def error_handler(on_error: Any) -> Callable[[Exception], object] | None:
    """The function for fsspec's option `on_error`."""

    def fail(error: Exception) -> None:
        raise error

    return {"omit": lambda _: None, "raise": fail}.get(on_error) if isinstance(on_error, str) else on_error


class Listing:
    """Gives names, or with `detail` their descriptions. Links have their targets' types."""

    def __init__(self, domain: Domain, detail: bool, on_error: Any = None, enters_links: bool = False) -> None:
        self.tree: DomainTree = DomainTree(domain, with_info=detail)
        self.search: Search = Search(
            self.tree, follows=True, on_error=error_handler(on_error), enters_links=enters_links
        )
        self._domain: Domain = domain
        self._detail: bool = detail

    def describe(self, entry: Entry) -> dict[str, Any]:
        """Raises the error of a file that the listing could not describe."""
        info: fs.FileInfo = entry.info or self._domain.stat(entry.path, follow=False)
        details: dict[str, Any] = {
            "name": entry.path,
            "type": entry.type,
            "size": 0 if entry.is_directory or (entry.is_link and entry.type == "other") else info.size,
            "islink": entry.is_link,
            "mode": TYPE_BITS.get(info.type, stat.S_IFREG) | info.mode,
            "owner": info.owner,
            "created": info.created_ns / 1e9,
            "mtime": info.modified_ns / 1e9,
            "id": entry.id,
            "version": info.version,
            "content_token": info.content_token,
        }
        if entry.is_link:
            request: fs.ReadSymbolicLinkRequest = fs.ReadSymbolicLinkRequest(path=entry.path)
            details["destination"] = self._domain._files.ReadSymbolicLink(request).target
        return details

    def result(self, entries: Iterable[Entry], key: Callable[[Entry], str] = lambda entry: entry.path) -> Any:
        """A sorted list of keys, or a dictionary of their descriptions."""
        if not self._detail:
            return sorted(map(key, entries))
        described: dict[str, dict[str, Any]] = {}
        for entry in sorted(entries, key=key):
            with self.search.reporting():
                described[key(entry)] = self.describe(entry)
        return described

    def target(self, path: str) -> Entry:
        entry: Entry = self.tree.stat(path, follow=False)
        return self.tree.stat(path, follow=True)._replace(is_link=True) if entry.is_link else entry

    def top(self, path: str) -> Entry | None:
        with self.search.reporting():
            return self.target(path)
        return None

    def walk(self, top: Entry, depth: float, topdown: bool) -> Iterator[Any]:
        if not top.is_directory:
            yield top.path, self.result([]), self.result([top], lambda _: "")
        elif depth >= 1 and (found := self.search.children(top.path)) is not None:
            entries: dict[str, Entry] = {entry.name: entry for entry in found}
            below: Any = self.result((each for each in found if self.search.enters(each)), lambda each: each.name)
            files: Any = self.result((each for each in found if not self.search.enters(each)), lambda each: each.name)
            if topdown:
                yield top.path, below, files
            for name in below:
                yield from self.walk(entries[name], depth - 1, topdown)
            if not topdown:
                yield top.path, below, files
