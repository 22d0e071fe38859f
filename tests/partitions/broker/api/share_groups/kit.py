"""Members of a share group, and a broker of fakes that leads their partitions and keeps their
states."""

from math import inf
from typing import Any

from partitions.broker.coordinators.groups.share.leader import GroupRules
from partitions.broker.coordinators.groups.share.share_partition import AcknowledgeType
from partitions.protocol import wire
from partitions.protocol.internal_topics import CONSUMER_OFFSETS, SHARE_GROUP_STATE
from tests.kits.broker.bodies import classes_of
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeReplica, FakeServices
from tests.kits.broker.groups import MEMBER, ask, go_on

GROUP = "workers"
FETCH, ACKNOWLEDGE = 78, 79
F, A = classes_of(FETCH), classes_of(ACKNOWLEDGE)
Span = tuple[int, int]


def share_requests(key: int, topic_id: bytes) -> dict[int, Any]:
    """Requests of a member that `share` has added."""
    m = classes_of(key)
    batch = {"first_offset": 0, "last_offset": 1, "acknowledge_types": [1, 1]}
    return {
        76: lambda: m.ShareGroupHeartbeatRequest(
            group_id="shares", member_id="other", member_epoch=0, subscribed_topic_names=["t"]
        ),
        77: lambda: m.ShareGroupDescribeRequest(
            group_ids=["shares"], include_authorized_operations=False
        ),
        **_offsets_requests(m),
        78: lambda: m.ShareFetchRequest(
            group_id="shares",
            member_id=MEMBER,
            share_session_epoch=1,
            max_wait=100,
            min_bytes=1,
            max_records=10,
            batch_size=10,
            share_acquire_mode=0,
            topics=[
                m.FetchTopic(
                    topic_id=topic_id,
                    partitions=[
                        m.FetchPartition(
                            partition_index=0,
                            acknowledgement_batches=[m.AcknowledgementBatch(**batch)],
                        )
                    ],
                )
            ],
        ),
        79: lambda: m.ShareAcknowledgeRequest(
            group_id="shares",
            member_id=MEMBER,
            share_session_epoch=1,
            topics=[
                m.AcknowledgeTopic(
                    topic_id=topic_id,
                    partitions=[
                        m.AcknowledgePartition(
                            partition_index=0,
                            acknowledgement_batches=[m.AcknowledgementBatch(**batch)],
                        )
                    ],
                )
            ],
        ),
    }


def _offsets_requests(m: Any) -> dict[int, Any]:
    """Of group `idle`, which has no members."""
    return {
        90: lambda: m.DescribeShareGroupOffsetsRequest(
            groups=[m.DescribeShareGroupOffsetsRequestGroup(group_id="idle", topics=None)]
        ),
        91: lambda: m.AlterShareGroupOffsetsRequest(
            group_id="idle",
            topics=[
                m.AlterShareGroupOffsetsRequestTopic(
                    topic_name="t",
                    partitions=[
                        m.AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=2)
                    ],
                )
            ],
        ),
        92: lambda: m.DeleteShareGroupOffsetsRequest(
            group_id="idle", topics=[m.DeleteShareGroupOffsetsRequestTopic(topic_name="t")]
        ),
    }


def heartbeat(services: FakeServices, group: str, member: str, epoch: int, *topics: str) -> Any:
    """The answer to a ShareGroupHeartbeat."""
    body = wire.share_group_heartbeat.ShareGroupHeartbeatRequest(
        group_id=group,
        member_id=member,
        member_epoch=epoch,
        subscribed_topic_names=list(topics) or None,
    )
    return ask(services, 76, 1, body)


def share(services: FakeServices, member: str) -> None:
    """Share group `shares` has a member; another one has locked the first records of t-0."""
    assert heartbeat(services, "shares", MEMBER, 0, "t").error_code == 0
    for epoch in (0, -1):
        assert heartbeat(services, "idle", MEMBER, epoch, "t").error_code == 0
    services.share_rules = GroupRules(first_age_ms=inf)
    (states,) = services.add_topic(SHARE_GROUP_STATE)
    services.share_states.leadership(states)
    services.reactor.settle()
    assert Member(services, member, 1, "shares").fetch(records=2) == [(0, 1)]


