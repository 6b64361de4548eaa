# SPDX-License-Identifier: Apache-2.0
"""Finds the cluster that serves a path, by the redirects of processes."""

from __future__ import annotations

import contextlib
import copy
import functools
import time
import traceback
from collections.abc import Callable, Collection
from typing import NamedTuple, NoReturn, TypeVar
from urllib.parse import unquote

import grpc

from ._cluster import FILES, FIND, Begun, Cluster, Patience
from ._connection import Connection, Method
from ._errors import Error, make_error
from ._fork import GUARD
from ._memory import Memory
from ._news_checks import NewsChecks
from ._node_connection import foreign
from ._paths import depth, is_above, is_within, parent
from ._process import LONG_HEAD_START, Dialer, Process
from ._profile import Profile
from .v1 import discovery_pb2 as discovery
from .v1 import filesystem_pb2 as fs
from .v1.types_pb2 import OperationId

Answer = TypeVar("Answer")

REDIRECT_COUNT_MAX = 64
LEARNED_COUNT_MAX = 256
LIFETIME_MAX = 600.0
# How long a route check may delay a call while the cluster above is unreachable.
ROUTE_CHECK_TIMEOUT: float = 2.0

STAT = Method("unary_unary", FILES + "Stat", fs.StatRequest.SerializeToString, fs.StatResponse.FromString)


class Redirect(NamedTuple):
    """A redirect to the processes of another directory."""

    directory: str
    #: The paths and addresses of the processes.
    processes: list[tuple[str, list[str]]]
    #: How long to cache the redirect, in seconds.
    lifetime: float
    #: The path after following symbolic links; "" if there were none.
    path: str = ""

    @classmethod
    def from_error(cls, error: Error) -> Redirect:
        metadata = error.metadata
        entries = [entry.partition("=") for entry in metadata.get("processes", "").split(";") if entry]
        return cls(
            metadata.get("directory", ""),
            [(unquote(path), addresses.split(",")) for path, _, addresses in entries],
            int(metadata.get("lifetime_ms", 0)) / 1000,
            metadata.get("path", ""),
        )

    @classmethod
    def from_message(cls, redirect: discovery.Redirect | discovery.FoundProcesses) -> Redirect:
        processes = [(process.path, list(process.addresses)) for process in redirect.processes]
        return cls(redirect.directory, processes, redirect.lifetime_ms / 1000)


class Redirected(Exception):
    """A redirect in a successful answer, not in an error."""

    def __init__(self, redirect: Redirect) -> None:
        self.redirect = redirect


