"""Both systems with the same settings: one broker, or three of which the last is down."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random
from unittest.mock import patch

from jepsen.systems.kafka import KafkaSystem
from metadata.cluster.settings.loading import environment_name
from partitions.protocol.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from partitions.protocol.wire import ApiKey, supports
from tests.interop.comparison.client import Client, System, Transcript
from tests.interop.comparison.normalization import Normalizer
from tests.kits.live.cluster import running
from tests.kits.live.waiting import wait_for

Address = tuple[str, int]

SETTINGS = {
    "auto.create.topics.enable": "false",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "100",
    "group.initial.rebalance.delay.ms": "0",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.share.record.lock.duration.ms": "60000",
    "group.share.delivery.count.limit": "3",
    "share.coordinator.state.topic.num.partitions": "3",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "group.consumer.heartbeat.interval.ms": "5000",
    "group.consumer.min.heartbeat.interval.ms": "5000",
    "allow.everyone.if.no.acl.found": "true",
}
KAFKA_SETTINGS = {
    "log.segment.delete.delay.ms": "1000",
    "log.index.size.max.bytes": "4096",
    "log.cleaner.dedupe.buffer.size": str(4 << 20),
}
"""They keep thousands of short-lived topics cheap."""
KAFKA_ASSIGNMENTS = {
    f"group.{kind}.{name}": value
    for kind in ("consumer", "share", "streams")
    for name, value in (("assignment.interval.ms", "0"), ("assignor.offload.enable", "false"))
}
"""With these, a group's assignment depends on the requests alone, and not on their timing."""
WITH_THREE = {
    **dict.fromkeys(("offsets.topic.replication.factor", "default.replication.factor"), "3"),
    "transaction.state.log.replication.factor": "3",
    "share.coordinator.state.topic.replication.factor": "3",
    "super.users": "User:ANONYMOUS",  # or Kafka's voters refuse each other before they have rules
}
THREE = (1, 2, 3)
FENCED_S = 90.0
NOT_SERVED = {(ApiKey.PRODUCE, 0), (ApiKey.PRODUCE, 1), (ApiKey.PRODUCE, 2)}
"""Both advertise these, for old versions of librdkafka."""


@contextmanager
def kafka(directory: Path, nodes: tuple[int, ...] = (1,)) -> Iterator[Address]:
    directory.mkdir()
    settings = SETTINGS | KAFKA_SETTINGS | KAFKA_ASSIGNMENTS | (WITH_THREE if nodes[1:] else {})
    settings["min.insync.replicas"] = "1"  # the default of both, which the class would raise
    brokers = KafkaSystem(directory, nodes=nodes, heap="1g", settings=settings)
    try:
        brokers.begin()
        brokers.wait_until(brokers.listens)
        if nodes[1:]:
            _lose_last(brokers.address(1), brokers.kill)
        yield brokers.addresses(1)[0]
    finally:
        brokers.stop()


@contextmanager
def quorate(directory: Path, nodes: tuple[int, ...] = (1,)) -> Iterator[Address]:
    settings = SETTINGS | KAFKA_SETTINGS | (WITH_THREE if nodes[1:] else {})
    settings["unsafe.kafka.defaults"] = "true"  # Our own defaults differ on purpose.
    variables = {environment_name(name): value for name, value in settings.items()}
    with patch.dict(os.environ, variables), running(directory, nodes=len(nodes)) as cluster:
        first = cluster.brokers[1].kafka
        if nodes[1:]:
            _lose_last((first.host, first.port), cluster.kill)
        yield first.host, first.port


def _lose_last(address: Address, kill: Callable[[int], None]) -> None:
    """Kill broker 3 when it is registered, and wait until it is fenced."""
    client = _client(System("", address, {}))

    def live() -> int:
        return len(client.ask(ApiKey.METADATA, 1, topics=[]).brokers)

    wait_for(lambda: live() == len(THREE), FENCED_S, "all brokers to be live")
    kill(THREE[-1])
    wait_for(lambda: live() < len(THREE), FENCED_S, "the broker to be fenced")
    client.close()


def prepare(
    addresses: dict[str, Address], prefix: str, nodes: tuple[int, ...] = (1,)
) -> list[System]:
    """Find the common versions, and start the coordinators."""
    first, second = (_served(System(name, at, {})) for name, at in addresses.items())
    both = sorted((first & second) - NOT_SERVED)
    lowest = dict(reversed(both))
    versions = {api: range(lowest[api], last + 1) for api, last in both}
    systems = [System(name, at, versions, replicas=nodes) for name, at in addresses.items()]
    return [_started(system, prefix) for system in systems]


def _client(system: System, prefix: str = "") -> Client:
    return Client(Transcript(system, prefix, 0, Random(0), Normalizer(0)))


def _served(system: System) -> set[tuple[ApiKey, int]]:
    client = _client(system)
    response = client.ask(ApiKey.API_VERSIONS, 0)
    client.close()
    return {
        (ApiKey(each.api_key), version)
        for each in response.api_keys
        for version in range(each.min_version, each.max_version + 1)
        if supports(each.api_key, version)
    }


def _started(system: System, prefix: str) -> System:
    client = _client(system, prefix)
    topic = client.topic("first")
    for key_type in (0, 1):
        client.ask(ApiKey.FIND_COORDINATOR, key_type=key_type, coordinator_keys=["any"])
    if system.replicas[1:]:
        for name in (CONSUMER_OFFSETS, TRANSACTION_STATE):
            _lead(client, name, system.replicas)
    client.ask(ApiKey.INIT_PRODUCER_ID, transactional_id=None)
    (described,) = client.ask(ApiKey.METADATA, topics=[{"name": topic.name}]).topics
    client.close()
    return system._replace(first_epoch=described.partitions[0].leader_epoch)


def _lead(client: Client, name: str, replicas: tuple[int, ...]) -> None:
    """Make the first broker the leader of an internal topic: sequences know no other."""

    def described() -> list:
        return client.ask(ApiKey.METADATA, topics=[{"name": name}]).topics[0].partitions

    def leads() -> bool:
        numbers = [each.partition_index for each in described() if each.leader_id != replicas[0]]
        moves = [{"partition_index": each, "replicas": replicas} for each in numbers]
        topics = [{"name": name, "partitions": moves}]
        client.ask(ApiKey.ALTER_PARTITION_REASSIGNMENTS, timeout=30_000, topics=topics)
        wanted = [{"topic": name, "partitions": numbers}]
        client.ask(ApiKey.ELECT_LEADERS, timeout=30_000, topic_partitions=wanted)
        return not numbers

    wait_for(described, FENCED_S, f"{name} to exist")
    wait_for(leads, FENCED_S, f"the first broker to lead {name}")
