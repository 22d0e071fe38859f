"""Writes a share group's dead letters (records that its members failed to process) to a dead-letter
topic, and decides whether a topic may receive them.

These calls go to the broker that leads the dead-letter topic's partition:

    write_dead_letters      [topic id, partition, batch]                        -> [error, message]
    write_dead_letter_part  [topic id, partition, checksum, size, place, part]  -> [error, message]

The leader handles the batch like a producer's, but does not apply `max.message.bytes`. A batch that
is too large for one call is sent in parts, one after the other.
"""

from dataclasses import replace
from functools import partial

from metadata.cluster.decisions.delays import target_of
from metadata.cluster.settings.delays import DELAY_MAX, DELAY_TARGET
from metadata.cluster.settings.kinds import PartitionWriter
from metadata.rpc import Rpc
from partitions.broker.api.data.produce import ALL
from partitions.broker.api.data.recompression import recompressed
from partitions.broker.api.data.record_checks import RecordChecks
from partitions.broker.api.framework.controller_calls import ControllerCalls
from partitions.broker.api.framework.dead_letter_owners import require_owner_may_read
from partitions.broker.api.framework.leader_calls import (
    APPEND,
    BATCH_BYTES_MAX,
    LeaderOperation,
    Reply,
    appended,
)
from partitions.broker.api.framework.leadership import PartitionLeadership, asked_topic
from partitions.broker.api.framework.services import BaseServices
from partitions.broker.api.framework.topic_creation import TopicCreation, new_topic
from partitions.broker.api.share_groups.batch_parts import BatchParts
from partitions.broker.coordinators.groups.share.dead_letter_batch import (
    DEAD_LETTER_BYTES_MAX,
    Demands,
)
from partitions.broker.coordinators.groups.share.dead_letters import (
    DeadLetterDestination,
    OnWritten,
)
from partitions.broker.delays.times import DELIVER_AFTER, DELIVER_AT, due_ms
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import parse_header, validate_batch
from raftlog import tasks
from raftlog.cbor_schema import Bytes, Id, Int, tuple_of
from raftlog.tasks import Call

OPERATION = "write_dead_letters"
TIMEOUT_US = 10_000_000
ENABLED = "errors.deadletterqueue.group.enable"
PART_BYTES = BATCH_BYTES_MAX
_PART = tuple_of(
    topic_id=Id(16),
    partition=Int(0, 2**31 - 1),
    checksum=Int(0),
    size=Int(1, DEAD_LETTER_BYTES_MAX),
    place=Int(0),
    part=Bytes(BATCH_BYTES_MAX),
)


