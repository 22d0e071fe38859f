"""A topic deleted while its files are being synced, and the states that replicas pass through."""

import pytest

from partitions.broker.replicas.directories import partition_directories
from partitions.testing import SimCluster
from tests.kits.broker.storage import batch


@pytest.mark.parametrize("after_us", [0, 100, 400, 1000, 5000])
def test_deleting_a_topic_during_a_background_sync_leaves_nothing_behind(after_us: int) -> None:
    cluster = SimCluster(1, 3)
    cluster.start()
    client = cluster.client()

    async def work() -> None:
        await client.create_topic("kept", 1, 3)
        await client.create_topic("gone", 2, 3)
        for number in range(10):
            await client.produce("kept", 0, batch(-1, -1))
            await client.produce("gone", number % 2, batch(-1, -1))
        for broker in cluster.running():
            for replica in broker.broker.manager.replicas.values():
                broker.broker.engine.checkpoint(replica.group_handle)
        await cluster.sleep(after_us)
        await client.delete_topic("gone")
        await client.produce("kept", 0, batch(-1, -1))
        await cluster.sleep(1_000_000)
        for broker in cluster.running():
            names = partition_directories(broker.disk)
            assert [name.split("-")[1] for name in names] == ["kept"]

    cluster.run(work())
    for broker in cluster.brokers.values():
        assert broker.running and broker.failure is None
        broker.crash()
    cluster.start()
    assert cluster.run(client.list_offsets("kept", 0)) == 11


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        (lambda manager, group: manager._offline.update({group: None}), "in two states"),
        (lambda manager, group: manager._postponed.update({group: None}), "in two states"),
        (lambda manager, group: manager._replicas.pop(group), "without a replica"),
    ],
)
def test_simulations_notice_a_replica_that_is_not_in_exactly_one_state(mistake, message):
    cluster = SimCluster(1, 1)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("t", 1, 1))
    cluster.run(client.produce("t", 0, batch(-1, -1)))

    async def make_mistake() -> None:
        mistake(cluster.brokers[1].broker.manager, cluster.replicas("t", 0)[1].group)

    with pytest.raises(AssertionError, match=message):
        cluster.run(make_mistake())
