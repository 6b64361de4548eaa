# SPDX-License-Identifier: Apache-2.0
"""When the nodes of each cluster last brought news. Times are milliseconds since 1970; a future one is stale."""

from __future__ import annotations

from collections.abc import Set

from ._paths import parent

CHECK_INTERVAL_MS: int = 60_000
LIFETIME_MS: int = 3_600_000
WAIT_MS_MAX: int = 2_000
COUNT_MAX: int = 1024


def is_fresh(time: int | None, now: int, lifetime: int = LIFETIME_MS) -> bool:
    return time is not None and 0 <= now - time < lifetime


class Times(dict[str, int]):
    """Times by path. The oldest makes room for a new one."""

    def note(self, path: str, time: int) -> None:
        if path not in self and len(self) >= COUNT_MAX:
            del self[min(self, key=self.__getitem__)]
        self[path] = time

    def merge(self, other: Times, now: int) -> None:
        """Takes the later of each two times, and drops stale ones."""
        entries: list[tuple[str, int]] = [*self.items(), *other.items()]
        self.clear()
        for path, time in entries:
            if is_fresh(time, now):
                self.note(path, max(time, self.get(path, 0)))


class NewsLog:
    def __init__(self) -> None:
        #: The last proof of each node that is not void.
        self.answers: Times = Times()
        #: The last redirect to each directory from an accepted node above.
        self.redirects: Times = Times()
        #: When the last check of each directory began.
        self.checks: Times = Times()

    @property
    def fields(self) -> dict[str, Times]:
        """By their names in trust.json."""
        return {"answers": self.answers, "checks": self.checks, "redirects": self.redirects}

    def is_check_due(self, directory: str, now: int) -> bool:
        return not is_fresh(self.checks.get(directory), now, CHECK_INTERVAL_MS)

    def wait(self, node: str, known: Set[str], failed: Set[str], waited: int, now: int) -> int:
        """How many more milliseconds the first private call to a node waits for the `known` ones of its directory."""
        directory: str = parent(node)
        fresh: set[str] = {
            path for path, time in self.answers.items() if parent(path) == directory and is_fresh(time, now)
        }
        left: Set[str] = known - failed
        if len(fresh) + is_fresh(self.redirects.get(directory), now) >= 2 or left <= {node} or left <= fresh:
            return 0
        return max(WAIT_MS_MAX - waited, 0)
