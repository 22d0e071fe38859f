"""Partitions move to other brokers, on virtual time."""

import pytest

from partitions.testing import SimCluster
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.reassignments import STEP_US, TOPIC, read, settled


@pytest.mark.parametrize(
    "moves",
    [
        [[1, 2, 3], [4, 5, 6], [1, 2, 3], [3, 4, 5]],
        [[1], [1, 2, 3], [2], [1], [2], [1, 2]],
        [[1, 2, 3], [3, 2, 1], [4, 1, 2]],
    ],
)
def test_a_partition_moves_while_it_is_written_to(moves: list[list[int]]) -> None:
    cluster = SimCluster(1, 6, voters=(1, 2, 3))
    cluster.start()
    client, written = cluster.client(), list[bytes]()
    is_over = False

    async def write() -> None:
        writer = cluster.client()
        while not is_over:
            value = b"%d" % len(written)
            await writer.produce(TOPIC, 0, batch_of(value))
            written.append(value)

    async def story() -> None:
        nonlocal is_over
        await client.create_topic(TOPIC, 1, len(moves[0]))
        writing = cluster.spawn(write())
        for nodes in moves:
            await client.reassign(TOPIC, 0, nodes)
            await settled(cluster, nodes)
            await cluster.sleep(STEP_US)
        is_over = True
        await writing
        assert list(dict.fromkeys(await read(client))) == written

    cluster.run(story())
