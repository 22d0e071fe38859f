"""MirrorMaker 2, from one cluster to another."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from jepsen.systems.brokers import BrokerSystem
from tests.interop.programs.java import JavaProgram
from tests.interop.programs.outputs import Topic
from tests.interop.programs.program import EXPIRY_MS, PARTITIONS, REPLICAS, create_topics, produce

TOPIC = "orders"


class Mirror(JavaProgram):
    """It creates the copy of the topic itself."""

    name = "MirrorMaker 2"
    main = "org.apache.kafka.connect.mirror.MirrorMaker"
    clusters_needed = 2

    def __init__(self, directory: Path, clusters: Sequence[BrokerSystem]) -> None:
        super().__init__(directory, clusters)
        create_topics(self.bootstraps[0], TOPIC)
        self.outputs = [Topic(self.bootstraps[1], f"here.{TOPIC}", PARTITIONS)]

    def settings(self, node: int) -> Mapping[str, object]:
        return {
            "clusters": "here,there",
            "here.bootstrap.servers": self.bootstraps[0],
            "there.bootstrap.servers": self.bootstraps[1],
            "here->there.enabled": "true",
            "here->there.topics": TOPIC,
            "there->here.enabled": "false",
            "replication.factor": REPLICAS,
            "there.exactly.once.source.support": "enabled",
            "there.producer.transaction.timeout.ms": EXPIRY_MS,
            "dedicated.mode.enable.internal.rest": "true",
            "listeners": f"http://{self.for_clients(1)}",
        }

    def feed(self) -> None:
        produce(self.bootstraps[0], TOPIC, [(key, str(number)) for key, number in self._next()])
