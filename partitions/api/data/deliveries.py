"""The targets of waiting rooms: what they would refuse, and appending to them.

    deliver  [topic id, partition, batch]  ->  [error, message, mark]

The room's leader applies the target's rules before it commits a step, so that every repetition of
the step has the same records. The target's leader only compares the step's number with its mark.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Final

from metadata.cluster.image import MetadataImage, Topic
from metadata.rpc import Rpc
from metadata.settings import BrokerLayers, TopicConfig, topic_config
from metadata.settings.kinds import WAITING_ROOM, Writer
from partitions.api.data.recompression import recompressed
from partitions.api.data.record_checks import NO_KEY, RecordChecks, RecordsRefused
from partitions.api.data.schema_checks import SchemaChecks
from partitions.api.framework.leader_calls import (
    APPEND,
    BATCH_BYTES_MAX,
    LeaderOperation,
    Reply,
    appended,
)
from partitions.api.framework.leadership import Leadership, asked_topic
from partitions.delays.batches import check_times, delivery_batch
from partitions.delays.delivery import Target
from partitions.delays.index import Waiting
from partitions.errors import ErrorCode, KafkaError
from partitions.records import HEADER_BYTES, Codec, encode_batch, parse_header, validate_batch
from partitions.replicas.admission import check_writer
from partitions.replicas.replica import PartitionReplica
from partitions.storage.states.deliveries import epoch_and_sequence, room_producer_id
from raftlog.seams import Reactor
from raftlog.tasks import Call

OPERATION: Final = "deliver"
TIMEOUT_US: Final = 3_000_000
_NULL_KEY: Final = b"\x01"
_NUMBERED: Final = re.compile(r"^record \d+ of the batch")
_NO_CONNECTION: Final = -1


class Deliveries:
    """One per broker. Implements `partitions.delays.delivery.Targets`."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        rpc: Rpc,
        image: Callable[[], MetadataImage],
        layers: Callable[[], BrokerLayers],
        leadership: Leadership,
        schemas: SchemaChecks,
    ) -> None:
        self._reactor = reactor
        self._image = image
        self._layers = layers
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

    def find(self, room: PartitionReplica) -> Target:
        name, image = room.config.delay_target_topic, self._image()
        topic = image.topics.get(bytes.fromhex(room.config.delay_target_id))
        if topic is None:
            cure = (
                "to deliver to the new topic of that name,"
                if image.topic(name)
                else "create it, and"
            )
            text = f"its target {name} was deleted: {cure} set delay.target.topic again"
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID, text)
        config = self._config(topic)
        check_writer(f"its target {name}", config.kind, config.state, Writer.DELIVERY)
        return Target(topic.partitions[room.partition].group, _bytes_max(config))

    def is_deleted(self, group: int) -> bool:
        image = self._image()
        return group < image.next_group_id and image.group(group) is None

    def _config(self, topic: Topic) -> TopicConfig:
        return topic_config(self._image().topic_config(topic.name), self._layers(), topic.name)

    def _partition(self, group: int) -> tuple[Topic, int]:
        found = self._image().group(group)
        if found is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID, "this broker does not know its target")
        return found[0], found[1]

    # --- the target's rules

    async def screen(self, group: int, records: list[Waiting]) -> dict[int, str]:
        topic, _ = self._partition(group)
        config, now_ms = self._config(topic), self._reactor.wall_ms()
        reasons = {}
        if config.compacts or config.kind is WAITING_ROOM or len(records) == 1:
            found = [(each.offset, _reason(each.body, config, now_ms)) for each in records]
            reasons = {offset: reason for offset, reason in found if reason}
        # A check ends at the first unknown schemas, so it is repeated without their records.
        while more := await self._screen_schemas(group, records, reasons):
            reasons |= more
        return reasons

    async def _screen_schemas(
        self, group: int, records: list[Waiting], refused: dict[int, str]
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
            return {rest[0].offset: _of_one(error.message)}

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
            return {rest[at].offset: _of_one(text) for at, text in refusal.records}
        return {}

    # --- appending

    def send(
        self,
        group: int,
        room_id: bytes,
        number: int,
        bodies: list[bytes],
        time_ms: int,
        done: Callable[[int | KafkaError], None],
    ) -> None:
        topic, partition = self._partition(group)
        epoch, sequence = epoch_and_sequence(number)
        producer = (room_producer_id(room_id), epoch, sequence)
        batch = _batch(bodies, time_ms, _bytes_max(self._config(topic)), producer)

        def answered(result: Sequence[int] | KafkaError) -> None:
            if isinstance(result, KafkaError):
                text = f"its target {topic.name} takes no records: {result.message}"
                done(KafkaError(result.code, text))
            else:
                done(result[0])

        self._operation.call(topic, partition, [partition, bytes(batch)], answered)

    def _serve(self, reply: Reply, topic_id: bytes, number: int, data: bytes) -> None:
        replica = self._leadership.leading_replica(asked_topic(self._image(), "", topic_id), number)
        batch = memoryview(bytearray(data))
        header = parse_header(batch)
        validate_batch(batch, header)
        if replica.config.compression_type != "producer":
            anew = recompressed(batch, header, replica.config)
            if anew is not None and len(anew) <= replica.max_message_bytes:
                batch = memoryview(anew)
        mark: int = replica.append_delivered(batch, lambda outcome: reply(appended(outcome, mark)))


def _bytes_max(config: TopicConfig) -> int:
    return min(config.max_message_bytes, BATCH_BYTES_MAX)


def _batch(
    bodies: list[bytes], time_ms: int, bytes_max: int, producer: tuple[int, int, int] = (-1, -1, -1)
) -> bytearray:
    """A record may only fit because its producer compressed it. All clients can read gzip."""
    plain = delivery_batch(bodies, time_ms)
    header = parse_header(plain)._replace(
        attributes=int(Codec.GZIP if len(plain) > bytes_max else Codec.NONE),
        producer_id=producer[0],
        producer_epoch=producer[1],
        base_sequence=producer[2],
    )
    return encode_batch(header, memoryview(plain)[HEADER_BYTES:])


def _reason(body: bytes, config: TopicConfig, now_ms: int) -> str:
    """Why the target refuses a record, its schemas aside; empty if it does not."""
    if config.compacts and body.startswith(_NULL_KEY):
        return f"the record {NO_KEY}"
    limit = _bytes_max(config)
    if (
        len(body) + 2 * HEADER_BYTES > limit
        and (size := len(_batch([body], now_ms, limit))) > limit
    ):
        return f"the record needs {size} bytes, and the target takes {limit} (max.message.bytes)"
    if config.kind is WAITING_ROOM:
        data = bytes(delivery_batch([body], now_ms)[HEADER_BYTES:])
        try:
            check_times(data, 1, now_ms, config.delay_max_ms)
        except KafkaError as error:
            return _of_one(error.message)
    return ""


def _of_one(reason: str) -> str:
    return _NUMBERED.sub("the record", reason)
