"""Counts in three simulated brokers: all but the event loop and the sockets."""

import gc
import tracemalloc
from collections import Counter
from collections.abc import Coroutine
from contextlib import closing
from typing import Any

from bench.counts.loads import Traffic
from bench.counts.tally import SYSTEM_CALLS, Tally, for_each
from partitions.testing import SimCluster
from partitions.testing.logs import quiet_logs
from raftlog.testing.network import PERFECT

PERIOD_US = 2_000_000
"""Counts are of whole periods of the brokers' heartbeats, so that the idle work cancels out."""
SETTINGS = {
    "broker.heartbeat.interval.ms": str(PERIOD_US // 1000),
    "broker.session.timeout.ms": "9000",
    "wal.reference.min.bytes": str(128 * 1024),
    "wal.part.bytes": str(32 * 1024 * 1024),
}
"""As in production, but for the smaller segments of the write-ahead log."""


def count(name: str, turns: int = 0) -> dict[str, float]:
    """For each operation of a load; by default with the load's own number of turns."""
    with quiet_logs():
        cluster = SimCluster(1, settings=SETTINGS, whole_trace=False)
        cluster.world.network.set_quality(PERFECT)
        cluster.start()
        cluster.run(cluster.all_alive())
        with closing(Traffic(name, cluster.network(), cluster.bootstrap)) as traffic:
            cluster.run(traffic.prepare())
            cluster.run(_rest(cluster, PERIOD_US))
            turns, began_us = turns or traffic.load.turns, cluster.reactor.now_us()
            busy = _counted(cluster, _in_whole_periods(cluster, traffic.run(turns)))
            idle = _counted(cluster, _rest(cluster, cluster.reactor.now_us() - began_us))
    del busy[SYSTEM_CALLS]
    return for_each(busy, idle, turns * traffic.load.at_once)


async def _rest(cluster: SimCluster, duration_us: int) -> None:
    await cluster.sleep(duration_us)


async def _in_whole_periods(cluster: SimCluster, work: Coroutine[Any, Any, None]) -> None:
    began_us = cluster.reactor.now_us()
    await work
    await cluster.sleep((began_us - cluster.reactor.now_us()) % PERIOD_US)


def _counted(cluster: SimCluster, work: Coroutine[Any, Any, None]) -> Counter[str]:
    """Without the garbage collector, which would run finalizers of what the process did before."""
    tally = Tally(is_broker=False)
    gc.disable()
    tracemalloc.start()
    tally.start()
    try:
        cluster.run(work)
    finally:
        counts = tally.stop()
        tracemalloc.stop()
        gc.enable()
    return counts
