# SPDX-License-Identifier: Apache-2.0
"""A domain of one node, with sites of one node each."""

import http.client
import json
import os
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from .cluster import Cluster, Member
from .network import LOOPBACK
from .programs import JOB_TIMEOUT, wait_until

# No program listens here, so a site that publishes this address needs a relay.
CLOSED_ADDRESS: str = "127.0.0.1:6999"


class Domain(Cluster):
    """The first member is the root's, and the others belong to sites."""

    def __enter__(self) -> "Domain":
        self._start(self.add())
        return self

    def add_site(self, directory: str, is_hidden: bool = False) -> Member:
        site: Member = Member(self._btnode, self.top, len(self.members) + 1, LOOPBACK)
        self.members.append(site)
        request, credential = self.top / "request", self.top / "credential"
        address: str = CLOSED_ADDRESS if is_hidden else site.address
        request.write_text(site.btnode("request", "--listen", site.listen, "--advertise", address))
        self.btrpc("mkdir", "-p", directory)
        credential.write_text(
            self.btrpc("node", "add", f"{directory}/nas", "--services", "sector,filesystem", "--request", request)
        )
        site.btnode("join", "--credential", credential)
        self._start(site)
        return site

    def wait_for_tasks(self) -> None:
        def are_over() -> bool:
            return all(task["state"] == "finished" for task in json.loads(self.btrpc("tasks", "--json")))

        wait_until("the tasks have ended", are_over, JOB_TIMEOUT)

    @staticmethod
    def _start(member: Member) -> None:
        member.start(BLOCKTREE_METRICS_LISTEN=str(member.metrics_port))
        member.wait_until_ready()


def calls_during(job: Callable[[], object], member: Member) -> int:
    """Includes the calls that other nodes make in the meantime."""
    before: int = call_count(member)
    job()
    return call_count(member) - before


def call_count(member: Member) -> int:
    connection: http.client.HTTPConnection = http.client.HTTPConnection("127.0.0.1", member.metrics_port)
    connection.request("GET", "/metrics")
    lines: list[str] = connection.getresponse().read().decode().splitlines()
    connection.close()
    return sum(int(line.split()[-1]) for line in lines if line.startswith("blocktree_calls_total"))


def wait_until_quiet(member: Member) -> None:
    wait_until(f"{member.name} is quiet", lambda: calls_during(lambda: time.sleep(2), member) <= 4, JOB_TIMEOUT)


def thread_seconds(member: Member) -> dict[str, float]:
    """The processor time of each thread, by its id."""
    times: dict[str, float] = {}
    for thread in Path(f"/proc/{member.pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            times[thread.name] = _stat_seconds(thread)
    return times


def processor_seconds(member: Member) -> float:
    return _stat_seconds(Path(f"/proc/{member.pid}"))


def _stat_seconds(task: Path) -> float:
    fields: list[str] = (task / "stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
