"""Quotas as clients feel them: told, waited for, and never more than allowed."""

import json
import time
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer

from tests.kits.live.clients.confluent_client import ConfluentClient
from tests.kits.live.cluster import Cluster
from tests.kits.live.raw import wait_for_leaders
from tests.live.conftest import Command

pytestmark = [pytest.mark.live, pytest.mark.soak]

LIMIT = 500_000
SENT = 2_000_000
PATIENCE_S = 60.0
VALUE = bytes(1000)


def new_topic(cluster: Cluster, name: str) -> str:
    ConfluentClient(cluster.bootstrap).create_topic(name, 1)
    wait_for_leaders(cluster, name)
    return name


def produce(cluster: Cluster, topic: str, count: int, **settings: Any) -> list[int]:
    """Send messages of 1 KB; the waits that the broker told, in milliseconds."""
    waits: list[int] = []
    producer = Producer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "throttle_cb": lambda event: waits.append(round(event.throttle_time * 1000)),
            "batch.size": 50_000,
            **settings,
        }
    )
    for _ in range(count):
        producer.produce(topic, VALUE)
        producer.poll(0)
    assert producer.flush(PATIENCE_S) == 0
    return waits


def test_a_producer_is_told_to_wait_and_gets_no_more_than_its_quota(
    shared_cluster: Cluster, shared_quorate: Command
) -> None:
    topic = new_topic(shared_cluster, "limited")
    limit = f"producer_byte_rate={LIMIT // 1000}kB/s"
    shared_quorate.succeeds("quota", "set", "--client-id", "slow", limit)
    start = time.monotonic()
    # Requests that were received before the first response would be waited for later.
    one = {"max.in.flight.requests.per.connection": 1}
    waits = produce(shared_cluster, topic, SENT // len(VALUE), **{"client.id": "slow", **one})
    took_s = time.monotonic() - start
    assert max(waits) > 0
    # A second's worth is saved, and the last requests are answered before they are waited for.
    assert took_s > (SENT - 2 * LIMIT) / LIMIT
    assert max(produce(shared_cluster, topic, 100, **{"client.id": "free"}), default=0) == 0


def test_a_consumer_gets_everything_and_no_faster_than_its_quota(
    shared_cluster: Cluster, shared_quorate: Command
) -> None:
    topic = new_topic(shared_cluster, "read-slowly")
    produce(shared_cluster, topic, SENT // len(VALUE))
    limit = f"consumer_byte_rate={LIMIT}"
    shared_quorate.succeeds("quota", "set", "--client-id", "reader", limit)
    waits: list[int] = []
    consumer = Consumer(
        {
            "bootstrap.servers": shared_cluster.bootstrap,
            "client.id": "reader",
            "group.id": "readers",
            "auto.offset.reset": "earliest",
            "throttle_cb": lambda event: waits.append(round(event.throttle_time * 1000)),
        }
    )
    consumer.subscribe([topic])
    seen, first = 0, 0.0
    deadline = time.monotonic() + PATIENCE_S
    while seen < SENT // len(VALUE) and time.monotonic() < deadline:
        message = consumer.poll(1.0)
        if message is not None and message.error() is None:
            first = first or time.monotonic()
            seen += 1
    took_s = time.monotonic() - first
    consumer.close()
    assert seen == SENT // len(VALUE)
    assert max(waits) > 0
    assert took_s > (SENT - 3 * LIMIT) / LIMIT


@pytest.mark.guard
def test_quotas_are_set_listed_and_removed(
    shared_cluster: Cluster, shared_quorate: Command
) -> None:
    owner = ("--user", "alice", "--client-id-default")
    limits = ("producer_byte_rate=10MiB/s", "request_percentage=50%")
    assert "done" in shared_quorate.succeeds("quota", "set", *owner, *limits)
    listed = json.loads(shared_quorate.succeeds("quota", "list", "--user", "alice", "-o", "json"))
    assert [(row["quota"], row["value"], row["client_id"]) for row in listed] == [
        ("producer_byte_rate", 10 * 2**20, ""),
        ("request_percentage", 50.0, ""),
    ]
    shared_quorate.succeeds("quota", "delete", *owner, "producer_byte_rate")
    table = shared_quorate.succeeds("quota", "list", "--user", "alice")
    assert "50%" in table and "producer" not in table
    refused = shared_quorate("quota", "set", "--ip", "10.0.0.1", "producer_byte_rate=1MB/s")
    assert refused.code == 1
    assert "connection_creation_rate" in refused.err
