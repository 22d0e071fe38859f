"""Checks the due records of a delay topic against its target's rules, and appends them there.

The delay topic's leader makes this call to the target's leader:

    deliver  [topic id, partition, batches]  ->  [error, message, last sequence number]

Delivery proceeds in numbered steps. Each step becomes one batch, whose sequence number comes from
the step's number. The delay topic's leader applies the target's rules before it commits a step, so
that every retry of the step has the same records. The target's leader only deduplicates: it skips
the batches that are not above the last sequence number that it has appended. Below the cluster's
feature level 9, a call has one batch.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from metadata.cluster.image import MetadataImage, Topic
from metadata.cluster.settings import TopicConfig
from metadata.cluster.settings.kinds import DELAY_TOPIC, PartitionWriter
from metadata.rpc import Rpc
from partitions.broker.api.data.delay_topic_rules import DelayTopicRules
from partitions.broker.api.data.recompression import recompressed
from partitions.broker.api.data.record_checks import NO_KEY, RecordChecks, RecordsRefused
from partitions.broker.api.data.schema_checks import SchemaChecks
from partitions.broker.api.framework.leader_calls import (
    APPEND,
    BATCH_BYTES_MAX,
    LeaderOperation,
    Reply,
    appended,
)
from partitions.broker.api.framework.leadership import PartitionLeadership, asked_topic
from partitions.broker.delays.batches import check_times, delivery_batch, stamp_delivery
from partitions.broker.delays.index import WaitingRecord
from partitions.broker.delays.targets import DeliveryTarget, NotAppended
from partitions.broker.replicas.admission import check_writer
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage.states.deliveries import delay_producer_id, epoch_and_sequence
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import HEADER_BYTES, parse_header, split_batches, validate_batch
from raftlog.seams import Reactor
from raftlog.tasks import Call

OPERATION: Final = "deliver"
TIMEOUT_US: Final = 3_000_000
_NULL_KEY: Final = b"\x01"
_RECORD: Final = "the record"
"""The start of the reason why a target refuses a record. Unlike a producer's error, it has no
index, because the batch that was checked is not kept."""
_NO_CONNECTION: Final = -1
_EMPTY_BODY: Final = b"\x01\x01\x00"
_BEFORE_APPEND: Final = (
    ErrorCode.KAFKA_STORAGE_ERROR,
    ErrorCode.NOT_ENOUGH_REPLICAS,
    ErrorCode.POLICY_VIOLATION,
)
"""Errors after which the target's leader has certainly appended none of the batches."""


