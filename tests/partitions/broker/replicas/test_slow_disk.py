"""When syncs count as slow, and who hands over its leaderships then."""

import pytest

from partitions.broker.replicas.draining.decision import (
    DrainDecision,
    DrainReason,
    PeerState,
    decide,
)
from partitions.broker.replicas.draining.slow_disk import (
    CHECK_US,
    FAST_AFTER_US,
    SLOW_AFTER_US,
    SyncWatch,
)
from partitions.testing import SimCluster
from raftlog.histogram import Histogram
from tests.partitions.sim.draining import PARTITIONS, emptied, leads, led

LIMIT_US = 100_000
SLOW_US, FAST_US, BETWEEN_US = 2 * LIMIT_US, LIMIT_US // 4, LIMIT_US * 3 // 4


class Disk:
    """Syncs every second, and the verdict about it."""

    def __init__(self) -> None:
        self.watch, self.syncs, self.now_us = SyncWatch(), Histogram(), 0

    def runs(self, sync_us: int | None, for_us: int) -> bool:
        """`sync_us`: None for an idle broker."""
        for _ in range(for_us // CHECK_US):
            self.now_us += CHECK_US
            if sync_us is not None:
                self.syncs.add(sync_us)
            self.watch.check(self.now_us, self.syncs.statistics(), LIMIT_US)
        return self.watch.is_slow


def test_only_a_disk_that_stays_slow_is_slow() -> None:
    disk = Disk()
    for _ in range(3):
        assert not disk.runs(SLOW_US, SLOW_AFTER_US)
        assert not disk.runs(BETWEEN_US, CHECK_US)
    assert disk.runs(SLOW_US, SLOW_AFTER_US + CHECK_US)


def test_only_a_disk_that_stays_clearly_faster_is_no_longer_slow() -> None:
    disk = Disk()
    assert disk.runs(SLOW_US, 2 * SLOW_AFTER_US)
    assert disk.runs(FAST_US, FAST_AFTER_US)
    assert disk.runs(BETWEEN_US, 2 * FAST_AFTER_US)
    assert disk.runs(None, 2 * FAST_AFTER_US), "no syncs tell nothing"
    assert not disk.runs(FAST_US, FAST_AFTER_US + CHECK_US)


def test_an_operator_ends_the_wait_only_of_a_disk_that_is_fast_again() -> None:
    disk = Disk()
    disk.runs(SLOW_US, 2 * SLOW_AFTER_US)
    disk.watch.end_wait()
    assert disk.runs(FAST_US, CHECK_US)
    disk.watch.end_wait()
    assert not disk.watch.is_slow


@pytest.mark.parametrize(
    ("slow", "brokers", "may"),
    [(1, 1, False), (1, 2, True), (2, 2, False), (1, 3, True), (2, 3, False), (2, 5, True)],
)
def test_most_brokers_go_on_leading(slow: int, brokers: int, may: bool) -> None:
    peers = dict.fromkeys(range(1, brokers), PeerState.CONNECTED)
    peers |= dict.fromkeys(range(1, slow), PeerState.CONNECTED | PeerState.DISK_SUSPECT)
    assert bool(decide(DrainDecision(), {DrainReason.DISK_SLOW}, peers, brokers, 0).reasons) is may


def test_a_broker_with_a_slow_disk_leads_nothing_unless_the_others_are_slow_too() -> None:
    cluster = SimCluster(3, settings={"leader.imbalance.check.interval.seconds": "1"})
    cluster.start()
    slow = {2}

    async def syncs() -> None:
        """Virtual disks delay the end of a sync, but the sync itself takes no time."""
        while True:
            for node in slow:
                cluster.brokers[node].broker.engine._sync.took_us.add(5_000_000)
            await cluster.sleep(CHECK_US // 10)

    async def story() -> None:
        client = cluster.client()
        await client.create_topic("t", PARTITIONS, 3)
        await led(cluster)
        cluster.spawn(syncs())
        await emptied(cluster, 2)
        await cluster.sleep(SLOW_AFTER_US)
        assert leads(cluster, 2) == 0
        slow.add(3)
        while not leads(cluster, 2):
            await cluster.sleep(CHECK_US)
        await cluster.sleep(2 * SLOW_AFTER_US)
        assert all(leads(cluster, node) for node in (1, 2, 3))

    cluster.run(story())
