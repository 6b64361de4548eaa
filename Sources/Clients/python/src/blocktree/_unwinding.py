# SPDX-License-Identifier: Apache-2.0
"""Tells whether a file is closed because of an error.

Wrappers, such as those of `io`, fsspec and pandas, call `close` after an error, too, and do not pass the error on.
"""

from __future__ import annotations

import dis
import sys
import traceback
import weakref
from types import FrameType

UNCONDITIONAL_JUMPS: frozenset[str] = frozenset(
    ["JUMP_ABSOLUTE", "JUMP_BACKWARD", "JUMP_BACKWARD_NO_INTERRUPT", "JUMP_FORWARD"]
)
HANDLER_ENDS: frozenset[str] = frozenset(["POP_EXCEPT", "RETURN_CONST", "RETURN_VALUE"])
EXITS: tuple[str, ...] = ("_exit", "exit", "quit")


def is_error(exception: BaseException | None) -> bool:
    """False for no exception, and for the orderly end of a program or generator."""
    if isinstance(exception, SystemExit):
        return exception.code not in (0, None)
    return exception is not None and not isinstance(exception, GeneratorExit)


def cause_of_exit(exception: BaseException | None, earlier: BaseException | None = None) -> BaseException | None:
    """The exception itself, or the error for which a generator is closed. `earlier` never counts as that error."""
    cause: BaseException | None = exception
    own: set[FrameType] = set()
    while isinstance(cause, GeneratorExit):
        own.update(frame for frame, _ in traceback.walk_tb(cause.__traceback__))
        cause = cause.__context__
    # A generator that waits in an `except` clause has that clause's exception as the context.
    if cause is None or cause is earlier or (cause.__traceback__ and cause.__traceback__.tb_frame in own):
        return exception
    return cause if cause is exception or is_cleanup_for(cause) else exception


def is_cleanup_for(exception: BaseException) -> bool:
    """Whether the caller runs because the current exception is leaving a block. True if that is unknown."""
    passed: set[FrameType] = {frame for frame, _ in traceback.walk_tb(exception.__traceback__)}
    for frame, _ in traceback.walk_stack(sys._getframe(1)):
        if frame in passed:
            return not ends_exception(frame)
        if frame.f_code.co_name == "__del__" or frame.f_code is weakref.finalize.__call__.__code__:
            return False  # A finalizer can interrupt any code.
    return True


def ends_exception(frame: FrameType) -> bool:
    """Whether a frame is in an `except` clause without a `raise` or failing exit ahead. Only the bytecode shows that.

    Such a clause leads to POP_EXCEPT. A `finally` block and the exit of a `with` block lead to RERAISE.
    """
    code: list[dis.Instruction] = list(dis.get_instructions(frame.f_code))
    indexes: dict[int, int] = {instruction.offset: index for index, instruction in enumerate(code)}
    waiting: list[int] = [max(index for offset, index in indexes.items() if offset <= frame.f_lasti)]
    reached: dict[int, str] = {}
    while waiting:
        if (index := waiting.pop()) in reached or index == len(code):
            continue
        name = reached[index] = code[index].opname
        if name in ("RAISE_VARARGS", "RERAISE") or begins_failing_exit(code[index : index + 4]):
            return False
        if name == "LOAD_ASSERTION_ERROR" or "AssertionError" in code[index].argrepr:
            continue  # Assertions are expected to hold.
        # In Python 3.10, SETUP instructions point to the handlers of nested blocks.
        if code[index].opcode in dis.hasjrel + dis.hasjabs and not name.startswith("SETUP_"):
            waiting.append(indexes[code[index].argval])
        if name not in HANDLER_ENDS and name not in UNCONDITIONAL_JUMPS:
            waiting.append(index + 1)
    return "POP_EXCEPT" in reached.values()


def begins_failing_exit(code: list[dis.Instruction]) -> bool:
    """Whether the instructions call `exit` with a status that may differ from 0."""
    if code[0].opcode not in dis.hasname or not code[0].opname.startswith("LOAD") or code[0].argval not in EXITS:
        return False
    # A call without arguments has the value 0, too.
    return next(each for each in code[1:] if each.opname != "PUSH_NULL").argval not in (0, None)
