# SPDX-License-Identifier: Apache-2.0
"""Runs the scenarios for clients against drivers, with real processes. README.md describes a driver."""

import argparse
import contextlib
import dataclasses
import itertools
import os
import random
import re
import shlex
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path

from domains import Domain, SharingDomain
from scenarios import TABLE, Scenario
from scene import Scene


def play(scenario: Scenario, domain: Domain, folder: Path, command: list[str]) -> str:
    try:
        with Scene(domain, folder, command) as scene:
            scenario.play(scene, scene.connect())
    except Exception:
        traceback.print_exc(file=sys.stdout)
        return "FAILED"
    return "ok"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, required=True, metavar="DIR", help="the folder of btnode and btrpc")
    parser.add_argument("--only", default="", metavar="PATTERN", help="a regular expression for names of scenarios")
    parser.add_argument("--member", metavar="PATTERN", help="repeat these scenarios as a member of a share")
    parser.add_argument("--sample", type=int, nargs=2, metavar=("COUNT", "SEED"), help="make only so many of the runs")
    parser.add_argument("--endpoint", type=shlex.split, metavar="DRIVER", help="a driver that uses `btrpc connect`")
    parser.add_argument("drivers", nargs="*", type=shlex.split, metavar="DRIVER", help="a command that starts a driver")
    options = parser.parse_args()
    chosen = [scenario for scenario in TABLE if re.search(options.only, scenario.play.__name__)]
    if not chosen:
        parser.error(f"no scenario matches {options.only}")
    if options.member is not None:
        repeated = [each for each in chosen if each.suits_member and re.search(options.member, each.play.__name__)]
        chosen += [dataclasses.replace(each, domain=SharingDomain) for each in repeated]
    cells = list(itertools.product(options.drivers, chosen))
    cells += [(options.endpoint, each) for each in chosen if options.endpoint and each.suits_endpoint]
    if not cells:
        parser.error("name a driver")
    if options.sample:
        count, seed = options.sample
        drawn: list[int] = random.Random(seed).sample(range(len(cells)), min(count, len(cells)))
        cells = [cells[index] for index in sorted(drawn)]
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    outcomes = []
    with tempfile.TemporaryDirectory() as scratch, contextlib.ExitStack() as cleanup:
        # Mounts must not store their copies and logs in the user's home.
        os.environ.update(XDG_STATE_HOME=scratch, XDG_DATA_HOME=scratch)
        os.environ["PATH"] = f"{options.programs.resolve()}:{os.environ['PATH']}"
        domains = {}
        for kind in {scenario.domain for _, scenario in cells}:
            domains[kind] = kind(options.programs.resolve(), Path(scratch, kind.__name__))
            cleanup.callback(domains[kind].close)
            domains[kind].create()
        for number, (command, scenario) in enumerate(cells):
            start = time.monotonic()
            outcomes.append(play(scenario, domains[scenario.domain], Path(scratch, f"scene{number}"), command))
            name = f"{Path(command[-1]).name}: {scenario.play.__name__} {scenario.domain.TOP}".strip()
            print(f"{outcomes[-1]:7} {time.monotonic() - start:5.1f} s  {name}", flush=True)
    print(", ".join(f"{outcomes.count(outcome)} {outcome}" for outcome in sorted(set(outcomes))))
    return int("FAILED" in outcomes)


if __name__ == "__main__":
    sys.exit(main())
