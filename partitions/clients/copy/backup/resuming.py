"""Decides from which offset a backup cycle copies each partition.

The candidates are this process's own position and those of earlier recovery points. The newest one
wins whose stored segments are complete, are not marked for deletion by a prune, and were not
replaced by a `--full` backup. If none is left, the partition is copied again from its start, into a
new folder. Each such copy has a higher *generation*.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import NamedTuple

from partitions.clients.copy.backup import history, layout
from partitions.clients.copy.backup.audit import audit
from partitions.clients.copy.backup.cycles import BackupCycles, Outdated
from partitions.clients.copy.backup.decisions import DecisionLog
from partitions.clients.copy.backup.layout import Audited, RecoveryPoint
from partitions.clients.copy.backup.points import first_ends_of, positions_of
from partitions.clients.copy.backup.repository import Repository, cover
from partitions.clients.copy.model import (
    ClusterDescription,
    CopyPosition,
    OffsetSpan,
    SourcePartition,
    offsets_text,
)
from partitions.clients.copy.phases import Phase

Positions = Mapping[SourcePartition, CopyPosition]
Spans = Mapping[SourcePartition, OffsetSpan | None]


class CycleStart(NamedTuple):
    """What a backup cycle builds on."""

    positions: Positions
    other_bases: Mapping[str, RecoveryPoint]
    """The recovery points other than the newest from which partitions may continue, by key."""
    first_ends: Mapping[SourcePartition, int]
    """For each partition whose first copy is unfinished, its end when it was first seen."""
    audited: Audited
    """Where the next cycle goes on looking for lost segments."""


class _Candidates(NamedTuple):
    """The positions among which one cycle chooses."""

    own: Positions
    saved: Sequence[Positions]
    """The positions of each recovery point that the cycle may build on."""
    lowest: Mapping[SourcePartition, int]
    """The generations below which a partition's copies must not be continued."""
    new_generation: int
    now_ms: int

    def of(self, partition: SourcePartition) -> list[CopyPosition]:
        known = [offer[partition] for offer in (self.own, *self.saved) if partition in offer]
        return [_with_sane_time(position, self.now_ms) for position in known]


