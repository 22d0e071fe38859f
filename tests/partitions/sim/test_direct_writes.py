"""Of three replicas, the two followers write large batches past the page cache."""

from contextlib import closing

import pytest

from bench.counts.loads import LOADS, Traffic
from bench.counts.simulated import SETTINGS
from partitions.testing import SimCluster

pytestmark = pytest.mark.sim


def test_a_leader_keeps_its_batches_in_the_page_cache() -> None:
    cluster = SimCluster(1, settings=SETTINGS, whole_trace=False)
    cluster.start()
    cluster.run(cluster.all_alive())
    load, turns = LOADS["mib"], 6
    with closing(Traffic("mib", cluster.network(), cluster.bootstrap)) as traffic:
        cluster.run(traffic.prepare())
        cluster.run(traffic.run(3 * turns))
        before = direct_bytes(cluster)
        cluster.run(traffic.run(turns))
        cluster.run(rest(cluster))
    produced = turns * load.at_once * load.records * load.record_bytes
    assert round((direct_bytes(cluster) - before) / produced) == 2


async def rest(cluster: SimCluster) -> None:
    await cluster.sleep(500_000)


def direct_bytes(cluster: SimCluster) -> int:
    return sum(broker.disk.direct_bytes for broker in cluster.brokers.values())