class DelayedDeliveries:
    """Both sides of a delivery; implements `partitions.broker.delays.targets.Targets`.

    It sends the due records of this broker's delay topics to the targets' leaders, and appends
    those that arrive for partitions that this broker leads.
    """

    def __init__(
        self,
        *,
        reactor: Reactor,
        rpc: Rpc,
        image: Callable[[], MetadataImage],
        rules: DelayTopicRules,
        leadership: PartitionLeadership,
        schemas: SchemaChecks,
    ) -> None:
        self._reactor = reactor
        self._image = image
        self._rules = rules
        self._leadership = leadership
        self._schemas = schemas
        self._operation = LeaderOperation(
            OPERATION,
            rpc=rpc,
            leadership=leadership,
            arguments=APPEND,
            results=["mark"],
            timeout_us=TIMEOUT_US,
            serve=self._serve,
        )

    def feature_level(self) -> int:
        return self._image().feature_level

    def rules(self, delay_topic: PartitionReplica) -> TopicConfig:
        return self._rules.for_producers(delay_topic.config)

    def find(self, delay_topic: PartitionReplica) -> DeliveryTarget:
        name, image = delay_topic.config.delay_target_topic, self._image()
        topic = image.topics.get(bytes.fromhex(delay_topic.config.delay_target_id))
        if not delay_topic.config.delay_target_id:
            text = (
                f"it is a copy without a target: to deliver to {name}, set delay.target.topic again"
            )
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID, text)
        if topic is None:
            cure = (
                "to deliver to the new topic of that name,"
                if image.topic(name)
                else "create it, and"
            )
            text = f"its target {name} was deleted: {cure} set delay.target.topic again"
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID, text)
        config = self._config(topic)
        check_writer(f"its target {name}", config.kind, config.state, PartitionWriter.DELIVERY)
        more = len(topic.partitions) - len(image.topics.get(delay_topic.topic_id, topic).partitions)
        return DeliveryTarget(
            topic.partitions[delay_topic.partition].group, _bytes_max(config), more
        )

    def bytes_max(self, group: int) -> int:
        return _bytes_max(self._config(self._partition(group)[0]))

    def is_deleted(self, group: int) -> bool:
        image = self._image()
        return group < image.next_group_id and image.group(group) is None

    def _config(self, topic: Topic) -> TopicConfig:
        return self._rules.config(topic.name)

    def _partition(self, group: int) -> tuple[Topic, int]:
        found = self._image().group(group)
        if found is None:
            raise KafkaError(
                ErrorCode.UNKNOWN_TOPIC_ID,
                "this broker does not know the partition that the delayed "
                "records are to be written to",
            )
        return found[0], found[1]

    # --- the target's rules

    async def screen(self, group: int, records: list[WaitingRecord]) -> dict[int, str]:
        topic, _ = self._partition(group)
        config, now_ms = self._config(topic), self._reactor.wall_ms()
        reasons = {}
        if config.compacts or config.kind is DELAY_TOPIC:
            found = [(each.offset, _reason(each.body, config, now_ms)) for each in records]
            reasons = {offset: reason for offset, reason in found if reason}
        # A check stops at the first unknown schemas, so it is repeated without their records.
        while more := await self._screen_schemas(group, records, reasons):
            reasons |= more
        return reasons

    async def _screen_schemas(
        self, group: int, records: list[WaitingRecord], refused: dict[int, str]
    ) -> dict[int, str]:
        topic, _ = self._partition(group)
        config, now_ms = self._config(topic), self._reactor.wall_ms()
        checks = config.confluent_key_schema_validation or config.confluent_value_schema_validation
        rest = [each for each in records if each.offset not in refused] if checks else []
        if not rest:
            return {}
        batch = memoryview(delivery_batch([each.body for each in rest], now_ms))
        record_checks = RecordChecks()
        try:
            record_checks.check(batch, parse_header(batch), config, now_ms)
        except KafkaError as error:
            if len(rest) > 1:  # The settings have changed since `screen`.
                raise
            if isinstance(error, RecordsRefused):
                return _by_offset(rest, error)
            return {rest[0].offset: error.message}

        def check(done: Callable[[KafkaError | None], None]) -> None:
            origin, starts = (_NO_CONNECTION, group), record_checks.starts
            if not self._schemas.holds(
                origin, topic, config, batch, starts, lambda _, error: done(error)
            ):
                done(None)

        try:
            await Call[None](check)
        except RecordsRefused as refusal:
            if not refusal.records:
                raise
            return _by_offset(rest, refusal)
        return {}

    # --- appending

    def send(
        self,
        group: int,
        delay_topic_id: bytes,
        batches: Mapping[int, bytearray],
        time_ms: int,
        done: Callable[[int | KafkaError], None],
    ) -> None:
        topic, partition = self._partition(group)
        producer_id = delay_producer_id(delay_topic_id)
        # With nothing to deliver, send a probe with the number 0. It is never appended, but returns
        # the target's last sequence number, or the reason why the target takes no records.
        batches = batches or {0: delivery_batch([_EMPTY_BODY], time_ms)}
        for number, batch in batches.items():
            stamp_delivery(batch, time_ms, producer_id, *epoch_and_sequence(number))
        is_sent = self._leadership.current_leader(topic, partition) is not None

        def answered(result: Sequence[int] | KafkaError) -> None:
            if isinstance(result, KafkaError):
                # NotAppended promises that nothing was or will be appended. That is certain only if
                # the call never left, or was refused before the append.
                kind = KafkaError if is_sent and result.code not in _BEFORE_APPEND else NotAppended
                done(
                    kind(result.code, f"its target {topic.name} takes no records: {result.message}")
                )
            else:
                done(result[0])

        self._operation.call(topic, partition, [partition, b"".join(batches.values())], answered)

    def _serve(self, reply: Reply, topic_id: bytes, number: int, data: bytes) -> None:
        replica = self._leadership.leading_replica(asked_topic(self._image(), "", topic_id), number)
        first, batches = parse_header(data), []
        for header, view in split_batches(data):
            batch = memoryview(bytearray(view))
            validate_batch(batch, header)
            if replica.config.compression_type != "producer":
                anew = recompressed(batch, header, replica.config)
                if anew is not None and len(anew) <= replica.max_message_bytes:
                    batch = memoryview(anew)
            batches.append(batch)
        if not batches:
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE, "the request has no complete batch")
        if (first.producer_epoch, first.base_sequence) == (0, 0):
            reply = partial(_reply_as_leader, replica, reply)
        last_sequence: int = replica.append_delivered(
            batches, lambda end: reply(appended(end, last_sequence))
        )


def _reply_as_leader(replica: Replica, reply: Reply, result: Sequence[int] | KafkaError) -> None:
    """Reply with `result` if a majority confirms that `replica` leads, or else with an error.

    A probe has no records to commit, and only asks for the last sequence number. A deposed leader
    could report one that is too low.
    """
    deposed = KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "its leader has changed")
    replica.confirm(lambda leads: reply(result if leads else deposed))


def _bytes_max(config: TopicConfig) -> int:
    return min(config.max_message_bytes, BATCH_BYTES_MAX)


def _reason(body: bytes, config: TopicConfig, now_ms: int) -> str:
    """Return why a target with `config` would refuse the record, or "" if it would not.

    Schemas and size are checked elsewhere.
    """
    if config.compacts and body.startswith(_NULL_KEY):
        return f"{_RECORD} {NO_KEY}"
    if config.kind is DELAY_TOPIC:
        data = bytes(delivery_batch([body], now_ms)[HEADER_BYTES:])
        try:
            check_times(data, 1, now_ms, config.delay_max_ms, _RECORD)
        except KafkaError as error:
            return error.message
    return ""


def _by_offset(records: list[WaitingRecord], refusal: RecordsRefused) -> dict[int, str]:
    return {records[at].offset: f"{_RECORD} {reason}" for at, reason in refusal.reasons}
