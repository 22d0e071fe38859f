"""Records in each recovery point which transactions had committed, and their groups' offsets."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

from msgspec.structs import replace

from metadata.cluster.acls import AclOperation
from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.layout import BackupFile, CommitCut, PartitionCut, RecoveryPoint
from partitions.clients.copy.backup.points import positions_of
from partitions.clients.copy.backup.repository import Repository, cover
from partitions.clients.copy.backup.stored_parts import TRANSACTION_MS
from partitions.clients.copy.cluster import uncommitted
from partitions.clients.copy.cluster.commit_bounds import EndPasses, may_have_offsets
from partitions.clients.copy.cluster.source import ClusterSource
from partitions.clients.copy.model import (
    BackupDamaged,
    ClusterDescription,
    CommitMarker,
    CopyPosition,
    CopyRefused,
    LoggedCommits,
    SourcePartition,
    TransactionPart,
)
from partitions.clients.copy.pace import CopyPace
from partitions.clients.kafka import ClientError, TopicPartition, authorized
from partitions.protocol.internal_topics import CONSUMER_OFFSETS

COMMITS: Final = "commits"
"""The key in `RecoveryPoint.files` of the offsets that transactions have committed."""
CLOCK_ERROR_MS: Final = 500
"""A commit this long before a description, by its broker's clock, may have been during it."""
WHOLE_LOG_BYTES_MAX: Final = 4 * 1024 * 1024
"""If `__consumer_offsets` cannot be continued and is larger, it is only read from shortly before
the previous point. Its older commits only matter for times before the first point."""


