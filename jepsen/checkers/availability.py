"""Measures for how long the system accepted no writes, during each fault and after its heal.

Slow recovery is only reported, because systems do not promise a recovery time. A system that does
not recover at all fails the test with the anomaly `stuck`.

The availability of a key is only known while clients try to write it. So an outage starts with the
first attempt, and if the clients move on to other keys, it ends with their last attempt. A time
in which clients hang and none is served counts too (`stalls`), but never makes a system `stuck`.
Simultaneous faults share a row of the report, because each of them may have caused the outage.
"""

from collections.abc import Hashable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from jepsen.checkers.expectations import UNDECLARED, WHOLE, Expects
from jepsen.checkers.stalls import Stalls
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import FAIL, HEAL, INVOKE, NEMESIS, OK, RUN, Op, named, unpaired

SECOND: Final = 1_000_000_000
STUCK_S: Final = 20
"""A system counts as stuck after writes have failed for this many seconds without a fault."""
LAST_READS_S: Final = 90
"""The reads at the end of a test count as stuck if they are still running this many seconds after
the last write began. That is longer than it takes to read all that a test wrote, even for a client
that polls `queue.IDLE_POLLS_MAX` times for lost records."""
PENDING_S: Final = 1
"""A write that has not completed counts as failed after this many seconds."""
ERROR_MAX: Final = 300
IDLE_S: Final = 1
"""Clients count as having given up on a key once they have written only other keys for this many
seconds. The time in which nobody tries that key does not count as an outage."""


class Row(NamedTuple):
    """A line of the report's table of outages, for one set of simultaneous faults.

    It has the longest times for which any key accepted no write. A duration of None means that
    writes did not recover.
    """

    fault: str
    whom: str
    without_writes_s: float | None
    """Between the fault and its heal."""
    writes_after_heal_s: float | None


def judge(history: Iterable[Op]) -> Verdict:
    """Check that the system accepts writes again after faults, in the history of any workload. The
    verdict's statistic `availability` lists the outages, with one `Row` for each set of
    simultaneous faults."""
    recovery = Recovery()
    recovery.read(history)
    return recovery.verdict()


def last_error(error: Any) -> str:
    """Return the end of a description of `stuck`: the client's error, if it has reported one."""
    return f"; the last error: {str(error)[:ERROR_MAX]}" if error else ""


class _Failures(NamedTuple):
    """One key's failed writes in a row: the first invocation, the last completion, the count."""

    begun: int
    ended: int
    attempts: int


