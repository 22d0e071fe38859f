"""Applies an entry's records to the cluster's immutable metadata (`MetadataImage`), which yields a
new image. The two images share every map that the entry does not change."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from sys import intern
from typing import Any

from metadata.cluster import records as r
from metadata.cluster.errors import ImageError
from metadata.cluster.image.delta import ImageDelta, Touched, compare
from metadata.cluster.image.state import (
    BrokerImage,
    Cluster,
    MetadataImage,
    Partition,
    PartitionRef,
    Topic,
)
from raftlog.types import LogPosition


def collision_name(name: str) -> str:
    """Return the name with '.' replaced by '_'. As in Kafka, whose metric names would collide, two
    topics must not have the same result."""
    return name.replace(".", "_")


def apply_records(
    image: MetadataImage, records: Iterable[r.Record], position: LogPosition
) -> tuple[MetadataImage, ImageDelta]:
    """Apply the records of one entry to the metadata `image`, and return the new metadata, at
    `position`, and the changes.

    Raises ImageError if a record contradicts the metadata. `image` itself is never modified.
    """
    draft = _Draft(image)
    for record in records:
        _APPLY[type(record)](draft, record)
    after = draft.finish(position)
    return after, compare(image, after, draft.touched())


class _DraftMap[K, V]:
    """A copy-on-write mapping, which copies its base at the first change."""

    __slots__ = ("_base", "_copy", "touched")

    def __init__(self, base: Mapping[K, V]) -> None:
        self._base = base
        self._copy: dict[K, V] | None = None
        self.touched: dict[K, None] = {}

    def get(self, key: K) -> V | None:
        return (self._base if self._copy is None else self._copy).get(key)

    def set(self, key: K, value: V) -> None:
        self._writable(key)[key] = value

    def remove(self, key: K) -> None:
        self._writable(key).pop(key, None)

    def result(self) -> Mapping[K, V]:
        return self._base if self._copy is None else self._copy

    def _writable(self, key: K) -> dict[K, V]:
        self.touched[key] = None
        if self._copy is None:
            # Once a key has been deleted, dict() inserts each entry anew. copy() still clones the
            # table, in less than half the time.
            base = self._base
            self._copy = base.copy() if isinstance(base, dict) else dict(base)
        return self._copy


class _Draft:
    """A mutable, copy-on-write version of the metadata, to which the records of one entry are
    applied. It has a method for each record type, and `finish` returns the new immutable image."""

    def __init__(self, image: MetadataImage) -> None:
        self._cluster = image.cluster
        self._brokers = _DraftMap(image.brokers)
        self._topics = _DraftMap(image.topics)
        self._topic_ids = _DraftMap(image.topic_ids)
        self._collisions = _DraftMap(image.collision_names)
        self._groups = _DraftMap(image.groups)
        self._configs = _DraftMap(image.configs)
        self._acls = _DraftMap(image.acls)
        self._credentials = _DraftMap(image.credentials)
        self._quotas = _DraftMap(image.quotas)
        self._pending_operations = _DraftMap(image.wishes)
        self._queues = _DraftMap(image.queues)
        self._remote_topics = _DraftMap(image.remote_topics)
        self._partitions: dict[bytes, list[Partition]] = {}
        """The partitions of each changed topic, as a list that `finish` turns into a tuple."""
        self._settings: dict[r.ConfigResource, dict[str, str]] = {}
        self._configured_groups = image.configured_groups
        self._users_bytes = image.users_bytes
        self._voters = image.voters
        self._owner_token = image.owner_token
        self._stop_reservation = image.stop_reservation
        self._store_initial_voters = image.store_founders
        self._next_group_id = image.next_group_id
        self._next_producer_id = image.next_producer_id
        self._next_broker_epoch = image.next_broker_epoch

    def finish(self, position: LogPosition) -> MetadataImage:
        for topic_id, partitions in self._partitions.items():
            topic = self._topic(topic_id)
            self._topics.set(topic_id, replace(topic, partitions=tuple(partitions)))
        for resource, settings in self._settings.items():
            if resource.type is r.ConfigResourceType.GROUP:
                known = self._configs.get(resource) is not None
                self._configured_groups += bool(settings) - known
            before = self._configs.get(resource) or {}
            self._users_bytes += _settings_bytes(resource, settings)
            self._users_bytes -= _settings_bytes(resource, before)
            if settings:
                self._configs.set(resource, settings)
            else:
                self._configs.remove(resource)
        return MetadataImage(
            position=position,
            cluster=self._cluster,
            brokers=self._brokers.result(),
            topics=self._topics.result(),
            topic_ids=self._topic_ids.result(),
            collision_names=self._collisions.result(),
            groups=self._groups.result(),
            configs=self._configs.result(),
            configured_groups=self._configured_groups,
            acls=self._acls.result(),
            credentials=self._credentials.result(),
            quotas=self._quotas.result(),
            wishes=self._pending_operations.result(),
            remote_topics=self._remote_topics.result(),
            owner_token=self._owner_token,
            queues=self._queues.result(),
            users_bytes=self._users_bytes,
            voters=self._voters,
            stop_reservation=self._stop_reservation,
            store_founders=self._store_initial_voters,
            next_group_id=self._next_group_id,
            next_producer_id=self._next_producer_id,
            next_broker_epoch=self._next_broker_epoch,
        )

    def touched(self) -> Touched:
        return Touched(self._brokers.touched, self._topics.touched, self._configs.touched)

    # The cluster

    def cluster_created(self, record: r.ClusterCreated) -> None:
        if self._cluster is not None:
            raise ImageError(f"cluster {self._cluster.cluster_id} already exists: {record}")
        self._cluster = Cluster(record.cluster_id, record.feature_level)

    def feature_level_set(self, record: r.FeatureLevelSet) -> None:
        if self._cluster is None or record.feature_level <= self._cluster.feature_level:
            raise ImageError(f"the feature level can only rise: {record}")
        self._cluster = replace(self._cluster, feature_level=record.feature_level)

    def counters_set(self, record: r.CountersSet) -> None:
        present = (self._next_group_id, self._next_producer_id, self._next_broker_epoch)
        wanted = (record.next_group_id, record.next_producer_id, record.next_broker_epoch)
        if any(new < old for new, old in zip(wanted, present, strict=True)):
            raise ImageError(
                "counters never go back, but this record would lower the next group id, "
                f"producer id or broker epoch from {present}: {record}"
            )
        self._next_group_id, self._next_producer_id, self._next_broker_epoch = wanted

    def producer_ids_allotted(self, record: r.ProducerIdsAllotted) -> None:
        if record.first < self._next_producer_id:
            raise ImageError(f"producer ids below {self._next_producer_id} are taken: {record}")
        self._next_producer_id = record.first + record.count

    # Brokers

    def broker_registered(self, record: r.BrokerRegistered) -> None:
        if record.epoch < self._next_broker_epoch:
            raise ImageError(f"broker epochs below {self._next_broker_epoch} are taken: {record}")
        self._next_broker_epoch = record.epoch + 1
        self._brokers.set(record.node, BrokerImage(record, fenced=True))

    def broker_fenced(self, record: r.BrokerFenced) -> None:
        self._brokers.set(record.node, replace(self._broker(record), fenced=True))

    def broker_unfenced(self, record: r.BrokerUnfenced) -> None:
        self._brokers.set(record.node, replace(self._broker(record), fenced=False))

    def broker_removed(self, record: r.BrokerRemoved) -> None:
        self._broker(record)
        self._brokers.remove(record.node)
        self._drop_settings(r.ConfigResource(r.ConfigResourceType.BROKER, str(record.node)))

    def stop_reserved(self, record: r.StopReserved) -> None:
        if record.number <= self._stop_reservation.number:
            raise ImageError(
                f"the number of the reservation for stopping a broker can only rise: {record}"
            )
        self._stop_reservation = record

    def voters_set(self, record: r.VotersSet) -> None:
        if not record.nodes or len(set(record.nodes)) < len(record.nodes):
            raise ImageError(f"voters must be one or more different nodes: {record}")
        self._voters = record.nodes

    def store_initial_voters_set(self, record: r.StoreFoundersSet) -> None:
        if self._store_initial_voters:
            raise ImageError(
                "the key-value store has initial voters already, and this record would set them "
                f"again: {record}"
            )
        self._store_initial_voters = record.founders

    def _broker(self, record: r.BrokerFenced | r.BrokerUnfenced | r.BrokerRemoved) -> BrokerImage:
        broker = self._brokers.get(record.node)
        if broker is None or broker.epoch != record.epoch:
            raise ImageError(f"no broker is registered with that node and epoch: {record}")
        return broker

    # Topics

    def topic_created(self, record: r.TopicCreated) -> None:
        if self._topics.get(record.topic_id) or self._topic_ids.get(record.name):
            raise ImageError(f"the topic already exists: {record}")
        self._topics.set(record.topic_id, Topic(record.topic_id, record.name))
        self._topic_ids.set(record.name, record.topic_id)
        self._collisions.set(collision_name(record.name), record.name)

    def topic_dated(self, record: r.TopicDated) -> None:
        topic = self._topic(record.topic_id)
        self._topics.set(topic.topic_id, replace(topic, created_ms=record.created_ms))

    def topic_deleted(self, record: r.TopicDeleted) -> None:
        topic = self._topic(record.topic_id)
        for partition in self._partitions_of(topic):
            self._groups.remove(partition.group)
        del self._partitions[topic.topic_id]
        self._topics.remove(topic.topic_id)
        self._topic_ids.remove(topic.name)
        self._collisions.remove(collision_name(topic.name))
        self._drop_settings(r.ConfigResource(r.ConfigResourceType.TOPIC, topic.name))

    def remote_topic_set(self, record: r.RemoteTopicSet) -> None:
        _set(self._remote_topics, record.topic_id, record.name if record.exists else None)

    def owner_token_set(self, record: r.OwnerTokenSet) -> None:
        self._owner_token = record

    def partition_assigned(self, record: r.PartitionAssigned) -> None:
        if not record.replicas or len({x.node for x in record.replicas}) < len(record.replicas):
            raise ImageError(f"replicas must be on one or more different nodes: {record}")
        partitions = self._partitions_of(self._topic(record.topic_id))
        assigned = Partition(record.group, record.replicas, record.assignment_epoch)
        if record.partition == len(partitions):
            self._add_partition(record, partitions, assigned)
            return
        if record.partition > len(partitions):
            raise ImageError(f"the topic has only {len(partitions)} partitions: {record}")
        present = partitions[record.partition]
        if present.group != record.group or present.assignment_epoch >= record.assignment_epoch:
            raise ImageError(
                "a new assignment must keep the Raft group, and is only valid if the epoch rises; "
                f"the partition is {present}, the record is {record}"
            )
        # A mere reordering changes the preferred leader, and is no move. A move that is redirected
        # keeps `former`, which is always the last assignment that was complete.
        moves = present.former or set(present.replicas) != set(record.replicas)
        partitions[record.partition] = replace(
            present,
            replicas=record.replicas,
            assignment_epoch=record.assignment_epoch,
            former=(present.former or present.replicas) if moves else (),
        )

    def partition_history(self, record: r.PartitionHistory) -> None:
        partitions = self._partitions_of(self._topic(record.topic_id))
        if record.partition >= len(partitions):
            raise ImageError(f"the topic has only {len(partitions)} partitions: {record}")
        present = partitions[record.partition]
        if present.assignment_epoch != record.assignment_epoch:
            raise ImageError(
                "the current assignment is different from the one that the record refers to; "
                f"the partition is {present}, the record is {record}"
            )
        partitions[record.partition] = replace(
            present, former=record.former, settled_term=record.settled_term
        )

    def partition_recreated(self, record: r.PartitionRecreated) -> None:
        partitions = self._partitions_of(self._topic(record.topic_id))
        if record.partition >= len(partitions):
            raise ImageError(f"the topic has only {len(partitions)} partitions: {record}")
        present = partitions[record.partition]
        partitions[record.partition] = replace(present, first_term=record.first_term)

    def operation_set(self, record: r.WishSet) -> None:
        _set(self._pending_operations, (record.kind, record.subject), record.nodes)

    def _add_partition(
        self, record: r.PartitionAssigned, partitions: list[Partition], assigned: Partition
    ) -> None:
        if record.group < self._next_group_id:
            raise ImageError(f"group ids below {self._next_group_id} are taken: {record}")
        self._next_group_id = record.group + 1
        self._groups.set(record.group, PartitionRef(record.topic_id, record.partition))
        partitions.append(assigned)

    def _topic(self, topic_id: bytes) -> Topic:
        topic = self._topics.get(topic_id)
        if topic is None:
            raise ImageError(f"there is no topic {topic_id.hex()}")
        return topic

    def _partitions_of(self, topic: Topic) -> list[Partition]:
        if topic.topic_id not in self._partitions:
            self._partitions[topic.topic_id] = list(topic.partitions)
        return self._partitions[topic.topic_id]

    # Configurations

    def config_set(self, record: r.ConfigSet) -> None:
        resource = r.ConfigResource(record.resource_type, record.resource_name)
        if resource.type is r.ConfigResourceType.TOPIC:
            topic_id = self._topic_ids.get(resource.name)
            if topic_id is None:
                raise ImageError(f"there is no such topic: {record}")
            text = (record.value or "").strip().lower()
            if record.key == "remote.storage.enable" and text == "true":
                self._remote_topics.set(topic_id, resource.name)
        settings = self._settings_of(resource)
        if record.value is None:
            settings.pop(record.key, None)
        else:
            # Scripts give thousands of topics the same settings: each text is kept once.
            settings[intern(record.key)] = intern(record.value)

    def queue_set(self, record: r.QueueSet) -> None:
        self._set_counted(self._queues, record.group, record.topics)

    def _settings_of(self, resource: r.ConfigResource) -> dict[str, str]:
        if resource not in self._settings:
            self._settings[resource] = dict(self._configs.get(resource) or {})
        return self._settings[resource]

    def _drop_settings(self, resource: r.ConfigResource) -> None:
        if self._configs.get(resource) is not None or resource in self._settings:
            self._settings[resource] = {}

    # Security

    def acl_set(self, record: r.AclSet) -> None:
        self._set_counted(self._acls, record.acl, True if record.exists else None)

    def scram_credential_set(self, record: r.ScramCredentialSet) -> None:
        self._set_counted(self._credentials, (record.user, record.mechanism), record.credential)

    def quota_set(self, record: r.QuotaSet) -> None:
        self._set_counted(self._quotas, (record.entity, record.key), record.value)

    def _set_counted[K, V](self, values: _DraftMap[K, V], key: K, value: V | None) -> None:
        before = values.get(key)
        self._users_bytes -= 0 if before is None else _bytes_in((key, before))
        self._users_bytes += 0 if value is None else _bytes_in((key, value))
        _set(values, key, value)


def _settings_bytes(resource: r.ConfigResource, settings: Mapping[str, str]) -> int:
    """Count the bytes of a resource's settings in a snapshot, which repeats its name for each
    one."""
    texts = "".join([*settings, *settings.values()])
    return len(settings) * _bytes_in(resource.name) + _bytes_in(texts)


def _bytes_in(value: object) -> int:
    """Count the bytes of the strings and byte strings in a value, including nested tuples."""
    if isinstance(value, str):
        return len(value if value.isascii() else value.encode())
    if isinstance(value, tuple):
        return sum(map(_bytes_in, value))
    return len(value) if isinstance(value, bytes) else 0


def _set[K, V](values: _DraftMap[K, V], key: K, value: V | None) -> None:
    if value is None:
        values.remove(key)
    else:
        values.set(key, value)


_APPLY: Mapping[type[Any], Callable[[_Draft, Any], None]] = {
    r.ClusterCreated: _Draft.cluster_created,
    r.FeatureLevelSet: _Draft.feature_level_set,
    r.BrokerRegistered: _Draft.broker_registered,
    r.BrokerFenced: _Draft.broker_fenced,
    r.BrokerUnfenced: _Draft.broker_unfenced,
    r.BrokerRemoved: _Draft.broker_removed,
    r.StopReserved: _Draft.stop_reserved,
    r.VotersSet: _Draft.voters_set,
    r.StoreFoundersSet: _Draft.store_initial_voters_set,
    r.TopicCreated: _Draft.topic_created,
    r.TopicDated: _Draft.topic_dated,
    r.TopicDeleted: _Draft.topic_deleted,
    r.RemoteTopicSet: _Draft.remote_topic_set,
    r.OwnerTokenSet: _Draft.owner_token_set,
    r.PartitionAssigned: _Draft.partition_assigned,
    r.PartitionHistory: _Draft.partition_history,
    r.PartitionRecreated: _Draft.partition_recreated,
    r.WishSet: _Draft.operation_set,
    r.ConfigSet: _Draft.config_set,
    r.QueueSet: _Draft.queue_set,
    r.AclSet: _Draft.acl_set,
    r.ScramCredentialSet: _Draft.scram_credential_set,
    r.QuotaSet: _Draft.quota_set,
    r.ProducerIdsAllotted: _Draft.producer_ids_allotted,
    r.CountersSet: _Draft.counters_set,
}
