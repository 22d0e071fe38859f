"""The targets of waiting rooms: what they would refuse, and appending to them.

    deliver  [topic id, partition, batch]  ->  [error, message, mark]

The room's leader applies the target's rules before it commits a step, so that every repetition of
the step has the same records. The target's leader only compares the step's number with its mark.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, Final

from metadata.cluster.image import MetadataImage, Topic
from metadata.rpc import FRAME_BYTES_MAX, Answer, OnAnswer, Rpc
from metadata.settings import BrokerLayers, TopicConfig, topic_config
from metadata.settings.kinds import WAITING_ROOM, Writer
from partitions.api.data.recompression import recompressed
from partitions.api.data.record_checks import NO_KEY, RecordChecks, RecordsRefused
from partitions.api.data.schema_checks import SchemaChecks
from partitions.api.framework.leadership import Leadership, asked_topic
from partitions.delays.batches import check_times, delivery_batch
from partitions.delays.delivery import Target
from partitions.delays.index import Waiting
from partitions.errors import ErrorCode, KafkaError
from partitions.records import HEADER_BYTES, Codec, encode_batch, parse_header, validate_batch
from partitions.replicas.admission import check_writer
from partitions.replicas.interface import AppendOutcome
from partitions.replicas.replica import PartitionReplica
from partitions.storage.states.deliveries import epoch_and_sequence, room_producer_id
from raftlog.cbor_schema import Bytes, Id, Int, OneOf, Text, tuple_of
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

OPERATION: Final = "deliver"
TIMEOUT_US: Final = 3_000_000
BATCH_BYTES_MAX: Final = FRAME_BYTES_MAX - 1024
_ARGUMENTS: Final = tuple_of(
    topic_id=Id(16), partition=Int(0, 2**31 - 1), batch=Bytes(BATCH_BYTES_MAX)
)
_ANSWER: Final = tuple_of(error=OneOf(ErrorCode), message=Text(10_000), mark=Int(0))
_NULL_KEY: Final = b"\x01"
_NUMBERED: Final = re.compile(r"^record \d+ of the batch")
_NO_CONNECTION: Final = -1

Screened = Callable[[dict[int, str] | KafkaError], None]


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
        self._rpc = rpc
        self._image = image
        self._layers = layers
        self._leadership = leadership
        self._schemas = schemas
        rpc.serve(OPERATION, _ARGUMENTS, self._serve)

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

    def screen(self, group: int, records: list[Waiting], done: Screened) -> None:
        topic, _ = self._partition(group)
        config, now_ms = self._config(topic), self._reactor.wall_ms()
        reasons = {}
        if config.compacts or config.kind is WAITING_ROOM or len(records) == 1:
            found = [(each.offset, _reason(each.body, config, now_ms)) for each in records]
            reasons = {offset: reason for offset, reason in found if reason}
        self._screen_schemas(group, records, reasons, done)

    def _screen_schemas(
        self, group: int, records: list[Waiting], reasons: dict[int, str], done: Screened
    ) -> None:
        """A check ends at the first unknown schemas, so it is repeated without their records."""
        topic, _ = self._partition(group)
        config, now_ms = self._config(topic), self._reactor.wall_ms()
        checks = config.confluent_key_schema_validation or config.confluent_value_schema_validation
        rest = [each for each in records if each.offset not in reasons] if checks else []

        def checked(_: memoryview, error: KafkaError | None) -> None:
            if not isinstance(error, RecordsRefused):
                done(error or reasons)
                return
            reasons.update({rest[at].offset: _of_one(text) for at, text in error.records})
            try:
                self._screen_schemas(group, rest, reasons, done)
            except KafkaError as failure:
                done(failure)

        if rest:
            batch = memoryview(delivery_batch([each.body for each in rest], now_ms))
            record_checks = RecordChecks()
            try:
                record_checks.check(batch, parse_header(batch), config, now_ms)
            except KafkaError as error:
                if len(rest) > 1:  # The settings have changed since `screen`.
                    raise
                done(reasons | {rest[0].offset: _of_one(error.message)})
                return
            origin = (_NO_CONNECTION, group)
            if self._schemas.holds(origin, topic, config, batch, record_checks.starts, checked):
                return
        done(reasons)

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
        leader = self._leadership.current_leader(topic, partition)
        if leader is None:
            text = f"its target {topic.name} has a partition without a leader"
            raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, text)
        epoch, sequence = epoch_and_sequence(number)
        producer = (room_producer_id(room_id), epoch, sequence)
        batch = _batch(bodies, time_ms, _bytes_max(self._config(topic)), producer)

        def answered(answer: Answer) -> None:
            failure = (ErrorCode.LEADER_NOT_AVAILABLE, answer.message, 0)
            code, message, mark = answer.value if answer.error is None else failure
            text = f"its target {topic.name} takes no records: {message}"
            done(mark if code is ErrorCode.NONE else KafkaError(code, text))

        arguments = [topic.topic_id, partition, bytes(batch)]
        self._rpc.call(leader.node, OPERATION, arguments, answered, TIMEOUT_US, answer=_ANSWER)

    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        topic_id, number, data = arguments

        def written(outcome: AppendOutcome) -> None:
            on_answer(Answer([int(outcome.error), outcome.message or outcome.error.name, mark]))

        try:
            topic = asked_topic(self._image(), "", topic_id)
            replica = self._leadership.leading_replica(topic, number)
            batch = memoryview(bytearray(data))
            header = parse_header(batch)
            validate_batch(batch, header)
            if replica.config.compression_type != "producer":
                anew = recompressed(batch, header, replica.config)
                if anew is not None and len(anew) <= replica.max_message_bytes:
                    batch = memoryview(anew)
            mark = replica.append_delivered(batch, written)
        except KafkaError as error:
            on_answer(Answer([int(error.code), error.message, 0]))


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
