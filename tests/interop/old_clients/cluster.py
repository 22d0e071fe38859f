"""Brokers with a second listener for authentication, and what the checks ask them with current
clients."""

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from functools import cached_property
from http.client import HTTPConnection
from pathlib import Path
from tempfile import TemporaryDirectory

from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    OffsetSpec,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from cli.shared_options import Address
from jepsen.clients.kafka import silent
from jepsen.systems.brokers import BrokerSystem
from jepsen.systems.kafka import KafkaSystem
from metadata.cluster.settings.authentication import PLAIN_MODULE
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import iter_records, parse_header, split_batches
from partitions.protocol.wire import ApiKey
from raftlog.metrics.parsing import families
from tests.interop.old_clients.processes import PASSWORD, PATIENCE_S, Access, Message
from tests.kits.broker.requests import fetch
from tests.kits.live.raw import connected, leaders
from tests.kits.live.waiting import wait_for

FETCH_REQUESTS = "kafka_server_brokertopicmetrics_totalfetchrequests_total"
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
PARTITIONS = 3
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"
SETTINGS = {
    "sasl.enabled.mechanisms": ",".join(MECHANISMS),
    "listener.name.login.plain.sasl.jaas.config": (
        f'{PLAIN_MODULE} required user_alice="{PASSWORD}";'
    ),
    "offsets.topic.num.partitions": PARTITIONS,
    "transaction.state.log.num.partitions": PARTITIONS,
    "share.coordinator.state.topic.num.partitions": PARTITIONS,
    "log.retention.check.interval.ms": 500,
    "log.cleaner.backoff.ms": 500,
}
KAFKA_SETTINGS = {
    "listener.name.login.scram-sha-256.sasl.jaas.config": f"{SCRAM_MODULE} required;",
    "listener.name.login.scram-sha-512.sasl.jaas.config": f"{SCRAM_MODULE} required;",
    "log.initial.task.delay.ms": 0,
    "log.cleaner.dedupe.buffer.size": 16 << 20,
}


class _SaslBrokers(BrokerSystem):
    """Adds the listener to quorate or Kafka."""

    @cached_property
    def sasl_ports(self) -> dict[int, int]:
        return self._ports()

    @cached_property
    def admin_ports(self) -> dict[int, int]:
        return self._ports()

    def settings(self, node: int) -> dict[str, object]:
        settings = {**super().settings(node), **SETTINGS}
        for name in ("listeners", "advertised.listeners"):
            settings[name] += f",LOGIN://{self.links.address(node)}:{self.sasl_ports[node]}"
        protocols = settings.get("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT")
        settings["listener.security.protocol.map"] = f"{protocols},LOGIN:SASL_PLAINTEXT"
        if isinstance(self, KafkaSystem):
            return settings | KAFKA_SETTINGS
        return settings | {"admin.listener": self.links.listens_at(node, self.admin_ports[node])}


