"""Summarizes recovery points and their topics, for `quorate backup list` and `create`."""

from typing import Self

from msgspec import Struct

from metadata.input.dates import iso
from partitions.clients.copy.backup import layout, verification
from partitions.clients.copy.backup.files import STORE, USERS
from partitions.clients.copy.backup.layout import RecoveryPoint
from partitions.clients.copy.backup.loss_warnings import offsets_of
from partitions.clients.copy.model import BackupDamaged, SourceTopic


class PointContents(Struct, frozen=True):
    """How much a recovery point holds. The defaults stand for a point that is missing."""

    topics: int = 0
    partitions: int = 0
    offsets: int = 0
    groups: int = 0
    users: bool = False
    store: bool = False
    omitted: list[str] = []

    @classmethod
    def of(cls, point: RecoveryPoint) -> Self:
        """Count the contents of `point`."""
        description = point.description
        return cls(
            topics=len(description.topics),
            partitions=sum(len(topic.partitions) for topic in description.topics),
            offsets=sum(map(offsets_of, description.topics)),
            groups=len(description.groups),
            users=USERS in point.files,
            store=STORE in point.files,
            omitted=description.omitted,
        )


class PointSummary(Struct, frozen=True):
    """A row of the list of recovery points."""

    time: str
    cluster_id: str | None
    contents: PointContents
    state: str
    """One of "ok", "faults" and "damaged"."""
    problems: list[str]

    @classmethod
    def of(cls, key: str, point: RecoveryPoint | BackupDamaged) -> Self:
        """Summarize the point that is stored under `key`."""
        time = iso(layout.time_of(key))
        if isinstance(point, BackupDamaged):
            return cls(time, None, PointContents(), "damaged", [str(point)])
        description = point.description
        problems = [str(fault) for fault in point.faults if not fault.is_cured]
        problems += description.denied
        problems += description.unauthorized
        problems += verification.held_back(description)
        return cls(
            time=time,
            cluster_id=description.cluster_id,
            contents=PointContents.of(point),
            state="faults" if problems else "ok",
            problems=list(dict.fromkeys(problems)),
        )


class TopicSummary(Struct, frozen=True):
    """A row of the list of a backup's topics."""

    topic: str
    id: str
    partitions: int
    replication_factor: int
    offsets: int
    time: str
    deleted: bool
    left_out: bool
    problems: list[str]

    @classmethod
    def of(
        cls,
        topic: SourceTopic,
        point: RecoveryPoint,
        *,
        is_deleted: bool = False,
        is_left_out: bool = False,
    ) -> Self:
        """Summarize a topic of `point`."""
        faults = [fault for fault in point.faults if fault.topic == topic.name]
        return cls(
            topic=topic.name,
            id=topic.id,
            partitions=len(topic.partitions),
            replication_factor=topic.replication_factor,
            offsets=offsets_of(topic),
            time=iso(point.description.taken_ms),
            deleted=is_deleted,
            left_out=is_left_out,
            problems=list(dict.fromkeys(str(fault) for fault in faults if not fault.is_cured)),
        )
