"""The result of `quorate backup restore`."""

from collections.abc import Iterator, Mapping

from msgspec import Struct
from msgspec.structs import replace

from partitions.clients.copy.backup.loss_warnings import offsets_of
from partitions.clients.copy.backup.plan import RestorePlan
from partitions.clients.copy.findings import CopyFinding
from partitions.clients.copy.model import (
    ClusterDescription,
    CopyFault,
    CopyPosition,
    OffsetSpan,
    SourcePartition,
    SourceTopic,
)


class RestoredTopic(Struct, frozen=True, kw_only=True):
    """A topic that a restore has written, or that a dry run would write."""

    topic: str
    source: str
    """The topic's name in the backup."""
    source_id: str
    partitions: int
    replication_factor: int
    offsets: int
    bytes: int
    ranges: list[OffsetSpan | None]
    groups: list[str]
    """The groups that have got offsets in the topic."""


class RestoreResult(Struct, frozen=True, kw_only=True):
    """What a restore has written, and how that differs from the original."""

    dry_run: bool
    time: str
    point: str
    """The time of the recovery point that has given the settings, ACLs and users."""
    cluster_id: str
    topics: list[RestoredTopic]
    groups: list[str]
    schemas: int
    acls: int
    quotas: int
    users: int
    store: bool
    compared: dict[str, dict[str, int]]
    faults: list[CopyFault]
    """If there are any, records are missing, and the topics stay closed to producers."""
    findings: list[CopyFinding]
    """All that the user should know, including the `faults`."""


def restored_topics(
    plan: RestorePlan,
    written: ClusterDescription,
    replicas: Mapping[str, int],
    reached: Mapping[SourcePartition, CopyPosition] | None,
) -> Iterator[RestoredTopic]:
    """Summarize the written topics. `reached` says how far an incomplete restore has got."""
    readers: dict[str, set[str]] = {}
    for group in written.groups:
        for offset in group.offsets:
            readers.setdefault(offset.topic_id, set()).add(group.name)
    for planned in written.topics:
        topic = planned if reached is None else _up_to(planned, reached)
        yield RestoredTopic(
            topic=topic.name,
            source=plan.sources[topic.id].topic.name,
            source_id=topic.id,
            partitions=len(topic.partitions),
            replication_factor=replicas[topic.name],
            offsets=offsets_of(topic),
            bytes=sum(
                segment.size
                for partition, span in topic.spans()
                for segment in plan.ranges[partition].segments
                if span and segment.start < span.end
            ),
            ranges=topic.partitions,
            groups=sorted(readers.get(topic.id, ())),
        )


def _up_to(topic: SourceTopic, reached: Mapping[SourcePartition, CopyPosition]) -> SourceTopic:
    spans = [
        span
        and OffsetSpan(
            span.start, reached[partition].offset if partition in reached else span.start
        )
        for partition, span in topic.spans()
    ]
    return replace(topic, partitions=spans)
