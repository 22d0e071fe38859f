"""A simulated cluster with a filled topic: damage its files, and ask single brokers about it."""

from typing import Any

from partitions.testing import SimCluster
from partitions.testing.broker import SimBroker
from partitions.testing.client import SimClient
from partitions.testing.network import address_of
from tests.kits.sim.clusters import batch_of

TOPIC = "words"
SECOND_US = 1_000_000
SMALL = {"segment.bytes": "2000"}
SCRUBBING = {"log.scrub.interval.ms": "1000"}
"""Damage to sealed segments that no reader meets is found soon."""
BATCHES = 30


def numbered(number: int, **fields: int) -> bytes:
    return batch_of(b"%06d" % number + b"." * 200, **fields)


async def fill(client: SimClient, partitions: int = 2, first: int = 0) -> None:
    for number in range(first, first + BATCHES):
        for partition in range(partitions):
            await client.produce(TOPIC, partition, numbered(number))


def started(seed: int, **settings: str) -> tuple[SimCluster, SimClient]:
    cluster = SimCluster(seed, settings=settings)
    cluster.start()
    client = cluster.client()

    async def prepare() -> None:
        await client.create_topic(TOPIC, 2, 3, SMALL)
        await fill(client)

    cluster.run(prepare())
    return cluster, client


def segments(broker: SimBroker, partition: int, suffix: str = ".log") -> list[str]:
    (name,) = [
        name for name in broker.disk.listdir("partitions") if name.endswith(f"-{TOPIC}-{partition}")
    ]
    path = f"partitions/{name}"
    return [f"{path}/{file}" for file in broker.disk.listdir(path) if file.endswith(suffix)]


def flip(broker: SimBroker, partition: int = 0, suffix: str = ".log", number: int = 1) -> None:
    path = segments(broker, partition, suffix)[number]
    broker.disk.flip_bit(path, broker.disk.size(path) // 2)


def leader_of(cluster: SimCluster, partition: int = 0) -> SimBroker:
    leader = cluster.leader(TOPIC, partition)
    assert leader is not None
    return leader


async def ask(cluster: SimCluster, node: int, version: int, body: Any) -> Any:
    """What one broker answers, whoever leads. It keeps to the request's own timeout."""
    return await cluster.client().send(address_of(node), body, version=version, wait_s=60)
