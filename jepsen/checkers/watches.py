"""Checks that watches deliver every change once, in order, with transactions as a whole.

Clients `change` some keys together, to a unique value, and get the revision. They `watch` for
changes after a revision. The result has the events (revision, key and value), and the `revision` up
to which they are complete. The next watch continues there, possibly over a new connection.

Each change has its own revision, higher than those of all changes completed before it began.

After the last change, processes watch until they have its revision. Until one has, the verdict is
unknown; one that watches in vain for a long time has lost the rest.
"""

from bisect import bisect
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from itertools import accumulate, chain, pairwise
from math import inf
from typing import Any, Final

from jepsen.checkers.verdict import Found, Verdict, collected
from jepsen.histories.operation import FAIL, INVOKE, OK, Op, named, spans

Event = tuple[int, str, Any]
"""A watch on a key-value store reports each change as an event: its revision, key and value."""
IDLE_WATCHES: Final = 50
"""A process is stuck once this many of its watches make no progress while nothing is changed."""


def judge(history: Iterable[Op]) -> Verdict:
    """Check that watches of a key-value store deliver every change once and in order. A change with
    an unknown outcome counts as having taken effect if any watch has reported it."""
    seen = _Seen(history)
    heard = chain.from_iterable(map(seen.judge, filter(seen.differs, seen.watches)))
    anomalies, count = collected(
        chain(seen.shared, _too_low(history), heard, seen.progress(), seen.unseen())
    )
    events = sum(len(end.value["events"]) for _, end in seen.watches)
    figures = {"revisions": len(seen.changed), "events": events, "anomalies": count}
    verdict = Verdict(False if count else bool(events) or None, anomalies, figures)
    if verdict.valid and all(end.value["revision"] < seen.newest for _, end in seen.watches):
        verdict.doubt("no watch has reached the last change")
    return verdict


