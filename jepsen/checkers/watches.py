"""Checks that watches deliver every change once, in order, with transactions as a whole.

Clients `change` some keys together, to a unique value, and get the revision. They `watch` for
changes after a revision. The result has the events (revision, key and value), and the `revision` up
to which they are complete. The next watch continues there, possibly over a new connection.

Each change has its own revision, higher than those of all changes completed before it began.
"""

from __future__ import annotations

from bisect import bisect
from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import accumulate, chain, pairwise
from typing import Any

from jepsen.checkers.verdict import Found, Verdict, collected
from jepsen.histories.operation import FAIL, INVOKE, OK, Op, named, spans

Event = tuple[int, str, Any]
"""Revision, key and value."""


def judge(history: Iterable[Op]) -> Verdict:
    """Check a history. A change with an unknown outcome took effect if any watch has it."""
    seen = _Seen(history)
    heard = chain.from_iterable(map(seen.judge, filter(seen.differs, seen.watches)))
    anomalies, count = collected(chain(seen.shared, _too_low(history), heard))
    events = sum(len(end.value["events"]) for _, end in seen.watches)
    figures = {"revisions": len(seen.changed), "events": events, "anomalies": count}
    return Verdict(False if count else bool(events) or None, anomalies, figures)


class _Seen:
    """The known changes by revision."""

    def __init__(self, history: Iterable[Op]) -> None:
        self._written: dict[Any, dict[str, Any]] = {}
        """All values of the transaction that wrote a value, if its revision is unknown."""
        self.changed: dict[int, dict[str, Any]] = {}
        """The values written at each revision, by key."""
        self.shared: list[Found] = []
        """Revisions that were returned for several changes."""
        self.watches: list[tuple[Op, Op]] = []
        for _, _, _, invoke, end in spans(history):
            if end is not None and end.type == OK:
                if invoke.f == "change":
                    self._acknowledge(end, invoke.value)
                else:
                    self.watches.append((invoke, end))
            elif invoke.f == "change" and (end is None or end.type != FAIL):
                self._written.update(dict.fromkeys(invoke.value.values(), invoke.value))
        for _, end in self.watches if self._written else ():
            for revision, _, value in end.value["events"]:
                if value in self._written and revision not in self.changed:
                    self.changed[revision] = self._forget(self._written[value])
        self._revisions = sorted(self.changed)
        self._all = [
            [revision, key, value]
            for revision in self._revisions
            for key, value in self.changed[revision].items()
        ]
        """The events of all revisions, and in `_starts` the index of the first of each."""
        self._starts = [0, *accumulate(map(len, map(self.changed.__getitem__, self._revisions)))]

    def _acknowledge(self, end: Op, values: dict[str, Any]) -> None:
        revision = end.value["revision"]
        if revision in self.changed:
            said = f"of {values} has revision {revision}, like that of {self.changed[revision]}"
            self.shared.append(("shared-revision", f"{named(end)} {said}"))
        self.changed[revision] = values

    def _forget(self, values: dict[str, Any]) -> dict[str, Any]:
        """Remove a transaction whose revision is known, as it must not appear at another one."""
        for value in values.values():
            self._written.pop(value, None)
        return values

    def differs(self, watch: tuple[Op, Op]) -> bool:
        """False if a watch has just the expected events, which is fast to see."""
        invoke, end = watch
        first = self._starts[bisect(self._revisions, invoke.value)]
        last = self._starts[bisect(self._revisions, end.value["revision"])]
        return bool(end.value["events"] != self._all[first:last])

    def judge(self, watch: tuple[Op, Op]) -> Iterator[Found]:
        """Find the anomalies of one watch."""
        invoke, end = watch
        who = named(invoke)
        after, until, events = invoke.value, end.value["revision"], end.value["events"]
        yield from self._events(who, events)
        yield from self._missing(who, after, until, events)
        path = [after + 1, *(revision for revision, _, _ in events), until]
        for before, later in pairwise(path) if events else ():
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
