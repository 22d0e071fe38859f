"""Processes compete for one lock. The holder uses it several times, and releases it.

Such a hold is far shorter than a lease. So before a fault of a live run, the lock is passed on to a
process at the node that the fault aims at, and that process keeps it until after the heal. This
happens at every other fault of a kind, because the lock must also change hands during faults.
"""

from collections.abc import Callable, Collection, Iterable
from math import inf
from random import Random
from typing import ClassVar, Final

from jepsen.checkers import locks
from jepsen.checkers.expectations import Expects
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import OK, Op
from jepsen.workloads.workload import Invocation

KEPT: Final = 0.85
"""The probability that the process that holds the lock keeps it for one more operation, instead of
releasing it."""
KEPT_AFTER_HEAL_NS: Final = 300_000_000
"""A holder that keeps the lock through a fault goes on for this long, since the fault may have kept
it or its successor from using the lock."""
LEASE_S_MIN: Final = 0.5
"""The checker assumes that a lease lasts at least this many seconds on every system."""


class LockWorkload:
    """A workload whose processes compete for one lock. It has a lease, so a paused holder loses
    it."""

    client: ClassVar[str] = "lock"
    checks: ClassVar[str] = "tokens rise, and none is used after a higher one"
    expects = Expects(writes=["acquire"], reads=["use"], conditional=["acquire", "use"])

    def __init__(self) -> None:
        self._holders: set[int | str] = set()
        self._kept_through: set[str] = set()
        """The kinds of faults through whose last occurrence a holder was to keep the lock."""
        self._may_keep: Callable[[int], bool] | None = None
        """While a holder is sought that keeps the lock, this tells whether a process will do."""
        self._keeper: int | None = None
        self._keep_until_ns = inf

    def expect_fault(self, kinds: Collection[str], is_at_target: Callable[[int], bool]) -> None:
        self._keeper = None
        self._keep_until_ns = inf
        if self._kept_through.issuperset(kinds):
            self._kept_through.difference_update(kinds)
        else:
            self._kept_through.update(kinds)
            self._may_keep = is_at_target

    def fault_begins(self) -> None:
        """Let any holder keep the lock, if none at the fault's target has got it."""
        if self._may_keep is not None:
            self._may_keep = lambda process: True

    def fault_ended(self, time_ns: int) -> None:
        self._may_keep = None
        self._keep_until_ns = min(self._keep_until_ns, time_ns + KEPT_AFTER_HEAL_NS)

    def next(self, process: int, random: Random) -> Invocation:
        if process not in self._holders:
            return "acquire", None
        if self._may_keep is not None:
            if not self._may_keep(process):
                return "release", None
            self._keeper = process
            self._may_keep = None
        if process == self._keeper:
            return "use", None
        return ("use" if random.random() < KEPT else "release"), None

    def last(self, process: int) -> Invocation | None:
        """Return None, since this workload has no final reads."""

    def ended(self, op: Op) -> None:
        if op.type == OK and op.f == "acquire":
            self._holders.add(op.process)
        elif op.type != OK or op.f == "release":
            self._holders.discard(op.process)
        if op.process == self._keeper and (op.type != OK or op.time >= self._keep_until_ns):
            self._keeper = None

    def judge(self, history: Iterable[Op]) -> Verdict:
        history = list(history)
        verdict = locks.judge(history, expires=True, lease_s=LEASE_S_MIN)
        if verdict.valid and not locks.is_contended(history):
            verdict.doubt("no client asked for the lock while another held it: raise --clients")
        elif verdict.valid and verdict.figures["acquired"] == 1:
            verdict.doubt("the lock was granted only once")
        return verdict
