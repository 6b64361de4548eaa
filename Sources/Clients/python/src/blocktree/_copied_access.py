# SPDX-License-Identifier: Apache-2.0
"""Keeps new copies from people who cannot read their originals."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable

import grpc

from ._domain import Domain
from ._errors import make_error
from ._paths import parent
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import FILE_TYPE_DIRECTORY, Share


def copy_mode(
    domain: Domain, original: fs.FileInfo, target: str, find: Callable[[Domain, str], fs.StatResponse] | None = None
) -> int | None:
    """The mode of a new copy; None for the default. Modes have no effect in a share. `find` replaces `nearest`."""
    if original.HasField("share_permission") and (find or nearest)(domain, target).info.HasField("share_permission"):
        return None
    return unshared_mode(original)


def unshared_mode(original: fs.FileInfo) -> int | None:
    """The mode of a new copy outside all shares, such as on the local disk; None for the default."""
    others: int = 0 if original.HasField("share_permission") else original.mode
    permissions: list[int] = [others, original.mode >> 3, *(entry.permission for entry in original.access)]
    return private_mode(original.type == FILE_TYPE_DIRECTORY, permissions)


def upload_mode(path: str) -> int | None:
    """The mode of a new copy of a local file or directory; None for the default."""
    mode: int = os.stat(path).st_mode
    return private_mode(stat.S_ISDIR(mode), [mode, mode >> 3])


def private_mode(is_directory: bool, permissions: list[int]) -> int | None:
    """None if all permissions allow reading."""
    needed, private = (0o5, 0o700) if is_directory else (0o4, 0o600)
    return None if all(permission & needed == needed for permission in permissions) else private


def require_no_more_members(domain: Domain, source: str, original: fs.FileInfo, target: str) -> None:
    """Raises SHARE_REFUSED if the copy of a shared folder would lie in a share with further people."""
    if not original.HasField("share") or original.share.is_automatic:
        return
    found: fs.StatResponse = nearest(domain, target, with_access=True)
    around: Share = found.info.share if found.info.HasField("share") else found.access.audience.share
    if around.manager and people(around) - people(original.share) - {domain.profile.path}:
        message: str = (
            f"{source} is a shared folder, and other users could read its copy; copy the files themselves, by name"
        )
        raise make_error(message, grpc.StatusCode.FAILED_PRECONDITION, "SHARE_REFUSED")


def people(share: Share) -> set[str]:
    return {share.manager, *(member.person for member in share.members)}


def nearest(domain: Domain, path: str, with_access: bool = False) -> fs.StatResponse:
    """Describes a path, or the closest directory above it that exists."""
    while True:
        try:
            found: fs.StatResponse = domain._files.Stat(fs.StatRequest(path=path, follow=True, with_access=with_access))
        except FileNotFoundError:
            if path == "/":
                raise
            path = parent(path)
        else:
            return found
