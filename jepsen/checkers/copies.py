"""Checks a consume-transform-produce workload: each source partition must be copied to its target
partition completely and in order.

Partitions (logs) are identified by integer keys, and the target of `key` is `key + shift`. Members
of a consumer group run the operation `copy`: they poll, send the polled records to the target, and
then commit their offsets. The values of these operations have the format that `checkers.queue`
describes.

If a member dies before the commit, the next one copies the same records again, so duplicates are
allowed. But a member must not poll a record twice without a rebalance, and a record must not have
more copies than polls. With transactions (`once`), it must have exactly one copy.

At the end, a process polls all keys from the beginning. Only records that it finds count as copied.
All sends and polls must agree on the record at each offset.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from itertools import chain, pairwise
from typing import Any, Final

from jepsen.checkers.logs import SEND, polled
from jepsen.checkers.verdict import Found, Loss, Verdict, collected
from jepsen.histories.operation import FAIL, OK, POLL, REBALANCE, Mention, Op, mention, named, spans

COPY: Final = "copy"


def judge(history: Iterable[Op], shift: int, *, once: bool = False) -> Verdict:
    """Check that the log of each key was copied to key + `shift`; with `once`, exactly once."""
    seen = _Seen(history)
    pairs = [_Pair(seen, key, shift, once) for key in sorted(seen.sent)]
    anomalies, count = collected(chain(seen.found, *pairs))
    copied, left = sum(len(pair.copies) for pair in pairs), sum(pair.left for pair in pairs)
    figures = {
        "sent": sum(len(pair.sent) for pair in pairs),
        "copied": sum(len(pair.sent.intersection(pair.target)) for pair in pairs),
        "copied again": sum(len(pair.target) - len(set(pair.target)) for pair in pairs),
        "anomalies": count,
    }
    done = bool(copied) and seen.complete() and not left
    verdict = Verdict(not anomalies, anomalies, figures)
    verdict.lose(loss for pair in pairs for loss in pair.losses)
    if verdict.valid and not done:
        verdict.doubt("no final read has all records and their copies")
    return verdict


class _Seen:
    """What a history's sends, polls and `copy` operations show about each partition."""

    def __init__(self, history: Iterable[Op]) -> None:
        self.sent: defaultdict[int, dict[Any, Op]] = defaultdict(dict)
        """The invocation of each send that did not fail, by partition and value."""
        self.early: dict[tuple[int, Any], Op] = {}
        """By partition and value, the first operation that saw the record before any send of it had
        completed."""
        self.told: defaultdict[int, dict[int, Any]] = defaultdict(dict)
        """The offset with which each send was acknowledged, by partition and value."""
        self.logs: defaultdict[int, dict[int, Any]] = defaultdict(dict)
        """The values of the final read, by partition and offset."""
        self.copiers: dict[tuple[int, Any], int] = {}
        """By partition and value, how many successful `copy` operations (consume, then produce to
        another partition) polled the record."""
        self.unknown = 0
        """The number of `copy` operations with an unknown outcome. The history does not show which
        records they polled, so each may have added one more copy of any record."""
        self.known: defaultdict[int, dict[int, Any]] = defaultdict(dict)
        """The values that successful sends and polls saw, by partition and offset."""
        self.found: list[Found] = []
        """Anomalies that show within a single operation."""
        self.last_poll: Mention | None = None
        self._next: defaultdict[int | str, dict[int, int]] = defaultdict(dict)
        """The offset that each process should poll next, by partition."""
        self._taken: set[tuple[int, int]] = set()
        """The partition and offset of every acknowledged send."""
        self._idle: dict[int | str, bool] = {}
        """For each process, whether its last poll succeeded without records."""
        for _, _, _, invoke, end in spans(history):
            self._observe(invoke, end)

    def complete(self) -> bool:
        """Return whether the reading of all partitions at the end of the test is over: it has
        reached every known record, or some process's last poll returned nothing."""
        ends = {key: max(known) for key, known in self.known.items() if known}
        reached = all(max(self.logs[key], default=-1) >= end for key, end in ends.items())
        return reached or any(self._idle.values())

    def _observe(self, invoke: Op, end: Op | None) -> None:
        f, has_failed = invoke.f, end is not None and end.type == FAIL
        done = end if end is not None and end.type == OK and end.value is not None else None
        if f == SEND and not has_failed:
            for _, key, sent in invoke.value:
                if sent in self.sent[key]:
                    raise ValueError(f"{sent!r} was sent to log {key} twice")
                self.sent[key][sent] = invoke
        if f == POLL:
            self._idle[invoke.process] = done is not None
            self.last_poll = mention(invoke) if done else self.last_poll
            if done:
                for key, records in polled(done.value):
                    self._idle[invoke.process] = False
                    self._poll(invoke, done, int(key), records)
                    self.logs[int(key)].update(records)  # type: ignore[arg-type]
        elif f not in (SEND, COPY):
            self._next.pop(invoke.process, None)
        elif done is not None:
            self._work(invoke, done)
        elif f == COPY and not has_failed:
            self.unknown += 1

    def _work(self, invoke: Op, end: Op) -> None:
        """Take note of the records that a successful `send` or `copy` (consume, then produce to
        another partition) has sent and polled."""
        for part in end.value:
            if part[0] == SEND:
                key, (offset, sent) = part[1], part[2]
                self.told[key][sent] = offset
                self._place(end, key, offset, sent)
                if (key, offset) in self._taken and self.known[key][offset] == sent:
                    said = f"got offset {offset} of log {key}, like another send"
                    self.found.append(("inconsistent-offsets", f"{named(invoke)} {said}"))
                self._taken.add((key, offset))
            elif part[0] == REBALANCE:
                for key in part[1]:
                    self._next[invoke.process].pop(key, None)
            else:
                for text, records in part[1].items():
                    key, copiers = int(text), self.copiers
                    self._poll(invoke, end, key, records)
                    for _, value in records:
                        copiers[key, value] = copiers.get((key, value), 0) + 1

    def _poll(self, invoke: Op, end: Op, key: int, records: list[Any]) -> None:
        positions, known = self._next[invoke.process], self.known[key]
        position = positions.get(key, 0)
        for offset, value in records:
            if offset < position:
                name = "repeated-copy" if invoke.f == COPY else "nonmonotonic-poll"
                said = f"polled offset {offset} of log {key} after {position - 1}"
                self.found.append((name, f"{named(invoke)} {said}"))
            position = offset + 1
            if offset not in known or known[offset] != value:
                self._place(end, key, offset, value)
        positions[key] = position

    def _place(self, end: Op, key: int, offset: int, value: Any) -> None:
        if value not in self.sent.get(key, ()):
            self.early.setdefault((key, value), end)
        known = self.known[key].setdefault(offset, value)
        if known != value:
            said = f"has {value!r} at offset {offset} of log {key}, which had {known!r}"
            self.found.append(("inconsistent-offsets", f"{named(end)} {said}"))


