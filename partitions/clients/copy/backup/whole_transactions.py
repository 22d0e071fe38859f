"""Selects the transactions of a restore, so that it has each one wholly or not at all.

A transaction is restored if any of its commit markers is *due*: from before the cut. So is all that
it depends on: its producer's earlier transactions, earlier commits of the same groups' offsets, and
the transactions below those offsets. The others leave gaps.

A producer's transactions are ordered by their markers' epochs and numbers, so the selection is the
last restored *rank* of each producer. Without KIP-890 and without numbers, a transaction cannot be
recognized in other partitions. Its records are then cut like any others, and the selection is in
doubt unless the cut falls between two transactions.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

from partitions.clients.copy.model import (
    CommitMarker,
    LoggedCommit,
    SourcePartition,
    TransactionPart,
)

Rank = tuple[int, int]
GroupPartition = tuple[str, SourcePartition]
_NOTHING: Rank = -1, -1


class Doubt(StrEnum):
    """Why it cannot be known whether all transactions are whole. Values complete a sentence."""

    UNRECORDED = "the recovery point does not record which had committed"
    UNNAMED = (
        "their markers do not say which belong together, as with clients without KIP-890 on Apache "
        "Kafka, or below feature level 13"
    )
    UNMARKED = "the backup lacks some of their commit markers"
    UNSEARCHED = "the backup could not see all that had committed in a partition"
    NO_COMMITS = (
        "the backup could not read their commits of offsets, which takes READ on "
        "__consumer_offsets, and DESCRIBE on the transactional ids"
    )
    COMPACTED = "the groups' offsets of that time were compacted, or are not in the backup"
    CLOCKS = "the brokers' clocks differed too much"


class InDoubt(Exception):
    """A transaction may straddle the cut."""

    def __init__(self, doubt: Doubt) -> None:
        super().__init__(doubt.value)
        self.doubt = doubt


class PlacedPart(NamedTuple):
    """A part of a transaction, with the place of its marker relative to the cut."""

    part: TransactionPart
    marker: CommitMarker
    is_due: bool
    is_saved: bool
    """Whether the marker proves that the backup has the whole transaction."""
    hides_more: bool = False
    """Whether the producer's further parts in this partition are left out, as far too late."""

    @property
    def rank(self) -> Rank:
        return self.marker.epoch, self.marker.number

    @property
    def is_unnamed(self) -> bool:
        """Return whether it has records, and nothing ties them to those in other partitions."""
        part, marker = self.part, self.marker
        return part.start < part.end and not marker.number and marker.epoch <= part.epoch


class RestoredEnds(NamedTuple):
    """The records to restore of a partition, if they are not simply all before an offset."""

    plain_end: int
    """The end of the records that `ends` does not decide."""
    ends: Mapping[int, int]
    """The end of the transactional records, by producer id."""

    @property
    def end(self) -> int:
        return max([self.plain_end, *self.ends.values()])


class Selection(NamedTuple):
    """What a restore takes of the transactions near its cut."""

    records: Mapping[SourcePartition, RestoredEnds]
    commits: Mapping[GroupPartition, LoggedCommit | None]
    """The last restored commit of each offset, or None if all that are known come too late."""


def select(
    cuts: Mapping[SourcePartition, int],
    parts: Mapping[SourcePartition, Sequence[PlacedPart]],
    commits: Iterable[tuple[LoggedCommit, PlacedPart]],
) -> Selection:
    """Select whole transactions. `cuts` has the ends of the records outside of transactions, and
    `parts` and `commits` are in the order of their logs. Raises InDoubt."""
    return _Selector(cuts, parts, commits).run()


