"""The lines of a history: invocations and completions of operations.

The fields are Jepsen's. An operation completes as `ok`, `fail` (it certainly had no effect) or
`info` (unknown: it may take effect at any later time, or never). A process executes one operation
at a time, and none after an `info`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from operator import itemgetter
from typing import Any, Final, NamedTuple

INVOKE: Final = "invoke"
OK: Final = "ok"
FAIL: Final = "fail"
INFO: Final = "info"
NEMESIS: Final = "nemesis"
"""The process that injects faults. Each operation is recorded twice: at its start and its end."""
HEAL: Final = "heal"
"""The nemesis operation that ends all faults."""
RUN: Final = "run"
"""The nemesis operation that is no fault, but the first and the last line of a run's history. If
only the first is there, the end is missing. Other programs and earlier releases write neither."""


class Op(NamedTuple):
    """One line of a history."""

    type: str
    process: int | str
    f: str
    """The name of the operation: `read`, `send`..."""
    value: Any = None
    """Lists, numbers, strings and None, as in JSON."""
    time: int = 0
    """Nanoseconds since the run began."""
    error: Any = None
    """The reason for the outcome, for people."""


def named(op: Op) -> str:
    """An operation in a sentence. Reports link such words to the timeline."""
    return f"process {op.process}'s {op.f} at {op.time / 1e9:.6f} s"


class Call(NamedTuple):
    """An invocation and its completion."""

    invoke: Op
    end: Op | None
    """None if the history ends before the completion. Checkers treat it as an `info`."""


def calls(history: Iterable[Op]) -> Iterator[Call]:
    """The operations of all clients, in the order of their invocations.

    Raises ValueError if a process overlaps with itself.
    """
    numbered = sorted(ended(history), key=itemgetter(0))
    return (call for _, call in numbered)


def ended(history: Iterable[Op]) -> Iterator[tuple[int, Call]]:
    """The same operations in the order of their completions, with their invocation numbers.

    Operations that never complete come last. The caller need not keep the whole history.
    """
    open_: dict[int | str, tuple[int, Op]] = {}
    number = 0
    for op in history:
        if op.process == NEMESIS:
            continue
        if op.type == INVOKE:
            if op.process in open_:
                raise ValueError(f"process {op.process} has two operations at a time: {op}")
            open_[op.process] = number, op
            number += 1
        else:
            if op.process not in open_:
                raise ValueError(f"process {op.process} completes nothing that it invoked: {op}")
            place, invoke = open_.pop(op.process)
            yield place, Call(invoke, op)
    for place, invoke in open_.values():
        yield place, Call(invoke, None)