class _Pair:
    """Yields the anomalies between a source partition and the target that it was copied to."""

    def __init__(self, seen: _Seen, key: int, shift: int, once: bool) -> None:
        self._seen = seen
        self._key = key
        self._names = f"log {key}", f"log {key + shift}"
        self._once = once
        source = (value for _, value in sorted(seen.logs[key].items()))
        self.place = {value: position for position, value in enumerate(source)}
        self.sent = {*self.place, *seen.told[key]}
        """The values that are in the source or were acknowledged, even if it has lost them."""
        self.target = [value for _, value in sorted(seen.logs[key + shift].items())]
        self.copies = dict.fromkeys(value for value in self.target if value in self.place)
        """The source's values that are in the target, in the order of their first appearance
        there."""
        self._complete = seen.complete()
        told = seen.told[key + shift] if self._complete else ()
        copied = (self.place[value] for value in (*self.copies, *told) if value in self.place)
        self._reached = max(copied, default=-1)
        self.left = sum(self.place.get(value, -1) > self._reached for value in seen.told[key])
        """The number of acknowledged source records after the last copied one. They do not count as
        lost, because the test may have ended before they were copied."""
        self._shift = shift
        self.losses: list[Loss] = []

    def __iter__(self) -> Iterator[Found]:
        sent, early = self._seen.sent[self._key], self._seen.early
        for name, said, value in chain(self._source(), self._order(), self._target()):
            if value in sent:
                said += f"; it is from {named(sent[value])}"
                if name == "lost-write":
                    self.losses.append((mention(sent[value]), self._seen.last_poll))
            for key in self._key, self._key + self._shift:
                if (key, value) in early:
                    said += f"; {named(early[key, value])} first had it in log {key}"
            yield name, said

    def _is_early(self, key: int, value: Any) -> bool:
        """Return whether a record with this value was seen in partition `key` before any client had
        begun to send it to the source partition, from which it is copied."""
        end = self._seen.early.get((key, value))
        return end is not None and end.time < self._seen.sent[self._key][value].time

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
            elif self._is_early(self._key, value):
                yield "future-read", f"{value!r} of {source} was polled before it was sent", value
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
        if self._complete:
            for offset, value in known.items():
                if offset not in read and value in self.copies:
                    yield (
                        "lost-copy",
                        f"{value!r} was acknowledged at offset {offset} of {target}",
                        value,
                    )
        for value, position in self.place.items():
            if position <= self._reached and value not in self.copies:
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
            commits = self._seen.copiers.get((self._key, value), 0)
            polls = commits + self._seen.unknown
            if value not in self._seen.sent[self._key]:
                yield (
                    "unexpected",
                    f"{target} has {value!r}, which was never sent to {source}",
                    value,
                )
            elif self._is_early(self._key + self._shift, value):
                yield "future-read", f"{value!r} was in {target} before it was sent", value
            elif not polls:
                yield "G1a", f"{target} has {value!r}, but no copy of it can have succeeded", value
            if times > (1 if self._once else max(polls, 1)):
                yield "duplicate-copy", f"{value!r} of {source} is in {target} {times} times", value
            elif self._once and commits > 1:
                yield (
                    "duplicate-copy",
                    f"{commits} copies of {value!r} of {source} were committed",
                    value,
                )
