"""Checks that a log is copied to another one completely and in order.

Members of a group `copy`: they poll, send the polled records of a key to the key plus `shift`, and
then commit. The values of these operations are those of `queue`. If a member dies before the
commit, the next one copies the same records again, so duplicates are allowed. But a member must not
poll a record twice without a rebalance, and a record must not have more copies than polls. With
transactions, it must have only `once`.

At the end, a process polls all keys from the beginning. Only records that it finds have been
copied. All sends and polls must agree on the record at each offset.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from itertools import chain, pairwise
from math import inf
from typing import Any, Final

from jepsen.checkers.logs import POLL, REBALANCE, SEND, polled
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import FAIL, OK, Call, Op, ended

COPY: Final = "copy"
EXAMPLES_MAX: Final = 10
Found = tuple[str, str]
"""The name of an anomaly, and a description."""


def judge(history: Iterable[Op], shift: int, *, once: bool = False) -> Verdict:
    """`shift` is the difference between the key of a log and that of its copy."""
    seen = _Seen(history)
    pairs = [_Pair(seen, key, shift, once) for key in sorted(seen.sent)]
    count: Counter[str] = Counter()
    anomalies: dict[str, list[Any]] = {}
    for name, sentence in chain(seen.found, *pairs):
        count[name] += 1
        if count[name] <= EXAMPLES_MAX:
            anomalies.setdefault(name, []).append(sentence)
    copied, left = sum(len(pair.copies) for pair in pairs), sum(pair.left for pair in pairs)
    figures = {
        "sent": sum(len(pair.place) for pair in pairs),
        "copied": copied,
        "copied again": sum(len(pair.target) for pair in pairs) - copied,
        "anomalies": dict(count),
    }
    done = bool(copied) and seen.complete() and not left
    verdict = Verdict(not anomalies, anomalies, figures)
    if verdict.valid and not done:
        verdict.doubt("no final read has all records and their copies")
    return verdict


class _Seen:
    """The history, by log."""

    def __init__(self, history: Iterable[Op]) -> None:
        self.sent: defaultdict[int, dict[Any, int]] = defaultdict(dict)
        """When values were sent to each key, including unknown outcomes."""
        self.early: dict[tuple[int, Any], int] = {}
        """When keys and values were first polled whose send had not completed."""
        self.told: defaultdict[int, dict[int, Any]] = defaultdict(dict)
        """The offsets of acknowledged values."""
        self.logs: defaultdict[int, dict[int, Any]] = defaultdict(dict)
        """The values polled at the end, by offset."""
        self.copiers: Counter[tuple[int, Any]] = Counter()
        """How many copy operations contained each record."""
        self.unknown = 0
        """Copy operations with an unknown outcome, which may have contained any record."""
        self.known: defaultdict[int, dict[int, Any]] = defaultdict(dict)
        """The values of all successful sends and polls, by offset."""
        self.found: list[Found] = []
        """The anomalies of single operations."""
        self._next: defaultdict[int | str, dict[int, int]] = defaultdict(dict)
        """The next offset of each process, by key."""
        self._taken: set[tuple[int, int]] = set()
        """Keys and offsets that sends were acknowledged with."""
        self._idle: dict[int | str, bool] = {}
        """Whether the last poll of a process was empty."""
        for _, call in ended(history):
            self._observe(call)

    def complete(self) -> bool:
        """True if everything that is known to exist was polled."""
        ends = {key: max(known) for key, known in self.known.items() if known}
        reached = all(max(self.logs[key], default=-1) >= end for key, end in ends.items())
        return reached or any(self._idle.values())

    def _observe(self, call: Call) -> None:
        invoke, end = call
        value = end.value if end is not None and end.type == OK else None
        if invoke.f == SEND and (end is None or end.type != FAIL):
            for _, key, sent in invoke.value:
                if sent in self.sent[key]:
                    raise ValueError(f"{sent!r} was sent to log {key} twice")
                self.sent[key][sent] = invoke.time
        if end is not None and invoke.f in (POLL, COPY):
            self._note_early(value or (), end.time)
        if invoke.f == POLL:
            self._idle[invoke.process] = value is not None and not list(polled(value))
            for key, records in polled(value or ()):
                self._poll(invoke, int(key), records)
                self.logs[int(key)].update((offset, value) for offset, value in records)
        elif invoke.f not in (SEND, COPY):
            self._next.pop(invoke.process, None)
        elif value is not None:
            self._work(invoke, value)
        elif invoke.f == COPY and (end is None or end.type != FAIL):
            self.unknown += 1

    def _note_early(self, parts: Any, time: int) -> None:
        for text, records in polled(parts):
            key = int(text)
            sent = self.sent.get(key, ())
            for _, value in records:
                if value not in sent:
                    self.early.setdefault((key, value), time)

    def _work(self, invoke: Op, value: Any) -> None:
        """Process a successful send or copy."""
        places = self._next[invoke.process]
        for what, *rest in value:
            if what == SEND:
                offset, sent = rest[1]
                self.told[rest[0]][sent] = offset
                self._place(invoke, rest[0], offset, sent)
                if (rest[0], offset) in self._taken and self.known[rest[0]][offset] == sent:
                    said = f"got offset {offset} of log {rest[0]}, like another send"
                    self.found.append(("inconsistent-offsets", f"{_named(invoke)} {said}"))
                self._taken.add((rest[0], offset))
            elif what == REBALANCE:
                for key in rest[0]:
                    places.pop(key, None)
            else:
                for text, records in rest[0].items():
                    key = int(text)
                    self._poll(invoke, key, records)
                    self.copiers.update((key, value) for _, value in records)

    def _poll(self, invoke: Op, key: int, records: list[Any]) -> None:
        places = self._next[invoke.process]
        for offset, value in records:
            if offset < places.get(key, 0):
                name = "repeated-copy" if invoke.f == COPY else "nonmonotonic-poll"
                said = f"polled offset {offset} of log {key} after {places[key] - 1}"
                self.found.append((name, f"{_named(invoke)} {said}"))
            places[key] = offset + 1
            self._place(invoke, key, offset, value)

    def _place(self, invoke: Op, key: int, offset: int, value: Any) -> None:
        known = self.known[key].setdefault(offset, value)
        if known != value:
            said = f"has {value!r} at offset {offset} of log {key}, which had {known!r}"
            self.found.append(("inconsistent-offsets", f"{_named(invoke)} {said}"))


def _named(invoke: Op) -> str:
    return f"process {invoke.process}'s {invoke.f} at {invoke.time / 1e9:.6f} s"


class _Pair:
    """A log and its copy. Iterates over the anomalies."""

    def __init__(self, seen: _Seen, key: int, shift: int, once: bool) -> None:
        self._seen = seen
        self._key = key
        self._names = f"log {key}", f"log {key + shift}"
        self._once = once
        source = (value for _, value in sorted(seen.logs[key].items()))
        self.place = {value: place for place, value in enumerate(source)}
        self.target = [value for _, value in sorted(seen.logs[key + shift].items())]
        self.copies = dict.fromkeys(value for value in self.target if value in self.place)
        """In the order of their first copies."""
        self._complete = seen.complete()
        told = seen.told[key + shift] if self._complete else ()
        copied = (self.place[value] for value in (*self.copies, *told) if value in self.place)
        self._reached = max(copied, default=-1)
        self.left = sum(self.place.get(value, -1) > self._reached for value in seen.told[key])
        """Acknowledged records after the last copied one. The run may have ended too early."""
        self._shift = shift

    def __iter__(self) -> Iterator[Found]:
        sent = self._seen.sent[self._key]
        for name, said, value in chain(self._source(), self._order(), self._target()):
            when = f"; {value!r} was sent at {sent[value] / 1e9:.6f} s" if value in sent else ""
            yield name, said + when

    def _source(self) -> Iterator[tuple[str, str, Any]]:
        source, _ = self._names
        known, sent = self._seen.known[self._key], self._seen.sent[self._key]
        for value, times in Counter(known.values()).items():
            if value not in sent:
                yield (
                    "unexpected",
                    f"{source} has {value!r}, whose send failed or never began",
                    value,
                )
            elif (time := self._seen.early.get((self._key, value), inf)) < sent[value]:
                said = f"was polled at {time / 1e9:.6f} s, before it was sent"
                yield "future-read", f"{value!r} of {source} {said}", value
            elif times > 1:
                yield "duplicate", f"{value!r} is in {source} {times} times", value
            elif self._complete and value not in self.place:
                yield (
                    "lost-write",
                    f"{value!r} was acknowledged or polled, but is not in {source}",
                    value,
                )

    def _order(self) -> Iterator[tuple[str, str, Any]]:
        source, target = self._names
        known, read = (
            each[self._key + self._shift] for each in (self._seen.known, self._seen.logs)
        )
        for offset, value in known.items() if self._complete else ():
            if offset not in read and value in self.copies:
                yield (
                    "lost-copy",
                    f"{value!r} was acknowledged at offset {offset} of {target}",
                    value,
                )
        for value, place in self.place.items():
            if place <= self._reached and value not in self.copies:
                yield (
                    "lost-copy",
                    f"{value!r} of {source} is not in {target}, a later record is",
                    value,
                )
        for before, after in pairwise(self.copies):
            if self.place[after] < self.place[before]:
                yield (
                    "copy-order",
                    f"{target} has {before!r} before {after!r}, unlike {source}",
                    after,
                )

    def _target(self) -> Iterator[tuple[str, str, Any]]:
        source, target = self._names
        for value, times in Counter(self.target).items():
            polls = self._seen.copiers[self._key, value] + self._seen.unknown
            if value not in self._seen.sent[self._key]:
                yield (
                    "unexpected",
                    f"{target} has {value!r}, which was never sent to {source}",
                    value,
                )
            elif not polls:
                yield "G1a", f"{target} has {value!r}, but no copy of it can have succeeded", value
            if times > (1 if self._once else max(polls, 1)):
                yield "duplicate-copy", f"{value!r} of {source} is in {target} {times} times", value
            elif self._once and (commits := self._seen.copiers[self._key, value]) > 1:
                yield (
                    "duplicate-copy",
                    f"{commits} copies of {value!r} of {source} were committed",
                    value,
                )