class DeadLetterAccess:
    """Gives a broker's share groups access to their dead-letter topics.

    It implements `DeadLetterTopics` of `partitions.broker.coordinators.groups.share.dead_letters`.
    """

    def __init__(
        self,
        services: BaseServices,
        leadership: PartitionLeadership,
        calls: ControllerCalls,
        rpc: Rpc,
    ) -> None:
        self._services = services
        self._leadership = leadership
        self._configs = calls.configs
        self._creation = TopicCreation(calls, "cannot create a topic for dead letters")
        self._operation = LeaderOperation(
            OPERATION,
            rpc=rpc,
            leadership=leadership,
            arguments=APPEND,
            timeout_us=TIMEOUT_US,
            serve=self._serve,
        )
        self._parts = BatchParts(services.reactor, 2 * DEAD_LETTER_BYTES_MAX, TIMEOUT_US)
        self._part_operation = LeaderOperation(
            "write_dead_letter_part",
            rpc=rpc,
            leadership=leadership,
            arguments=_PART,
            timeout_us=TIMEOUT_US,
            serve=self._serve_part,
        )

    def find(self, topic: str, source: Replica) -> DeadLetterDestination:
        """Return the partition of the dead-letter topic `topic` that receives the records of the
        partition `source` which a share group has failed to process. Raise KafkaError if `topic`
        cannot take them.

        As in Kafka, its number is the source's partition number modulo the number of partitions of
        `topic`.
        """
        self._check_name(topic, source)
        found = self._services.image().topic(topic)
        if found is None:
            raise self._missing(topic)
        configs = self._configs.of_topic(topic)
        if not configs[ENABLED].value:
            text = f"topic {topic} does not accept dead letters: set its {ENABLED}=true"
            raise KafkaError(ErrorCode.INVALID_CONFIG, text)
        return DeadLetterDestination(
            found, source.partition % len(found.partitions), self._demands(topic)
        )

    def authorize(self, owner: str, group_id: str, source: Replica, topic: str) -> None:
        require_owner_may_read(self._services, owner, group_id, source.topic, topic)

    def _demands(self, topic: str) -> Demands:
        """Return the limits that a dead-letter topic sets on the records written to it: the size of
        a batch, whether keys are required, and which delays are refused.

        If it is a delay topic, the limits of the target topics to which it delivers count too. A
        delay topic still stores a dead letter that is too large for its targets, but refuses one
        whose requested delay it could never honour.
        """
        image, chain = self._services.image(), [self._configs.of_topic(topic)]
        while (target := target_of(image, image.topic_config(topic))) is not None:
            topic = target.name
            chain.append(self._configs.of_topic(topic))
        size = min(BATCH_BYTES_MAX, *[int(str(each["max.message.bytes"].value)) for each in chain])
        needs_keys = "compact" in str(chain[-1]["cleanup.policy"].value)
        limits = [int(str(each[DELAY_MAX].value)) for each in chain if each[DELAY_TARGET].value]
        if not limits:
            return Demands(size, needs_keys)
        refuses = partial(_is_refused_delay, self._services.reactor.wall_ms(), min(limits))
        return Demands(size, needs_keys, refuses, BATCH_BYTES_MAX)

    def _check_name(self, topic: str, source: Replica) -> None:
        prefix = self._services.settings.dead_letters_prefix
        if topic.startswith("__"):
            reason = "topics whose names begin with __ are internal"
        elif not topic.startswith(prefix):
            reason = (
                f"its name has to begin with {prefix} (errors.deadletterqueue.topic.name.prefix)"
            )
        elif topic == source.topic:
            reason = "the group reads this topic, so it would get its dead letters again"
        else:
            return
        text = f"topic {topic} cannot have dead letters of {source.topic}: {reason}"
        raise KafkaError(ErrorCode.INVALID_CONFIG, text)

    def _missing(self, topic: str) -> KafkaError:
        """Return the error for a missing dead-letter topic, and start to create the topic if the
        settings allow that."""
        code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if not self._services.settings.create_dead_letters:
            return KafkaError(code, f"there is no topic {topic}: create it with {ENABLED}=true")
        configs = {ENABLED: "true", "message.timestamp.type": "CreateTime"}
        self._creation.begin([new_topic(topic, configs=configs)])
        return KafkaError(code, f"topic {topic} is being created")

    # --- writing

    def write(self, destination: DeadLetterDestination, batch: bytes, done: OnWritten) -> None:
        """Send a batch of dead letters (records that a share group has failed to process) to the
        leader of the partition `destination`. Call `done` with None once the batch is committed, or
        with the error."""
        tasks.run(self._send(destination, batch), done, KafkaError)

    async def _send(self, destination: DeadLetterDestination, batch: bytes) -> None:
        topic, number, _ = destination
        if len(batch) <= PART_BYTES:
            await Call(partial(self._operation.call, topic, number, [number, batch]))
            return
        for at in range(0, len(batch), PART_BYTES):
            part = [number, parse_header(batch).crc, len(batch), at, batch[at : at + PART_BYTES]]
            await Call(partial(self._part_operation.call, topic, number, part))

    def _serve_part(
        self, reply: Reply, topic_id: bytes, number: int, crc: int, size: int, at: int, part: bytes
    ) -> None:
        batch = self._parts.add((topic_id, number, crc), size, at, part)
        if batch is None:
            reply(())
        else:
            self._serve(reply, topic_id, number, batch)

    def _serve(self, reply: Reply, topic_id: bytes, number: int, batch: bytes) -> None:
        topic = asked_topic(self._services.image(), "", topic_id)
        replica = self._leadership.leading_replica(topic, number)
        now_ms = self._services.reactor.wall_ms()
        records = memoryview(bytearray(batch))
        header, config = parse_header(records), replica.config
        validate_batch(records, header)
        any_size = replace(config, max_message_bytes=DEAD_LETTER_BYTES_MAX)
        records, header = RecordChecks().check(records, header, any_size, now_ms)
        if config.compression_type != "producer":
            anew = recompressed(records, header, config)
            if anew is not None and len(anew) <= DEAD_LETTER_BYTES_MAX:
                records, header = memoryview(anew), parse_header(anew)
        replica.append(
            records,
            header,
            acks=ALL,
            on_done=lambda outcome: reply(appended(outcome)),
            writer=PartitionWriter.DELIVERY,
        )


def _is_refused_delay(now_ms: int, max_ms: int, name: str, value: bytes | None) -> bool:
    if name not in (DELIVER_AT, DELIVER_AFTER):
        return False
    try:
        return due_ms([(name, value)], now_ms) > now_ms + max_ms
    except ValueError:
        return True
