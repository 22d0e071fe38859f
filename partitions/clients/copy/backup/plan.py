"""Plans what a restore reads, in stages that each return a frozen value.

`planned_points` selects the recovery points, `cutting` the copies, this module the offsets, and
`planned_transactions` the transactions near the cut.
`planned_groups` and `planned_findings` then derive the groups and the findings from the plan.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from heapq import merge
from itertools import chain, dropwhile, takewhile
from typing import NamedTuple

from msgspec.structs import replace

from partitions.clients.copy.backup import layout, planned_points
from partitions.clients.copy.backup.cutting import RecordSources, choose_records, cut
from partitions.clients.copy.backup.history import RecoveryPoints
from partitions.clients.copy.backup.holdings import Holding
from partitions.clients.copy.backup.layout import BackupSegment, RecoveryPoint
from partitions.clients.copy.backup.loss_warnings import offsets_of
from partitions.clients.copy.backup.packed import PackedList
from partitions.clients.copy.backup.planned_points import (
    ClusterPoints,
    RestoreSelection,
    TopicSource,
)
from partitions.clients.copy.backup.planned_transactions import (
    NOTHING,
    CutPartition,
    choose_transactions,
)
from partitions.clients.copy.backup.repository import Repository, cover
from partitions.clients.copy.backup.source import absent
from partitions.clients.copy.backup.whole_transactions import Doubt, InDoubt, Selection
from partitions.clients.copy.findings import Cure
from partitions.clients.copy.model import (
    BackupDamaged,
    ClusterDescription,
    CopiedGroup,
    CopyRefused,
    OffsetSpan,
    SourcePartition,
    SourceTopic,
)


class PartitionRange(NamedTuple):
    """The offsets to restore of one partition, and the segments that have them."""

    span: OffsetSpan
    segments: PackedList[BackupSegment]
    damage: str = ""
    """The damage at which the span ends, perhaps before the time."""


class Interval(NamedTuple):
    """The topics, by id, whose `offsets_from` is `before`, and whose `after` is `after`."""

    before: RecoveryPoint
    after: RecoveryPoint
    topics: dict[str, SourceTopic]


@dataclass(frozen=True)
class RestorePlan:
    """Everything that a restore will read from the backup. The keys of the mappings are the ids of
    topics, or their partitions."""

    choice: RestoreSelection
    points: ClusterPoints
    sources: Mapping[str, TopicSource]
    records: RecordSources
    folders: Mapping[str, tuple[str, ...]]
    """The names of a topic's folders in the backup, one for each time that a partition was copied
    from its start. They are only listed for `--all-records`, which also reads the older copies."""
    ranges: Mapping[SourcePartition, PartitionRange]
    topics: Mapping[str, SourceTopic]
    """The topics as they are restored, with their new names and the offsets to copy."""
    transactions: Selection = NOTHING
    doubt: Doubt | None = None
    """Why a transaction may straddle the cut. No transactions are selected then."""

    @property
    def is_cut(self) -> bool:
        """Return whether any topic is new, or has records of a point after its `settings_from`."""
        return any(
            source.is_new or self.records.until[topic_id].index != source.settings_from.index
            for topic_id, source in self.sources.items()
        )

    def description_with(self, groups: list[CopiedGroup]) -> ClusterDescription:
        """Return the cluster to restore. Single topics come without ACLs, quotas and settings."""
        whole = replace(self.points.base.description, topics=[*self.topics.values()], groups=groups)
        whole = replace(whole, omitted=[], denied=[], unreadable=[])
        return replace(whole, acls=[], quotas=[], settings={}) if self.choice.topics else whole

    def has_records(self, topics: Iterable[SourceTopic]) -> bool:
        """Return whether any of these restored topics has records, other than schemas."""
        registry = self.points.base.description.registry
        return any(offsets_of(topic) for topic in topics if topic.name != registry)

    def became_compacted(self, topic_id: str) -> bool:
        """Return whether a restored topic has records and is compacted, but was not always."""
        return topic_id in self.records.uncompacted_ms and self.has_records([self.topics[topic_id]])

    def intervals(self) -> list[Interval]:
        """Group the topics by the points around the time, without those deleted before it."""
        found: dict[tuple[int, int], Interval] = {}
        base, left_out = self.points.base, {*self.points.base.description.left_out}
        for topic_id, source in self.sources.items():
            existed = source.is_new or topic_id in base.copies or source.topic.name in left_out
            if existed and (after := source.after):
                before = source.offsets_from
                own = found.setdefault((before.index, after.index), Interval(before, after, {}))
                own.topics[topic_id] = self.topics[topic_id]
        return list(found.values())

    def options_for(self, topic_id: str, *options: str) -> Cure:
        """Return the cure to restore only this topic again, so that `options` affect no other.

        A topic that was chosen by id is named by id, since its name may mean another topic.
        """
        name = self.sources[topic_id].topic.name
        return "--topic", topic_id if topic_id in self.choice.topics else name, *options


async def make_plan(backup: RecoveryPoints, choice: RestoreSelection) -> RestorePlan:
    """Plan a restore of `choice`. Raises CopyError."""
    repository = backup.repository
    points = await planned_points.choose_points(backup, choice)
    sources = await planned_points.choose_sources(backup, points, choice)
    records = await choose_records(backup, points, sources.values(), choice)
    folders: dict[str, tuple[str, ...]] = {}
    ranges: dict[SourcePartition, PartitionRange] = {}
    partitions: dict[SourcePartition, CutPartition] = {}
    for topic_id, source in sources.items():
        if choice.all_records:
            folders[topic_id] = await repository.folders(f"{layout.RECORDS}/{topic_id}")
        found = await repository.each(
            partial(_range, repository, at, records.holdings[at], folders.get(topic_id, ()), choice)
            for at in source.partitions()
        )
        for at, (own, stored) in zip(source.partitions(), found, strict=True):
            held, until = records.holdings[at], records.until[topic_id]
            ranges[at], partitions[at] = (
                own,
                CutPartition(source, held, until, stored, own.span.end),
            )
    transactions, doubt = NOTHING, None
    try:
        transactions = await choose_transactions(backup, partitions, choice.time_ms)
    except InDoubt as error:
        doubt = error.doubt
    for at, kept in transactions.records.items():
        ranges[at] = _extended(repository, ranges[at], partitions[at], kept.end, choice)
    topics = {topic_id: _as_restored(source, ranges) for topic_id, source in sources.items()}
    plan = RestorePlan(
        choice, points, sources, records, folders, ranges, topics, transactions, doubt
    )
    for name, count in Counter(topic.name for topic in topics.values()).items():
        if count > 1:
            raise CopyRefused(f"two topics would be called {name}: give one another name")
    if points.is_early and not plan.has_records(topics.values()):
        first = points.base.time
        raise CopyRefused(f"the backup has no records of that time; it was first made at {first}")
    return plan


def _as_restored(
    source: TopicSource, ranges: Mapping[SourcePartition, PartitionRange]
) -> SourceTopic:
    topic, spans = source.topic, [ranges[at].span for at in source.partitions()]
    while len(spans) > len(topic.partitions) and spans[-1].start == spans[-1].end:
        spans.pop()  # it was added after the time
    # The delay state of a later point counts records as delivered that the restored target topic
    # will not contain. So a state from after the chosen time is not used.
    delay_states = [None] * len(topic.delay_states) if source.is_new else topic.delay_states
    return replace(topic, name=source.new_name, partitions=spans, delay_states=delay_states)


async def _range(
    repository: Repository,
    partition: SourcePartition,
    held: Holding,
    folders: Iterable[str],
    choice: RestoreSelection,
) -> tuple[PartitionRange, PackedList[BackupSegment]]:
    """Choose the offsets to restore of one partition, and return them with all its segments.

    For example, the recovery point before the requested time ends at offset 100, and the one after
    it at 150. Everything below 100 is restored, whatever its timestamps. From there the range
    extends to the first record that is later than the requested time.
    """
    extra = repository.packed(BackupSegment)
    if (copy := held.copy) is None:
        return PartitionRange(OffsetSpan(0, 0), extra), extra
    where = f"{held.topic}-{partition.partition}"
    segments = await repository.segments(layout.folder_of(partition, copy.generation))
    start, end, damage = held.start, held.end, None
    if choice.all_records:
        extra = await _deleted_records(repository, partition, folders, segments, copy, start)
    if choice.time_ms is not None and held.source_end_min < end:
        later = OffsetSpan(max(start, held.source_end_min), end)
        end, damage = await cut(repository, segments, later, choice.time_ms)
        if damage and not choice.skips_damage:
            raise BackupDamaged(f"{where}: {damage.text}")
    chosen = repository.packed(BackupSegment, chain(extra, cover(segments, start, end)))
    _require_objects(where, chosen, choice)
    span = OffsetSpan(extra[0].start if extra else start, end)
    return PartitionRange(span, chosen, damage.text if damage else ""), segments


def _extended(
    repository: Repository,
    chosen: PartitionRange,
    partition: CutPartition,
    end: int,
    choice: RestoreSelection,
) -> PartitionRange:
    """Return the range, extended to the `end` that its transactions need."""
    held = partition.held
    if (end := min(end, held.end)) <= chosen.span.end:
        return chosen
    extra = takewhile(lambda each: each.is_extra, chosen.segments)
    own = cover(partition.segments, held.start, end)
    segments = repository.packed(BackupSegment, chain(extra, own))
    _require_objects(held.topic, segments, choice)
    return chosen._replace(span=OffsetSpan(chosen.span.start, end), segments=segments)


def _require_objects(
    where: str, segments: Iterable[BackupSegment], choice: RestoreSelection
) -> None:
    missing = next((each for each in segments if not each.key and not each.is_extra), None)
    if missing and not choice.skips_damage:
        text = absent(missing.start, missing.end).text
        raise BackupDamaged(
            f"{where}: {text}; --skip-damaged restores the rest, or try an earlier --time"
        )


async def _deleted_records(
    repository: Repository,
    partition: SourcePartition,
    folders: Iterable[str],
    own: PackedList[BackupSegment],
    copy: layout.PartitionCopy,
    log_start: int,
) -> PackedList[BackupSegment]:
    """Return the backup's segments with records that the source had already deleted (those below
    the partition's log start offset), for `--all-records`. Older copies of the partition in the
    backup are searched too."""
    copies = [own]
    for name in folders:
        number, _, generation = name.partition("_")
        is_older = generation.isdigit() and int(generation) < copy.generation
        if copy.first and is_older and number == str(partition.partition):
            copies.append(await repository.segments(layout.folder_of(partition, int(generation))))
    found = (
        each._replace(start=max(start, each.start), end=min(end, each.end), is_extra=True)
        for segments, start, end in (
            (merge(*copies), 0, copy.first),
            (iter(own), copy.first, log_start),
        )
        for each in cover(segments, start, end)
    )
    return repository.packed(BackupSegment, dropwhile(lambda each: not each.key, found))
