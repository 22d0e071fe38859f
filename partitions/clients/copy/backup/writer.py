"""Runs the cycles of `quorate backup create`, and retries those that collide with a prune or
another writer."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from metadata.input.dates import iso
from partitions.clients.copy.backup.commit_cuts import CutRecorder
from partitions.clients.copy.backup.cycle_result import BackupResult
from partitions.clients.copy.backup.cycles import Outdated
from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.backup.points import positions_of, skipped_topics, with_earlier_state
from partitions.clients.copy.backup.repository import ObjectAccessDenied
from partitions.clients.copy.backup.summaries import PointContents
from partitions.clients.copy.backup.target import BackupTarget
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.comparison import CopyComparison, compare
from partitions.clients.copy.copier import Copier, CopyCycle
from partitions.clients.copy.findings import some_of
from partitions.clients.copy.model import (
    DOUBT,
    BackupDamaged,
    ClusterDescription,
    CopyUnavailable,
    OffsetSpan,
    TopicSelection,
)
from partitions.clients.kafka import Client, Network
from raftlog.backoff import Backoff

PAUSES_S: Final = 1.0, 30.0
"""After a failure of the object store, the next backup cycle (round of copying) waits for a backoff
between these two bounds, in seconds."""
ATTEMPTS: Final = 6
"""A backup cycle is attempted at most this many times if prunes or other writers keep invalidating
it."""


async def cluster_id_of(client: Client) -> str:
    """Return the cluster's id, or "unknown" if it reports none, as in `ClusterDescription`."""
    return (await client.metadata([])).cluster_id or "unknown"


def _saved_names(point: RecoveryPoint | None) -> set[str]:
    """Return the names of the topics whose last copy a prune keeps."""
    if point is None:
        return set()
    kept = {each.name for each in point.deleted if each.is_kept}
    return kept | {topic.name for topic in point.description.topics}


