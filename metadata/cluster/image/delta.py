"""Computes the changes between two images of the metadata, in a deterministic order."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from metadata.cluster.image.state import BrokerImage, MetadataImage, Partition, Topic
from metadata.cluster.records import ConfigResource
from raftlog.types import LogPosition


class ValueChange[T](NamedTuple):
    """A value before and after; None where it did not exist. The two are never equal."""

    before: T | None
    after: T | None


class PartitionChange(NamedTuple):
    """A partition that is new or has another target assignment."""

    topic: Topic
    """The topic as it is now."""
    number: int
    before: Partition | None
    after: Partition


@dataclass(frozen=True, slots=True)
class ImageDelta:
    """Describes what has changed between two versions of the cluster's metadata. Each tuple is
    sorted by id, name or number."""

    position: LogPosition
    """The newer image's position in the metadata log."""
    cluster: bool
    """True if any of these changed: the cluster's id or feature level, the voters of the metadata
    quorum, the initial voters of the key-value store, or the lock that lets one container's brokers
    shut down."""
    brokers: tuple[ValueChange[BrokerImage], ...]
    topics_created: tuple[Topic, ...]
    topics_deleted: tuple[Topic, ...]
    """As they last were, with the partitions whose Raft groups must stop."""
    partitions_assigned: tuple[PartitionChange, ...]
    """New or reassigned partitions, including those of `topics_created`."""
    configs_changed: tuple[ConfigResource, ...]
    """The settings of these resources changed. Deleted topics that had settings are included."""
    security: bool = False
    """True if ACLs, SCRAM credentials or quotas changed. To find out which, compare their mappings
    in the old and the new `MetadataImage` with `is`: untouched ones are shared."""
    owner_token: bool = False
    """True if the cluster has renewed the random token that proves that it owns its folder in the
    object store."""

    def __bool__(self) -> bool:
        """Return whether anything in the metadata has changed that watchers are notified of."""
        return bool(
            self.cluster
            or self.brokers
            or self.topics_created
            or self.topics_deleted
            or self.partitions_assigned
            or self.configs_changed
            or self.security
            or self.owner_token
        )


class Touched(NamedTuple):
    """The brokers, topics and resources with settings that may differ between two versions of the
    metadata. No others need to be compared."""

    brokers: Iterable[int]
    topics: Iterable[bytes]
    configs: Iterable[ConfigResource]


def difference(old: MetadataImage, new: MetadataImage) -> ImageDelta:
    """Return the changes between any two images, for example after a snapshot was installed."""
    everything = Touched(
        _keys(old.brokers, new.brokers),
        _keys(old.topics, new.topics),
        _keys(old.configs, new.configs),
    )
    return compare(old, new, everything)


def compare(old: MetadataImage, new: MetadataImage, touched: Touched) -> ImageDelta:
    """Return the changes between two versions of the metadata. Of the brokers, topics and settings,
    only those listed in `touched` are compared."""
    topics = [
        (old.topics.get(key), new.topics.get(key)) for key in sorted(touched.topics)
    ]  # a topic that came and went within the entry is (None, None): no change
    return ImageDelta(
        position=new.position,
        cluster=(old.cluster, old.voters, old.store_founders, old.stop_reservation)
        != (new.cluster, new.voters, new.store_founders, new.stop_reservation),
        brokers=_changes(old.brokers, new.brokers, sorted(touched.brokers)),
        topics_created=tuple([after for before, after in topics if after and not before]),
        topics_deleted=tuple([before for before, after in topics if before and not after]),
        partitions_assigned=tuple(
            [change for before, after in topics if after for change in _moves(before, after)]
        ),
        configs_changed=tuple(
            [key for key in sorted(touched.configs) if old.configs.get(key) != new.configs.get(key)]
        ),
        security=_differ(old.acls, new.acls)
        or _differ(old.credentials, new.credentials)
        or _differ(old.quotas, new.quotas),
        owner_token=old.owner_token != new.owner_token,
    )


def _differ(old: Mapping[Any, Any], new: Mapping[Any, Any]) -> bool:
    return old is not new and old != new


def _keys[T](old: Mapping[T, Any], new: Mapping[T, Any]) -> Iterable[T]:
    return {**old, **new}


def _changes(
    old: Mapping[int, BrokerImage], new: Mapping[int, BrokerImage], keys: Iterable[int]
) -> tuple[ValueChange[BrokerImage], ...]:
    changes = [ValueChange(old.get(key), new.get(key)) for key in keys]
    return tuple([change for change in changes if change.before != change.after])


def _moves(before: Topic | None, after: Topic) -> list[PartitionChange]:
    known = before.partitions if before else ()
    if known is after.partitions:
        return []
    return [
        PartitionChange(after, number, was, partition)
        for number, partition in enumerate(after.partitions)
        if (was := known[number] if number < len(known) else None) is not partition
        and was != partition
    ]