def sharing(records: int = 10, **rules: Any) -> tuple[FakeServices, FakeReplica]:
    """Topic `t` with some records, for groups that begin at its start; its only replica."""
    services = FakeServices()
    services.share_rules = GroupRules(**{"first_age_ms": inf, **rules})
    (states,) = services.add_topic(SHARE_GROUP_STATE)
    services.share_states.leadership(states)
    (groups,) = services.add_topic(CONSUMER_OFFSETS)
    services.groups.leadership(groups)
    (replica,) = services.add_topic("t")
    for _ in range(records):
        replica.store()
    services.reactor.settle()
    assert heartbeat(services, GROUP, "any", 0, "t").error_code == 0
    return services, replica


class Member:
    """A member with a connection of its own."""

    def __init__(
        self, services: FakeServices, name: str, connection: int, group: str = GROUP, partition=0
    ) -> None:
        self.client = Client(services, connection_id=connection)
        self.services = services
        self.name = {"group_id": group, "member_id": name}
        self.epoch = 0
        self.partition = partition

    def send_fetch(
        self, *acknowledged: tuple[int, int, AcknowledgeType], records: int = 100, wait: int = 500
    ) -> None:
        """A ShareFetch of its partition of `t`, with acknowledgements."""
        batches = [
            F.AcknowledgementBatch(first_offset=a, last_offset=b, acknowledge_types=[kind])
            for a, b, kind in acknowledged
        ]
        part = F.FetchPartition(partition_index=self.partition, acknowledgement_batches=batches)
        body = F.ShareFetchRequest(
            **self.name,
            share_session_epoch=self.epoch,
            max_wait=wait,
            min_bytes=1,
            max_records=records,
            batch_size=records,
            share_acquire_mode=1,
            topics=[F.FetchTopic(topic_id=b"t".ljust(16, b"\0"), partitions=[part])],
        )
        self.epoch += 1
        self.client.send(FETCH, 2, body)

    def receive(self) -> Any:
        """The response, once everything went well."""
        for _ in range(3):
            go_on(self.services)
        ((_, answer),) = self.client.receive()
        assert self.client.log.errors == []
        return answer

    def fetch(self, *acknowledged: Any, **limits: int) -> list[Span]:
        """The acquired records."""
        self.send_fetch(*acknowledged, **limits)
        return spans(self.receive())

    def acknowledge(
        self, first: int, last: int, kind: AcknowledgeType = AcknowledgeType.ACCEPT
    ) -> None:
        """Send a ShareAcknowledge for its partition of `t`."""
        batch = A.AcknowledgementBatch(
            first_offset=first, last_offset=last, acknowledge_types=[kind]
        )
        part = A.AcknowledgePartition(
            partition_index=self.partition, acknowledgement_batches=[batch]
        )
        body = A.ShareAcknowledgeRequest(
            **self.name,
            share_session_epoch=self.epoch,
            is_renew_ack=kind is AcknowledgeType.RENEW,
            topics=[A.AcknowledgeTopic(topic_id=b"t".ljust(16, b"\0"), partitions=[part])],
        )
        self.epoch += 1
        self.client.send(ACKNOWLEDGE, 2, body)


def spans(answer: Any) -> list[Span]:
    """The acquired records in the response to a ShareFetch."""
    assert answer.error_code == 0, answer
    parts = [part for topic in answer.responses for part in topic.partitions]
    assert [part.error_code for part in parts] == [0] * len(parts)
    return [
        (each.first_offset, each.last_offset) for part in parts for each in part.acquired_records
    ]


def error_of(answer: Any) -> int:
    """The error of the only partition in a response."""
    assert answer.error_code == 0, answer
    ((part,),) = [topic.partitions for topic in answer.responses]
    return int(part.error_code)


def offsets(services: FakeServices, topics: Any = None) -> dict[tuple[str, int], tuple[int, int]]:
    """(start, lag) by partition."""
    m = wire.describe_share_group_offsets
    group = m.DescribeShareGroupOffsetsRequestGroup(group_id=GROUP, topics=topics)
    (found,) = ask(services, 90, 1, m.DescribeShareGroupOffsetsRequest(groups=[group])).groups
    assert found.error_code == 0
    return {
        (topic.topic_name, part.partition_index): (part.start_offset, part.lag)
        for topic in found.topics
        for part in topic.partitions
    }


def alteration(start: int) -> Any:
    m = wire.alter_share_group_offsets
    part = m.AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=start)
    topic = m.AlterShareGroupOffsetsRequestTopic(topic_name="t", partitions=[part])
    return m.AlterShareGroupOffsetsRequest(group_id=GROUP, topics=[topic])
