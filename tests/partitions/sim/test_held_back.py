"""Brokers whose checkpoints are slower than their producer."""

from partitions.protocol.health_causes import HealthCause
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.stories import US, within
from tests.partitions.sim.draining import leaders, started


def test_they_keep_the_bound_and_their_leaders_and_say_so():
    cluster = started(1, wal_max_bytes="0")
    client, brokers, before = cluster.client(), list(cluster.running()), leaders(cluster)
    for each in brokers:
        each.slow(lambda random, background: US // 2 if background else 2000)
    end_us = cluster.reactor.now_us() + 7 * US
    while cluster.reactor.now_us() < end_us:
        for partition in range(len(before)):
            cluster.run(client.produce("t", partition, batch_of(bytes(20_000))), limit_us=US)
        assert all(each.broker.engine.wal.statistics().file_bytes <= 4 << 20 for each in brokers)
    for each in brokers:
        assert [warning.cause for warning in each.broker.warnings()] == [HealthCause.DISK_BEHIND]
    assert leaders(cluster) == before
    assert within(cluster, 10, lambda: not any(each.broker.warnings() for each in brokers))
