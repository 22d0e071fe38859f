"""How far a mirror is, from both clusters. It only reads, and needs no running copier."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import StrEnum
from typing import NamedTuple

from partitions.client import Client, ClientError, TopicPartition, offsets
from partitions.copy.cluster import marks
from partitions.copy.cluster.marks import CopyMark
from partitions.copy.cluster.survey import survey
from partitions.copy.model import Span, Survey, Topic


class State(StrEnum):
    """Says how the copy of a partition compares with its source."""

    CURRENT = "current"
    BEHIND = "behind"
    STOPPED = "stopped"
    UNKNOWN = "unknown"
    """The source was not asked, or a leader has not answered."""


class Partition(NamedTuple):
    """Compares the end of a mirrored partition with that of its source."""

    topic: str
    partition: int
    state: State
    end: int | None
    """The copy ends before this offset. It is None if the leader has not answered."""
    source_end: int | None = None
    """The source's last stable offset."""
    lag: int | None = None
    """The offsets that the source has, and the copy lacks."""
    reason: str | None = None
    """Says why the copy is stopped, if it is."""


class Status(NamedTuple):
    """The mirrored topics of a cluster."""

    partitions: list[Partition]
    survey: Survey | None
    """Describes the same topics in the source. It is None if the source was not asked."""


async def status(target: Client, source: Client | None, wanted: Callable[[str], bool]) -> Status:
    """Compare the ends of the mirrored partitions. The target is asked first, so a copy that is
    ahead has a source that lost records."""
    own = {name: mark for name, mark in (await marks.mirrored(target)).items() if wanted(name)}
    listed = (await target.metadata(own)).topics if own else []
    places = [TopicPartition(t.name or "", n) for t in listed for n in range(len(t.partitions))]
    found = await offsets.list_offsets(target, dict.fromkeys(places, offsets.LATEST))
    ends = {p: None if isinstance(at, ClientError) else at.offset for p, at in found.items()}
    there = None if source is None else await survey(source, own.__contains__, with_users=False)
    topics = {topic.name: topic for topic in there.topics} if there else {}
    for name, topic in topics.items():  # the copier has not added new partitions yet
        ends = {TopicPartition(name, n): 0 for n in range(len(topic.partitions))} | ends
    reasons = {name: _why_stopped(mark, there, topics.get(name)) for name, mark in own.items()}
    return Status([_partition(p, ends[p], topics, reasons[p.topic]) for p in sorted(ends)], there)


def _why_stopped(mark: CopyMark, source: Survey | None, topic: Topic | None) -> str | None:
    if mark.stopped or source is None:
        return mark.stopped
    if source.cluster_id != mark.cluster_id:
        return f"it is the mirror of cluster {mark.cluster_id}, not of {source.cluster_id}"
    if topic is None:
        return "the source has no such topic any more, or this user may not see it"
    return None if topic.id == mark.topic_id else "the source's topic was deleted and made anew"


def _partition(
    place: TopicPartition, end: int | None, topics: Mapping[str, Topic], reason: str | None
) -> Partition:
    spans = topics[place.topic].partitions if place.topic in topics else []
    span: Span | None = spans[place.partition] if place.partition < len(spans) else None
    if reason is not None:
        return Partition(*place, State.STOPPED, end, reason=reason)
    if span is None or end is None:
        return Partition(*place, State.UNKNOWN, end, None if span is None else span.end)
    if end > span.end:
        reason = f"the source ends at offset {span.end}, before the copy: it has lost records"
        return Partition(*place, State.STOPPED, end, span.end, reason=reason)
    state = State.CURRENT if end == span.end else State.BEHIND
    return Partition(*place, state, end, span.end, span.end - max(end, span.start))
