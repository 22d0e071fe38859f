"""A topic and a group of consumers that read it."""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import confluent_kafka
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.kits.live.cluster import Cluster
from tests.kits.live.waiting import wait_for

PARTITIONS = 6
POLL_S = 0.02
PATIENCE_S = 40.0
SESSION_MS = 6_000
NOTHING = confluent_kafka.OFFSET_INVALID

CLASSIC: dict[str, Any] = {"session.timeout.ms": SESSION_MS, "heartbeat.interval.ms": 500}
"""Settings of members of classic groups."""


DOOMED = """
import json, sys
from confluent_kafka import Consumer
consumer = Consumer(json.loads(sys.argv[1]))
consumer.subscribe([sys.argv[2]])
while True:
    consumer.poll(1)
"""


class Group:
    """A topic with values `0`, `1`, ... over all partitions, and consumers of it."""

    def __init__(self, cluster: Cluster, name: str, settings: dict[str, Any] = CLASSIC) -> None:
        """`settings` of the consumers."""
        self.settings = settings
        self.cluster = cluster
        self.name = name
        self.topic = f"topic-of-{name}"
        self.written = 0
        self.seen: list[tuple[int, int]] = []
        """(partition, offset) in the order in which consumers were given them."""
        self.processes: list[subprocess.Popen[bytes]] = []
        """Of members that are to be killed."""
        self._open: list[Consumer] = []
        self.admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        self.admin.create_topics([NewTopic(self.topic, PARTITIONS, 3)])[self.topic].result(30)

    def write(self, count: int) -> None:
        """So many more values, one after another in each partition."""
        producer = confluent_kafka.Producer(
            {"bootstrap.servers": self.cluster.bootstrap, "log_level": 0}
        )
        for number in range(self.written, self.written + count):
            producer.produce(self.topic, str(number).encode(), partition=number % PARTITIONS)
        assert producer.flush(PATIENCE_S) == 0
        self.written += count

    def consumer(self, *, subscribe: bool = True, **settings: Any) -> Consumer:
        """One more; closed at the end."""
        changed = {key.replace("_", "."): value for key, value in settings.items()}
        consumer = Consumer({**self._all_settings(), **changed})
        self._open.append(consumer)
        if subscribe:
            consumer.subscribe([self.topic])
        return consumer

    def _all_settings(self) -> dict[str, Any]:
        return {
            "bootstrap.servers": self.cluster.bootstrap,
            "group.id": self.name,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "reconnect.backoff.max.ms": 500,
            "log_level": 0,
            **self.settings,
        }

    def doomed(self) -> subprocess.Popen[bytes]:
        """A member in a process of its own, which can be killed."""
        arguments = [json.dumps(self._all_settings()), self.topic]
        self.processes.append(
            subprocess.Popen([sys.executable, "-c", DOOMED, *arguments], stdin=subprocess.DEVNULL)
        )
        return self.processes[-1]

    def close(self, consumer: Consumer) -> None:
        """It leaves the group."""
        self._open.remove(consumer)
        consumer.close()

    def close_all(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait(PATIENCE_S)
        while self._open:
            self.close(self._open[0])

    def poll_until(self, condition: Callable[[], bool], what: str) -> None:
        """Poll every consumer until the condition holds; what they are given is noted."""

        def look() -> bool:
            for consumer in self._open:
                message = consumer.poll(POLL_S)
                if message is not None and message.error() is None:
                    place = (message.partition(), message.offset())
                    assert None not in place
                    self.seen.append(place)  # type: ignore[arg-type]
            return condition()

        wait_for(look, PATIENCE_S, what)

    def shared(self, *sizes: int) -> Callable[[], bool]:
        """Do the open consumers have so many partitions each, and all of them together?"""

        def look() -> bool:
            assigned = [[p.partition for p in c.assignment()] for c in self._open]
            numbers = sorted(number for numbers in assigned for number in numbers)
            fits = sorted(map(len, assigned)) == sorted(sizes)
            return fits and numbers == list(range(PARTITIONS))

        return look

    def all_seen(self) -> bool:
        return len(set(self.seen)) == self.written

    def committed(self) -> dict[int, int]:
        """By partition, as a consumer from outside sees it; patiently: brokers may have died."""
        places = [TopicPartition(self.topic, number) for number in range(PARTITIONS)]
        consumer = self.consumer(subscribe=False)

        def look() -> list[TopicPartition] | None:
            try:
                return consumer.committed(places, timeout=5)
            except confluent_kafka.KafkaException:
                return None

        found = wait_for(look, PATIENCE_S, "committed offsets")
        self.close(consumer)
        return {place.partition: place.offset for place in found}

    def coordinator(self) -> int:
        """The broker's id."""

        def look() -> int | None:
            try:
                described = self.admin.describe_consumer_groups([self.name])[self.name].result(5)
            except confluent_kafka.KafkaException:
                return None
            return int(described.coordinator.id)

        return wait_for(look, PATIENCE_S, "the coordinator")


@contextmanager
def grouped(cluster: Cluster, name: str, settings: dict[str, Any] = CLASSIC) -> Iterator[Group]:
    group = Group(cluster, name, settings)
    try:
        yield group
    finally:
        group.close_all()


def commit(group: Group, consumer: Consumer) -> None:
    """As an application does: again, when the coordinator has moved."""

    def committed() -> bool:
        try:
            consumer.commit(asynchronous=False)
        except confluent_kafka.KafkaException as error:
            if error.args[0].retriable() or error.args[0].code() in _AGAIN:
                return False
            raise
        return True

    group.poll_until(committed, "a commit")


_AGAIN = (
    confluent_kafka.KafkaError.REBALANCE_IN_PROGRESS,
    confluent_kafka.KafkaError.NOT_COORDINATOR,
    confluent_kafka.KafkaError._TIMED_OUT,
)
