"""Forced recovery of a partition that has a remote tier."""

import pytest

from partitions.broker.recover.copies import AHEAD_OF_ITS_LOG
from partitions.clients.tools.admin.tiering import stops
from partitions.testing.network import US
from partitions.testing.tiering import check_objects
from raftlog.errors import Misconfigured
from tests.kits.broker.recovery import force, look, named, plan_of
from tests.kits.broker.tiering import TOPIC, Rig

NAME = f"{TOPIC}:0"


async def left_behind(rig: Rig) -> int:
    """A follower that has crashed with 3 of 8 records. All but the last are only in the store."""
    await rig.create()
    await rig.write(3)
    replicas = rig.cluster.replicas(TOPIC, 0)
    await rig.until(lambda: all(each.local_start_offset == 2 for each in replicas.values()))
    node = next(node for node, replica in replicas.items() if not replica.is_leader)
    rig.cluster.brokers[node].crash()
    await rig.cluster.sleep(US)  # nothing is on its way to it when it returns
    await rig.write(5)
    await rig.until(lambda: rig.leader.local_start_offset == 7)
    return node


def test_a_replica_with_the_list_and_without_its_entries_is_not_forced() -> None:
    rig = Rig(3)

    cluster = rig.cluster
    node = cluster.run(left_behind(rig))
    survivor = cluster.brokers[node]
    survivor.start()

    def has_the_list() -> bool:
        replica = cluster.replicas(TOPIC, 0).get(node)
        return replica is not None and replica.log.tier.end == 7

    assert cluster.reactor.run_until(has_the_list, limit_us=cluster.reactor.now_us() + 60 * US)
    cluster.cut_off(node)
    cluster.reactor.run_until(lambda: False, limit_us=cluster.reactor.now_us() + US)
    survivor.crash()
    assert named(look(survivor.disk), NAME)[0].offline == AHEAD_OF_ITS_LOG
    with pytest.raises(Misconfigured, match="quorate topic restore"):
        plan_of(survivor.disk, NAME)


def test_a_forced_replica_leaves_the_objects_of_records_that_it_lacks_until_it_is_told() -> None:
    rig = Rig(3)

    async def story() -> None:
        survivor = rig.cluster.brokers[await left_behind(rig)]
        for broker in rig.cluster.running():
            broker.crash()
        force(survivor.disk, plan_of(survivor.disk))
        survivor.start()
        segments = rig.keys(".log")
        await rig.write(2)
        await stops.take_over(rig.client, validate_only=False, force=True)
        await rig.cluster.sleep(US)
        assert rig.keys(".log") == segments and len(segments) == 7
        found, _ = await stops.stopped(rig.client, TOPIC, ())
        assert (found[0].start, found[0].end) == (2, 7)
        assert not await stops.end(rig.client, TOPIC, found, 10)
        await check_objects(rig.cluster, TOPIC, 1)
        assert await rig.offsets() == [*range(5)] and len(rig.keys(".log")) == 4

    rig.run(story())