class Cluster:
    """Running brokers."""

    def __init__(self, brokers: _SaslBrokers) -> None:
        self._brokers = brokers
        self.access = Access(brokers.bootstrap())
        is_kafka = isinstance(brokers, KafkaSystem)
        self.by_timestamps = {} if is_kafka else {"retention.basis": "timestamp"}
        """The settings with which a topic's retention counts from the records' timestamps."""
        self._admin = AdminClient({"bootstrap.servers": self.access.brokers}, logger=silent)
        self._producers: dict[str, Producer] = {}
        self._partitions: dict[str, int] = {}
        for mechanism in (ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512):
            how = ScramCredentialInfo(mechanism, 4096)
            user = UserScramCredentialUpsertion("alice", how, PASSWORD.encode(), b"salt")
            self._admin.alter_user_scram_credentials([user])["alice"].result(PATIENCE_S)

    def sasl_access(self, mechanism: str) -> Access:
        """The listener with SASL."""
        address = self._brokers.links.address
        ports = self._brokers.sasl_ports.items()
        return Access(",".join(f"{address(node)}:{port}" for node, port in ports), mechanism)

    def create(
        self, topic: str, settings: Mapping[str, object] = {}, partitions: int = PARTITIONS
    ) -> None:
        """Create a topic, and wait until all its leaders serve."""
        config = {name: str(value) for name, value in settings.items()}
        new = NewTopic(topic, partitions, len(self._brokers.nodes), config=config)
        self._admin.create_topics([new])[topic].result(PATIENCE_S)
        self._partitions[topic] = partitions

        def serves() -> bool:
            views = [leaders(self._address(node), topic) for node in self._brokers.nodes]
            known = all(len(view) == partitions and -1 not in view for view in views)
            return known and all(self._fetch(topic, n, 0) is not None for n in range(partitions))

        wait_for(serves, PATIENCE_S, f"the leaders of {topic}")

    def alter(
        self, name: str, settings: Mapping[str, object], kind: ResourceType = ResourceType.TOPIC
    ) -> None:
        entries = [
            ConfigEntry(setting, str(value), incremental_operation=AlterConfigOpType.SET)
            for setting, value in settings.items()
        ]
        change = ConfigResource(kind, name, incremental_configs=entries)
        self._admin.incremental_alter_configs([change])[change].result(PATIENCE_S)

    def trim(self, topic: str, partition: int, offset: int) -> None:
        (deleted,) = self._admin.delete_records([TopicPartition(topic, partition, offset)]).values()
        deleted.result(PATIENCE_S)

    def producer(self, codec: str, more: Mapping[str, object] = {}) -> Producer:
        """It sends when it is flushed."""
        settings = {"bootstrap.servers": self.access.brokers, "compression.type": codec}
        return Producer(
            {**settings, "enable.idempotence": True, "linger.ms": 10_000, **more}, logger=silent
        )

    def write(self, messages: Sequence[Message], codec: str = "none") -> list[Message]:
        """One batch for each partition; returns the messages with their offsets."""
        if codec not in self._producers:
            self._producers[codec] = self.producer(codec)
        return send(self._producers[codec], messages)

    def batches(self, topic: str, partition: int) -> list[memoryview]:
        """The batches of a partition, as they are stored."""

        def read() -> list[list[memoryview]] | None:
            found, offset = [], self.offset(topic, partition, OffsetSpec.earliest())
            while data := self._fetch(topic, partition, offset):
                found += [batch for _, batch in split_batches(data)]
                offset = parse_header(found[-1]).next_offset
            return None if data is None else [found]

        return wait_for(read, PATIENCE_S, f"the batches of {topic}")[0]

    def stored(self, topic: str) -> list[Message]:
        """The records of a topic, as the project's own code decodes them."""
        return [
            Message(topic, partition, *record[:4])
            for partition in range(self._partitions.get(topic, PARTITIONS))
            for batch in self.batches(topic, partition)
            if not parse_header(batch).control
            for record in iter_records(batch)
        ]

    def offset(self, topic: str, partition: int, which: OffsetSpec) -> int:
        def ask() -> list[int] | None:
            (answer,) = self._admin.list_offsets({TopicPartition(topic, partition): which}).values()
            try:
                return [answer.result(PATIENCE_S).offset]
            except KafkaException as error:
                if error.args[0].code() != ErrorCode.NOT_LEADER_OR_FOLLOWER:
                    raise
                return None

        return wait_for(ask, PATIENCE_S, f"the leader of {topic}")[0]

    def committed(self, group: str) -> dict[tuple[str, int], int]:
        asked = self._admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])
        found = asked[group].result(PATIENCE_S).topic_partitions
        return {(each.topic, each.partition): each.offset for each in found}

    def commit(self, group: str, offsets: Mapping[tuple[str, int], int]) -> None:
        """Set the offsets of a group that has no members."""
        partitions = [TopicPartition(*partition, offset) for partition, offset in offsets.items()]
        change = ConsumerGroupTopicPartitions(group, partitions)
        self._admin.alter_consumer_group_offsets([change])[group].result(PATIENCE_S)
        assert self.committed(group) == offsets

    def fetch_requests(self) -> int:
        """The number of Fetch requests that quorate's brokers have received."""
        total = 0.0
        for node, port in self._brokers.admin_ports.items():
            host = self._brokers.links.address(node)
            with closing(HTTPConnection(host, port, timeout=PATIENCE_S)) as connection:
                connection.request("GET", "/metrics")
                (family,) = families(connection.getresponse().read(), [FETCH_REQUESTS])
            total += sum(sample.value for sample in family.samples())
        return int(total)

    def _address(self, node: int) -> Address:
        return Address(self._brokers.links.address(node), self._brokers.clients[node])

    def _fetch(self, topic: str, partition: int, offset: int) -> bytes | None:
        """None after an error: the leader has changed, or retention has deleted the offset."""
        leader = leaders(self._address(1), topic)[partition]
        if leader < 0:
            return None
        with connected(self._address(leader)) as connection:
            answer = connection.ask(ApiKey.FETCH, 12, fetch((topic, partition, offset), max_wait=0))
        (found,) = answer.responses[0].partitions
        return None if found.error_code else bytes(found.records or b"")


def send(producer: Producer, messages: Iterable[Message]) -> list[Message]:
    """Returns the messages with their offsets."""
    sent, answers = list(messages), {}
    for topic in {m.topic for m in sent}:
        producer.list_topics(topic, PATIENCE_S)
    for number, m in enumerate(sent):

        def done(error: object, answer: object, number: int = number) -> None:
            answers[number] = error, answer

        producer.produce(m.topic, m.value, m.key, m.partition, done, timestamp=m.timestamp)
    assert not producer.flush(PATIENCE_S), "records are not acknowledged"
    errors = [error for error, _ in answers.values() if error]
    assert not errors, errors[0]
    return [m._replace(offset=answers[number][1].offset()) for number, m in enumerate(sent)]


def now_ms() -> int:
    return time.time_ns() // 1_000_000


@contextmanager
def running(system: type[BrokerSystem], nodes: Sequence[int] = (1, 2, 3)) -> Iterator[Cluster]:
    """A new cluster of quorate or Kafka."""
    with TemporaryDirectory(prefix="quorate-interop-") as name:
        brokers = type(system.__name__, (_SaslBrokers, system), {})(Path(name), nodes=nodes)
        try:
            brokers.start()
            yield Cluster(brokers)
        finally:
            brokers.stop()
