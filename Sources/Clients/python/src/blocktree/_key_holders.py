# SPDX-License-Identifier: Apache-2.0
"""The key of a directory opens everything below it. Processes check that for renames, but not for copies."""

from __future__ import annotations

import contextlib

import grpc

from ._domain import Domain
from ._errors import make_error
from ._paths import parent
from .v1 import filesystem_pb2 as fs


def require_no_more_readers(domain: Domain, source: str, target: str) -> None:
    """Raises MORE_READERS if other people have the key of the directory `target` than of the directory `source`."""
    gained: set[str] = key_holders(domain, target) - key_holders(domain, source) - {domain.profile.path}
    if people := sorted(holder for holder in gained if not is_process(domain, holder)):
        message: str = f"{', '.join(people)} could read the files with the key of {target}; use 'btrpc mv'"
        raise make_error(message, grpc.StatusCode.FAILED_PRECONDITION, "MORE_READERS")


def key_holders(domain: Domain, directory: str) -> set[str]:
    """The principals with a key that opens a directory, as far as the caller may see them."""
    holders: set[str] = set()
    visible: str | None = None
    while True:
        try:
            info: fs.FileInfo = domain.stat(directory)
        except PermissionError:
            if visible:
                holders.update(key_holders_above(domain, visible))
            visible = None
        else:
            holders.update(info.readcaps)
            if info.is_cut_off:
                return holders
            visible = directory
        if directory == "/":
            return holders
        directory = parent(directory)


def key_holders_above(domain: Domain, directory: str) -> set[str]:
    """The process tells the members of a share about the keys of directories that are hidden from them."""
    request: fs.StatRequest = fs.StatRequest(path=directory, follow=True, with_access=True)
    return {key.holder for key in domain._files.Stat(request).access.audience.keys}


def is_process(domain: Domain, principal: str) -> bool:
    with contextlib.suppress(PermissionError):
        return any(found.path == principal for found in domain._services.contained(parent(principal)))
    return False
