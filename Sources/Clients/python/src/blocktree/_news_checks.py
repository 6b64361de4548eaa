# SPDX-License-Identifier: Apache-2.0
"""Asks all known nodes of a cluster for revocations, so that a client never relies on one of them."""

from __future__ import annotations

import atexit
import os
import threading
import time
import weakref
from typing import TYPE_CHECKING

from ._cancellation import Cancellation
from ._errors import Error
from ._fork import GUARD
from ._known_trust import KnownTrust, now_ms
from ._news_log import WAIT_MS_MAX, Times, is_fresh
from ._paths import parent
from ._profile import Profile

if TYPE_CHECKING:
    from ._node_connection import NodeConnection
    from ._process import Process

# All in seconds.
CHECK_TIMEOUT: float = 20.0
POLL_MIN: float = 0.001
POLL_MAX: float = 0.1
# How long after its start a check may delay the end of a program.
FINAL_WAIT: float = 1.0
STREAM_INTERVAL: float = 1.0


class Check:
    """One round of questions to the nodes of a directory."""

    def __init__(self, processes: list[Process]) -> None:
        self.begin: float = time.monotonic()
        #: Whether private calls wait for answers.
        self.holds_calls: bool = False
        self.known: set[str] = {process.path for process in processes}
        self.is_stopped: bool = False
        self._waiting: list[Process] = processes

    @property
    def ended(self) -> set[str]:
        """The nodes that have answered or failed at all their addresses."""
        return self.known - {process.path for process in self._waiting}

    def run(self) -> None:
        while self._waiting and not self.is_stopped and time.monotonic() < self.begin + CHECK_TIMEOUT:
            self._waiting = [process for process in self._waiting if not self._has_ended(process)]
            if self._waiting:
                time.sleep(min(POLL_MIN + (time.monotonic() - self.begin) / 20, POLL_MAX))
        self._waiting = []

    def _has_ended(self, process: Process) -> bool:
        try:
            return process.poll_news(self.begin)
        except Error:
            return True


