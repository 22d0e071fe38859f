"""The workload `watch`: clients change several keys of a key-value store in one transaction, and
watch for these changes.

A new client resumes watching at a revision that another client has reached. The final watches
begin at the first revision, unless that fails or takes long: a store may discard old events, and a
long run has many.
"""

from collections import deque
from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers import watches
from jepsen.checkers.expectations import Expects
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import OK, Op
from jepsen.workloads.workload import Invocation

KEYS: Final = 5
PLACES: Final = 20
"""A new client starts its watch at one of this many revisions that watches have recently
reached."""
OLD_EVENTS_NS: Final = 20_000_000_000
"""The final watches spend at most this long on old events, to reach the newest in time."""


class WatchWorkload:
    """A workload that changes keys in transactions and watches them. Transaction N writes the value
    N."""

    client: ClassVar[str] = "watch"
    checks: ClassVar[str] = "watches get every change once, in order, and whole"
    reads_last: ClassVar[bool] = True
    expects = Expects(
        writes=["change"],
        reads=["watch"],
        needs={"no watch got an event": lambda op: op.f == "watch" and op.value["events"]},
    )

    def __init__(self) -> None:
        self._changes = 0
        self._newest = 0
        """The highest revision of the key-value store that any write or watch has returned."""
        self._places = deque([0], PLACES)
        """Revisions that watches have reached recently."""
        self._reached: dict[int | str, int] = {}
        self._is_ending = False
        self._old_events_until_ns: int | None = None
        self._has_old_events = True
        """False once a final watch has failed, or `OLD_EVENTS_NS` have passed."""

    def next(self, process: int, random: Random) -> Invocation:
        if random.random() < 0.5:
            return self.next_read(process, random)
        self._changes += 1
        keys = random.sample(range(KEYS), random.randint(1, KEYS))
        return "change", {str(key): self._changes for key in sorted(keys)}

    def next_read(self, process: int, random: Random) -> Invocation:
        position = self._reached.get(process)
        return "watch", random.choice(self._places) if position is None else position

    def last(self, process: int) -> Invocation | None:
        self._is_ending = True
        reached = self._reached.get(process, 0 if self._has_old_events else self._places[0])
        return None if reached >= self._newest else ("watch", reached)

    def ended(self, op: Op) -> None:
        if op.type == OK:
            self._advance(op)
        if self._is_ending:
            self._old_events_until_ns = self._old_events_until_ns or op.time + OLD_EVENTS_NS
            if op.type != OK or op.time >= self._old_events_until_ns:
                self._has_old_events = False
                if self._reached.get(op.process, 0) < self._places[0]:
                    self._reached.pop(op.process, None)

    def _advance(self, op: Op) -> None:
        revision = op.value["revision"]
        self._newest = max(self._newest, revision)
        if op.f == "watch":
            self._reached[op.process] = revision
            if not self._is_ending:
                self._places.append(revision)

    def judge(self, history: Iterable[Op]) -> Verdict:
        return watches.judge(history)
