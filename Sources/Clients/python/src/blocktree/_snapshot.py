# SPDX-License-Identifier: Apache-2.0
"""Several files as of one moment."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Any

from ._errors import Error
from ._paths import Path
from .v1 import filesystem_pb2 as fs


class Snapshot(dict[str, fs.FileContent]):
    """Files as of one moment, by their relative paths. Each has `data` and `info`. Absent files have no key."""

    #: The content token of the directory, which stands for the names in it. Empty if the caller may not know them.
    directory_token: str = ""


def relative_paths(paths: Iterable[Path]) -> list[str]:
    if isinstance(paths, str | bytes):
        raise TypeError("paths must be a list of paths, not one path")
    return [os.fsdecode(path) for path in paths]


def read_snapshot(files: Any, directory: str, paths: list[str] | None) -> Snapshot:
    """Reads `paths`, or all regular files of the directory for None."""
    # A request without paths means all files, so an empty list asks only for the directory itself.
    request: fs.ReadFilesRequest = fs.ReadFilesRequest(directory=directory, paths=["."] if paths == [] else paths)
    try:
        response: fs.ReadFilesResponse = files.ReadFiles(request)
    except Error as error:
        error._about_part("path", directory, request.paths)
        raise
    snapshot: Snapshot = Snapshot((file.path, file) for file in response.files if paths != [] and file.HasField("info"))
    snapshot.directory_token = response.directory_token
    return snapshot
