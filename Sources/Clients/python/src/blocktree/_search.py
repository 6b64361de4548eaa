# SPDX-License-Identifier: Apache-2.0
"""Finds names and patterns in a tree. A result is complete, or the search raises an error."""

from __future__ import annotations

import contextlib
import errno
import fnmatch
import glob
import itertools
import math
import os
import posixpath
import re
from collections.abc import Callable, Iterator, Sequence

import grpc
from fsspec.utils import glob_translate

from ._errors import Error, make_error
from ._trees import Entry, Tree


def leads_nowhere(error: Exception) -> bool:
    """Whether an error proves that no file has the path."""
    if isinstance(error, OSError):
        return error.errno in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)
    return isinstance(error, Error) and error.reason == "LOOP"


def not_found(path: str) -> OSError:
    return FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)


def depth_limit(maxdepth: int | None) -> float:
    if maxdepth is not None and maxdepth < 1:
        raise ValueError("maxdepth must be at least 1")
    return maxdepth or math.inf


def require_named_credentials(entries: Sequence[Entry], paths: Sequence[str]) -> None:
    """Removing a credential cannot be undone. The root and each site contain one, so this protects them, too."""
    for entry in entries:
        if entry.type == "other" and not entry.is_link and entry.path not in paths:
            message: str = f"nothing was removed, because {entry.path} is a credential; leave it out, or use btrpc"
            raise make_error(message, grpc.StatusCode.FAILED_PRECONDITION, "WRONG_TYPE")


class Search:
    def __init__(
        self,
        tree: Tree,
        follows: bool,
        on_error: Callable[[Exception], object] | None = None,
        enters_links: bool = False,
    ) -> None:
        """With `follows`, links have their targets' types. `on_error` gets the errors that would end a listing.

        With `enters_links`, results can lie outside the tree, so they must only be read.
        """
        self._enters_links: bool = enters_links
        self._tree: Tree = tree
        self._follows: bool = follows
        self._on_error: Callable[[Exception], object] | None = on_error

    def stat(self, path: str, follow: bool) -> Entry | None:
        """None only if the file is known to be absent."""
        try:
            return self._tree.stat(path, follow)
        except (Error, OSError) as error:
            if leads_nowhere(error):
                return None
            raise

    def lookup(self, path: str) -> Entry | None:
        entry: Entry | None = self.stat(path, follow=False)
        return self.resolved(entry) if entry else None

    def resolved(self, entry: Entry) -> Entry:
        target: Entry | None = self.stat(entry.path, follow=True) if entry.is_link and self._follows else None
        return target._replace(is_link=True) if target else entry

    def enters(self, entry: Entry) -> bool:
        return entry.is_directory and (self._enters_links or not entry.is_link)

    def children(self, directory: str, pattern: str = "*") -> list[Entry] | None:
        """None if the directory is gone, or `on_error` has got its error."""
        found: list[Entry] = []
        with self.reporting():
            for entry in sorted(self._tree.entries(directory), key=lambda entry: entry.path):
                if fnmatch.fnmatchcase(entry.name, pattern):
                    with self.reporting():
                        found.append(self.resolved(entry))
            return found
        return None

    @contextlib.contextmanager
    def reporting(self) -> Iterator[None]:
        """Skips a file that was removed meanwhile, and raises or reports all other errors."""
        try:
            yield
        except (Error, OSError) as error:
            if self._on_error:
                self._on_error(error)
            elif not leads_nowhere(error):
                raise

    def below(
        self, top: Entry, depth: float, patterns: Sequence[str] = (), above: tuple[object, ...] = ()
    ) -> Iterator[Entry]:
        """The entries below a directory, parents first. `patterns` select the names of the first levels.

        Below these levels, the search does not enter a directory again that it is in.
        """
        if depth >= 1 and top.is_directory and (patterns or top.id not in above):
            for entry in self.children(top.path, *patterns[:1]) or ():
                yield entry
                if self.enters(entry):
                    yield from self.below(entry, depth - 1, patterns[1:], () if patterns else (*above, top.id))

    def matches(self, pattern: str, depth: float) -> list[Entry]:
        """The matches of a pattern, whose leading directories are literal if they exist. `depth` limits "**"."""
        root: str = posixpath.dirname(pattern.rstrip("/"))
        while (top := self.stat(root, follow=True)) is None:
            if not glob.has_magic(root):
                return []
            root = posixpath.dirname(root)
        start: int = len(root.rstrip("/"))
        names: list[str] = pattern[start:].strip("/").split("/")
        leading: list[str] = list(itertools.takewhile(lambda name: name != "**", names))
        expression: re.Pattern[str] = re.compile(glob_translate(pattern[start:]))
        slash: str = "/" if pattern.endswith(("/", "/**")) else ""
        found: list[Entry] = [top, *self.below(top, len(leading) + (depth if "**" in names else 0), leading)]
        return [
            each
            for each in found
            if expression.match(each.path[start:] + slash * (each.is_directory if each is top else self.enters(each)))
        ]

    def _has_wildcards(self, path: str) -> bool:
        """For removals and moves, "[1]" alone makes no pattern: repeating rm("a[1]") must not remove "a1"."""
        return glob.has_magic(path if self._follows else re.sub(r"\[\w\]", "", path))

    def is_pattern(self, path: str) -> bool:
        """A name that exists is literal."""
        return self._has_wildcards(path) and self.stat(path.rstrip("/"), follow=False) is None

    def expand(self, paths: Sequence[str], recursive: bool, maxdepth: int | None, literal: bool = False) -> list[Entry]:
        """The sorted entries that names and patterns select. Fails for a missing name, but not for a pattern."""
        found: dict[str, Entry] = {}
        for path in paths:
            depth: float = depth_limit(maxdepth)
            if entry := self.lookup(path.rstrip("/") or "/"):
                tops: list[Entry] = [entry]
            elif self._has_wildcards(path) and not literal:
                tops, depth = self.matches(path, depth), depth - 1
            else:
                raise not_found(path)
            for top in tops:
                if maxdepth or top.path not in found:
                    found.update((each.path, each) for each in [top, *self.below(top, depth if recursive else 0)])
        return [found[path] for path in sorted(found)]

    def paths(
        self, paths: Sequence[str], recursive: bool, maxdepth: int | None, literal: bool = False
    ) -> dict[str, bool]:
        """Like `expand`, but passes plain names on unexamined unless `recursive` is set. Fails without any result.

        Tells for each path whether it is known to be a directory.
        Without `follows`, the paths are for a removal, and only its own name may select a credential.
        """
        plain: set[str] = {path for path in paths if not recursive and (literal or not glob.has_magic(path))}
        entries: list[Entry] = self.expand([path for path in paths if path not in plain], recursive, maxdepth, literal)
        if paths and not plain and not entries:
            raise not_found(paths[0])
        if not self._follows:
            require_named_credentials(entries, paths)
        return {path.rstrip("/") or "/": False for path in plain} | {each.path: each.is_directory for each in entries}
