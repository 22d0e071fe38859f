"""The topics of dead letters: which one is allowed, and writing to its leader.

    write_dead_letters  [topic id, partition, batch]  ->  [error, message]

The leader handles the batch like one of a producer.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from metadata.cluster.decisions.delays import target_of
from metadata.rpc import Rpc
from metadata.settings.delays import DELAY_MAX, DELAY_TARGET
from metadata.settings.kinds import Writer
from partitions.api.data.produce import ALL, accepted
from partitions.api.data.record_checks import RecordChecks
from partitions.api.framework.controller_calls import ControllerCalls
from partitions.api.framework.leader_calls import (
    APPEND,
    BATCH_BYTES_MAX,
    LeaderOperation,
    Reply,
    appended,
)
from partitions.api.framework.leadership import Leadership, asked_topic
from partitions.api.framework.services import BaseServices
from partitions.api.framework.topic_creation import TopicCreation, new_topic
from partitions.coordinators.groups.share.dead_letter_batch import Demands
from partitions.coordinators.groups.share.dead_letters import Destination, OnWritten
from partitions.delays.times import DELIVER_AFTER, DELIVER_AT, due_ms
from partitions.errors import ErrorCode, KafkaError
from partitions.replicas.interface import Replica

OPERATION = "write_dead_letters"
TIMEOUT_US = 10_000_000
ENABLED = "errors.deadletterqueue.group.enable"


class DeadLetterAccess:
    """One per broker. Implements `partitions.coordinators.groups.share.dead_letters`'s
    DeadLetterTopics."""

    def __init__(
        self, services: BaseServices, leadership: Leadership, calls: ControllerCalls, rpc: Rpc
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

    def find(self, topic: str, source: Replica) -> Destination:
        """The partition with the number of the source's, modulo their number, as in Kafka."""
        self._check_name(topic, source)
        found = self._services.image().topic(topic)
        if found is None:
            raise self._missing(topic)
        configs = self._configs.of_topic(topic)
        if not configs[ENABLED].value:
            text = f"topic {topic} does not accept dead letters: set its {ENABLED}=true"
            raise KafkaError(ErrorCode.INVALID_CONFIG, text)
        return Destination(found, source.partition % len(found.partitions), self._demands(topic))

    def _demands(self, topic: str) -> Demands:
        """A waiting room also demands what the topics behind it do."""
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
        return Demands(size, needs_keys, refuses)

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
        """The error; begins to create the topic if brokers may do that."""
        code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if not self._services.settings.create_dead_letters:
            return KafkaError(code, f"there is no topic {topic}: create it with {ENABLED}=true")
        configs = {ENABLED: "true", "message.timestamp.type": "CreateTime"}
        self._creation.begin([new_topic(topic, configs=configs)])
        return KafkaError(code, f"topic {topic} is being created")

    # --- writing

    def write(self, place: Destination, batch: bytes, done: OnWritten) -> None:
        """Ask the leader to write it."""

        def answered(result: Sequence[int] | KafkaError) -> None:
            done(result if isinstance(result, KafkaError) else None)

        self._operation.call(place.topic, place.partition, [place.partition, batch], answered)

    def _serve(self, reply: Reply, topic_id: bytes, number: int, batch: bytes) -> None:
        topic = asked_topic(self._services.image(), "", topic_id)
        replica = self._leadership.leading_replica(topic, number)
        now_ms = self._services.reactor.wall_ms()
        records = memoryview(bytearray(batch))
        records, header = accepted(replica, records, RecordChecks(), now_ms, lambda: True)
        replica.append(
            records,
            header,
            acks=ALL,
            on_done=lambda outcome: reply(appended(outcome)),
            writer=Writer.DELIVERY,
        )


def _is_refused_delay(now_ms: int, max_ms: int, name: str, value: bytes | None) -> bool:
    if name not in (DELIVER_AT, DELIVER_AFTER):
        return False
    try:
        return due_ms([(name, value)], now_ms) > now_ms + max_ms
    except ValueError:
        return True