class CutRecorder:
    """Follows the transactions in what one backup process copies."""

    def __init__(self, source: ClusterSource, repository: Repository, pace: CopyPace) -> None:
        self._pace = pace
        self._source = source
        self._repository = repository
        self._has_markers = False
        self._unmarked: dict[SourcePartition, set[int]] = {}
        """The producers whose last copied records are not followed by a copied marker."""
        self._last_markers: dict[SourcePartition, CommitMarker] = {}
        self._base: RecoveryPoint | None = None
        self._passes: EndPasses | None = None
        self._commits: LoggedCommits | None = None
        self._is_log_continued = False
        self._is_log_large = False

    def expect(self, base: RecoveryPoint | None) -> None:
        """Prepare the source for the description of a cycle that continues the point `base`."""
        self._base = base
        if base and base.has_transactions:
            self._has_markers |= base.cut is None or base.cut.has_markers
        self._source.expects_transactions = self._has_markers

    async def begin(
        self,
        description: ClusterDescription,
        own: Mapping[SourcePartition, CopyPosition],
        chosen: Mapping[SourcePartition, CopyPosition],
    ) -> None:
        """Begin to copy from the `chosen` positions, where this process had reached its `own`.

        The groups' commits are read now, before a long copy lets the source compact them.
        """
        self._passes = None if description.is_doubted else self._source.passes
        if self._passes:
            saved, works = positions_of(self._base) if self._base else {}, []
            for at, position in chosen.items():
                known = [e for e in (own.get(at), saved.get(at)) if e]
                ends = [each.offset for each in known if each.generation == position.generation]
                if (start := max([position.first, *ends])) < position.offset:
                    works.append(partial(self._take_stored, at, start, position))
            await self._repository.each(works)
        self._commits = await self._read_commits(description)

    async def _take_stored(self, at: SourcePartition, start: int, position: CopyPosition) -> None:
        """Note the transactions in segments that a cycle has left without a recovery point."""
        folder = layout.folder_of(at, position.generation)
        for segment in cover(await self._repository.segments(folder), start, position.offset):
            if segment.has_parts:
                with suppress(BackupDamaged):  # A restore reports it.
                    self.take(at, await self._repository.parts(segment))

    def take(self, at: SourcePartition, parts: Iterable[TransactionPart]) -> None:
        """Note the transactions in a partition's next segment."""
        for part in parts:
            self._has_markers = True
            if part.marker:
                self._last_markers[at] = part.marker
                self._unmarked.get(at, set()).discard(part.producer)
            else:
                self._unmarked.setdefault(at, set()).add(part.producer)

    async def with_cut(self, point: RecoveryPoint, number: int) -> RecoveryPoint:
        """Return the point of cycle `number` with its cut, and store its file of commits."""
        files = {name: file for name, file in point.files.items() if name != COMMITS}
        if (passes := self._passes) is None:
            has_transactions = self._has_markers or self._source.passes is not None
            return replace(point, files=files, has_transactions=has_transactions)
        partitions = await self._partition_cuts(point, passes)
        commits = self._commits or await self._read_commits(point.description)
        try:
            data = layout.encode(commits) if commits and commits.commits else b""
        except CopyRefused:  # The offsets' metadata is too large.
            commits, data = None, b""
        if data:
            files[COMMITS] = BackupFile(layout.file_key(number, COMMITS, data), len(data), False)
            await self._repository.put(files[COMMITS].key, data)
        log = {
            at.partition: PartitionCut(passes.stable[at], passes.due[at], passes.whole[at])
            for at in passes.watermarks
            if commits and at.topic == CONSUMER_OFFSETS
        }
        began_ms = self._source.began_ms
        is_busy = any(
            marker.time_ms >= began_ms - CLOCK_ERROR_MS
            or ((own := partitions.get(layout.name_of(at))) and marker.offset >= own.stable)
            for at, marker in self._last_markers.items()
        )
        is_busy |= any(each.markers for each in partitions.values())
        is_continued = self._is_log_continued
        cut = CommitCut(partitions, log, began_ms, self._has_markers, is_busy, is_continued)
        if is_busy and not log and await self._may_lack_first_offsets(point.description):
            cut = replace(cut, may_lack_first_offsets=True)
        return replace(point, files=files, has_transactions=True, cut=cut)

    async def _may_lack_first_offsets(self, description: ClusterDescription) -> bool:
        if any(group.offsets and not group.is_share for group in description.groups):
            return False
        return await may_have_offsets(self._source.client, {t.name for t in description.topics})

    async def _partition_cuts(
        self, point: RecoveryPoint, passes: EndPasses
    ) -> dict[str, PartitionCut]:
        markers, found = await self._later_markers(point, passes), {}
        saved = {at: span.end for _, at, _, span in self._base.partitions()} if self._base else {}
        for topic, at, _, span in point.partitions():
            named = TopicPartition(topic.name, at.partition)
            if named in passes.watermarks:
                is_searched = named not in self._source.unsearched
                ends = passes.stable[named], passes.due[named], passes.whole[named]
                own = PartitionCut(*ends, markers.get(named, {}), is_searched)
            elif topic.name == point.description.registry:
                continue
            else:
                end = min(saved.get(at, span.start), span.end)
                own = PartitionCut(end, end, end, markers.get(named, {}), is_read=False)
            if own != PartitionCut(span.end, span.end, span.end):
                found[layout.name_of(at)] = own
        return found

    async def _later_markers(
        self, point: RecoveryPoint, passes: EndPasses
    ) -> dict[TopicPartition, dict[int, CommitMarker]]:
        """Find the markers that another producer's open transaction has kept out of the copy."""
        before = self._base.cut.partitions if self._base and self._base.cut else {}
        starts, producers, known = {}, {}, {}
        for topic, at, _, span in point.partitions():
            named = TopicPartition(topic.name, at.partition)
            earlier = before[layout.name_of(at)].markers if layout.name_of(at) in before else {}
            if kept := {key: each for key, each in earlier.items() if each.offset >= span.end}:
                known[named] = kept
            if named in passes.watermarks:
                if wanted := self._unmarked.pop(at, set()) - kept.keys():
                    starts[named], producers[named] = span.end, wanted
        if starts:
            found = await uncommitted.next_markers(
                self._source.client, starts, producers, self._pace.pay
            )
            known |= {named: known.get(named, {}) | own for named, own in found.items()}
        return known

    async def _read_commits(self, description: ClusterDescription) -> LoggedCommits | None:
        passes, partitions = self._passes, self._source.offsets_partitions
        if not (self._has_markers and passes and partitions):
            return None
        if not passes.watermarks.keys() >= set(partitions):
            return None
        # Asking first keeps denials out of the brokers' logs.
        client = self._source.client
        try:
            if not await authorized.on_topic(client, CONSUMER_OFFSETS, AclOperation.READ):
                return None
        except ClientError:
            return None
        self._source.phase.begin("reading the offsets that transactions have committed")
        topic_ids = {topic.name: topic.id for topic in description.topics}
        read = partial(
            uncommitted.read_commits, client, watermarks=passes.watermarks, topic_ids=topic_ids
        )
        stable = {at: passes.stable[at] for at in partitions}
        self._is_log_continued = True
        if log := _log_to_continue(self._base):
            starts = {
                at: min(log[at.partition].stable, end) if at.partition in log else 0
                for at, end in stable.items()
            }
            return await read(starts, on_bytes=self._pace.pay)
        if not self._is_log_large:
            try:
                commits = await read(dict.fromkeys(stable, 0), on_bytes=_bounded(self._pace))
            except _LogTooLarge:
                self._is_log_large = True
            else:
                self._is_log_continued = False
                return commits
        times = [
            self._source.began_ms,
            (self._base.description if self._base else description).taken_ms,
        ]
        recent = await uncommitted.starts_at(client, min(times) - TRANSACTION_MS, stable)
        return await read(recent, on_bytes=self._pace.pay) if recent else None


class _LogTooLarge(Exception):
    pass


def _bounded(pace: CopyPace) -> uncommitted.OnBytes:
    total = 0

    async def on_bytes(size: int) -> None:
        nonlocal total
        total += size
        await pace.pay(size)
        if total > WHOLE_LOG_BYTES_MAX:
            raise _LogTooLarge

    return on_bytes


def _log_to_continue(base: RecoveryPoint | None) -> Mapping[int, PartitionCut]:
    """Return where a point has stopped in `__consumer_offsets`. If it lacks committed records, the
    log is read anew, because it may have the only marker that their transaction had then."""
    if base is None or base.cut is None or any(each.held_back for each in base.description.topics):
        return {}
    return base.cut.log if all(each.is_read for each in base.cut.partitions.values()) else {}
