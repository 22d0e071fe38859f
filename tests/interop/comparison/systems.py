"""One broker of each system, with the same settings."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random
from unittest.mock import patch

from jepsen.systems.kafka import Kafka
from metadata.settings.loading import environment_name
from partitions.wire import ApiKey, supports
from tests.interop.comparison.client import Client, System, Transcript
from tests.interop.comparison.normalization import Normalizer
from tests.live.cluster import running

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
QUORATE_SETTINGS = {"log.record.validation": "records"}
"""Kafka always checks the records."""
NOT_SERVED = {(ApiKey.PRODUCE, 0), (ApiKey.PRODUCE, 1), (ApiKey.PRODUCE, 2)}
"""Both advertise these, for old versions of librdkafka."""


@contextmanager
def kafka(directory: Path) -> Iterator[Address]:
    directory.mkdir()
    settings = SETTINGS | KAFKA_SETTINGS | KAFKA_ASSIGNMENTS
    broker = Kafka(directory, nodes=(1,), heap="1g", settings=settings)
    try:
        broker.begin()
        broker.wait_until(broker.listens)
        yield broker.addresses(1)[0]
    finally:
        broker.stop()


@contextmanager
def quorate(directory: Path) -> Iterator[Address]:
    settings = SETTINGS | KAFKA_SETTINGS | QUORATE_SETTINGS
    variables = {environment_name(name): value for name, value in settings.items()}
    with patch.dict(os.environ, variables), running(directory, nodes=1) as cluster:
        (broker,) = cluster.brokers.values()
        yield broker.kafka.host, broker.kafka.port


def prepare(addresses: dict[str, Address], prefix: str) -> list[System]:
    """Find the common versions, and start the coordinators."""
    first, second = (_served(System(name, at, {})) for name, at in addresses.items())
    both = sorted((first & second) - NOT_SERVED)
    lowest = dict(reversed(both))
    versions = {api: range(lowest[api], last + 1) for api, last in both}
    return [_started(System(name, at, versions), prefix) for name, at in addresses.items()]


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
    client.ask(ApiKey.INIT_PRODUCER_ID, transactional_id=None)
    (described,) = client.ask(ApiKey.METADATA, topics=[{"name": topic.name}]).topics
    client.close()
    return system._replace(first_epoch=described.partitions[0].leader_epoch)