class _WritesSince:
    """Measures each key's outages from one moment on: the start of a fault, or its heal."""

    def __init__(self, moment: int, invoked_since: int) -> None:
        """Measure outages from the time `moment` on. A successful write is ignored if it was
        invoked before `invoked_since`.

        Such a write may have been done before the fault began, with only its response outstanding,
        so it does not show that the system is available.
        """
        self._moment = moment
        self._invoked_since = invoked_since
        self._tried: dict[Hashable, int] = {}
        self._took: dict[Hashable, int] = {}
        """The time of each key's first successful write; `_took_last` has the last one."""
        self._took_last: dict[Hashable, int] = {}
        self._failing: dict[Hashable, tuple[int, int]] = {}
        """The times of each key's first and last failed attempt since its last success."""
        self.attempts: dict[Hashable, Op] = {}
        """The invocation of each key's last failed write."""
        self._longest_gap = 0
        """The longest time, in nanoseconds, for which clients tried in vain to write a key that had
        already accepted a write."""
        self._failures: dict[Hashable, _Failures] = {}
        """Each key's current series of failed writes. A series ends with a success, or when the
        clients stop trying that key and write others."""
        self._longest_left = 0
        """The longest time, in nanoseconds, for which clients tried in vain to write a key without
        any successful write yet, and then moved on to other keys."""

    def succeed(self, invoke: Op, keys: list[Hashable], ended: int) -> None:
        """Record a successful write of the keys, and the length of any outage that it ends."""
        begun, took_last = invoke.time, self._took_last
        if begun < self._invoked_since:
            return
        if begun < self._moment:
            begun = self._moment
        for key in keys:
            if key not in took_last or key in self._failing or begun < self._tried[key]:
                self._recover(key, begun, ended)
            elif ended - begun > self._longest_gap < ended - took_last[key]:
                self._note_gap(key, begun, ended)
            took_last[key] = ended

    def _recover(self, key: Hashable, begun: int, ended: int) -> None:
        if key in self._failures:
            self._end_if_left(key, begun, is_last=True)
        self._tried[key] = min(begun, self._tried.get(key, begun))
        self._took.setdefault(key, ended)
        self._failing.pop(key, None)
        failures = self._failures.pop(key, None)
        self._note_gap(key, min(failures.begun, begun) if failures else begun, ended)

    def fail(self, invoke: Op, keys: list[Hashable], ended: int) -> None:
        """Count a write of these keys toward their outages, because it has completed without
        success, or has been pending for too long."""
        begun = max(invoke.time, self._moment)
        for key in dict.fromkeys(keys):
            if key in self._failures:
                self._end_if_left(key, begun, is_last=False)
            self._tried[key] = min(begun, self._tried.get(key, begun))
            if begun >= self._took_last.get(key, 0):
                first, last = self._failing.get(key, (begun, begun))
                self._failing[key], self.attempts[key] = (
                    (min(first, begun), max(last, begun)),
                    invoke,
                )
                first, _, attempts = self._failures.get(key, (begun, ended, 0))
                self._failures[key] = _Failures(min(first, begun), ended, attempts + 1)

    def _end_if_left(self, key: Hashable, now: int, *, is_last: bool) -> None:
        """End the key's series of failed writes if the clients have stopped trying it and have
        written other keys since. The time in which nobody tried the key then does not count as an
        outage.

        `is_last` means that the series gets no further failure. A series of one failure is then
        taken for an aborted write, and ends without the usual wait of IDLE_S.
        """
        begun, ended, attempts = self._failures[key]
        is_left = now - ended >= IDLE_S * SECOND or (is_last and attempts == 1 and now > ended)
        if is_left and self._took_last.get(WHOLE, 0) > ended:
            del self._failures[key]
            if key in self._took:
                self._note_gap(key, begun, ended)
            else:
                self._longest_left = max(self._longest_left, ended - self._tried.pop(key))

    def failing(self) -> dict[Hashable, float]:
        """Return the keys whose latest writes have failed, each with the seconds from its first
        failed attempt to its last.

        A key is left out if clients last tried it before the first successful write to any key,
        because it may have recovered unnoticed.
        """
        recovered = min(self._took.values(), default=0)
        return {
            key: (last - first) / SECOND
            for key, (first, last) in self._failing.items()
            if last >= recovered
        }

    def _note_gap(self, key: Hashable, tried: int, until: int) -> None:
        """Update the longest outage with one in which clients tried in vain to write `key`, from
        the time `tried` to the time `until`. It counts only if the key had accepted a write
        before."""
        if key in self._took_last:
            self._longest_gap = max(self._longest_gap, until - max(tried, self._took_last[key]))

    def seconds(self) -> float | None:
        """Return the longest time, in seconds, for which clients had to try a key until it first
        accepted a write, or until they moved on to other keys. Return None if some key never
        recovered."""
        if not self._took or self.failing().keys() - self._took.keys():
            return None
        longest = max(took - self._tried[key] for key, took in self._took.items())
        return round(max(longest, self._longest_left) / SECOND, 3)

    def longest_s(self, until: int) -> float | None:
        """Return the longest outage of any key in seconds, or None if some key never took a
        write."""
        for key in self.failing():
            if key in self._failures:
                self._end_if_left(key, until, is_last=True)
            if key in self._failures:
                self._note_gap(key, self._failures[key].begun, until)
            else:
                del self._failing[key]
        first = self.seconds()
        return None if first is None else max(first, round(self._longest_gap / SECOND, 3))


@dataclass(slots=True)
class _FaultSet:
    """Faults that are active at the same time, and the outages that they cause."""

    began: list[tuple[str, Any]] = field(default_factory=list)
    since: _WritesSince | None = None
    """The outages from the start of the latest fault until the heal begins; None outside that
    period."""
    without_writes_s: float | None = None
    healed: _WritesSince | None = None
    stalls: Stalls | None = None
    """The stalls since the first fault, and after the heal those since the heal."""

    def end(self, now: int) -> None:
        """Stop measuring the write outage caused by a set of simultaneous faults, and store its
        length. Call this when the nemesis begins to heal them."""
        if self.since is not None and self.stalls is not None:
            self.without_writes_s = _at_least(self.since.longest_s(now), self.stalls.longest(now))
            self.since = None

    def _recovery_s(self) -> float | None:
        if self.healed is None or self.stalls is None:
            return None
        return _at_least(self.healed.seconds(), self.stalls.before_first_write or 0)

    def row(self) -> Row:
        return Row(
            ", ".join(fault for fault, _ in self.began),
            ", ".join(str(whom) for _, whom in self.began),
            self.without_writes_s,
            self._recovery_s(),
        )


