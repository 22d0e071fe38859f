"""A sync that does not return counts from its start."""

from contextlib import suppress

import pytest

from partitions.broker.assembly.operations import facts_of
from partitions.broker.ops.health import readiness
from partitions.clients.kafka import ClientError
from partitions.protocol.health_causes import HealthCause
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.reassignments import TOPIC
from tests.kits.sim.stories import US, assert_catches, wait, with_partition, within
from tests.partitions.sim.draining import leaders, leads, started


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
    assert [each.cause for each in sick.broker.warnings()] == [HealthCause.DISK]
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


@pytest.mark.soak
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


def hang_loops(cluster, brokers, seconds):
    """Write small records until each of these brokers is in a sync on its event loop."""
    client = cluster.client()
    led = [leaders(cluster).index(each.node) for each in brokers]
    for partition in led * 30:
        cluster.run(client.produce("t", partition, batch_of(b"x")))
    wait(cluster, 0.05)  # A sync that meets another one is left to the thread.
    for each, partition in zip(brokers, led, strict=True):
        each.loop_hang_us = seconds * US
        cluster.spawn(suppressing(client.produce("t", partition, batch_of(b"x"))))
    assert within(cluster, 0.3, lambda: all(each.process.paused for each in brokers))


async def suppressing(request):
    with suppress(ClientError):
        await request


def test_a_sync_that_hangs_on_the_loop_moves_the_leaderships_and_the_broker_returns():
    cluster = started(1, wal_reference_min_bytes="0", leader_imbalance_check_interval_seconds="1")
    sick, client = cluster.leader("t", 0), cluster.client()
    other = cluster.brokers[sick.node % 3 + 1].broker
    hang_loops(cluster, [sick], 40)
    assert within(cluster, 5, lambda: sick.node not in leaders(cluster))
    assert within(cluster, 5, lambda: other.metadata.image.brokers[sick.node].fenced)
    offset = cluster.run(client.produce("t", 0, batch_of(b"meanwhile")), limit_us=20 * US)
    assert sick.process.paused
    assert within(cluster, 40, lambda: not sick.process.paused)
    assert within(cluster, 55, lambda: is_ready(sick) and cluster.leader("t", 0) is sick)
    assert b"meanwhile" in cluster.run(client.fetch("t", 0, offset)).records
    assert not sick.broker.warnings() and not cluster.world.endings


def test_a_disk_that_has_blocked_the_loop_is_left_to_the_thread():
    cluster = started(1, wal_reference_min_bytes="0")
    sick = cluster.leader("t", 0)
    hang_loops(cluster, [sick], 15)
    sick.slow(lambda random, background: 60 * US, on_loop=True)
    wait(cluster, 15)
    assert not within(cluster, 15, lambda: sick.process.paused)
    assert not is_ready(sick) and not leads(cluster, sick.node)


@pytest.mark.soak
def test_syncs_that_hang_on_all_loops_cause_no_storm_of_elections():
    cluster = started(1, wal_reference_min_bytes="0")
    links = [each.broker.engine.links for each in cluster.running()]
    hang_loops(cluster, cluster.running(), 15)
    before = sum(each.leaderships for each in links)
    wait(cluster, 40)
    groups = cluster.brokers[1].broker.engine.groups
    assert sum(each.leaderships for each in links) - before <= len(groups)
    assert all(map(is_ready, cluster.running()))
    cluster.run(cluster.client().produce("t", 0, batch_of(b"x")), limit_us=US)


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
