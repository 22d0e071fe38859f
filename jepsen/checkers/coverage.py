"""Counts what a history has tested. If that is too little, a valid verdict becomes unknown.

A checker finds nothing in a history whose writes or reads all failed, or whose end is missing.
Jepsen's checker for this is stats.
"""

from collections.abc import Hashable, Iterable, Iterator
from typing import Final

from jepsen.checkers.availability import SECOND, STUCK_S
from jepsen.checkers.expectations import UNDECLARED, Expects
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import HEAL, INVOKE, NEMESIS, OK, RUN, Op, named

CUT: Final = "the end of the run is missing"
TIERING: Final = "tiering"
"""Under this key, a verdict's statistics (`figures`) count the uploads and remote reads of tiered
storage. They are recorded separately, because a history of client operations cannot show them."""
UPLOADED, READ_BACK = "segments uploaded", "bytes read back"


def doubt_tiering(verdict: Verdict) -> None:
    """Make the verdict unknown if a run with tiered storage uploaded or read back nothing."""
    seen = verdict.figures.get(TIERING)
    if seen is not None and not seen[UPLOADED]:
        verdict.doubt("no segment was uploaded")
    elif seen is not None and not seen[READ_BACK]:
        verdict.doubt("no record was read from the object store")


class Coverage:
    """Compares a history's successful operations with what its workload expects to test."""

    def __init__(self, expects: Expects = UNDECLARED) -> None:
        self.faults: list[Op] = []
        """The nemesis's lines: the faults and their heals."""
        self._expects = expects
        self._counts = {"all": 0, "writes": 0, "reads": 0}
        self._tried: set[str] = set()
        self._succeeded: set[str] = set()
        self._tried_keys: set[Hashable] = set()
        self._written_keys: set[Hashable] = set()
        self._met: dict[str, int] = {}
        """When an operation last met each requirement of `Expects.needs`."""
        self._attempted = dict.fromkeys(expects.attempts, 0)
        self._written = 0
        """The time of the last successful write."""
        self._first_write: Op | None = None
        """The first write that succeeded after the nemesis's latest action."""
        self._is_ours = self._has_ended = False
        self._is_back = True
        """Whether an operation has succeeded since the last fault."""
        self._invoked: dict[int | str, list[Hashable]] = {}
        self._readers: set[int | str] = set()
        """The processes that have invoked an operation since the last successful write."""
        self._open: dict[int | str, Op] = {}
        self._last_reads: list[Op] = []
        """The invocations of the successful reads that began after the last successful write."""

    def read(self, history: Iterable[Op]) -> None:
        """Count the successful writes and reads in the next part of a history, which may be fed in
        pieces."""
        expects = self._expects
        for op in history:
            if op.process == NEMESIS:
                self._note(op)
            elif op.type == INVOKE:
                self._readers.add(op.process)
                self._open[op.process] = op
                for text, could_meet in expects.attempts.items():
                    if could_meet(op):
                        self._attempted[text] = op.time
                if not self._written_keys.issuperset(expects.keys):
                    self._invoked[op.process] = expects.written(op.f, op.value)
            else:
                names, keys = expects.names(op.f, op.value), self._invoked.pop(op.process, ())
                invoke = self._open.pop(op.process, op)
                self._tried.update(names)
                self._tried_keys.update(keys)
                if op.type == OK:
                    self._written_keys.update(keys)
                    self._succeed(invoke, op, set(names))

    def _succeed(self, invoke: Op, op: Op, names: set[str]) -> None:
        writes = not names.isdisjoint(self._expects.writes)
        reads = not names.isdisjoint(self._expects.reads)
        self._succeeded |= names
        self._is_back = True
        self._counts["all"] += 1
        self._counts["writes"] += writes
        self._counts["reads"] += reads
        if writes:
            self._written = op.time
            self._first_write = self._first_write or op
            self._readers.clear()
            self._last_reads.clear()
        elif reads and op.process in self._readers:
            self._last_reads.append(invoke)
        for text, holds in self._expects.needs.items():
            if holds(op):
                self._met[text] = op.time

    def _note(self, op: Op) -> None:
        if op.f == RUN:
            self._is_ours, self._has_ended = True, op.value is not None
        else:
            self.faults.append(op)
            self._first_write = None
            self._is_back &= op.f == HEAL

    def figures(self) -> dict[str, int]:
        """Return the counts of successful operations: all, writes and reads."""
        return dict(self._counts)

    def stuck(self) -> Iterator[str]:
        """Yield a message for each requirement of the workload (`Expects.needs`) that an operation
        met before the last heal, but none afterwards, although writes kept succeeding for STUCK_S
        seconds or more."""
        first, is_cut = self._first_write, self._is_ours and not self._has_ended
        if first is None or is_cut or not self.faults:
            return
        heal, seconds = self.faults[-1], (self._written - first.time) / SECOND
        if heal.f == HEAL and heal.value is not None and seconds >= STUCK_S:
            for text, met in self._met.items():
                if met < heal.time <= self._attempted.get(text, heal.time):
                    yield f"{text} in the {seconds:.0f} s of writes since {named(first)}"

    def gaps(self, *, needs_both: bool, reads_last: bool) -> Iterator[str]:
        """Yield the reasons why the history has tested too little for a valid verdict.

        `needs_both` requires writes and reads even if they are neither declared nor tried.
        `reads_last` requires a successful read after the last write.
        """
        if self._is_ours and not self._has_ended:
            yield CUT
        if not self._counts["all"]:
            yield "no operation succeeded"
            return
        yield from list(self._missing_kinds(needs_both=needs_both)) or self._missing_details()
        if self._has_ended and not self._is_back:
            yield "no operation succeeded after the last fault"
        if reads_last and self._has_ended and self._counts["reads"] and not self._last_reads:
            yield "no read succeeded after the last write"

    def abandoned_reads(self) -> Iterator[str]:
        """Yield a reason if a run has given up a final read that no other client got through."""
        for op in self._open.values() if self._has_ended else ():
            if all((each.f, each.value) != (op.f, op.value) for each in self._last_reads):
                yield f"the final reads did not finish: {named(op)} was given up"
                return

    def _missing_kinds(self, *, needs_both: bool) -> Iterator[str]:
        expects = self._expects
        # An operation with another name, a lock and a new id may both write and read.
        plain = {*expects.writes, *expects.reads, *expects.setup} - {"acquire", "generate"}
        needs_all = expects is not UNDECLARED or (needs_both and self._succeeded <= plain)
        for kind, names in ("write", expects.writes), ("read", expects.reads):
            is_needed = names and (needs_all or not self._tried.isdisjoint(names))
            if is_needed and self._succeeded.isdisjoint(names):
                yield f"no {kind} succeeded"

    def _missing_details(self) -> Iterator[str]:
        expects, failed = self._expects, self._tried - self._succeeded
        failed &= {*expects.writes, *expects.reads, *expects.conditional}
        if expects is not UNDECLARED or self._is_ours:
            yield from (f"no {name} succeeded" for name in sorted(failed))
        for key in expects.keys:
            if key in self._tried_keys and key not in self._written_keys:
                yield f"key {key} took no write"
        healed = self.faults[-1].time if self.faults else 0
        for text in expects.needs:
            if text not in self._met:
                yield text
            elif self._written - max(healed, self._met[text]) >= STUCK_S * SECOND:
                yield f"{text} in the last {STUCK_S} s, although there was no fault"
