"""What the programs have in common."""

import shutil
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, ClassVar

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from jepsen.clients.kafka import silent
from jepsen.systems.brokers import BrokerSystem
from jepsen.systems.processes import Processes
from tests.interop.programs.outputs import KEYS, Output, Topic, as_text

FED = 100
"""Numbers of each key that a program gets at a time."""
PARTITIONS = 3
REPLICAS = 3
EXPIRY_MS = 20_000
"""A killed program keeps its partitions and open transactions for so long. Kafka needs half of that
to replace a broker."""
DONE_S = 60.0


class Program(Processes, ABC):
    """A process for each instance. `heal` starts them, and `kill` leaves nothing of one's local
    state."""

    name: ClassVar[str]
    replicas: ClassVar[int] = REPLICAS
    clusters_needed: ClassVar[int] = 1
    instances: ClassVar[int] = 1
    """If there are several, the others take over from one that is killed."""
    lacks_a_broker: ClassVar[bool] = False
    """Its whole life is spent with one broker down, instead of surviving the kill of each."""

    @classmethod
    @abstractmethod
    def install(cls) -> None:
        """Raises `kafka_jars.MissingTool`."""

    def __init__(self, directory: Path, clusters: Sequence[BrokerSystem]) -> None:
        """Create its topics, too."""
        super().__init__(directory, nodes=range(1, self.instances + 1))
        self.bootstraps = [cluster.bootstrap() for cluster in clusters]
        self.fed: Counter[str] = Counter()
        self.outputs: Sequence[Output] = ()

    def state(self, node: int) -> Path:
        """Where an instance keeps local state."""
        return self.directory / f"state-{node}"

    def begin(self) -> None:
        """Start it for the first time."""
        self.heal()

    def kill(self, node: int) -> None:
        super().kill(node)
        shutil.rmtree(self.state(node), ignore_errors=True)

    def inspect(self) -> None:
        """Look at it with Kafka's tools while it works. Raises AssertionError."""

    @abstractmethod
    def feed(self) -> None:
        """Give it `FED` more numbers of every key."""

    def _next(self) -> list[tuple[str, int]]:
        """Keys with their next numbers, for a program that copies."""
        following = [(key, self.fed[key] + n) for n in range(1, FED + 1) for key in KEYS]
        self._count()
        return following

    def _count(self) -> None:
        self.fed.update(dict.fromkeys(KEYS, FED))


class WordCount(Program):
    """Reads lines of words from the topic `input`, and writes every new count of a word."""

    input: ClassVar[str]
    output: ClassVar[str]
    decode = staticmethod(as_text)
    counts: ClassVar[type[Topic]] = Topic

    def __init__(self, directory: Path, clusters: Sequence[BrokerSystem]) -> None:
        super().__init__(directory, clusters)
        create_topics(self.bootstraps[0], self.input, self.output, replicas=self.replicas)
        self.outputs = [self.counts(self.bootstraps[0], self.output, PARTITIONS, self.decode)]

    def feed(self) -> None:
        produce(self.bootstraps[0], self.input, [(None, " ".join(KEYS))] * FED)
        self._count()


def create_topics(
    bootstrap: str, *names: str, partitions: int = PARTITIONS, replicas: int = REPLICAS
) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap}, logger=silent)
    created = admin.create_topics([NewTopic(name, partitions, replicas) for name in names])
    for future in created.values():
        future.result(DONE_S)


def produce(bootstrap: str, topic: str, records: Iterable[tuple[str | None, str]]) -> None:
    """Write them once each, in their order."""
    settings: dict[str, Any] = {"bootstrap.servers": bootstrap, "enable.idempotence": True}
    producer = Producer(settings, logger=silent)
    for key, value in records:
        producer.produce(topic, value, key)
    left = producer.flush(DONE_S)
    assert not left, f"{left} records of {topic} could not be written in {DONE_S:g} s"
