"""Kafka Connect, distributed, and its file connectors."""

import json
import urllib.error
import urllib.request
from abc import abstractmethod
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from jepsen.systems.brokers import BrokerSystem
from tests.interop.programs.java import JavaProgram
from tests.interop.programs.outputs import File, Topic, in_line
from tests.interop.programs.program import EXPIRY_MS, REPLICAS, create_topics
from tests.kits.live.waiting import wait_for

TOPIC = "lines"
TEXT = "org.apache.kafka.connect.storage.StringConverter"
REST_S = 60.0


class ConnectWorker(JavaProgram):
    """Connectors, their offsets and their states are in compacted topics."""

    main = "org.apache.kafka.connect.cli.ConnectDistributed"

    @abstractmethod
    def connectors(self) -> Mapping[str, Mapping[str, str]]:
        """Their settings, by name."""

    def settings(self, node: int) -> Mapping[str, object]:
        topics = {
            f"{kind}.storage.{name}": value
            for kind in ("config", "offset", "status")
            for name, value in (("topic", f"connect-{kind}"), ("replication.factor", REPLICAS))
        }
        return {
            **topics,
            "bootstrap.servers": self.bootstraps[0],
            "group.id": "connect",
            "listeners": f"http://{self.for_clients(1)}",
            "key.converter": TEXT,
            "value.converter": TEXT,
            "exactly.once.source.support": "enabled",
            "consumer.isolation.level": "read_committed",
            "consumer.session.timeout.ms": EXPIRY_MS,
            "producer.transaction.timeout.ms": EXPIRY_MS,
        }

    def begin(self) -> None:
        """Create the connectors, too; after it was killed, the program knows them."""
        self.heal()
        for name, settings in self.connectors().items():
            wait_for(partial(self._put, name, settings), REST_S, f"Connect to accept the {name}")

    def _put(self, name: str, settings: Mapping[str, str]) -> bool:
        request = urllib.request.Request(
            f"http://{self.for_clients(1)}/connectors/{name}/config",
            json.dumps(settings).encode(),
            {"Content-Type": "application/json"},
            method="PUT",
        )
        try:
            urllib.request.urlopen(request, timeout=REST_S).close()
        except urllib.error.URLError:
            return False
        return True


class Connect(ConnectWorker):
    """From a file to a topic to a file."""

    name = "Kafka Connect, file connectors"

    def __init__(self, directory: Path, clusters: Sequence[BrokerSystem]) -> None:
        super().__init__(directory, clusters)
        self._source, sink = directory / "source.txt", directory / "sink.txt"
        # The source has no keys: only a single partition keeps the order.
        create_topics(self.bootstraps[0], TOPIC, partitions=1)
        self.outputs = [Topic(self.bootstraps[0], TOPIC, 1, in_line), File(sink)]
        self._connectors = {
            "source": {
                "connector.class": "FileStreamSource",
                "file": str(self._source),
                "topic": TOPIC,
                "exactly.once.support": "required",
            },
            "sink": {"connector.class": "FileStreamSink", "file": str(sink), "topics": TOPIC},
        }

    def connectors(self) -> Mapping[str, Mapping[str, str]]:
        return self._connectors

    def feed(self) -> None:
        with self._source.open("a") as file:
            file.writelines(f"{key} {number}\n" for key, number in self._next())