class BackupWriter(Copier):
    """Copies a cluster into a backup, in cycles that each end with a recovery point.

    It announces each cycle to other processes, and repeats a cycle that a concurrent prune or
    backup has invalidated.
    """

    def __init__(
        self,
        source: ClusterSource,
        target: BackupTarget,
        *,
        cluster_id: Callable[[], Awaitable[str]],
        network: Network,
        bytes_per_second: int | None = None,
    ) -> None:
        super().__init__(
            source, target, network=network, bytes_per_second=bytes_per_second, phase=source.phase
        )
        target.phase = source.phase
        target.gaps.measure_bytes = source.measure_bytes
        self._cuts = target.cuts = CutRecorder(source, target.repository, self._pace)
        self.target = target
        self._cluster = source
        self._cluster_id = cluster_id
        self._backoff = Backoff(*PAUSES_S)
        self._pause_s = 0.0

    async def cycle(self) -> CopyCycle:
        """Run one round of the backup, after a backoff if the last one failed.

        Once this process has stored a recovery point, the backup's URL and credentials are known to
        be right. From then on, every error of the object store is raised as the transient
        CopyUnavailable.
        """
        if self._pause_s:
            await self._network.sleep(self._pause_s)
        try:
            done = await super().cycle()
        except (ObjectAccessDenied, BackupDamaged, CopyUnavailable) as error:
            self._pause_s = self._backoff.next()
            if isinstance(error, CopyUnavailable) or not self.target.has_published:
                raise
            raise CopyUnavailable(str(error)) from error
        self._backoff.reset()
        self._pause_s = 0.0
        return done

    async def _cycle(self) -> CopyCycle:
        bytes_before, damage_before = self.progress.bytes, len(self.target.cycles.damage)
        gaps_before = len(self.target.gaps.unreported)
        try:
            done = await self._published()
            if self.target.is_full and done.is_finished:
                done = await self._handed_over(done)
        finally:
            self.progress.faults += len(self.target.cycles.damage) - damage_before
            self.progress.faults += len(self.target.gaps.unreported) - gaps_before
        return done._replace(bytes=self.progress.bytes - bytes_before)

    async def _published(self) -> CopyCycle:
        for _ in range(ATTEMPTS - 1):
            with suppress(Outdated):
                return await self._attempt()
        return await self._attempt()

    async def _attempt(self) -> CopyCycle:
        self.phase.begin("reading the backup")
        await self.target.cycles.announce(await self._cluster_id())
        if point := self.target.cycles.point:
            self._cluster.expect(point.description.groups)
        return await super()._cycle()

    async def _describe(self) -> ClusterDescription:
        before = self.target.cycles.point
        self._cuts.expect(before)
        description = await super()._describe()
        self._skipped = {}
        if not description.is_doubted:
            return await self._cluster.with_hidden(description, _saved_names(before))
        if before is None:
            return description
        if self.target.is_full:
            raise CopyUnavailable(f"{DOUBT.text}, so --full has to wait; leave it out until then")
        self._skipped = skipped_topics(description, before)
        return with_earlier_state(description, before)

    def _may_finish(self) -> bool:
        """Return False while a partition that is copied anew has not reached the end of its former
        copy. A recovery point would then have less than the last one, which a prune may remove."""
        point = self.target.cycles.point
        saved = positions_of(point) if point and self._postponed else {}
        return all(
            t.reading.offset >= saved[p].offset for p, t in self._postponed.items() if p in saved
        )

    async def _handed_over(self, done: CopyCycle) -> CopyCycle:
        """After a `--full` backup, make other processes that write to the same backup continue from
        its new copies of the partitions.

        A full backup takes long, so they may have published newer recovery points from the old
        copies meanwhile. In that case one more cycle runs, so that the newest point uses the new
        copies.
        """
        if not await self.target.cycles.hand_over():
            done = await self._published()
            await self.target.cycles.hand_over()
        self.target.is_full = False
        return done

    def result(self, done: CopyCycle, selection: TopicSelection, *, waits: bool) -> BackupResult:
        """Return the result of the latest cycle, with the damage and the gaps that were found since
        the last call. Unless the source `waits` for transactions, open ones are only a notice."""
        cycles, description = self.target.cycles, done.description
        point = cycles.point if done.is_finished else None
        damage, cycles.damage = cycles.damage, []
        gaps, self.target.gaps.unreported = self.target.gaps.unreported, []
        names = [topic.name for topic in description.topics]
        names += [*description.left_out, *description.unreadable]
        notices = [*done.notices, *[str(fault) for fault in done.faults if fault.is_cured]]
        held_back = [f"{t.name}-{number}" for t in description.topics for number in t.watermarks]
        if held_back and not waits:
            notices.append(f"an open transaction holds back the end of {some_of(held_back)}")
        return BackupResult(
            time=iso(point.description.taken_ms) if point else None,
            cluster_id=description.cluster_id,
            contents=PointContents.of(point) if point else PointContents(),
            store_failed=self.target.store_failed,
            bytes=done.bytes,
            faults=done.faults,
            damage=damage,
            gaps=gaps,
            unauthorized=point.description.unauthorized if point else [],
            comparison=self.compare(done) if point else CopyComparison([]),
            unmatched=selection.unmatched(names),
            notices=notices,
            held_back=self._cluster.held_back,
            left_out=description.left_out,
        )

    def compare(self, done: CopyCycle) -> CopyComparison:
        """Compare the recovery point of a finished cycle with the source."""
        point = self.target.cycles.point
        assert done.is_finished and point is not None
        copied = {partition: span for _, partition, _, span in point.partitions()}
        topics = []
        for topic in done.description.topics:
            # If the source has deleted records since it was described, the copier has judged that.
            spans = [
                OffsetSpan(max(span.start, own.start), max(span.end, own.start))
                if span and (own := copied.get(partition))
                else span
                for partition, span in topic.spans()
            ]
            topics.append(replace(topic, partitions=spans, delay_states=[]))
        source = replace(
            done.description,
            topics=topics,
            omitted=point.description.omitted,
            denied=point.description.denied,
        )
        return compare(source, replace(point.description, users=source.users))
