"""Whole brokers that are short of CPU time, and hundreds of partitions that are written to."""

from functools import partial

import pytest

from partitions.testing import SimCluster
from partitions.testing.broker import SimBroker
from tests.kits import soak
from tests.kits.raftlog.busy_process import BusyProcess
from tests.kits.sim.clusters import batch_of

PARTITIONS = 300
FRAME_US = 4_000
"""CPU time of a frame that a broker sends to another, the work that led to it included."""
WRITERS = 8
BATCH = batch_of(b"x")


def frames_of(broker: SimBroker) -> int:
    return broker.broker.engine.links.sent


async def write(cluster: SimCluster, first: int) -> None:
    """To every so-manieth partition in turn, for ever."""
    client = cluster.client()
    while True:
        for partition in range(first, PARTITIONS, WRITERS):
            await client.produce("t", partition, BATCH)
            await cluster.sleep(100_000)


async def all_led(cluster: SimCluster) -> None:
    while any(cluster.leader("t", partition) is None for partition in range(PARTITIONS)):
        await cluster.sleep(50_000)


async def has_controller(cluster: SimCluster) -> None:
    while cluster.controller() is None:
        await cluster.sleep(50_000)


def starved(seed: int) -> SimCluster:
    cluster = SimCluster(seed, whole_trace=False)
    for broker in cluster.brokers.values():
        broker.process_kind = BusyProcess
    cluster.start()
    cluster.run(cluster.client().create_topic("t", PARTITIONS, 3))
    cluster.run(all_led(cluster))
    cluster.run(has_controller(cluster))
    for broker in cluster.brokers.values():
        assert isinstance(broker.process, BusyProcess)
        broker.process.charge(partial(frames_of, broker), FRAME_US)
    for first in range(WRITERS):
        cluster.spawn(write(cluster, first))
    cluster.reactor.run_until(cluster.reactor.now_us() + 5_000_000)
    return cluster


@pytest.mark.parametrize("seed", soak.first(1, range(2)))
def test_the_controller_is_killed_and_everything_is_led_again(seed: int) -> None:
    cluster = starved(seed)
    controller = cluster.controller()
    assert controller is not None
    controller.kill()
    cluster.run(has_controller(cluster), limit_us=5_000_000)
    cluster.run(all_led(cluster), limit_us=5_000_000)
