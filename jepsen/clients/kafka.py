"""A client that produces and consumes with librdkafka, the most common Kafka client library."""

import logging
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from itertools import groupby
from operator import itemgetter
from typing import Any, Final

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic

from jepsen.clients.client import Failed, Unknown, Unsuitable, number_in
from jepsen.clients.new_producer import NewProducers
from partitions.clients.kafka.sockets import run

SEND_S: Final = 5.0
"""A record that is not acknowledged within this many seconds has an unknown outcome."""
POLL_S: Final = 0.1
POLLED_MAX: Final = 500
NAME: Final = "jepsen"
"""The default prefix of the test's topics and consumer groups. A run on a cluster that others use
too gets another prefix."""
ONCE: Final = {"acks": 1, "enable.idempotence": False, "retries": 0}
"""With these settings, a producer waits only for the leader's acknowledgement, and never
retries."""
SMALL_FETCHES: Final = {
    "max.partition.fetch.bytes": 2048,
    "fetch.max.bytes": 8192,
    "message.max.bytes": 8192,  # librdkafka allows no lower `fetch.max.bytes`
}
"""With these settings, a consumer that is behind reaches both limits of a fetch. A run's records
are too few and too small for the default limits."""
PARTITIONS: Final = 2
"""Each test topic has this many partitions. Workloads number the partitions across all topics, and
call these numbers keys: 0 and 1 are in the first topic."""
REPLICAS_MAX: Final = 7
"""The highest replication factor that quorate allows."""
_NEVER_SENT: Final = frozenset(
    [KafkaError._PURGE_QUEUE, KafkaError.MSG_SIZE_TOO_LARGE, KafkaError._QUEUE_FULL]
)
_HOPELESS: Final = frozenset(
    [KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.INVALID_CONFIG, KafkaError.POLICY_VIOLATION]
)

silent = logging.getLogger("jepsen.librdkafka")
silent.addHandler(logging.NullHandler())
silent.propagate = False


def place(key: int, name: str = NAME) -> tuple[str, int]:
    """Return the topic and partition that `key` stands for. Workloads number all partitions of the
    test's topics consecutively, and call these numbers keys. `name` is the topics' prefix."""
    return f"{name}-{key // PARTITIONS}", key % PARTITIONS


def key_at(topic: str, partition: int) -> int:
    """Return the number by which workloads know this partition. They number all partitions of the
    test's topics consecutively, and call these numbers keys."""
    return int(topic.rpartition("-")[2]) * PARTITIONS + partition


def create_topics(
    bootstrap: str,
    keys: Sequence[int],
    replicas: int,
    timeout_s: float,
    configs: Mapping[str, str] | None = None,
    *,
    name: str = NAME,
    settings: Mapping[str, str] | None = None,
) -> None:
    """Create the topics that contain the partitions `keys` (numbered across all test topics), with
    retries. Raise Unsuitable after `timeout_s`, or after an error that a retry cannot cure."""
    ours: dict[str, Any] = {"bootstrap.servers": bootstrap, "logger": silent}
    admin = AdminClient({**(settings or {}), **ours})
    names = sorted({place(key, name)[0] for key in keys})
    replicas = min(replicas, REPLICAS_MAX)
    topics = [NewTopic(name, PARTITIONS, replicas, config=dict(configs or {})) for name in names]
    deadline = time.monotonic() + timeout_s
    while topics:
        futures = admin.create_topics(topics, operation_timeout=5, request_timeout=5)
        errors = {topic: error for topic, made in futures.items() if (error := _error(made))}
        topics = [topic for topic in topics if topic.topic in errors]
        for topic, error in errors.items():
            if error.code() in _HOPELESS or time.monotonic() > deadline:
                raise Unsuitable(f"the topic {topic} could not be created: {error.str()}")
        time.sleep(POLL_S if topics else 0)


def _error(created: Future[None]) -> KafkaError | None:
    try:
        created.result()
    except KafkaException as raised:
        error: KafkaError = raised.args[0]
        return None if error.code() == KafkaError.TOPIC_ALREADY_EXISTS else error
    return None


