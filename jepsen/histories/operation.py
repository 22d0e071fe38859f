"""The lines of a history: invocations and completions of operations.

The fields are Jepsen's. An operation completes as `ok`, `fail` (it certainly had no effect) or
`info` (unknown: it may take effect at any later time, or never). A process executes one operation
at a time, and none after an `info`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from math import inf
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
POLL: Final = "poll"
REBALANCE: Final = "rebalance"
"""`["rebalance", [key, ...]]` before a poll: these logs were assigned or revoked."""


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


Mention = tuple[int | str, str, int]
"""What a sentence needs of a line: its process, name and time."""


def mention(op: Op) -> Mention:
    """What identifies a line in a verdict."""
    return op.process, op.f, op.time


def named(op: Op) -> str:
    """An operation in a sentence. Reports link such words to the timeline."""
    return mentioned(mention(op))


def mentioned(line: Mention) -> str:
    """The same, for checkers that do not keep the values of all operations."""
    process, f, time = line
    return f"process {process}'s {f} at {time / 1e9:.6f} s"


new: Final = tuple.__new__
"""`new(Op, fields)` takes a third of the time of `Op(*fields)`, and a fifth of `_replace`."""


class HistoryCall(NamedTuple):
    """An invocation and its completion."""

    invoke: Op
    end: Op | None
    """None if the history ends before the completion. Checkers treat it as an `info`."""


def calls(history: Iterable[Op]) -> Iterator[HistoryCall]:
    """The operations of all clients, in the order of their invocations.

    Raises ValueError if a process overlaps with itself.
    """
    return map(itemgetter(1), sorted(ended(history), key=itemgetter(0)))


def ended(history: Iterable[Op]) -> Iterator[tuple[int, HistoryCall]]:
    """The same operations in the order of their completions, with their invocation numbers.

    Operations that never complete come last. The caller need not keep the whole history.
    """
    return (
        (number, new(HistoryCall, (invoke, end))) for number, _, _, invoke, end in spans(history)
    )


Span = tuple[int, int, float, Op, Op | None]
"""The invocation number of an operation, the indexes of its two lines, and these lines."""


def spans(history: Iterable[Op]) -> Iterator[Span]:
    """The same with the indexes, which unlike times are unique. Without a completion, the second
    one is infinite."""
    open_: dict[int | str, tuple[int, int, Op]] = {}
    number = 0
    for position, op in enumerate(history):
        process = op.process
        if process == NEMESIS:
            continue
        if op.type == INVOKE:
            if process in open_:
                raise unpaired(op)
            open_[process] = number, position, op
            number += 1
        elif process in open_:
            own, begun, invoke = open_.pop(process)
            yield own, begun, position, invoke, op
        else:
            raise unpaired(op)
    for own, begun, invoke in open_.values():
        yield own, begun, inf, invoke, None


def unpaired(op: Op) -> ValueError:
    """The error for a line that does not fit the previous one of its process."""
    if op.type == INVOKE:
        return ValueError(f"process {op.process} has two operations at a time: {op}")
    return ValueError(f"process {op.process} completes nothing that it invoked: {op}")