def _at_least(outage_s: float | None, stall_ns: int) -> float | None:
    return None if outage_s is None else max(outage_s, round(stall_ns / SECOND, 3))


class Recovery:
    """Checks availability and recovery incrementally, as parts of a history arrive."""

    def __init__(self, expects: Expects = UNDECLARED) -> None:
        self._expects = expects
        self.fault_sets = [_FaultSet(healed=_WritesSince(0, 0))]
        """In order of time. An extra first item stands for the time before any fault, when a system
        may be stuck too."""
        self._open: dict[int | str, tuple[Op, list[Hashable]]] = {}
        """Each process's operation in progress, and the keys that it writes. For a write, the keys
        end with `WHOLE`, the pseudo-key for the system as a whole."""
        self._written = 0
        """When the last write was invoked."""
        self._errors: dict[Hashable, Any] = {}
        """The error of each key's last failed write."""
        self._read_error: Any = None
        """The last error of a read since the last write was invoked."""
        self._now = 0

    def read(self, history: Iterable[Op]) -> None:
        """Update the measured write outages with the next operations and faults of a history."""
        open_, current = self._open, self._current()
        stalls = self.fault_sets[-1].stalls
        for op in history:
            type_, process, f, value, time, error = op
            if process == NEMESIS:
                if f != RUN:
                    self._now = time
                    self._disturb(op)
                    current = self._current()
                    stalls = self.fault_sets[-1].stalls
                continue
            self._now = time
            if type_ == INVOKE:
                keys = self._expects.written(f, value)
                open_[process] = op, keys
                if stalls:
                    stalls.invoked(time)
                if keys:
                    keys.append(WHOLE)
                    self._written, self._read_error = time, None
                continue
            if process not in open_:
                raise unpaired(op)
            invoke, keys = open_.pop(process)
            if stalls:
                stalls.completed(invoke, op, is_write=bool(keys))
            if not keys:
                self._read_error = error or self._read_error
                continue
            for since in current:
                if type_ == OK:
                    since.succeed(invoke, keys, time)
                elif type_ != FAIL or f not in self._expects.conditional:
                    since.fail(invoke, keys, time)
                    self._errors.update(dict.fromkeys(keys, error))

    def _current(self) -> list[_WritesSince]:
        last = self.fault_sets[-1]
        return [since for since in (last.since, last.healed) if since is not None]

    def _disturb(self, op: Op) -> None:
        """Process a history entry of the nemesis, and start or stop measuring outages accordingly.

        Each fault and each heal has two entries: one without a value when the nemesis begins the
        action, and one with a value when it has finished.
        """
        if op.f == HEAL:
            if op.value is None:
                self._note_pending()
                self.fault_sets[-1].end(op.time)
            else:
                self.fault_sets[-1].healed = _WritesSince(op.time, 0)
                self.fault_sets[-1].stalls = Stalls(op.time, self._open, self._expects)
        elif op.value is None:
            if self.fault_sets[-1].healed is not None:
                self._note_pending()
                self.fault_sets.append(_FaultSet())
        else:
            if self.fault_sets[-1].since is None:
                self.fault_sets[-1].stalls = Stalls(op.time, self._open, self._expects)
            self.fault_sets[-1].began.append((op.f, op.value))
            self.fault_sets[-1].since = _WritesSince(op.time, op.time)

    def _note_pending(self) -> None:
        for invoke, keys in self._open.values():
            if keys and self._now - invoke.time >= PENDING_S * SECOND:
                for since in self._current():
                    since.fail(invoke, keys, self._now)

    def verdict(self) -> Verdict:
        """Return the verdict, once the whole history has been read."""
        stuck = list(self._stuck())
        rows = [fault_set.row()._asdict() for fault_set in self.fault_sets if fault_set.began]
        return Verdict(not stuck, {"stuck": stuck} if stuck else {}, {"availability": rows})

    def _stuck(self) -> Iterator[str]:
        self._note_pending()
        self.fault_sets[-1].end(self._now)
        healed = self.fault_sets[-1].healed
        if healed is None:
            return
        stuck = {key: each for key, each in healed.failing().items() if each >= STUCK_S}
        for key in {WHOLE} & stuck.keys() or stuck:
            name = key if key == WHOLE else f"key {key}"
            last = f"the last was {named(healed.attempts[key])}{last_error(self._errors.get(key))}"
            yield f"{name} accepted no writes in {stuck[key]:.0f} s of attempts; {last}"
        reading = (self._now - self._written) / SECOND
        if self._open and reading >= LAST_READS_S:
            one = named(next(iter(self._open.values()))[0]) + last_error(self._read_error)
            yield f"the last reads did not complete within {reading:.0f} s, such as {one}"