class _Selector:
    def __init__(
        self,
        cuts: Mapping[SourcePartition, int],
        parts: Mapping[SourcePartition, Sequence[PlacedPart]],
        commits: Iterable[tuple[LoggedCommit, PlacedPart]],
    ) -> None:
        self._cuts, self._parts = dict(cuts), parts
        self._commits: dict[GroupPartition, list[tuple[LoggedCommit, PlacedPart]]] = {}
        everything = [each for own in parts.values() for each in own]
        for commit, placed in commits:
            everything.append(placed)
            at = SourcePartition(commit.offset.topic_id, commit.offset.partition)
            if at in cuts:
                self._commits.setdefault((commit.group, at), []).append((commit, placed))
        self._last: dict[int, Rank] = {}
        self._add(each for each in everything if each.is_due)
        # The producer id -1 stands for commits outside of transactions.
        self._unnamed = {-1} | {
            each.part.producer
            for each in everything
            # A transaction had ended everywhere before its producer's next one was due.
            if each.is_unnamed and not (each.is_due and each.rank < self._last[each.part.producer])
        }

    def run(self) -> Selection:
        while self._add(each for each in self._dependencies() if each.is_saved):
            pass
        commits: dict[GroupPartition, LoggedCommit | None] = {}
        for key, own in self._commits.items():
            count = self._restored_count(own)
            if count < len(own) and own[count][0].follows_gap:
                raise InDoubt(Doubt.COMPACTED)
            commits[key] = last = own[count - 1][0] if count else None
            if last and last.part.producer >= 0:
                self._cuts[key[1]] = max(self._cuts[key[1]], last.offset.offset)
        self._check_unnamed()
        return Selection({at: self._kept(at) for at in self._cuts}, commits)

    def _add(self, found: Iterable[PlacedPart]) -> bool:
        """Restore the transactions of these parts, and return whether any is new."""
        is_new = False
        for each in found:
            if each.rank > self._last.get(each.part.producer, _NOTHING):
                self._last[each.part.producer], is_new = each.rank, True
        return is_new

    def _is_restored(self, placed: PlacedPart) -> bool:
        if placed.part.producer in self._unnamed:
            return placed.is_due
        return placed.rank <= self._last.get(placed.part.producer, _NOTHING)

    def _restored_count(self, commits: Sequence[tuple[LoggedCommit, PlacedPart]]) -> int:
        """Return how many of an offset's commits there are up to the last restored one."""
        counts = range(len(commits), 0, -1)
        return next((count for count in counts if self._is_restored(commits[count - 1][1])), 0)

    def _dependencies(self) -> Iterator[PlacedPart]:
        for (_, at), own in self._commits.items():
            restored = own[: self._restored_count(own)]
            yield from (placed for _, placed in restored)
            read = max([c.offset.offset for c, _ in restored if c.part.producer >= 0], default=0)
            yield from (each for each in self._parts.get(at, ()) if each.part.start < read)

    def _kept(self, at: SourcePartition) -> RestoredEnds:
        ends: dict[int, int] = {}
        cut, closed = self._cuts[at], set[int]()
        for each in self._parts.get(at, ()):
            producer, start, end = each.part.producer, each.part.start, each.part.end
            if producer in self._unnamed or producer in closed:
                continue
            if not self._is_restored(each):
                if start < end:
                    ends[producer] = min(start, ends.get(producer, cut))
                    closed.add(producer)
            elif each.hides_more:
                raise InDoubt(Doubt.CLOCKS)
            elif start < end and cut < end:
                ends[producer] = end
        return RestoredEnds(cut, ends)

    def _check_unnamed(self) -> None:
        """Raise InDoubt unless each producer with unnamed transactions has committed all that is
        restored of it before it began the rest."""
        sides = [(each, each.is_due) for own in self._commits.values() for _, each in own]
        for at, own in self._parts.items():
            for each in own:
                part, cut = each.part, self._cuts[at]
                if part.producer in self._unnamed and part.start < cut < part.end:
                    raise InDoubt(Doubt.UNNAMED)
                sides.append((each, part.start < cut if part.start < part.end else each.is_due))
        committed_ms: dict[int, int] = {}
        begun_ms: list[tuple[int, int]] = []
        for each, is_restored in sides:
            part, time_ms = each.part, each.marker.time_ms
            if part.producer < 0 or part.producer not in self._unnamed:
                continue
            if not each.is_saved if is_restored else each.is_due:
                raise InDoubt(Doubt.UNNAMED)
            if is_restored:
                committed_ms[part.producer] = max(time_ms, committed_ms.get(part.producer, -1))
            elif part.start < part.end:
                begun_ms.append((part.producer, min(part.start_ms, time_ms)))
        if any(time_ms <= committed_ms.get(producer, -2) for producer, time_ms in begun_ms):
            raise InDoubt(Doubt.UNNAMED)
