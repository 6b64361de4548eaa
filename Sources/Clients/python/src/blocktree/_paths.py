# SPDX-License-Identifier: Apache-2.0
"""Paths in a domain, "/a/b". Processes validate them. Here they only determine which process to call."""

from __future__ import annotations

import os

Path = str | os.PathLike[str]


def parent(path: str) -> str:
    return path.rpartition("/")[0] or "/"


def is_within(path: str, directory: str) -> bool:
    """Whether a path is a directory or lies below it."""
    return directory == "/" or path == directory or path.startswith(directory + "/")


def is_above(directory: str, path: str) -> bool:
    return path != directory and is_within(path, directory)


def depth(path: str) -> int:
    return 0 if path == "/" else path.count("/")


def common_parent(first: str, second: str) -> str:
    """The deepest directory that contains both paths."""
    directory = parent(first)
    while not is_within(parent(second), directory):
        directory = parent(directory)
    return directory
