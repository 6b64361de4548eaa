# SPDX-License-Identifier: Apache-2.0
"""Checks that scenarios make."""

import time
from collections.abc import Callable
from typing import TypeVar

Value = TypeVar("Value")

#: Seconds after which a step counts as hanging.
HANG_SECONDS = 90


class ScenarioError(Exception):
    """A scenario has failed."""


def expect(condition: object, fault: str) -> None:
    if not condition:
        raise ScenarioError(fault)


def expect_equal(found: object, expected: object) -> None:
    def describe(value: object) -> str:
        return f"{len(value)} bytes {value[:24]!r}" if isinstance(value, bytes) else repr(value)[:300]

    expect(found == expected, f"expected {describe(expected)}, found {describe(found)}")


def eventually(what: str, probe: Callable[[], Value | None]) -> Value:
    """Repeats a probe until its result is true. A ScenarioError counts as false."""
    end = time.monotonic() + HANG_SECONDS
    cause = None
    while time.monotonic() < end:
        try:
            if value := probe():
                return value
        except ScenarioError as error:
            cause = error
        time.sleep(0.05)
    raise ScenarioError(f"timed out waiting until {what}") from cause
