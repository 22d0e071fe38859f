"""The lines of a history: invocations and completions of operations.

The fields are Jepsen's. An operation completes as `ok`, `fail` (it certainly had no effect) or
`info` (unknown: it may take effect at any later time, or never). A process executes one operation
at a time, and none after an `info`.
"""

from collections.abc import Iterable, Iterator
from math import inf
from operator import itemgetter
from typing import Any, Final, NamedTuple

INVOKE: Final = "invoke"
OK: Final = "ok"
FAIL: Final = "fail"
INFO: Final = "info"
NEMESIS: Final = "nemesis"
"""The process that injects faults. Each of its operations has a line at its start and at its
end."""
HEAL: Final = "heal"
"""The nemesis's operation that ends all faults."""
RUN: Final = "run"
"""The nemesis writes an entry with this operation name at the very start and at the very end of a
history; it is not a fault. A history with only the first entry was cut short. Other programs and
earlier releases write neither."""
POLL: Final = "poll"
REBALANCE: Final = "rebalance"
"""In a history, the micro-operation `["rebalance", [key, ...]]` before a poll means that the
consumer was assigned these partitions, or had them revoked."""


class Op(NamedTuple):
    """One line of a history: the invocation or the completion of an operation."""

    type: str
    process: int | str
    f: str
    """The name of the operation, such as `read` or `send`."""
    value: Any = None
    """The argument or result, made of JSON's types."""
    time: int = 0
    """Nanoseconds since the run began."""
    error: Any = None
    """For people: why the operation failed, or its outcome is unknown."""


Mention = tuple[int | str, str, int]
"""A line's process, operation name and time: all that a message needs to refer to it."""


def mention(op: Op) -> Mention:
    """Return an operation's process, name and time, which identify it in a checker's messages."""
    return op.process, op.f, op.time


def named(op: Op) -> str:
    """Describe an operation as "process 3's read at 1.5 s". Reports link this to the timeline."""
    return mentioned(mention(op))


def mentioned(line: Mention) -> str:
    """Describe an operation as `named` does, for checkers that keep only its `Mention`."""
    process, f, time = line
    return f"process {process}'s {f} at {time / 1e9:.6f} s"


new: Final = tuple.__new__
"""A fast constructor for named tuples. `new(Op, fields)` takes a third of the time of
`Op(*fields)`, and a fifth of that of `_replace`."""


class HistoryCall(NamedTuple):
    """The invocation of an operation with its completion."""

    invoke: Op
    end: Op | None
    """None if the history ends first, which checkers treat as an unknown outcome."""


def calls(history: Iterable[Op]) -> Iterator[HistoryCall]:
    """Return the clients' operations in the order of their invocations.

    Raises ValueError if a process has two operations at a time.
    """
    return map(itemgetter(1), sorted(ended(history), key=itemgetter(0)))


def ended(history: Iterable[Op]) -> Iterator[tuple[int, HistoryCall]]:
    """Yield the clients' operations with their invocation numbers, in the order of completions.

    Operations that never complete come last. The caller need not keep the whole history.
    """
    return (
        (number, new(HistoryCall, (invoke, end))) for number, _, _, invoke, end in spans(history)
    )


Span = tuple[int, int, float, Op, Op | None]
"""A span describes one client operation: its number in the order of invocations, the positions of
its invocation and completion in the history, and those two entries. If it never completed, the
second position is infinite and the second entry None."""


def spans(history: Iterable[Op]) -> Iterator[Span]:
    """Yield a `Span` for each operation of a client, in the order of completions.

    Unlike times, line indexes are unique. Operations that never complete come last, with an
    infinite second index. Raises ValueError if invocations and completions do not pair up.
    """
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
    """Return the ValueError for a malformed history, in which `op` is invoked while its process
    still has an operation in progress, or completes without having been invoked."""
    if op.type == INVOKE:
        return ValueError(f"process {op.process} has two operations at a time: {op}")
    return ValueError(f"process {op.process} completes an operation that it did not invoke: {op}")
