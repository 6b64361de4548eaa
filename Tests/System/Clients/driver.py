# SPDX-License-Identifier: Apache-2.0
"""The runner's side of the protocol that README.md describes."""

import contextlib
import itertools
import json
import os
import signal
import subprocess
import threading
from collections import defaultdict
from collections.abc import Callable
from typing import Any

from expectations import HANG_SECONDS, ScenarioError, expect


class Request:
    """A request to a driver, with its events and its result."""

    def __init__(self, name: str, resume: Callable[[], None]) -> None:
        self.resume = resume
        self._name = name
        self._changed = threading.Condition()
        self._events: dict[str, list[Any]] = defaultdict(list)
        self._result: dict[str, Any] | None = None
        self._driver_fault = ""

    def receive(self, line: dict[str, Any]) -> None:
        with self._changed:
            if line.get("event"):
                self._events[line["event"]].append(line.get("value"))
            else:
                self._result = line
            self._changed.notify_all()

    def abandon(self, driver_fault: str) -> None:
        with self._changed:
            self._driver_fault = driver_fault
            self._changed.notify_all()

    def _wait(self, what: str, condition: Callable[[], object]) -> None:
        with self._changed:
            self._changed.wait_for(lambda: condition() or self._result or self._driver_fault, HANG_SECONDS)
            expect(condition(), f"{self._name}: no {what}: {self._result or self._driver_fault or 'it hangs'}")

    def events(self, name: str, count: int = 1) -> list[Any]:
        """Waits for at least `count` events of a name, and returns the values of all."""
        self._wait(f"event '{name}' number {count}", lambda: len(self._events[name]) >= count)
        return list(self._events[name])

    def result(self) -> dict[str, Any]:
        self._wait("result", lambda: self._result)
        return self._result or {}

    def error(self) -> dict[str, Any] | None:
        return self.result().get("error")

    def succeeds(self) -> Any:
        expect(not self.error(), f"{self._name} failed: {self.error()}")
        return self.result().get("value")

    def fails(self, reason: str | None = None, *, may_be_done: bool | None = False) -> None:
        """Waits for an error. None accepts any value."""
        if not (error := self.error()):
            raise ScenarioError(f"{self._name} reported success")
        expect(reason in (None, error["reason"]), f"{self._name}: expected {reason}, found {error}")
        expect(may_be_done in (None, error.get("may_be_done", False)), f"{self._name}: wrong may_be_done in {error}")


class Driver:
    """A running driver. Threads can share it."""

    def __init__(self, command: list[str]) -> None:
        self._process: Any = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True
        )
        self._numbers = itertools.count(1)
        self._requests: dict[int, Request] = {}
        self._input_lock = threading.Lock()
        self._fault = ""
        threading.Thread(target=self._read, daemon=True).start()

    def close(self) -> None:
        """Kills the driver and its workers."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()

    def start(self, op: str, path: str = "", **fields: Any) -> Request:
        number = next(self._numbers)
        request = self._requests[number] = Request(f"{op} {path[:80]}", lambda: self._send(id=number, op="resume"))
        expect(not self._fault, self._fault)
        self._send(id=number, op=op, **({"path": path} if path else {}), **fields)
        return request

    def do(self, op: str, path: str = "", **fields: Any) -> Any:
        """Performs a request that must succeed, and returns its value."""
        return self.start(op, path, **fields).succeeds()

    def _send(self, **fields: Any) -> None:
        with self._input_lock:
            print(json.dumps(fields), file=self._process.stdin, flush=True)

    def _read(self) -> None:
        fault = "the driver has ended"
        for line in self._process.stdout:
            try:
                fields = json.loads(line)
                self._requests[fields["id"]].receive(fields)
            except (ValueError, KeyError, TypeError):
                fault = f"the driver printed {line[:200]!r}"
                break
        self._fault = fault
        for request in list(self._requests.values()):
            request.abandon(fault)
