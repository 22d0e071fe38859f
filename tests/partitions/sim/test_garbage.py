"""Requests leave no cycles: these would keep their bytes until a collection, and collecting
thousands of them pauses the event loop. `make guards` runs this on the compiled modules too,
where every nested function is a cycle."""

import gc
from collections import Counter

import pytest

from partitions.testing import SimCluster
from tests.kits.sim.clusters import batch_of
from tests.partitions.sim.transactions import ONE_PARTITION, batch

REQUESTS = 100
BROKERS = (
    "partitions.broker.api.",
    "partitions.broker.replicas.",
    "partitions.broker.server.",
    "raftlog.engine.",
)


def garbage_of(cluster: SimCluster, work) -> Counter[str]:
    """The brokers' objects that only a collection frees, by class."""
    while gc.collect():  # the end of an earlier test's coroutine lets go of its whole cluster
        pass
    gc.disable()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        cluster.run(work)
        gc.collect()
        kinds = [type(each) for each in gc.garbage]
        return Counter(kind.__name__ for kind in kinds if kind.__module__.startswith(BROKERS))
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.enable()


@pytest.fixture
def cluster() -> SimCluster:
    cluster = SimCluster(1, settings=ONE_PARTITION)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 1, 3, {"min.insync.replicas": "3"}))
    return cluster


def test_produce_requests_and_the_polls_that_wait_for_them(cluster: SimCluster) -> None:
    producer, consumer = cluster.client(), cluster.client()

    async def work() -> None:
        for offset in range(REQUESTS):
            poll = cluster.spawn(consumer.fetch("t", 0, offset))
            await cluster.sleep(5_000)
            await producer.produce("t", 0, batch_of(b"x"))
            await poll

    found = garbage_of(cluster, work())
    assert found.total() < REQUESTS / 2, found


def test_batches_that_wait_for_their_transaction(cluster: SimCluster) -> None:
    producer = cluster.transactional_producer("x", 1)
    cluster.run(producer.start())

    async def work() -> None:
        for sequence in range(REQUESTS):
            await producer.add([("t", 0)])
            await producer.produce("t", 0, batch(producer, b"x", sequence))
            await producer.end(commits=True)

    found = garbage_of(cluster, work())
    assert found.total() < REQUESTS / 2, found
