# SPDX-License-Identifier: Apache-2.0
"""Makes the directories of a `put`, `pipe` or `copy`, and stores the small files ahead of fsspec's loop.

Each function returns None if the order of the files matters, or if they are few.
"""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Iterator
from typing import Any

from ._batches import COUNT_MIN
from ._copied_access import copy_mode, nearest, require_no_more_members, upload_mode
from ._domain import Domain
from ._many_files import Content, ManyFiles, Outcomes
from ._paths import parent
from ._source import as_bytes, is_buffer
from ._trees import file_id
from ._upload import SMALL
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import FILE_TYPE_DIRECTORY, FILE_TYPE_FILE


def are_independent(targets: list[str]) -> bool:
    return len(set(targets)) == len(targets) >= COUNT_MIN


def pipe_ahead(files: ManyFiles, targets: list[str], values: list[Any], create: bool) -> Outcomes | None:
    if not are_independent(targets):
        return None
    files.make_directories({}, targets)
    contents: Iterator[Content | None] = (
        Content(target, bytes(as_bytes(value))) if is_buffer(value) and memoryview(value).nbytes <= SMALL else None
        for target, value in zip(targets, values, strict=True)
    )
    return files.write(contents, create)


def put_ahead(files: ManyFiles, sources: list[str], targets: list[str], create: bool) -> Outcomes | None:
    if not are_independent(targets):
        return None

    def content(source: str, target: str) -> Content | None:
        with contextlib.suppress(OSError):
            if target in regular and (size := os.path.getsize(source)) <= SMALL:
                with open(source, "rb") as file:
                    data: bytes = file.read(size + 1)
                return Content(target, data, upload_mode(source)) if len(data) == size else None
        return None

    pairs: list[tuple[str, str]] = list(zip(sources, targets, strict=True))
    regular: set[str] = {target for source, target in pairs if os.path.isfile(source)}
    files.make_directories(
        {target: upload_mode(source) for source, target in pairs if target not in regular and os.path.isdir(source)},
        regular,
    )
    return files.write((content(*pair) for pair in pairs), create)


def copy_ahead(domain: Domain, files: ManyFiles, sources: list[str], targets: list[str]) -> Outcomes | None:
    if not are_independent(targets) or not set(targets).isdisjoint(sources):
        return None
    find = functools.cache(nearest)
    originals: set[tuple[int, int]] = set()
    modes: dict[str, int | None] = {}
    # The sources of the small files, by their targets.
    small: dict[str, str] = {}
    for source, target, info in zip(sources, targets, files.stat(sources), strict=True):
        if info is None:
            return None  # An earlier copy may create it.
        originals.add(file_id(info))
        if info.type == FILE_TYPE_DIRECTORY:
            require_no_more_members(domain, source, info, target)
            modes[target] = copy_mode(domain, info, target)
        elif info.type == FILE_TYPE_FILE and info.size <= SMALL:
            small[target] = source
    # Links give a file many paths.
    if any(info and file_id(info) in originals for info in files.stat([each for each in targets if each not in modes])):
        return None
    files.make_directories(modes, small)
    responses: Iterator[fs.ReadResponse | None] = files.read(list(small.values()))

    def content(target: str) -> Content | None:
        if target in small and (response := next(responses)):
            return Content(target, response.data, copy_mode(domain, response.info, parent(target), find))
        return None

    return files.write(map(content, targets))
