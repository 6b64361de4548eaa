# SPDX-License-Identifier: Apache-2.0
"""members.json in a profile: members and addresses for later programs. Sources/Clients/README.md has the format."""

from __future__ import annotations

import contextlib
import json
import os
import pathlib
import re
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from ._fork import GUARD
from ._paths import parent
from ._profile import Profile
from ._profile_files import is_writable, read_json, replace

COUNT_MAX: int = 64
ADDRESS_COUNT_MAX: int = 8
BYTE_COUNT_MAX: int = 1 << 20
# In seconds: how often to ask for the members, and how long to try a silent address last.
CHECK_INTERVAL: int = 60
SILENCE: int = 86_400
# A failed attempt to connect marks an address as silent if it took this many seconds.
SILENT_DIAL_MIN: float = 0.9
ADDRESS: re.Pattern[str] = re.compile(r"([\w.-]{1,255}|\[[\w.:%-]{1,255}\]):\d{1,5}", re.ASCII)


class Member(NamedTuple):
    path: str
    address: str


class Memory:
    """The learned addresses are only hints, so a failure to read or save them is not an error."""

    def __init__(self, profile: Profile) -> None:
        self._file: pathlib.Path = profile.directory.absolute() / "members.json"
        self._configured: list[Member] = [
            Member(path, address) for path, addresses in profile.processes.items() for address in addresses
        ]
        self._origin: list[str] = sorted({member.address for member in self._configured}) or [profile.dns or ""]
        self._directories: set[str] = {parent(member.path) for member in self._configured} or {"/"}
        self._members: list[Member] = []
        self._silent: dict[str, int] = {}
        self._reached: dict[str, Member] = {}
        self._is_check_due: bool = True
        self._is_writable: bool = is_writable(self._file.parent)
        with contextlib.suppress(OSError, ValueError, KeyError, TypeError, AttributeError):
            self._restore(self._read(), time.time())

    def _read(self) -> Any:
        return read_json(self._file, BYTE_COUNT_MAX)

    def _restore(self, content: Any, now: float) -> None:
        # If all addresses in the profile were replaced, it may be meant for a restored copy now.
        if set(self._origin).isdisjoint(content["origin"]) or len(content["silent"]) > COUNT_MAX:
            return
        self._keep([Member(entry["path"], entry["address"]) for entry in content["members"]])
        self._silent = {address: since for address, since in content["silent"].items() if now - SILENCE <= since <= now}
        is_recent = now - CHECK_INTERVAL <= self._file.stat().st_mtime <= now
        self._is_check_due = content["origin"] != self._origin or not is_recent

    def _keep(self, members: list[Member]) -> bool:
        """Replaces the members, and returns whether they have changed."""
        usable = [
            member
            for member in dict.fromkeys(members)
            if member not in self._configured
            and member.path.encode().startswith(b"/")
            and parent(member.path) in self._directories
            and ADDRESS.fullmatch(member.address)
        ]
        former, self._members = self._members, usable[:COUNT_MAX]
        return self._members != former

    @property
    def starting_points(self) -> list[Member]:
        """The addresses of the profile, and then the remembered ones. Silent ones come last."""
        return sorted(self._configured + self._members, key=lambda member: member.address in self._silent)

    def is_check_due(self, directory: str) -> bool:
        return self._is_check_due and self._is_writable and directory in self._directories

    def note_unreachable(self, address: str, seconds: float) -> None:
        with GUARD.lock:
            if seconds < SILENT_DIAL_MIN or address in self._silent or len(self._silent) >= COUNT_MAX:
                return
            self._silent[address] = int(time.time())
        self._save()

    def note_reached(self, member: Member) -> None:
        """Notes an address at which a process has proved its path."""
        with GUARD.lock:
            was_silent = self._silent.pop(member.address, None) is not None
            if parent(member.path) in self._directories:
                self._reached[parent(member.path)] = member
            is_new = member not in self._members and self._keep([member, *self._members])
            self._is_check_due |= is_new
        if was_silent or is_new:
            self._save()

    def note_members(
        self, directory: str, members: Mapping[str, Sequence[str]], has_ended: Callable[[str], bool]
    ) -> None:
        """Replaces the addresses of the listed members. Forgets an unlisted one only if it `has_ended`."""
        if directory not in self._directories:
            return
        with GUARD.lock:
            present = [self._reached[directory]] if directory in self._reached else []
            for path, addresses in members.items():
                if parent(path) == directory:
                    known = [member for member in self._members if member.path == path]
                    present += [Member(path, address) for address in addresses[:ADDRESS_COUNT_MAX]] or known
            kept = [each for each in self._members if not members or each in present or parent(each.path) != directory]
            # The list may come from the image of a removed node.
            unlisted = [each for each in self._members if each.path not in members and not has_ended(each.path)]
            must_save = self._keep(kept + present + unlisted) or self._is_check_due
            self._is_check_due = False
        if must_save:
            self._save()

    def _save(self) -> None:
        """Replaces the file in one step. If the content is the same, only sets the file's time, without a sync."""
        if not self._is_writable:
            return
        with GUARD.lock:
            members = [member._asdict() for member in self._members]
            content = {"members": members, "origin": self._origin, "silent": dict(self._silent)}
        with contextlib.suppress(OSError):
            if self._read() == content:
                os.utime(self._file)
                return
            replace(self._file, json.dumps(content, indent=2))
