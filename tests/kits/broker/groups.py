"""A broker of fakes that coordinates groups: one that has a member, and one that has none."""

from dataclasses import replace
from typing import Any

from metadata.cluster.image import Cluster
from partitions.broker.coordinators.groups.assigned.members import AssignmentPosition, Subscription
from partitions.broker.coordinators.groups.assigned.records import (
    ConsumerKey,
    GroupEpoch,
    KeyKind,
    encode_target,
    encode_target_epoch,
)
from partitions.broker.coordinators.groups.classic.messages import GroupSnapshot, MemberSnapshot
from partitions.broker.coordinators.groups.consumer.records import (
    encode_group_epoch,
    encode_position,
    encode_subscription,
)
from partitions.broker.coordinators.groups.records import (
    CommittedOffset,
    GroupKey,
    GroupValue,
    OffsetKey,
    encode_group,
    encode_key,
    encode_value,
)
from partitions.broker.coordinators.runtime.state import StateChange
from partitions.protocol import wire
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.protocol.records import Record
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeReplica, FakeServices

MEMBER = "member-1"
SESSION_MS = 10_000
SUBSCRIPTION = b"\x00\x01" + b"\x00\x00\x00\x01" + b"\x00\x01t" + b"\xff\xff\xff\xff"
"""Of a consumer that reads topic `t`."""


def record(change: StateChange) -> Record:
    """As it lies in the log."""
    return Record(key=encode_key(change.key), value=encode_value(change.value))


def offset_record(
    group: str, partition: int, offset: int, topic: str = "t", topic_id: bytes = b""
) -> Record:
    """A committed offset."""
    value = CommittedOffset(offset, 3, "note", 1_000, topic_id=topic_id)
    return record(StateChange(OffsetKey(group, topic, partition), value))


def group_record(group: str, generation: int = 1, session_ms: int = SESSION_MS) -> Record:
    """A group with MEMBER, who leads it."""
    member = MemberSnapshot(
        member_id=MEMBER,
        group_instance_id=None,
        client_id="client",
        client_host="/10.0.0.1",
        rebalance_timeout_ms=SESSION_MS,
        session_timeout_ms=session_ms,
        subscription=SUBSCRIPTION,
        assignment=b"assigned",
    )
    snapshot = GroupSnapshot("consumer", generation, "range", MEMBER, (member,))
    return record(StateChange(GroupKey(group), encode_group(GroupValue(snapshot, 1_000))))


def consumer_group_records(group: str, topic_id: bytes = b"t".ljust(16, b"\0")) -> list[Record]:
    """A group of the protocol `consumer` with MEMBER, who reads partition 0 of topic `t`."""
    assigned = frozenset([(topic_id, 0)])
    member = Subscription(topics=("t",), rebalance_timeout_ms=SESSION_MS)
    values = {
        ConsumerKey(group, KeyKind.GROUP): encode_group_epoch(GroupEpoch(1)),
        ConsumerKey(group, KeyKind.TARGET_EPOCH): encode_target_epoch(1),
        ConsumerKey(group, KeyKind.SUBSCRIPTION, MEMBER): encode_subscription(member),
        ConsumerKey(group, KeyKind.TARGET, MEMBER): encode_target(assigned),
        ConsumerKey(group, KeyKind.POSITION, MEMBER): encode_position(
            AssignmentPosition(1, assigned=assigned), dict.fromkeys(assigned, 1)
        ),
    }
    return [record(StateChange(key, value)) for key, value in values.items()]


def coordinating(
    *records: Record, partitions: int = 1, topic_partitions: int = 2
) -> tuple[FakeServices, FakeReplica]:
    """A broker whose only partition of groups holds `records`, and is loaded; topic `t`."""
    services = FakeServices()
    services.add_topic("t", topic_partitions)
    replicas = services.add_topic(CONSUMER_OFFSETS, partitions)
    if records:
        replicas[0].keep(list(records))
    for replica in replicas:
        services.groups.leadership(replica)
    services.reactor.settle()
    return services, replicas[0]


def go_on(services: FakeServices) -> None:
    """Whatever waits for a commit or a confirmation has it."""
    for _ in range(2):
        services.reactor.settle()
        for replica in services.replicas.values():
            replica.commit()
            confirms, replica.confirms = replica.confirms, []
            for confirmed in confirms:
                confirmed(True)


def ask(services: FakeServices, key: int, version: int, body: Any) -> Any:
    """The answer once everything went well."""
    client = Client(services)
    client.send(key, version, body)
    go_on(services)
    ((_, answer),) = client.receive()
    assert client.log.errors == []
    return answer


def commit_request(
    group: str, *offsets: tuple[int, int], topic_id: bytes = bytes(16), **fields: Any
) -> Any:
    """An OffsetCommit of (partition, offset) in topic `t`; with version 10 on give its id."""
    m = wire.offset_commit
    parts = [
        m.OffsetCommitRequestPartition(
            partition_index=partition, committed_offset=offset, committed_metadata="note"
        )
        for partition, offset in offsets
    ]
    topics = [m.OffsetCommitRequestTopic(name="t", topic_id=topic_id, partitions=parts)]
    return m.OffsetCommitRequest(group_id=group, topics=topics, **fields)


def fetched(services: FakeServices, group: str, version: int = 5) -> dict[int, int]:
    """Committed offsets in topic `t`, by partition."""
    answer = ask(
        services, 9, version, wire.offset_fetch.OffsetFetchRequest(group_id=group, topics=None)
    )
    assert answer.error_code == 0
    return {
        part.partition_index: part.committed_offset
        for topic in answer.topics
        if topic.name == "t"
        for part in topic.partitions
    }


def at_level(services: FakeServices, level: int) -> None:
    """The cluster's feature level."""
    cluster = Cluster(services.cluster_id, level)
    services.replace_image(replace(services.image(), cluster=cluster))
