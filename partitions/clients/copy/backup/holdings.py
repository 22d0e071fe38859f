"""Answers which records of a partition a backup has for a time.

One recovery point does not tell: it may be partial, and the rest may be in later points, or in an
earlier one of another writer. Points only add to each other within one topic id and generation.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from math import inf
from typing import Final

from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.history import RecoveryPoints
from partitions.clients.copy.backup.layout import PartitionCopy, RecoveryPoint
from partitions.clients.copy.model import CopyFault, CopyFaultKind, OffsetSpan, SourcePartition

MISSES_MAX: Final = 16
"""A search gives up after this many recovery points that do not continue a partition's copy. One is
not enough, because the points of two writers alternate."""


@dataclass
class Holding:
    """The offsets from `start` up to `end` that a backup has of one partition."""

    topic: str
    copy: PartitionCopy | None = None
    start: int = 0
    end: int = 0
    source_end_min: int = 0
    source_end_max: float = inf
    """Bounds of the source's end offset at the time. Between them, only timestamps can tell."""
    fault: CopyFault | None = None
    """The reason why the recovery point that reaches `end` has no more."""
    obstacle: str = ""
    """The reason why later recovery points do not continue the copy."""
    skipped: range = range(0)
    """Offsets that the source had at the time, and deleted before its first copy began."""
    supplier: int = -1
    """The index of the recovery point that reaches `end`."""
    misses: int = 0
    watermark: int = 0
    """The high watermark in the holding's own recovery point, if a transaction was open there."""
    is_held_back: bool = False
    """Whether `end` is where an open transaction began."""
    lacks_final_records: bool = False
    """Whether that transaction is known to have held back records that were committed."""
    is_bounded: bool = False
    """Whether `source_end_max` is from a recovery point after the time, and so is final."""
    is_truncated: bool = False
    """Whether this copy began because the source had lost records."""
    successor: Holding | None = None
    """What the recovery points beyond the obstacle have for the time."""

    @property
    def is_partial(self) -> bool:
        """Whether the source may have had more."""
        return self.end < self.source_end_max

    def is_same_copy(self, other: Holding) -> bool:
        """Return whether the records of both belong to one history of the partition."""
        return not (self.copy and other.copy) or self.copy.generation == other.copy.generation

    def extend(self, other: Holding) -> None:
        """Add the further records that another recovery point has."""
        end = int(min(other.end, self.source_end_max))
        if other.copy and end >= self.end:
            self.fault = other.fault
            self.is_held_back = other.is_held_back
            self.lacks_final_records = other.lacks_final_records
            if not self.copy:
                self.skipped = range(self.start, min(other.start, self.source_end_min))
                self.copy, self.start = other.copy, min(end, max(self.start, other.start))
            if end > self.end:
                self.end = end
                self.supplier = other.supplier
                self.clear_obstacle()

    def meet_obstacle(self, obstacle: str, other: Holding) -> None:
        """Note that another recovery point has the partition, but does not continue this copy."""
        self.successor = self.successor or replace(
            self,
            copy=other.copy,
            start=other.start,
            end=other.start,
            supplier=other.supplier,
            misses=0,
            is_truncated=other.is_truncated or other.source_end_max < self.end,
        )
        self.obstacle = obstacle
        self.misses += 1

    def clear_obstacle(self) -> None:
        """Forget the recovery points that have not continued this copy."""
        self.obstacle = ""
        self.misses = 0
        self.successor = None

    def successors(self) -> Iterator[Holding]:
        """Yield what lies beyond the obstacle, and beyond each further one."""
        if self.successor:
            yield self.successor
            yield from self.successor.successors()


Holdings = dict[SourcePartition, Holding]