class BackupResumer:
    """Chooses the `CycleStart` of each cycle of one backup process."""

    def __init__(self, repository: Repository, cycles: BackupCycles) -> None:
        self.start = CycleStart({}, {}, {}, Audited())
        """The start of the latest cycle."""
        self._repository = repository
        self._cycles = cycles
        self._first_generation = 0
        """The generation of the copies that this process's first cycle has begun."""
        self._full_point = ""
        """The key of the last `--full` backup's point that this process has considered."""
        self._listed: set[SourcePartition] = set()
        """The partitions for which the backup is known to have no segments beyond this process's
        own position."""

    def forget_listings(self) -> None:
        """Look at the stored segments again, after a cycle that has left no recovery point.

        It may have stored segments beyond the positions. If the source is then truncated, different
        records must not be stored for the same offsets.
        """
        self._listed.clear()

    async def begin(
        self, description: ClusterDescription, own: Positions, phase: Phase, *, is_full: bool
    ) -> None:
        """Set `self.start` for a new cycle. `own` says how far this process has copied."""
        now_ms = self._repository.network.wall_ms()
        spans = {at: span for topic in description.topics for at, span in topic.spans()}
        other_bases = await self._read_other_bases(description)
        saved = [positions_of(base) for base in (self._cycles.point, *other_bases.values()) if base]
        first_ends = self._first_ends(spans, saved)
        self.start = self.start._replace(other_bases=other_bases, first_ends=first_ends)

        new_generation = self._new_generation([own, *saved], now_ms)
        self._first_generation = self._first_generation or new_generation
        if is_full:
            lowest = dict.fromkeys(spans, self._first_generation)
        elif description.is_doubted:
            lowest = {}
        else:
            lowest = await self._audit(spans)
        candidates = _Candidates(own, saved, lowest, new_generation, now_ms)

        phase.begin("finding the ends of the saved partitions", len(spans))
        chosen = await self._repository.each(
            partial(self._choose, at, span, candidates, phase) for at, span in spans.items()
        )
        positions = {at: position for at, position in zip(spans, chosen, strict=True) if position}
        self.start = self.start._replace(positions=positions)
        self._full_point = self._cycles.decided.full_point

    def _first_ends(self, spans: Spans, saved: Sequence[Positions]) -> dict[SourcePartition, int]:
        ends = {
            partition: self.start.first_ends.get(partition, span.end)
            for partition, span in spans.items()
            if span and not any(partition in positions for positions in saved)
        }
        point = self._cycles.point
        return ends | first_ends_of(point) if point else ends

    def _new_generation(self, offers: Sequence[Positions], now_ms: int) -> int:
        used = [position.generation for offer in offers for position in offer.values()]
        highest = max([self._cycles.decided.highest_generation(), *used])
        # The cycle's number keeps generations apart also if this clock is behind.
        return max(now_ms, highest + self._cycles.number)

    async def _choose(
        self,
        partition: SourcePartition,
        span: OffsetSpan | None,
        candidates: _Candidates,
        phase: Phase,
    ) -> CopyPosition | None:
        """Return a partition's position, or None if the backup has nothing of it."""
        phase.advance()
        known = candidates.of(partition)
        usable = [at for at in known if self._is_usable(partition, at, span, candidates.lowest)]
        best = max(usable, key=lambda at: (at.generation, at.offset, at.since_ms), default=None)
        if span is None:  # Its leader has not answered, so this cycle adds nothing.
            return best
        if best:
            if partition in candidates.own and partition in self._listed:
                return best
            return await self._resumed(partition, best, span)
        beginning = CopyPosition(span.start, span.start, candidates.now_ms)
        if not known and self._is_usable(partition, beginning, span, candidates.lowest):
            return await self._resumed(partition, None, span)
        return beginning._replace(generation=candidates.new_generation)

    def _is_usable(
        self,
        partition: SourcePartition,
        at: CopyPosition,
        span: OffsetSpan | None,
        lowest: Mapping[SourcePartition, int],
    ) -> bool:
        full = self._cycles.decided.full_generations.get(layout.name_of(partition), 0)
        if span and at.generation < max(full, lowest.get(partition, 0)):
            return False
        start = max(at.first, span.start) if span else at.offset
        return not self._cycles.decided.condemns(partition, at.generation, start)

    async def _read_other_bases(self, description: ClusterDescription) -> dict[str, RecoveryPoint]:
        """Read the older recovery points from which this backup cycle may continue partitions, in
        addition to the newest point. Returns them by key.

        These are the point of a recent `--full` backup, and the last points that contained topics
        which were left out of the backup for a while and are now back.
        """
        base, decided = self._cycles.point, self._cycles.decided
        if base is None:
            return {}
        ids = {topic.id for topic in description.topics}
        keys = {each.last_point for each in base.deleted if each.id in ids}
        keys |= {decided.full_point} - {self._full_point, self._cycles.key, ""}
        others = {
            key: await history.point_or_damage(self._repository, key)
            for key in sorted(keys)
            if key >= decided.oldest_point
        }
        return {key: each for key, each in others.items() if isinstance(each, RecoveryPoint)}

    async def _audit(self, spans: Spans) -> dict[SourcePartition, int]:
        """Check some of the stored segments, to find partitions for which the backup has lost
        records that the source still has.

        Returns, for each such partition, a generation above that of its damaged copy.
        """
        cycles, point = self._cycles, self._cycles.point
        if point is None:
            return {}
        audited, missing = await audit(self._repository, point)
        self.start = self.start._replace(audited=audited)
        if not missing:
            return {}
        if cycles.key < (await DecisionLog(self._repository).read()).oldest_point:
            raise Outdated("a concurrent prune has invalidated this backup cycle")
        lowest = {}
        for topic, partition, copy, _ in point.partitions():
            lost, span = missing.get(partition), spans.get(partition)
            if lost and span and lost.end > span.start:
                lowest[partition] = copy.generation + 1
                text = (
                    f"{topic.name}-{partition.partition}: the backup has lost "
                    f"{offsets_text(lost.start, lost.end)}; the partition is copied anew"
                )
                if text not in cycles.damage:
                    cycles.damage.append(text)
        return lowest

    async def _resumed(
        self, partition: SourcePartition, known: CopyPosition | None, span: OffsetSpan
    ) -> CopyPosition | None:
        """Return the position from which to continue a partition's backup.

        That is `known`, the last recorded position, advanced over any segments that were stored
        afterwards without a recovery point, for example just before a crash.
        """
        if (known and known.offset >= span.end) or span.start == span.end == 0:
            return known
        start = known.offset if known else span.start
        folder = layout.folder_of(partition, known.generation if known else 0)
        is_nested = bool(known and layout.number_of(self._cycles.key))
        segments = await self._repository.segments(
            folder, start if known else 0, only_nested=is_nested
        )
        self._listed.add(partition)
        for segment in cover(segments, start, span.end):
            if not segment.key:
                break
            known = known or CopyPosition(start, start, segment.modified_ms)
            known = known._replace(offset=segment.end, epoch=segment.epoch, last_batch=None)
        return known


def _with_sane_time(position: CopyPosition, now_ms: int) -> CopyPosition:
    """Return the position, with `since_ms` (when the partition's copy was last up to date) reset to
    0 if it lies in the future. A time from a wrong clock cannot prove that the copy has missed no
    tombstones."""
    is_wrong = position.since_ms > now_ms + history.CLOCK_ERROR_MS
    return position._replace(since_ms=0) if is_wrong else position
