"""A failover costs the same for each moved leadership, whatever the size of the cluster."""

from functools import cache

import pytest

from partitions.broker.replicas.assignments import AssignedReplicas
from partitions.testing.logs import quiet_logs
from raftlog.engine.network import links
from tests.kits.growth import assert_flat
from tests.partitions.sim.growth import cluster as metered
from tests.partitions.sim.growth.cluster import SECOND_US, SETTINGS, MeteredCluster

MOVED = 20
LINES_MAX = 8_300
"""For each moved leadership: an election, and the new ISR of three partitions, on two brokers."""


def filled(partitions: int) -> MeteredCluster:
    cluster = MeteredCluster(3, SETTINGS)

    async def fill():
        await cluster.client().create_topic("t", partitions, 3)
        await cluster.sleep(3 * SECOND_US)

    cluster.run(fill())
    return cluster


def failover_lines(moved: int) -> int:
    """Kill the controller, and count what the others run until well after the last election."""
    with quiet_logs():
        cluster, partitions = filled(3 * moved), range(3 * moved)
        lost = cluster.controller()
        assert sum(cluster.leader("t", each) is lost for each in partitions) == moved

        async def fail():
            lost.kill()
            await cluster.sleep(3 * SECOND_US // 2)
            assert all(cluster.leader("t", each) for each in partitions)
            await cluster.sleep(SECOND_US)

        return cluster.measure(fail(), [x for x in cluster.running() if x is not lost]).total


@pytest.mark.guard
def test_each_moved_leadership_costs_the_same_in_a_larger_cluster(monkeypatch):
    monkeypatch.setattr(links, "MANY_GROUPS", 1)
    monkeypatch.setattr(metered, "LINES_PER_US", 1)  # so slow that elections queue for long
    failover_lines(1)  # fills caches
    fixed = failover_lines(1)

    @cache
    def lines_for_each(moved):
        return (failover_lines(moved) - fixed) // (moved - 1)

    assert_flat(lines_for_each, MOVED, factor=1.05)
    assert lines_for_each(10 * MOVED) <= LINES_MAX


def test_a_new_controller_causes_no_pass_over_all_replicas(monkeypatch):
    cluster, passes = filled(3), []
    monkeypatch.setattr(AssignedReplicas, "reconcile", lambda *given: passes.append(given))

    async def fail():
        cluster.controller().kill()
        await cluster.sleep(3 * SECOND_US)

    cluster.run(fail())
    assert cluster.controller()
    assert not passes