class NewsChecks:
    """The checks of one client. Its threads end when it is idle, because calls are faster without other threads."""

    def __init__(self, profile: Profile, has_named_address: bool = False) -> None:
        # An address that the caller names may lead to a restored copy of the domain.
        self.trust: KnownTrust = KnownTrust(profile, saves_warrants=not has_named_address)
        self._asks_others: bool = not has_named_address
        #: Add to these under GUARD.lock.
        self.processes: weakref.WeakSet[Process] = weakref.WeakSet()
        self.connections: weakref.WeakSet[NodeConnection] = weakref.WeakSet()
        #: When this client last decided whether to hold back calls, and when it last did, by directory.
        self._decisions: Times = Times()
        self._holds: Times = Times()
        self._is_closed: bool = False
        self._forget_threads()
        with GUARD.lock:
            ALL.add(self)

    def _forget_threads(self) -> None:
        self._running: dict[str, tuple[Check, threading.Thread]] = {}
        self._follows_streams: bool = False

    def before_private_call(self, node: str, timeout: float | None, cancellation: Cancellation | None) -> None:
        """Starts a check if one is due. Waits for it only if no two nodes have answered for an hour."""
        check: Check | None = self._check_for(node)
        end: float = time.monotonic() + (WAIT_MS_MAX / 1000 if timeout is None else timeout / 2)
        while check and check.holds_calls and self._must_wait(check, node) and time.monotonic() < end:
            (cancellation.sleep if cancellation else time.sleep)(2 * POLL_MIN)

    def _must_wait(self, check: Check, node: str) -> bool:
        waited: int = int((time.monotonic() - check.begin) * 1000)
        with GUARD.lock:
            failed: set[str] = {
                path for path in check.ended if not is_fresh(self.trust.log.answers.get(path), now_ms())
            }
            return self._asks_others and self.trust.log.wait(node, check.known, failed, waited, now_ms()) > 0

    def _check_for(self, node: str) -> Check | None:
        directory, now = parent(node), now_ms()
        with GUARD.lock:
            if directory in self._running:
                return self._running[directory][0]
            is_due: bool = self.trust.log.is_check_due(directory, now)
            if self._is_closed or (not is_due and directory in self._decisions):
                return None
            self._decisions.note(directory, now)
            check: Check = Check(self._processes_beside(node))
            # A node that stays down delays one call in an hour.
            check.holds_calls = not is_fresh(self._holds.get(directory), now) and self._must_wait(check, node)
            if check.holds_calls:
                self._holds.note(directory, now)
            elif not is_due:
                return None
            self.trust.log.checks.note(directory, now)
            thread = threading.Thread(target=self._run, args=[directory, check], name="blocktree-news", daemon=True)
            thread.start()
            self._running[directory] = (check, thread)
            return check

    def _processes_beside(self, node: str) -> list[Process]:
        """One for each address, because a removed node's image and its successor can have the same path."""
        chosen: dict[tuple[str, str], Process] = {}
        for process in list(self.processes):
            if parent(process.path) != parent(node) or process.is_closed:
                continue
            if process.is_connected and (self._asks_others or process.path == node):
                chosen[process.path, process.address] = process
            elif self._asks_others:
                chosen.setdefault((process.path, process.address), process)
        # A relay is not needed for a node that has a connection.
        connected: set[str] = {each.path for each in chosen.values() if each.is_connected}
        return [
            each for each in chosen.values() if each.is_connected or not each.is_relayed or each.path not in connected
        ]

    def _run(self, directory: str, check: Check) -> None:
        try:
            check.run()
            self.end_calls_at(("outdated",), directory)
            self.trust.save()
        finally:
            with GUARD.lock:
                del self._running[directory]

    def end_calls_at(self, verdicts: tuple[str, ...], directory: str | None = None) -> None:
        """Ends the streams and calls at nodes that have turned out to have one of these verdicts."""
        with GUARD.lock:
            for connection in self._used_connections:
                if directory in (None, parent(connection.node)) and connection.verdict in verdicts:
                    connection.abandon()

    @property
    def _used_connections(self) -> list[NodeConnection]:
        return [each for each in self.connections if each.is_used and not (each.is_inherited or each.is_closed)]

    def follow_streams(self) -> None:
        """Continues the checks while streams run, because their program may make no further call."""
        with GUARD.lock:
            if not self._follows_streams:
                threading.Thread(
                    target=self._follow, args=[weakref.ref(self)], name="blocktree-news", daemon=True
                ).start()
                self._follows_streams = True

    @staticmethod
    def _follow(reference: weakref.ref[NewsChecks]) -> None:
        while True:
            time.sleep(STREAM_INTERVAL)
            if (checks := reference()) is None or not checks._check_streams():
                return
            del checks

    def _check_streams(self) -> bool:
        with GUARD.lock:
            nodes: set[str] = {each.node for each in self._used_connections if each.call_count}
            for node in nodes:
                self._check_for(node)
            self._follows_streams = bool(nodes) and not self._is_closed
            return self._follows_streams

    def close(self) -> None:
        """Lets running checks finish briefly. Otherwise a short program would never get their news."""
        with GUARD.lock:
            self._is_closed = True
            running: list[tuple[Check, threading.Thread]] = list(self._running.values())
        for check, thread in running:
            thread.join(max(check.begin + FINAL_WAIT - time.monotonic(), 0))
            check.is_stopped = True
        for _, thread in running:
            thread.join(FINAL_WAIT)


ALL: weakref.WeakSet[NewsChecks] = weakref.WeakSet()


def _close_all() -> None:
    with GUARD.lock:
        remaining: list[NewsChecks] = list(ALL)
    for checks in remaining:
        checks.close()


def _begin_child() -> None:
    for checks in ALL:
        for directory in checks._running:
            # The parent gets the answers, so the child must ask again.
            for times in (checks.trust.log.checks, checks._holds):
                times.pop(directory, None)
        checks._forget_threads()


atexit.register(_close_all)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_begin_child)
