"""Producers and members of groups, request by request: a test can continue what they began."""

import time
from dataclasses import dataclass
from typing import Any

from partitions.protocol.records.batch import build_batch
from partitions.protocol.records.record import Record
from partitions.protocol.wire import ApiKey
from tests.releases.broker import Broker

ACCEPT, RELEASE, REJECT = 1, 2, 3


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def create(broker: Broker, topic: str, partitions: int = 1, **configs: Any) -> None:
    """`configs` have underscores for dots."""

    def body(m: Any) -> Any:
        listed = [
            m.CreatableTopicConfig(name=name.replace("_", "."), value=str(value))
            for name, value in configs.items()
        ]
        wanted = m.CreatableTopic(
            name=topic, num_partitions=partitions, replication_factor=1, configs=listed
        )
        return m.CreateTopicsRequest(topics=[wanted], timeout=30_000)

    broker.ask(ApiKey.CREATE_TOPICS, 5, body)


def produce(broker: Broker, topic: str, batch: Any, partition: int = 0, name: Any = None) -> int:
    """The offset of the batch. `name` is a transactional id."""

    def body(m: Any) -> Any:
        data = [m.PartitionProduceData(index=partition, records=bytes(batch))]
        topics = [m.TopicProduceData(name=topic, partition_data=data)]
        return m.ProduceRequest(transactional_id=name, acks=-1, timeout=30_000, topic_data=topics)

    (found,) = broker.ask(ApiKey.PRODUCE, 9, body)["responses"]
    return found["partition_responses"][0]["base_offset"]


def send(broker: Broker, topic: str, value: bytes, delay: bytes | None = None) -> None:
    """Produce a batch of one record, with the time of the broker's clock."""
    headers = (("deliver-after", delay),) if delay else ()
    record = Record(timestamp=int(broker.now_s() * 1000), value=value, headers=headers)
    produce(broker, topic, build_batch([record], base_timestamp=record.timestamp))


def find_coordinator(broker: Broker, key: str, kind: int) -> None:
    """Creates the internal topic."""
    broker.ask(
        ApiKey.FIND_COORDINATOR, 3, lambda m: m.FindCoordinatorRequest(key=key, key_type=kind)
    )


def commit(broker: Broker, group: str, offset: int, member: str = "", epoch: int = -1) -> None:
    """Commit an offset of partition 0 of `orders`."""

    def body(m: Any) -> Any:
        partition = m.OffsetCommitRequestPartition(
            partition_index=0, committed_offset=offset, committed_metadata=f"née {offset}"
        )
        return m.OffsetCommitRequest(
            group_id=group,
            generation_id_or_member_epoch=epoch,
            member_id=member,
            topics=[m.OffsetCommitRequestTopic(name="orders", partitions=[partition])],
        )

    find_coordinator(broker, group, 0)
    broker.ask(ApiKey.OFFSET_COMMIT, 9, body)


@dataclass
class Producer:
    """An idempotent producer; with a name, a transactional one that writes to `payments`."""

    transactional_id: str | None
    producer_id: int
    producer_epoch: int

    @classmethod
    def start(cls, broker: Broker, name: str | None = None) -> Producer:
        if name:
            find_coordinator(broker, name, 1)
        found = broker.ask(
            ApiKey.INIT_PRODUCER_ID,
            4,
            lambda m: m.InitProducerIdRequest(transactional_id=name, transaction_timeout=900_000),
        )
        return cls(name, found["producer_id"], found["producer_epoch"])

    def batch(self, value: bytes, sequence: int = 0) -> bytearray:
        return build_batch(
            [Record(value=value)],
            base_timestamp=now_ms(),
            producer_id=self.producer_id,
            producer_epoch=self.producer_epoch,
            base_sequence=sequence,
            transactional=self.transactional_id is not None,
        )

    def pay(self, broker: Broker, group: str, offset: int) -> None:
        """Begin a transaction with a record, and an offset of `group`."""

        def add(m: Any) -> Any:
            fields = {f"v3_and_below_{name}": value for name, value in vars(self).items()}
            topics = [m.AddPartitionsToTxnTopic(name="payments", partitions=[0])]
            return m.AddPartitionsToTxnRequest(**fields, v3_and_below_topics=topics)

        def offsets(m: Any) -> Any:
            partition = m.TxnOffsetCommitRequestPartition(
                partition_index=0, committed_offset=offset, committed_metadata=""
            )
            topics = [m.TxnOffsetCommitRequestTopic(name="orders", partitions=[partition])]
            return m.TxnOffsetCommitRequest(**vars(self), group_id=group, topics=topics)

        broker.ask(ApiKey.ADD_PARTITIONS_TO_TXN, 3, add)
        produce(broker, "payments", self.batch(b"paid"), name=self.transactional_id)
        broker.ask(
            ApiKey.ADD_OFFSETS_TO_TXN,
            3,
            lambda m: m.AddOffsetsToTxnRequest(**vars(self), group_id=group),
        )
        broker.ask(ApiKey.TXN_OFFSET_COMMIT, 2, offsets)

    def end(self, broker: Broker, committed: bool) -> None:
        broker.ask(ApiKey.END_TXN, 3, lambda m: m.EndTxnRequest(**vars(self), committed=committed))


def _queue_id(broker: Broker) -> bytes:
    found = broker.ask(
        ApiKey.METADATA,
        12,
        lambda m: m.MetadataRequest(topics=[m.MetadataRequestTopic(name="jobs")]),
    )
    return bytes.fromhex(found["topics"][0]["topic_id"])


def acquire(broker: Broker, member: str) -> list[tuple[int, int, int]]:
    """Join the share group `jobs` and fetch: (first offset, last offset, deliveries)."""
    topic = _queue_id(broker)
    broker.ask(
        ApiKey.SHARE_GROUP_HEARTBEAT,
        1,
        lambda m: m.ShareGroupHeartbeatRequest(
            group_id="jobs", member_id=member, subscribed_topic_names=["jobs"]
        ),
    )

    def body(m: Any) -> Any:
        topics = [m.FetchTopic(topic_id=topic, partitions=[m.FetchPartition()])]
        limits = {"max_wait": 1000, "min_bytes": 1, "max_records": 100, "batch_size": 100}
        return m.ShareFetchRequest(group_id="jobs", member_id=member, topics=topics, **limits)

    return [
        (each["first_offset"], each["last_offset"], each["delivery_count"])
        for found in broker.ask(ApiKey.SHARE_FETCH, 1, body)["responses"]
        for each in found["partitions"][0]["acquired_records"]
    ]


def acknowledge(broker: Broker, member: str, outcomes: list[int]) -> None:
    """Acknowledge the first records of `jobs`."""
    topic = _queue_id(broker)

    def body(m: Any) -> Any:
        batch = m.AcknowledgementBatch(last_offset=len(outcomes) - 1, acknowledge_types=outcomes)
        partitions = [m.AcknowledgePartition(acknowledgement_batches=[batch])]
        topics = [m.AcknowledgeTopic(topic_id=topic, partitions=partitions)]
        return m.ShareAcknowledgeRequest(
            group_id="jobs", member_id=member, share_session_epoch=1, topics=topics
        )

    broker.ask(ApiKey.SHARE_ACKNOWLEDGE, 1, body)
