# SPDX-License-Identifier: Apache-2.0
"""Turns the arguments of a copy or move into one list of sources and targets, before anything changes.

The paths are absolute, and keep a slash at their end.
"""

from __future__ import annotations

import errno
import glob
import posixpath
from collections.abc import Iterator
from typing import NamedTuple, TypeAlias

from fsspec.utils import other_paths

from ._paths import is_within, parent
from ._search import Search, depth_limit, not_found
from ._trees import Entry

Paths: TypeAlias = str | list[str]
#: Sources, and as many targets.
PathLists: TypeAlias = tuple[list[str], list[str]]


class Pair(NamedTuple):
    source: Entry
    target: str
    #: For a move: whether a directory may add its entries to an existing one.
    merges: bool = True


def as_list(paths: Paths) -> list[str]:
    return paths if isinstance(paths, list) else [paths]


def trimmed(path: str) -> str:
    return path.rstrip("/") or "/"


def means_directory(search: Search, path: str) -> bool:
    return path.endswith("/") or bool((entry := search.stat(path, follow=True)) and entry.is_directory)


def listed_pairs(search: Search, sources: list[str], targets: list[str]) -> list[Pair]:
    entries: list[Entry] = [search.expand([path], False, None, literal=True)[0] for path in sources]
    return zipped(entries, targets)


def zipped(entries: list[Entry], targets: list[str]) -> list[Pair]:
    return [Pair(entry, trimmed(path)) for entry, path in zip(entries, targets, strict=True)]


def copy_pairs(
    origin: Search, source: Paths, destination: Search, target: Paths, recursive: bool, maxdepth: int | None
) -> PathLists:
    """A pair of paths for each file and directory, with the targets that fsspec specifies for copies."""
    if isinstance(source, list) and isinstance(target, list):
        if len(source) != len(target):
            raise ValueError(f"{len(source)} sources have {len(target)} targets")
        return source, target
    names: list[str] = [trimmed(path) for path in as_list(source)]
    entries: list[Entry] = origin.expand(names, recursive, maxdepth)
    if names and not entries:
        raise not_found(names[0])
    keeps_name: bool = False
    if isinstance(source, str):
        is_literal: bool = entries[0].path == names[0]
        if not recursive or maxdepth:
            entries = [entry for entry in entries if not entry.is_directory]
        if not is_literal:
            keeps_name = len(entries) == 1
        elif isinstance(target, str) and not source.endswith("/"):
            keeps_name = means_directory(destination, target)
    if not entries:
        return [], []
    targets: list[str] = other_paths([entry.path for entry in entries], target, keeps_name, isinstance(source, list))
    # A link that leads nowhere has no content that the copy of a tree could lack.
    broken: set[str] = {entry.path for entry in entries if recursive and entry.is_link and entry.type == "other"}
    skipped: set[str] = broken.difference(names)
    pairs: list[Pair] = [pair for pair in zipped(entries, targets) if pair.source.path not in skipped]
    return [pair.source.path for pair in pairs], [pair.target for pair in pairs]


def searched_pairs(origin: Search, source: Paths, pairs: PathLists) -> list[tuple[str, str]]:
    """Each directory that was searched but is not copied itself, with each directory that gets its contents."""
    names: set[str] = {trimmed(path) for path in as_list(source)}
    tops: set[str] = {
        next((above for above in ancestors(name) if not glob.has_magic(above)), "/")
        if origin.is_pattern(name)
        else name
        for name in names
    }
    copied: set[str] = set(pairs[0])
    parents: set[tuple[str, str]] = {
        (parent(path), parent(target)) for path, target in zip(*pairs, strict=True) if path not in names
    }
    return sorted(
        {
            (directory, target)
            for path, target in parents
            for directory in (path, *ancestors(path))
            if directory not in copied and not tops.isdisjoint((directory, *ancestors(directory)))
        }
    )


def move_pairs(search: Search, source: Paths, target: Paths, recursive: bool, maxdepth: int | None) -> list[Pair]:
    """A pair for each rename: a directory moves as a whole, unless `maxdepth` limits the move to some files."""
    depth: float = depth_limit(maxdepth)
    pairs: list[Pair]
    if isinstance(source, list) and isinstance(target, list):
        pairs = listed_pairs(search, source, target)
    elif isinstance(source, str) and isinstance(target, str) and not search.is_pattern(source):
        pair: Pair = single_pair(search, source, target)
        pairs = [pair] if pair.source.path != pair.target else []
    else:
        pairs = selected_pairs(search, source, target, recursive, maxdepth)
        depth -= isinstance(source, str)
    pairs = without_implied([file for pair in pairs for file in file_pairs(search, pair, depth)] if maxdepth else pairs)
    taken: set[str] = set()
    for entry, path, _ in pairs:
        if is_within(parent(path), entry.path):
            raise OSError(errno.EINVAL, f"cannot move {entry.path} into itself", path)
        if path in taken:
            raise FileExistsError(errno.EEXIST, "several sources have the same target", path)
        taken.add(path)
    return pairs


def single_pair(search: Search, source: str, target: str) -> Pair:
    pair: Pair = listed_pairs(search, [source], [target])[0]
    if pair.source.path == pair.target or (source.endswith("/") and pair.source.is_directory):
        return pair
    path: str = posixpath.join(target, pair.source.name) if means_directory(search, target) else target
    return Pair(pair.source, path, merges=False)


def selected_pairs(search: Search, source: Paths, target: Paths, recursive: bool, maxdepth: int | None) -> list[Pair]:
    names: set[str] = {trimmed(path) for path in as_list(source)}
    entries: list[Entry] = search.expand(as_list(source), False, maxdepth)
    if names and not entries:
        raise not_found(min(names))
    entries = [
        entry
        for entry in entries
        # "/a/**" matches "/a", too, but means its contents.
        if entry.path in names or not entry.is_directory or (recursive and f"{entry.path}/**" not in names)
    ]
    if isinstance(target, list):
        return zipped(entries, target)
    if isinstance(source, list):
        paths: set[str] = {entry.path for entry in entries}
        tops: list[Entry] = [entry for entry in entries if paths.isdisjoint(ancestors(entry.path))]
        return [Pair(entry, posixpath.join(target, entry.name)) for entry in tops if entry.path != trimmed(target)]
    base: str = posixpath.commonpath([parent(entry.path) for entry in entries] or ["/"])
    # The pattern can match the target itself, and the files that are there already.
    if not is_within(base, trimmed(target)):
        entries = [entry for entry in entries if not is_within(entry.path, trimmed(target))]
    return [Pair(entry, posixpath.join(target, posixpath.relpath(entry.path, base))) for entry in entries]


def file_pairs(search: Search, pair: Pair, depth: float) -> Iterator[Pair]:
    for entry in [pair.source, *search.below(pair.source, depth)]:
        if not entry.is_directory:
            yield Pair(entry, pair.target.rstrip("/") + entry.path.removeprefix(pair.source.path))


def without_implied(pairs: list[Pair]) -> list[Pair]:
    """Drops repeated pairs, and those that the move of a directory above takes along."""
    unique: dict[tuple[str, str], Pair] = {(pair.source.path, pair.target): pair for pair in pairs}
    return [
        pair
        for (source, target), pair in unique.items()
        if not any((above, target.removesuffix(source[len(above) :])) in unique for above in ancestors(source))
    ]


def ancestors(path: str) -> Iterator[str]:
    while path != "/":
        yield (path := parent(path))
