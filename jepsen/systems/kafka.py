"""The adapter for Apache Kafka in KRaft mode, where each broker is also a controller."""

import time
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path
from types import MappingProxyType
from typing import Final

from jepsen.clients import reassignments
from jepsen.clients.blocking import ask_any
from jepsen.clients.client import Client, Failed, Unknown, Unsuitable
from jepsen.clients.kafka import ONCE
from jepsen.links.links import Links
from jepsen.systems import kafka_jars as jars
from jepsen.systems.brokers import BrokerSystem
from jepsen.systems.kafka_clients import KafkaClients
from jepsen.workloads import share
from raftlog.addresses import join

OPTIONS: Final = (
    *("-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"),
    *("-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent"),
)
"""The JVM options of Kafka's own start script, except for the heap size."""
LOGGING: Final = """
appender.console.type = Console
appender.console.name = console
appender.console.layout.type = PatternLayout
appender.console.layout.pattern = [%d] %p %m (%c)%n
rootLogger.level = INFO
rootLogger.appenderRef.console.ref = console
"""


class KafkaSystem(BrokerSystem):
    """Runs Apache Kafka as the system under test, with nearly its default settings.

    Share groups have short acquisition locks, and topics have replicas on all brokers. The
    transaction log has fewer partitions, because the default 50 take long to move on a small
    machine.
    """

    no_transfers = ""

    def __init__(
        self,
        directory: Path,
        links: Links | None = None,
        nodes: Sequence[int] = (1, 2, 3),
        heap: str = "512m",
        settings: Mapping[str, str] = MappingProxyType({}),
    ) -> None:
        """`settings` are added to the configuration of every broker."""
        super().__init__(directory, links, nodes)
        self._more = settings
        self._heap = heap
        self.began = 0.0
        """The `time.perf_counter` at which the first broker was started, after formatting the
        directories."""

    def data_directory(self, node: int) -> Path:
        return self.directory / str(node)

    def command(self, node: int) -> list[str]:
        self.host_of(node).upload(jars.JARS)
        heap = (f"-Xmx{self._heap}", f"-Xms{self._heap}")
        logging = f"-Dlog4j2.configurationFile={self.directory / 'log4j2.properties'}"
        program = ["-cp", f"{jars.JARS}/*", "kafka.Kafka", str(self._settings(node))]
        return ["java", *heap, *OPTIONS, logging, *program]

    def _settings(self, node: int) -> Path:
        return self.directory / f"{node}.properties"

    def start(self) -> None:
        """Start the brokers, and run a transaction: the first one creates internal topics, which is
        slow."""
        super().start()
        self.wait_until(self._ends_transactions)

    def _ends_transactions(self, node: int) -> bool:
        with closing(self.client("txn", node)) as client:
            try:
                client.invoke("txn", [])
            except Failed, Unknown:
                return False
        return True

    def begin(self) -> None:
        try:
            jars.install()
        except jars.MissingTool as error:
            raise Unsuitable(str(error)) from error
        (self.directory / "log4j2.properties").write_text(LOGGING)
        cluster = jars.run("kafka.tools.StorageTool", ["random-uuid"]).output.split()[-1]
        for node in self.nodes:
            lines = [f"{name}={value}\n" for name, value in self.settings(node).items()]
            self._settings(node).write_text("".join(lines))
            arguments = ["format", "-t", cluster, "-c", str(self._settings(node))]
            done = jars.run("kafka.tools.StorageTool", arguments)
            if done.code:
                raise Unsuitable(f"formatting Kafka's directory failed: {done.output[-1000:]}")
        self.began = time.perf_counter()
        self.heal()

    def settings(self, node: int) -> dict[str, object]:
        """Return the settings for a broker's properties file."""
        voters = [f"{each}@{self.for_peers(each)}" for each in self.nodes]
        bound, advertised = (
            f"PLAINTEXT://{join(host, self.clients[node])},"
            f"CONTROLLER://{join(host, self.peers[node])}"
            for host in (self.links.listens(node), self.links.address(node))
        )
        copies, in_sync = len(self.nodes), len(self.nodes) // 2 + 1
        return {
            "process.roles": "broker,controller",
            "node.id": node,
            "controller.quorum.voters": ",".join(voters),
            "listeners": bound,
            "advertised.listeners": advertised,
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "log.dirs": self.data_directory(node),
            "default.replication.factor": copies,
            "min.insync.replicas": in_sync,
            "offsets.topic.replication.factor": copies,
            "transaction.state.log.num.partitions": copies,
            "transaction.state.log.replication.factor": copies,
            "transaction.state.log.min.isr": in_sync,
            "share.coordinator.state.topic.replication.factor": copies,
            "share.coordinator.state.topic.min.isr": in_sync,
            "group.initial.rebalance.delay.ms": 0,
            **share.SETTINGS,
            "group.share.min.record.lock.duration.ms": 1000,
            **self._more,
        }

    def hand_over(self, node: int | None) -> None:
        if node is not None:
            others = [each for each in self.addresses(node) if each[1] != self.clients[node]]
            ask_any(others, partial(reassignments.prefer_others, node=node))


class KafkaAcksOne(KafkaSystem):
    """Apache Kafka, tested with producers that use acks=1. Leaders then acknowledge records before
    any follower has them."""

    def client(self, kind: str, node: int) -> Client:
        if kind != "queue":
            return super().client(kind, node)
        return self._queue_clients.client(kind, self.addresses(node))

    @cached_property
    def _queue_clients(self) -> KafkaClients:
        return replace(self.kafka_clients(), producer_settings=ONCE)