class KafkaClient:
    """A `Client` with a librdkafka producer and consumer.

    A new client reads each partition that `assign` gives it from the beginning.
    """

    def __init__(
        self,
        bootstrap: str,
        name: str = NAME,
        new_producers: NewProducers | None = None,
        **more: Mapping[str, Any],
    ) -> None:
        """`new_producers` take over some sends from librdkafka. `more` has additional librdkafka
        settings, under the names `producer`, `consumer` and `common`."""
        self._name = name
        self._new_producers = new_producers
        settings: dict[str, Any] = {
            **more.get("common", {}),
            "bootstrap.servers": bootstrap,
            "logger": silent,
            "socket.timeout.ms": 1000,  # then it retries: this tests idempotence
            "reconnect.backoff.max.ms": 500,
        }
        self._producer_settings = {
            **settings,
            "acks": "all",
            "enable.idempotence": True,  # else retries may duplicate records
            "linger.ms": 0,
            "delivery.timeout.ms": int(SEND_S * 1000),
            **more.get("producer", {}),
        }
        self._producer = Producer(self._producer_settings)
        self._settings = {
            **settings,
            "group.id": name,
            "session.timeout.ms": 6000,
            "heartbeat.interval.ms": 500,
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "fetch.wait.max.ms": 50,
            **more.get("consumer", {}),
        }
        self._consumer = Consumer(self._settings)
        self._keys: list[int] = []
        """The keys (partitions) to read while the consumer is not a member of a consumer group."""
        self._next: dict[int, int] = {}
        """The offset after the last polled record of each partition."""
        self._member = False
        self._moved: list[int] = []
        """The partitions that the consumer group has assigned to this consumer, or revoked from it,
        since the last poll."""

    def invoke(self, f: str, value: Any) -> Any:
        if f == "assign":
            return self._assign(value)
        if f == "subscribe":
            return self._subscribe(value)
        if f == "copy":
            return self._copy(value)
        done: list[Any] = []
        for what, parts in groupby(value, itemgetter(0)):
            if what == "send":  # all in flight together
                records = [(key, value) for _, key, value in parts]
                done += self._send_as_new_producer(records) or self._send(records)
            else:
                for _ in parts:
                    done += self._poll()
                    self._commit()
        return done

    def _copy(self, shift: int) -> list[Any]:
        """Poll records, produce each one to the partition whose number is `shift` higher than that
        of its source, and commit the consumer's offsets. Partitions are numbered across all test
        topics."""
        *before, polled = self._poll()
        moved = [part for part in before if part[0] == "rebalance"]  # earlier polls are not copied
        records = [(key + shift, value) for key, found in polled[1].items() for _, value in found]
        try:
            sent = self._send(records)
        except Failed as error:
            raise Unknown(str(error)) from error  # the next copy must not skip these records
        self._commit()
        return [*moved, polled, *sent]

    def _commit(self) -> None:
        """Commit the consumer's offsets if it is in a consumer group, so that the partitions' next
        owner continues after the polled records. Errors are ignored."""
        if self._member:
            with suppress(KafkaException):  # the next owner then reads them again
                self._consumer.commit()

    def _send_as_new_producer(self, records: Sequence[tuple[int, int]]) -> list[Any] | None:
        """Like `_send`, or return None if no new producer takes these records."""
        keys = {key for key, _ in records}
        if self._new_producers is None or len(keys) > 1:
            return None
        (key,) = keys
        values = [value for _, value in records]
        offsets = run(self._new_producers.send(*place(key, self._name), values, SEND_S))
        if offsets is None:
            return None
        return [
            ["send", key, [offset, value]] for offset, value in zip(offsets, values, strict=True)
        ]

    def _send(self, records: Sequence[tuple[int, int]]) -> list[Any]:
        """Produce `records`, pairs of a partition's number and a value, and wait for their
        acknowledgements. Return `["send", partition, [offset, value]]` for each."""
        offsets: dict[int, int | None] = {}
        """The offsets of the acknowledged records, by their position in `records`."""
        errors: list[KafkaError] = []

        def ended(position: int, error: KafkaError | None, message: Message) -> None:
            if error is None:
                offsets[position] = message.offset()
            else:
                errors.append(error)

        try:
            for position, (key, value) in enumerate(records):
                topic, partition = place(key, self._name)
                told = partial(ended, position)
                self._producer.produce(topic, str(value), partition=partition, on_delivery=told)
            self._producer.flush(2 * SEND_S)
        # A broker lost the producer's state. A callback after this error raises SystemError.
        except (KafkaException, SystemError) as refused:
            raise Unknown(str(refused.__cause__ or refused)) from refused
        # The send has only failed for certain if none of its records ever left the client.
        never = [error for error in errors if error.code() in _NEVER_SENT]
        if never and len(never) == len(records):
            raise Failed(never[0].name())
        if len(offsets) < len(records):
            raise Unknown(errors[0].name() if errors else "no answer")
        return [["send", key, [offsets[at], value]] for at, (key, value) in enumerate(records)]

    def _assign(self, keys: list[int]) -> list[int]:
        if self._member:  # a late revocation would end the old one's assignment
            self._consumer.close()
            self._consumer = Consumer(self._settings)
            self._member, self._moved, self._next = False, [], {}
        self._keys = keys
        places = {key: place(key, self._name) for key in keys}
        self._consumer.assign([TopicPartition(*places[k], self._next.get(k, 0)) for k in keys])
        return keys

    def _subscribe(self, keys: list[int]) -> list[int]:
        """Join the consumer group with a subscription to the topics of these keys (each key stands
        for a partition). From then on the client commits offsets, where a partition's next owner
        continues."""
        topics = sorted({place(key, self._name)[0] for key in keys})
        self._consumer.unassign()
        self._consumer.subscribe(
            topics, on_assign=self._move, on_revoke=self._move, on_lost=self._move
        )
        self._member = True
        return keys

    def _move(self, _: Consumer, places: list[TopicPartition]) -> None:
        self._moved += [key_at(each.topic, each.partition) for each in places]

    def _poll(self) -> list[Any]:
        """Poll the available records, and return them as `["poll", records]` steps for the history.
        If the group rebalances meanwhile, a `["rebalance", keys]` step separates the records polled
        before and after."""
        found: list[Any] = []
        records: dict[int, list[list[int]]] = {}
        for number in range(POLLED_MAX):
            message = self._next_message(0 if number else POLL_S)
            if self._moved:
                found += [["poll", records], ["rebalance", sorted(set(self._moved))]]
                records, self._moved = {}, []
            if message is None:
                break
            if message.error() is None:  # the library handles errors itself
                self._note(message, records)
        return [*found, ["poll", records]]

    def _next_message(self, wait_s: float) -> Message | None:
        try:
            return self._consumer.poll(wait_s)
        except KafkaException as error:
            raise Unknown(str(error)) from error  # a record may have been consumed and lost

    def _note(self, message: Message, records: dict[int, list[list[int]]]) -> None:
        topic, partition, offset = message.topic(), message.partition(), message.offset()
        assert topic is not None
        assert partition is not None
        assert offset is not None
        key = key_at(topic, partition)
        self._next[key] = offset + 1
        records.setdefault(key, []).append([offset, number_in(message.value())])

    def close(self) -> None:
        if self._new_producers is not None:
            self._new_producers.close()
        self._producer.purge()
        self._consumer.close()
