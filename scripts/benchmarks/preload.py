# SPDX-License-Identifier: Apache-2.0
"""Compiles preload.c, and controls it in running nodes."""

import ctypes
import mmap
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .cluster import Member
from .programs import run


class State(ctypes.Structure):
    _fields_ = tuple(
        (name, ctypes.c_uint64)
        for name in ("is_counting", "allocations", "copied_bytes", "zeroed_bytes", "disk_bytes_per_second")
    )


class Preload:
    """Works on nodes that were started with `environment`."""

    def __init__(self, folder: Path) -> None:
        library: Path = folder / "preload.so"
        # With builtins, the compiler would make memmove call itself.
        run("gcc", "-O2", "-fno-builtin", "-shared", "-fPIC", "-o", library, Path(__file__).with_suffix(".c"))
        self.environment: dict[str, str] = {"LD_PRELOAD": str(library), "BENCH_STATE_FOLDER": str(folder)}
        self._folder: Path = folder

    def state(self, member: Member) -> State:
        """The node sees each change of the result at once."""
        with (self._folder / f"{member.pid}.state").open("r+b") as file:
            return State.from_buffer(mmap.mmap(file.fileno(), 0))

    @contextmanager
    def counting(self, member: Member) -> Iterator[State]:
        state: State = self.state(member)
        state.allocations = state.copied_bytes = state.zeroed_bytes = 0
        state.is_counting = True
        try:
            yield state
        finally:
            state.is_counting = False