def holdings_in(point: RecoveryPoint, index: int) -> Holdings:
    """Return what the recovery point with this index has by itself."""
    faults: dict[tuple[str, int | None], list[CopyFault]] = {}
    for fault in point.faults:
        if fault.kind in (CopyFaultKind.UNAVAILABLE, CopyFaultKind.HIDDEN):
            faults.setdefault((fault.topic, fault.partition), []).append(fault)
    truncated = {(f.topic, f.partition) for f in point.faults if f.kind is CopyFaultKind.TRUNCATED}
    found = {}
    for topic in point.description.topics:
        for (at, span), copy in zip(topic.spans(), point.copies[topic.id], strict=True):
            own = faults.get((topic.name, at.partition)) or faults.get((topic.name, None), [])
            unread = own[0].start if own else 0
            span = span or OffsetSpan(unread, unread)
            end = max([span.end, *[fault.end for fault in own]])
            found[at] = held = Holding(topic.name, copy, span.start, span.end, end, supplier=index)
            held.fault = own[0] if own else None
            held.watermark = topic.watermarks.get(at.partition, 0)
            held.is_held_back = not own and held.watermark > span.end
            held.lacks_final_records = held.is_held_back and at.partition in topic.held_back
            held.is_truncated = (topic.name, at.partition) in truncated
            # A fault that begins earlier has the end of a first copy (`with_first_ends`).
            if not own or span.end <= own[0].start <= own[0].end:
                held.source_end_max = end
    return found


async def extend_to_time(
    backup: RecoveryPoints, index: int, held: Holdings, time_ms: int | None
) -> None:
    """Extend `held`, which is of the recovery point at `index`, by all that the other points
    have for `time_ms`. None means the newest state."""
    await extend_from_earlier(backup, index, held)
    await _extend_from_later(backup, index + 1, held, time_ms)
    for _ in range(MISSES_MAX):
        held = {at: own.successor for at, own in held.items() if own.successor}
        by_first_point: dict[int, Holdings] = {}
        for at, own in held.items():
            by_first_point.setdefault(own.supplier, {})[at] = own
        for first, some in by_first_point.items():
            await _extend_from_later(backup, first, some, time_ms)


async def _extend_from_later(
    backup: RecoveryPoints, first: int, held: Holdings, time_ms: int | None
) -> None:
    """Extend `held` by the points from `first` on, until each partition has all it needs.

    The first point after the time that knows where the source's log ended bounds a partition. If
    the backup was behind there, further points supply the records up to that bound.
    """
    waiting = dict(held)
    for later in range(first, len(backup.keys)):
        if not waiting:
            break
        is_after = time_ms is not None and layout.time_of(backup.keys[later]) > time_ms
        for at, own, other in await _paired(backup, later, waiting):
            if time_ms is None:
                own.start = max(own.start, other.start)
                own.end = max(own.end, own.start)
            if not own.is_bounded:
                # A point ends at the last stable offset, but the log went on to the watermark.
                own.source_end_min = max(own.source_end_min, own.watermark)
                own.source_end_max = max(other.source_end_max, other.watermark, own.source_end_min)
            # What the source got after this point is too late, whatever its timestamps are.
            if is_after and own.source_end_max < inf:
                own.is_bounded = True
            if own.copy and other.copy and other.copy.first > own.end:
                own.meet_obstacle("trimmed", other)
            else:
                own.extend(other)
            if own.is_bounded and not own.is_partial:
                own.clear_obstacle()
                del waiting[at]


async def extend_from_earlier(backup: RecoveryPoints, index: int, held: Holdings) -> None:
    """Extend the partial entries of `held` by what the points before `index` have."""
    # Without a copy or an answer from its leader, it is unknown where a partition begins.
    waiting = {
        at: own for at, own in held.items() if own.is_partial and (own.copy or own.source_end_min)
    }
    for earlier in range(index - 1, -1, -1):
        if not waiting:
            break
        for at, own, other in await _paired(backup, earlier, waiting):
            if other.copy and other.end > own.end:
                own.extend(other)
                own.start = min(own.end, max(own.start, other.start))
                own.source_end_min = max(own.source_end_min, own.end)
            if not own.is_partial or not other.is_partial:
                del waiting[at]
    for own in held.values():
        own.clear_obstacle()


async def _paired(
    backup: RecoveryPoints, index: int, waiting: Holdings
) -> list[tuple[SourcePartition, Holding, Holding]]:
    """Pair the entries of `waiting` with a recovery point's entries for the same copies. Copies
    that too many points have lacked are removed from `waiting`."""
    if (point := await backup.read(index)) is None:
        return []  # If no other point has its records, the holding stays partial.
    others, left_out, pairs = holdings_in(point, index), {*point.description.left_out}, []
    for at, own in list(waiting.items()):
        other = others.get(at)
        if own.misses >= MISSES_MAX:
            del waiting[at]
        elif other and own.is_same_copy(other):
            pairs.append((at, own, other))
        elif other:
            own.meet_obstacle("copied anew", other)
        elif own.topic not in left_out:
            own.misses += 1
    return pairs