class Router:
    """All clusters that the client knows."""

    def __init__(
        self, profile: Profile, process: str | None = None, address: str | None = None, dialer: Dialer | None = None
    ) -> None:
        self.profile = profile
        self._start: tuple[str | None, str | None] = (process, address)
        self.dialer: Dialer = dialer or Dialer(profile, NewsChecks(profile, has_named_address=address is not None))
        #: Clusters by directory, with the time when each entry expires.
        self._clusters: dict[str, tuple[Cluster, float]] = {}
        # An address that the caller names may lead to a restored copy of the domain.
        self._memory: Memory | None = Memory(profile) if process is None and address is None else None
        if self._memory:
            # The first cluster is the home cluster, even if its addresses are silent.
            for path in profile.processes or (["/"] if profile.dns else []):
                self._permanent(parent(path))
            for member in self._memory.starting_points:
                self._permanent(parent(member.path)).learn(member.path, [member.address])
        if process is None and address is not None:
            process = next(iter(profile.processes), None)
        if process is not None:
            addresses = [address] if address else profile.processes.get(process, [])
            if not addresses:
                self._fail(f"the profile has no address of {process}: pass one")
            self._permanent(parent(process)).learn(process, addresses)
            self._permanent(parent(process)).head_start = LONG_HEAD_START
        for path, addresses in profile.processes.items():
            if path != process:
                self._permanent(parent(path)).learn(path, addresses)
        if not self._clusters:
            self._fail("the profile names no node: pass the path and the address of one")
        #: The cluster for calls without a path.
        self.home = next(iter(self._clusters.values()))[0]

    @staticmethod
    def _fail(message: str) -> NoReturn:
        raise make_error(message, grpc.StatusCode.FAILED_PRECONDITION, "PROFILE")

    def _permanent(self, directory: str) -> Cluster:
        if directory not in self._clusters:
            self._clusters[directory] = (Cluster(self.profile, directory, self._memory, self.dialer), float("inf"))
        return self._clusters[directory][0]

    @property
    def processes(self) -> list[Process]:
        return [process for cluster, _ in self._clusters.values() for process in cluster.processes]

    def refresh_members(self) -> None:
        for cluster, _ in self._clusters.values():
            cluster.refresh_members()

    def with_dialer(self, dialer: Dialer) -> Router:
        """A router with its own connections, which starts from the same processes."""
        router: Router = Router(self.profile, *self._start, dialer)
        for process in self.home.processes:
            router.home.learn(process.path, [process.address])
        return router

    def close(self) -> None:
        self.dialer.checks.close()
        for cluster, _ in list(self._clusters.values()):
            cluster.close()

    def cluster(self, path: str, unreachable: Collection[str] = ()) -> Cluster:
        """The cluster to call for a path: the deepest known one at or above it."""
        clusters = self._clusters
        if len(clusters) == 1:
            return self.home
        now = time.monotonic()
        if not unreachable:
            directory = path
            while directory not in clusters or clusters[directory][1] <= now:
                if directory == "/":
                    break
                directory = parent(directory)
            else:
                return clusters[directory][0]

        def rank(entry: tuple[Cluster, float]) -> tuple[bool, bool, bool, int]:
            cluster, end = entry
            directory = cluster.directory
            return (
                directory not in unreachable,
                end > now,
                is_within(path, directory),
                depth(directory),
            )

        return max(list(clusters.values()), key=rank)[0]

    def cluster_of(self, process: str) -> Cluster:
        """The cluster of a process, even if the redirect to it has expired. For "", the home cluster."""
        known = self._clusters.get(parent(process)) if process else None
        return known[0] if known else self.home

    def learn(self, redirect: Redirect) -> Cluster:
        with GUARD.lock:
            known = self._clusters.get(redirect.directory)
            cluster = known[0] if known else Cluster(self.profile, redirect.directory, dialer=self.dialer)
            if not known or known[1] != float("inf"):
                end = time.monotonic() + min(redirect.lifetime, LIFETIME_MAX)
                clusters = {**self._clusters, redirect.directory: (cluster, end)}
                if len(clusters) > LEARNED_COUNT_MAX:
                    del clusters[min(clusters, key=lambda directory: clusters[directory][1])]
                self._clusters = clusters
        for path, addresses in redirect.processes:
            cluster.learn(path, addresses)
        return cluster

    def call(
        self,
        path: str,
        send: Callable[[Connection, str, OperationId | None, float], Answer],
        timeout: float | Patience,
        *,
        changes: bool = False,
        is_repeatable: bool = True,
        can_cancel: bool = True,
        common: str | None = None,
        process: str = "",
        begun: Begun | None = None,
    ) -> Answer:
        """Makes a call at the cluster that serves a path.

        `send` gets a connection, the path to ask for, an id if the call `changes` something, and the seconds that are
        left, which a transfer does not heed. `common` is the directory above both names, if the call has two.
        `can_cancel` tells whether `send` passes that id to the filesystem service, which can cancel the change.
        `process` is the path of the process to ask first, for a call without a path.
        `begun` is an earlier attempt of the same change.
        """
        patience = timeout if isinstance(timeout, Patience) else Patience(timeout)
        patience.is_change = changes
        original = path
        cluster = self.cluster_of(process) if path == "" else self.cluster(common or path)
        if begun and begun.may_be_done:
            cluster, patience.may_be_done = begun.cluster, True
        # The directories that have redirected the present path, and the number of redirects in all.
        hops: list[str] = []
        hop_count = 0
        unreachable: dict[str, Error] = {}
        has_new_session = False
        # Whether the cluster must not see the call, and is asked only for the nodes above it.
        goes_up = False
        while True:
            # A cluster that a redirect has just named needs no check.
            may_be_gone = not hop_count and cluster.directory != "/" and is_within(path, cluster.directory)
            patience.route_check = functools.partial(self._check_route, cluster, path) if may_be_gone else None
            try:
                # Other calls are refused by their connection, which knows whether they are private.
                if goes_up or changes and path and not is_within(common or path, cluster.directory):
                    goes_up = False
                    self._ask_for_way_up(cluster, patience)
                if not changes:
                    return cluster.call(
                        lambda connection, left: send(connection, path, None, left), patience, is_repeatable, process
                    )
                kept, begun = begun.operation if begun and begun.cluster is cluster else None, None
                with contextlib.nullcontext(kept) if kept else cluster.operation(patience) as operation:
                    if operation is not None and is_repeatable and can_cancel:
                        return cluster.call_or_cancel(
                            lambda connection, left: send(connection, path, operation, left),
                            patience,
                            operation,
                            process,
                        )
                    return cluster.call(
                        lambda connection, left: send(connection, path, operation, left),
                        patience,
                        # Without an id, a retry could apply the change twice.
                        is_repeatable and operation is not None,
                        process,
                    )
            except Redirected as answer:
                redirect = answer.redirect
            except Error as error:
                # These frames refer to the error. That cycle would keep the variables of all calling functions alive.
                traceback.clear_frames(error.__traceback__)
                if error.may_be_done and changes:
                    raise error._about(original)  # Only these processes know whether the change was applied.
                if error._is_foreign:
                    goes_up = True
                    continue
                if error._is_unreachable:
                    is_keyless = error.metadata.get("cause") == "keyless" and cluster.directory not in unreachable
                    # Other processes may know by now which cluster serves the path.
                    unreachable[cluster.directory] = copy.copy(error)
                    if self.profile.dns and path and "/" not in self._clusters:
                        self.learn(Redirect("/", [], LIFETIME_MAX))  # DNS will name a process.
                    other = self.cluster(common or path, unreachable)
                    if other.directory not in unreachable:
                        cluster = other
                    elif is_keyless and cluster.directory != "/" and not hops:
                        goes_up = True
                    else:
                        raise error._about(original)
                    continue
                if error.reason == "SESSION_UNKNOWN" and changes and not has_new_session:
                    has_new_session = True
                    continue
                if error.reason != "REDIRECTED":
                    raise error._about(original)
                redirect = Redirect.from_error(error)
                if redirect.path and redirect.path != path:
                    # Otherwise, processes of one directory could make the caller change files elsewhere.
                    if common is not None or changes and not is_within(redirect.path, cluster.directory):
                        raise make_error(
                            f"symbolic links lead to {redirect.path}, which other nodes serve; name that path",
                            error.code,
                            error.reason,
                            error.metadata,
                        ) from error
                    path = redirect.path
                    hops = []
            hop_count += 1
            if hop_count > REDIRECT_COUNT_MAX:
                raise make_error(f"too many redirects for {path}", grpc.StatusCode.FAILED_PRECONDITION, "REDIRECTED")
            self._check(redirect, cluster.directory, common or path, hops, has_two_names=common is not None)
            hops.append(cluster.directory)
            if is_above(cluster.directory, redirect.directory):
                self.dialer.checks.trust.note_redirect(redirect.directory)
            known = self._clusters.get(redirect.directory)
            processes = known[0].processes if known else ()
            cluster = self.learn(redirect)
            if cluster.directory in unreachable and cluster.processes == processes:
                raise unreachable.pop(cluster.directory)._about(original)

    @staticmethod
    def _ask_for_way_up(cluster: Cluster, patience: Patience) -> NoReturn:
        """Raises a redirect to a cluster further up, without showing a path."""
        request = discovery.FindRequest(scope="/", service="filesystem", kind=discovery.FIND_KIND_CONTAINED)
        patience.route_check = None
        answer = cluster.call(lambda connection, left: connection.call(FIND)(request, timeout=left), patience, True)
        redirect = Redirect.from_message(answer.redirect if answer.HasField("redirect") else answer.found)
        if redirect.processes and redirect.directory and is_above(redirect.directory, cluster.directory):
            raise Redirected(redirect)
        error = foreign(cluster.directory)
        error._is_foreign = False  # There is nothing more to try.
        raise error

    def _check_route(self, cluster: Cluster, path: str, timeout: float) -> bool:
        """Whether a cluster above serves the path now. If so, the route to `cluster` expires."""
        directory = cluster.directory
        # The parent cluster always answers for the directory itself, and redirects only for names in it.
        request = fs.StatRequest(path=f"{path}/-" if path == directory else path)
        known = [each for each, _ in self._clusters.values() if is_within(parent(directory), each.directory)]
        for above in sorted(known, key=lambda each: -depth(each.directory)):
            patience = Patience(min(timeout, ROUTE_CHECK_TIMEOUT) / len(known))
            try:
                above.call(lambda connection, left: connection.call(STAT)(request, timeout=left), patience, True)
            except Error as error:
                if error.reason == "REDIRECTED":
                    redirect = Redirect.from_error(error)
                    if is_within(directory, redirect.directory) and not is_within(above.directory, redirect.directory):
                        self.learn(redirect)  # New nodes of the site, or a nearer cluster for the next check.
                        return False
                elif error.reason != "NOT_FOUND":
                    continue
            with GUARD.lock:
                self._clusters = {**self._clusters, directory: (cluster, 0.0)}
            return True
        return False

    @staticmethod
    def _check(redirect: Redirect, origin: str, path: str, hops: list[str], has_two_names: bool) -> None:
        """Raises an error unless a redirect makes progress: upwards, or further down towards the path."""
        goal = redirect.directory
        is_upwards = goal != origin and is_within(origin, goal)
        is_downwards = is_within(path, goal) and not is_within(origin, goal)
        if goal not in hops and (is_upwards or is_downwards):
            return
        if has_two_names:
            raise make_error(
                "the two names belong to different clusters; copy instead",
                grpc.StatusCode.FAILED_PRECONDITION,
                "CROSS_GENERATION",
            )
        raise make_error(
            f"the nodes of {origin} redirect to {goal or 'nowhere'}, which does not lead to {path}",
            grpc.StatusCode.FAILED_PRECONDITION,
            "REDIRECTED",
        )
