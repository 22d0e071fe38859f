"""A consumer with `client.rack` reads from the replica there, and goes on when that is gone."""

import json
from typing import Any

import confluent_kafka
import pytest

from tests.kits.live.clients import Record
from tests.kits.live.clients.confluent_client import ConfluentClient
from tests.kits.live.cluster import Cluster
from tests.kits.live.raw import wait_for_leaders
from tests.kits.live.waiting import wait_for

pytestmark = [pytest.mark.live, pytest.mark.soak]

RACK = "near"
BATCH = 100
RECEIVED_S = 30


@pytest.fixture(autouse=True)
def rack_aware(monkeypatch: pytest.MonkeyPatch) -> None:
    selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
    monkeypatch.setenv("QUORATE_REPLICA_SELECTOR_CLASS", selector)


@pytest.mark.guard
def test_a_consumer_reads_in_its_rack(rack_aware: None, cluster: Cluster) -> None:
    client = ConfluentClient(cluster.bootstrap)
    client.create_topic("t", 1)
    (leader,) = wait_for_leaders(cluster, "t")
    near = min({1, 2, 3} - {leader})
    cluster.terminate(near)
    cluster.start(near, {"QUORATE_BROKER_RACK": RACK})
    cluster.wait_ready()

    asked: list[int] = []
    """The brokers that the consumer was seen to fetch from."""

    def seen(text: str) -> None:
        partition = json.loads(text)["topics"].get("t", {}).get("partitions", {}).get("0", {})
        asked.append(partition.get("broker", -1))

    settings: dict[str, Any] = {
        "bootstrap.servers": cluster.bootstrap,
        "client.rack": RACK,
        "group.id": "racks",
        "statistics.interval.ms": 100,
        "stats_cb": seen,
    }
    consumer = confluent_kafka.Consumer(settings)
    consumer.assign([confluent_kafka.TopicPartition("t", 0, 0)])
    received: list[int] = []

    def receive(count: int) -> None:
        while len(received) < count:
            message = consumer.poll(RECEIVED_S)
            assert message is not None, f"{len(received)} of {count} records, asked {asked[-5:]}"
            if message.error() is None:
                received.append(message.offset() or 0)

    client.produce("t", [Record(b"x")] * BATCH)
    receive(BATCH)
    wait_for(
        lambda: consumer.poll(0.1) is None and near in asked, RECEIVED_S, "a fetch in the rack"
    )
    client.produce("t", [Record(b"x")] * BATCH)
    receive(2 * BATCH)
    assert asked[-1] == near
    cluster.kill(near)
    client.produce("t", [Record(b"x")] * BATCH)
    receive(3 * BATCH)
    consumer.close()
    assert received == list(range(3 * BATCH))
