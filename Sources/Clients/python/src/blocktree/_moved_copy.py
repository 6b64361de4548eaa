# SPDX-License-Identifier: Apache-2.0
"""The copy that moves a file or tree to another cluster."""

from __future__ import annotations

import collections
import contextlib
import posixpath
import secrets
from typing import Any

import grpc

from ._domain import Domain
from ._errors import Error, make_error
from ._trees import Entry
from .v1 import filesystem_pb2 as fs
from .v1.filesystem_pb2_grpc import FilesystemServiceStub


class MovedCopy:
    """A copy under a temporary name. Each file is private until it gets the access rules of its original."""

    def __init__(self, domain: Domain, entries: list[Entry], directory: str) -> None:
        """`entries` begins with the top of the tree, and has parents before their children."""
        self.path: str = posixpath.join(directory, f".moving-{secrets.token_hex(8)}")
        self._domain: Domain = domain
        self._files: Any = domain.stub(FilesystemServiceStub)
        self._is_in_share: bool = domain.stat(directory).HasField("share_permission")
        self._originals: list[tuple[Entry, fs.FileInfo]] = [
            (entry, domain.stat(entry.path, follow=False)) for entry in entries
        ]
        self._copies: list[str] = []
        for entry, info in self._originals:
            is_special: bool = bool(info.unix.type) or (entry.type == "other" and not entry.is_link)
            if is_special or (info.HasField("share") and not info.share.is_automatic) or info.is_cut_off:
                message: str = (
                    f"{entry.path}: a copy in another cluster would lose its share, key or type; use 'btrpc mv'"
                )
                raise make_error(message, grpc.StatusCode.FAILED_PRECONDITION, "CROSS_GENERATION")

    def store(self) -> None:
        for entry, _ in self._originals:
            path: str = self.path + entry.path.removeprefix(self._originals[0][0].path)
            self._copies.append(path)
            if entry.is_link:
                target: str = self._files.ReadSymbolicLink(fs.ReadSymbolicLinkRequest(path=entry.path)).target
                self._files.MakeSymbolicLink(fs.MakeSymbolicLinkRequest(path=path, target=target))
            elif entry.is_directory:
                self._domain.make_directory(path, mode=0o700)
            else:
                with self._domain._download(entry.path) as file:
                    self._domain.write(path, file, create=True, mode=0o600)
        for (entry, info), path in zip(reversed(self._originals), reversed(self._copies), strict=True):
            if not entry.is_link:
                self._copy_extended_attributes(entry, info, path)
                self._set_attributes(path, info)
            elif not self._leaves_shares(info):
                # Only the owner of / may give files away.
                with contextlib.suppress(PermissionError):
                    self._files.SetAttributes(fs.SetAttributesRequest(path=path, owner=info.owner))
        for entry, info in self._originals:
            self._require_same_access(entry, info, "try again")

    def _require_same_access(self, entry: Entry, former: fs.FileInfo, advice: str) -> None:
        """The move would undo a change of a directory's permissions. The removal checks other files."""
        if not entry.is_directory:
            return
        present: fs.FileInfo = self._domain.stat(entry.path, follow=False)
        fields: tuple[str, ...] = ("group", "share", "is_cut_off")
        if not self._is_handed_over(former, present):
            fields += ("mode", "owner", "access")
        if any(getattr(present, field) != getattr(former, field) for field in fields):
            message: str = f"{entry.path}: its permissions changed during the move; {advice}"
            raise make_error(message, grpc.StatusCode.FAILED_PRECONDITION, "FILE_CHANGED")

    def _is_handed_over(self, former: fs.FileInfo, present: fs.FileInfo) -> bool:
        """A background task gives the caller the files of a folder that has left a share. Access stays the same."""
        return (
            former.HasField("share_permission")
            and present.HasField("share_permission")
            and former.owner != present.owner == self._domain.profile.path
            and former.access == present.access
        )

    def _leaves_shares(self, original: fs.FileInfo) -> bool:
        return original.HasField("share_permission") and not self._is_in_share

    def _copy_extended_attributes(self, source: Entry, info: fs.FileInfo, path: str) -> None:
        has_none: bool = info.HasField("has_extended_attributes") and not info.has_extended_attributes
        # The removal notices a later change of a file, but not of a directory, and tolerates one in a share.
        if has_none and not source.is_directory and not info.HasField("share_permission"):
            return
        listed: Any = self._files.ReadExtendedAttributes(fs.ReadExtendedAttributesRequest(path=source.path))
        for attribute in listed.attributes:
            self._files.ChangeExtendedAttribute(
                fs.ChangeExtendedAttributeRequest(
                    path=path, change=fs.EXTENDED_ATTRIBUTE_CHANGE_SET, attribute=attribute
                )
            )

    def _set_attributes(self, path: str, original: fs.FileInfo) -> None:
        request: fs.SetAttributesRequest = fs.SetAttributesRequest(path=path, modified_ns=original.modified_ns)
        if original.HasField("trash"):
            request.trash.CopyFrom(original.trash)
        # Modes have no effect in a share, so a file that leaves one stays private.
        if not self._leaves_shares(original):
            request.mode, request.owner, request.group = original.mode, original.owner, original.group
            # In a share, the original's ACL would let users read the copy who are not members.
            if not self._is_in_share:
                request.set_access = True
                request.access.extend(original.access)
        try:
            self._files.SetAttributes(request)
        except PermissionError:
            if not request.owner:
                raise
            # The copy belongs to the caller, so it must not run with its owner's rights.
            request.ClearField("owner")
            request.mode &= 0o1777
            self._files.SetAttributes(request)

    def discard(self) -> None:
        """Deletes the files that still have the temporary name, as far as possible."""
        with contextlib.suppress(Error):
            for path in reversed(self._copies):
                with contextlib.suppress(FileNotFoundError):
                    self._domain.remove(path, permanent=True)

    def remove_originals(self, permanent: bool) -> None:
        """Stops with FILE_CHANGED or NOT_EMPTY at an original that has changed since it was copied."""
        # Removing one of several names raises the version by one.
        removed: collections.Counter[tuple[int, int]] = collections.Counter()
        for entry, info in reversed(self._originals):
            self._require_same_access(entry, info, "repeat that change for the copy")
            request: fs.RemoveRequest = fs.RemoveRequest(
                path=entry.path, kind=fs.REMOVE_KIND_DIRECTORY, permanent=permanent
            )
            if not entry.is_directory:
                request.kind = fs.REMOVE_KIND_UNCHANGED
                request.expected.CopyFrom(fs.RemovedFile(file_id=info.file_id, content_token=info.content_token))
                request.expected.version = info.version + removed[entry.id]
            try:
                self._files.Remove(request)
            except Error as error:
                if error.reason != "FILE_CHANGED" or not self._is_handed_over(
                    info, self._domain.stat(entry.path, follow=False)
                ):
                    raise
                request.expected.version += 1
                self._files.Remove(request)
            removed[entry.id] += 1
