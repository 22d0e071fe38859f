"""What a client did it sees, without waiting: positions it committed, records it was told of."""

import asyncio

import aiokafka
import confluent_kafka
import pytest

from tests.kits.live.cluster import Cluster
from tests.kits.live.command import COMMAND_S
from tests.live.conftest import Command

pytestmark = pytest.mark.live

TIMES = 100


def test_committed_is_what_was_committed(common_quorate: Command, common_cluster: Cluster) -> None:
    common_quorate.succeeds("topic", "create", "positions", "-p", "1", "-r", "3")
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": common_cluster.bootstrap, "group.id": "positions"}
    )
    place = confluent_kafka.TopicPartition("positions", 0, 0)
    consumer.commit(offsets=[place], asynchronous=False)  # from now on it knows its coordinator
    seen = []
    for place.offset in range(TIMES):
        consumer.commit(offsets=[place], asynchronous=True)
        (found,) = consumer.committed([place], timeout=COMMAND_S)
        seen.append(found.offset)
    consumer.close()
    assert seen == list(range(TIMES))


async def ends(bootstrap: str, topic: str) -> list[tuple[int, int]]:
    """The offset of each record that was acknowledged, and the end that was shown then."""
    place = aiokafka.TopicPartition(topic, 0)
    found = []
    async with (
        aiokafka.AIOKafkaProducer(bootstrap_servers=bootstrap) as producer,
        aiokafka.AIOKafkaConsumer(bootstrap_servers=bootstrap) as consumer,
    ):
        for _ in range(TIMES):
            written = await producer.send_and_wait(topic, b"value", partition=0)
            found.append((written.offset, (await consumer.end_offsets([place]))[place]))
    return found


def test_the_end_is_behind_what_the_only_replica_acknowledged(
    common_quorate: Command, common_cluster: Cluster
) -> None:
    """aiokafka asks for `acks=1` unless it is told otherwise."""
    common_quorate.succeeds("topic", "create", "ends", "-p", "1", "-r", "1")
    found = asyncio.run(asyncio.wait_for(ends(common_cluster.bootstrap, "ends"), COMMAND_S))
    assert found == [(offset, offset + 1) for offset in range(TIMES)]
