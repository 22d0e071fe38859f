"""A sync that does not return counts from its start."""

from __future__ import annotations

import pytest

from partitions.broker.operations import facts_of
from partitions.ops.health import readiness
from partitions.ops.warnings import Cause
from tests.partitions.kit import batch_of
from tests.partitions.sim.stories import US, assert_catches, wait, with_partition, within
from tests.partitions.sim.test_draining import leaders, leads, started
from tests.partitions.sim.test_reassignment import TOPIC


def is_ready(broker):
    return readiness(facts_of(broker.broker)).ready


def test_the_broker_hands_over_is_not_ready_and_returns_with_its_disk():
    cluster = started(1, leader_imbalance_check_interval_seconds="1")
    client, sick = cluster.client(), cluster.controller()
    own = leaders(cluster).index(sick.node)
    sick.hang_disk()
    cluster.run(client.produce("t", own, batch_of(b"x")))
    assert within(cluster, 13, lambda: not leads(cluster, sick.node)), "it still leads"
    assert not is_ready(sick)
    assert [each.cause for each in sick.broker.warnings()] == [Cause.DISK]
    cluster.run(client.produce("t", own, batch_of(b"x")), limit_us=3 * US)
    cluster.run(client.create_topic("new", 1, 3), limit_us=40 * US)
    wait(cluster, 20)
    sick.process.release_disk()
    assert within(cluster, 4, lambda: is_ready(sick) and not sick.broker.warnings())
    assert within(cluster, 30, lambda: leads(cluster, sick.node))


@pytest.mark.parametrize(("disk", "seconds"), [("all", 14), ("segments", 34)])
def test_a_producer_that_waits_for_the_disk_is_sent_to_the_next_leader(disk, seconds):
    cluster, client = with_partition(3, [1, 2, 3])
    cluster.run(client.produce(TOPIC, 0, batch_of(b"x")))
    sick = cluster.leader(TOPIC, 0)
    write_back = sick.broker.engine.write_back
    write_back.limit_bytes = 500_000
    sick.slow(lambda random, background: 1000 * US if background or disk == "all" else 1000)
    while not write_back.backlog.is_behind:
        cluster.run(client.produce(TOPIC, 0, batch_of(bytes(200_000))))
    client.patience_us, client.timeout_s = 100 * US, 100
    cluster.run(client.produce(TOPIC, 0, batch_of(b"x")), limit_us=seconds * US)
    assert cluster.leader(TOPIC, 0) is not sick


@pytest.mark.parametrize("nodes", [[1], [1, 2]])
def test_it_goes_on_leading_where_nobody_could_be_elected_without_it(nodes):
    cluster, client = with_partition(3, nodes)
    cluster.run(client.produce(TOPIC, 0, batch_of(b"x")))
    sick = cluster.leader(TOPIC, 0)
    sick.hang_disk()
    assert not within(cluster, 15, lambda: cluster.leader(TOPIC, 0) is not sick)
    assert not is_ready(sick)
    assert cluster.run(client.fetch(TOPIC, 0, 0)).records


@pytest.mark.parametrize("sync_s", [3, 8, 15, 45])
def test_slow_disks_on_all_brokers_cause_no_election(sync_s):
    cluster = started(1)
    wait(cluster, 2)
    before = [each.broker.engine.links.elections for each in cluster.running()]
    for each in cluster.running():
        each.slow(lambda random, background: sync_s * US, on_loop=True)
    cluster.brokers[1].broker.engine.probe_disk()  # the others are idle
    wait(cluster, 50)
    assert [each.broker.engine.links.elections for each in cluster.running()] == before, "elections"


def test_mutants_are_caught():
    assert_catches(
        "count-only-finished-syncs",
        "it still leads",
        test_the_broker_hands_over_is_not_ready_and_returns_with_its_disk,
    )
    assert_catches(
        "ignore-the-disks-of-others",
        "elections",
        test_slow_disks_on_all_brokers_cause_no_election,
        15,
    )