class _Seen:
    """Collects a history's changes by revision, and checks the watches against them."""

    def __init__(self, history: Iterable[Op]) -> None:
        self._written: dict[Any, dict[str, Any]] = {}
        """The keys and values of each change with an unknown outcome, whose revision is not known
        yet, under each value that it wrote."""
        self.changed: dict[int, dict[str, Any]] = {}
        """The keys and values that each revision wrote."""
        self.shared: list[Found] = []
        """An anomaly for each revision that the store returned for more than one change."""
        self.watches: list[tuple[Op, Op]] = []
        self._idle = Counter[int | str]()
        """Each process's watches in a row without progress since the last change."""
        for _, _, _, invoke, end in spans(history):
            if invoke.f == "change":
                self._idle.clear()
            if end is not None and end.type == OK:
                if invoke.f == "change":
                    self._acknowledge(end, invoke.value)
                else:
                    self.watches.append((invoke, end))
                    is_idle = end.value["revision"] <= invoke.value
                    self._idle[end.process] = self._idle[end.process] + 1 if is_idle else 0
            elif invoke.f == "change" and (end is None or end.type != FAIL):
                self._written.update(dict.fromkeys(invoke.value.values(), invoke.value))
        if self._written:
            for _, end in self.watches:
                for revision, _, value in end.value["events"]:
                    if value in self._written and revision not in self.changed:
                        self.changed[revision] = self._forget(self._written[value])
        self._revisions = sorted(self.changed)
        self.newest = max(self._revisions, default=0)
        self._all = [
            [revision, key, value]
            for revision in self._revisions
            for key, value in self.changed[revision].items()
        ]
        """The events that all known changes should produce, in the order of revisions. `_starts`
        has the index of each revision's first event."""
        self._starts = [0, *accumulate(map(len, map(self.changed.__getitem__, self._revisions)))]

    def _acknowledge(self, end: Op, values: dict[str, Any]) -> None:
        revision = end.value["revision"]
        if revision in self.changed:
            said = f"of {values} has revision {revision}, like that of {self.changed[revision]}"
            self.shared.append(("shared-revision", f"{named(end)} {said}"))
        self.changed[revision] = values

    def _forget(self, values: dict[str, Any]) -> dict[str, Any]:
        """Remove a change from those with an unknown revision, because a watch has revealed its
        revision, and return its keys and values. If it appears at another revision too, that is
        then an anomaly."""
        for value in values.values():
            self._written.pop(value, None)
        return values

    def progress(self) -> Iterator[Found]:
        """Yield an anomaly for each watch that reports progress up to a revision that is lower than
        the one it started from, or higher than any change can have."""
        highest = self._highest()
        for invoke, end in self.watches:
            until = end.value["revision"]
            if until < invoke.value:
                yield "progress-order", f"{named(invoke)} went back from {invoke.value} to {until}"
            elif until > max(highest, invoke.value):
                said = f"has all events up to {until}, but the last change has at most {highest}"
                yield "future-progress", f"{named(invoke)} {said}"

    def _highest(self) -> float:
        """Return the highest revision that any change in the history can have, assuming that the
        system numbers its changes consecutively.

        Return infinity if the known revisions are too few to tell, or have gaps that unknown
        outcomes do not explain, as when revisions are timestamps. A watch may then report any
        revision that no later change contradicts.
        """
        known = len(self._revisions)
        changes = known + len({id(values) for values in self._written.values()})
        if known < 2 or self.newest - self._revisions[0] >= changes:
            return inf
        return self._revisions[0] + changes - 1

    def unseen(self) -> Iterator[Found]:
        """Yield processes whose watches stay silent although there are later changes."""
        for process, end in {end.process: end for _, end in self.watches}.items():
            until = end.value["revision"]
            if until < self.newest and self._idle[process] >= IDLE_WATCHES:
                said = f"is still at revision {until} of {self.newest}"
                yield "unseen", f"{named(end)} {said}, after {self._idle[process]} tries"

    def differs(self, watch: tuple[Op, Op]) -> bool:
        """Return whether the events that a watch returned differ from those that the history's
        known changes should produce. This is a fast test, which spares most watches the detailed
        check."""
        invoke, end = watch
        first = self._starts[bisect(self._revisions, invoke.value)]
        last = self._starts[bisect(self._revisions, end.value["revision"])]
        return bool(end.value["events"] != self._all[first:last])

    def judge(self, watch: tuple[Op, Op]) -> Iterator[Found]:
        """Compare the events that one watch returned with the history's known changes, and yield
        the anomalies. `watch` is its invocation and its completion."""
        invoke, end = watch
        who = named(invoke)
        after, until, events = invoke.value, end.value["revision"], end.value["events"]
        yield from self._events(who, events)
        yield from self._missing(who, after, until, events)
        path = [after + 1, *(revision for revision, _, _ in events), until]
        if events:
            for before, later in pairwise(path):
                if later < before:
                    yield "event-order", f"{who} received revision {later} out of order"

    def _events(self, who: str, events: Iterable[Event]) -> Iterator[Found]:
        heard = set[tuple[int, str]]()
        for revision, key, value in events:
            if self.changed.get(revision, {}).get(key) != value:
                yield "unexpected-event", f"{who} got unwritten {value!r} for {key!r} at {revision}"
            elif (revision, key) in heard:
                yield "duplicate-event", f"{who} received the change of {key!r} at {revision} twice"
            heard.add((revision, key))

    def _missing(
        self, who: str, after: int, until: int, events: Iterable[Event]
    ) -> Iterator[Found]:
        heard: defaultdict[int, set[str]] = defaultdict(set)
        for revision, key, _ in events:
            heard[revision].add(key)
        first, end = (bisect(self._revisions, each) for each in (after, until))
        for revision in self._revisions[first:end]:
            left = sorted(self.changed[revision].keys() - heard[revision])
            if left:
                name = "torn-transaction" if heard[revision] else "missing-event"
                yield name, f"{who} missed the change of {', '.join(left)} at {revision}"


def _too_low(history: Iterable[Op]) -> Iterator[Found]:
    """Find revisions that are lower than those of changes completed or watched before."""
    newest, known = 0, dict[int | str, int]()
    watched, taken = 0, dict[int | str, int]()
    for op in history:
        if op.type == INVOKE:
            known[op.process], taken[op.process] = newest, watched
        elif op.type == OK and op.f == "watch" and op.value["events"]:
            watched = max(watched, op.value["events"][-1][0])
        elif op.type == OK and op.f == "change":
            revision = op.value["revision"]
            if revision < known[op.process] or revision <= taken[op.process] > 0:
                who = f"process {op.process}'s change completed at {op.time / 1e9:.6f} s"
                before = max(known[op.process], taken[op.process])
                said = f"{who} has revision {revision}, not higher than the earlier {before}"
                yield "revision-order", said
            newest = max(newest, revision)
