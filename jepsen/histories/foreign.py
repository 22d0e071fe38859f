"""Completes the histories of other programs, which omit what their own checkers do not need."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from jepsen.histories.garbage_collection import gc_disabled
from jepsen.histories.operation import HEAL, INFO, INVOKE, NEMESIS, RUN, Op, new

TICK: Final = 1000
"""In a history without times, each line is given this many nanoseconds."""
_ENDS: Final = ("stop", "resume", "recover", "reset")
"""Jepsen's names for the end of a fault begin with one of these words."""


def with_defaults(fields: dict[str, Any]) -> dict[str, Any]:
    """Fill in the `f` that Elle's transactions omit, and the `process` that a single client
    omits."""
    value = fields.get("value")
    if "f" not in fields and isinstance(value, list) and all(isinstance(x, list) for x in value):
        fields["f"] = "txn"
    if "f" in fields:
        fields.setdefault("process", 0)
    return fields


class Completed(NamedTuple):
    """A history converted to the form that our runs record, with notes on its origin."""

    history: Iterable[Op]
    has_times: bool = True
    """If this is false, the file had no times, and each line's time is its number in
    microseconds."""
    has_other_faults: bool = False
    """Whether the original Jepsen's nemesis recorded the faults. Reports plot such faults, but
    checkers do not get them."""
    is_ours: bool = True
    """Whether the history appears to come from this suite, which heals all faults at the end, so
    that writes can be expected to succeed again."""

    def judged(self) -> Iterable[Op]:
        """Return the history for the checkers. If the original Jepsen recorded it, its nemesis's
        operations are left out, because the checkers do not understand them."""
        if not self.has_other_faults:
            return self.history
        return [op for op in self.history if op.process != NEMESIS]

    def other_faults(self) -> list[Op]:
        """Return the operations that `judged` leaves out."""
        return [op for op in self.history if op.process == NEMESIS] if self.has_other_faults else []


@gc_disabled()
def completed(history: Iterable[Op]) -> Completed:
    """Convert another program's history to the form that the checkers need. If it has no times, or
    no invocations (as in Elle's examples), they are made up."""
    has_times = has_invocations = False
    faults = set()
    for op in history:
        has_times = has_times or op.time != 0
        if op.process == NEMESIS:
            faults.add(op.f)
        elif op.type == INVOKE:
            has_invocations = True
            if has_times and RUN in faults:
                return Completed(history)
    has_other_faults = any(name.startswith(("start", *_ENDS)) for name in faults)
    if has_other_faults:
        history = list(_healed(history))
    if not has_invocations:
        history = _invoked(list(history))
    if not has_times:
        history = [new(Op, (*op[:4], TICK * line, op.error)) for line, op in enumerate(history)]
    return Completed(history, has_times, has_other_faults, bool(faults) and not has_other_faults)


def _invoked(history: Sequence[Op]) -> list[Op]:
    """Add the missing invocations, each right after its process's previous completion."""
    following: dict[int | str, Op] = {}
    backwards = []
    for op in reversed(history):
        if op.process in following:
            backwards.append(following[op.process]._replace(time=op.time))
        if op.process != NEMESIS:
            following[op.process] = op._replace(type=INVOKE, error=None)
        backwards.append(op)
    backwards += (first._replace(time=history[0].time) for first in following.values())
    return backwards[::-1]


def _healed(history: Iterable[Op]) -> Iterator[Op]:
    """Yield the history with each nemesis operation that ends a fault (`stop`, `resume` and so on)
    renamed to `heal`, this suite's name for it.

    Jepsen's `start` is ambiguous. After a `kill` it restarts the nodes, and so becomes `heal`;
    otherwise it starts a fault.
    """
    has_kills = False
    for op in history:
        if op.process == NEMESIS:
            has_kills = has_kills or op.f == "kill"
            is_end = op.f.startswith(_ENDS) or (has_kills and op.f == "start")
            op = op._replace(type=INFO, f=HEAL if is_end else op.f)
        yield op
