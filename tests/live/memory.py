"""A broker whose memory is watched, and ordinary traffic for it."""

import pytest

from tests.kits.live.clients import Record
from tests.kits.live.clients.confluent_client import ConfluentClient
from tests.kits.live.cluster import Broker, Cluster
from tests.kits.live.raw import wait_for_leaders

MIB = 1024 * 1024
TOPIC, PARTITIONS = "served", 3


@pytest.fixture
def client(shared_cluster: Cluster) -> ConfluentClient:
    """One that has a topic, with a leader on each broker."""
    client = ConfluentClient(shared_cluster.bootstrap)
    if TOPIC not in client.topics():
        client.create_topic(TOPIC, PARTITIONS)
    wait_for_leaders(shared_cluster, TOPIC)
    return client


@pytest.fixture
def broker(shared_cluster: Cluster) -> Broker:
    return shared_cluster.brokers[1]


def resident_bytes(broker: Broker, field: str = "VmRSS") -> int:
    """Memory that the process holds, or (VmHWM) the most that it held."""
    with open(f"/proc/{broker.pid}/status", encoding="ascii") as status:
        (line,) = [line for line in status if line.startswith(field)]
    return int(line.split()[1]) * 1024


def use(client: ConfluentClient, size: int) -> None:
    """Write a record to every partition and read it back."""
    for partition in range(PARTITIONS):
        value = bytes(size)
        (offset,) = client.produce(TOPIC, [Record(value)], partition=partition)
        (read,) = client.consume(TOPIC, 1, partition=partition, start=offset)
        assert read.value == value
