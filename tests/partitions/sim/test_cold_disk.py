"""Brokers whose data is not in memory: no event loop waits, and no replica goes offline."""

from functools import partial

import pytest

from jepsen.simulated.plan import SimulationPlan
from jepsen.simulated.run import SimulatedRun
from partitions.broker.api.data.list_offsets import MAX_TIMESTAMP
from partitions.clients.kafka import records
from partitions.protocol.records import split_batches
from partitions.testing import SimCluster
from partitions.testing.copies import Violation, check_loops
from partitions.testing.logs import quiet_logs
from raftlog.testing.reactor import steady_reads
from tests.kits.broker.storage import batch
from tests.kits.soak import first

SECOND_US = 1_000_000


def cold_partition():
    """One broker; the record at offset n has the time `now + n`."""
    cluster = SimCluster(1, 1)
    cluster.start()
    client, broker, now = cluster.client(), cluster.brokers[1], cluster.reactor.wall_ms()

    async def fill():
        await client.create_topic("t", 1, 1, {"segment.bytes": "20000"})
        for number in range(30):
            await client.produce("t", 0, batch(-1, -1, value=bytes(1500), timestamp=now + number))

    cluster.run(fill())
    broker.disk.evict("partitions")
    broker.disk.keeps_pages = False
    return cluster, client, broker, now


@pytest.mark.parametrize("fault", ["none", "hangs", "no descriptors"])
def test_clients_get_cold_records_when_the_disk_works_again(fault):
    cluster, client, broker, now = cold_partition()
    descriptors = broker.disk.descriptors_max
    if fault == "hangs":
        broker.read_latency = lambda random: 2 * SECOND_US
    elif fault == "no descriptors":
        broker.disk.descriptors_max = 0

    def heal():
        broker.read_latency, broker.disk.descriptors_max = steady_reads, descriptors

    cluster.reactor.call_at(cluster.reactor.now_us() + SECOND_US // 2, heal)
    fetched = cluster.run(client.fetch("t", 0, 7))
    assert split_batches(fetched[0])[0][0].base_offset == 7
    assert cluster.run(client.list_offsets("t", 0, now + 20)) == 20
    assert cluster.run(client.list_offsets("t", 0, MAX_TIMESTAMP)) == 29
    assert bool(broker.broker.manager.readers.counters.failures) == (fault != "none")
    assert not cluster.offline("t", 0)
    check_loops(cluster)


def test_a_topic_may_be_deleted_under_a_read():
    cluster, client, broker, _ = cold_partition()
    broker.read_latency = lambda random: SECOND_US // 2
    pool = broker.broker.manager.readers

    async def story():
        fetching = cluster.spawn(cluster.client().fetch("t", 0, 0))
        while not pool.running:
            await cluster.sleep(1000)
        await client.delete_topic("t")
        await client.create_topic("t", 1, 1)
        assert pool.running
        assert not (await fetching)[0]
        await cluster.sleep(SECOND_US)

    cluster.run(story())
    assert (pool.running, pool.buffer.size, cluster.offline("t", 0)) == (0, 0, set())


@pytest.mark.soak
def test_a_thousand_consumers_of_old_data_take_turns_within_the_budgets(monkeypatch):
    count, rounds, limit = 1000, 3, 64 * 1024
    monkeypatch.setattr(records, "fetch", partial(records.fetch, max_bytes=2000))
    settings = {"log.read.buffer.bytes": str(limit), "log.read.timeout.ms": "10000"}
    cluster = SimCluster(1, 1, settings=settings, whole_trace=False)
    cluster.start()
    client, broker, served, sizes = cluster.client(), cluster.brokers[1], [], []
    pool, responses = broker.broker.manager.readers, broker.broker.sessions.response_budget

    def latency(random):
        sizes.append((pool.buffer.size, responses.used))
        return 300

    async def consume(number):
        consumer = cluster.client()
        for turn in range(rounds):
            while not (await consumer.fetch("t", 0, (turn * 331 + number) % count))[0]:
                pass
            served.append(turn)

    async def story():
        await client.create_topic("t", 1, 1)
        for _ in range(count):
            await client.produce("t", 0, batch(-1, -1, value=bytes(16_000)))
        broker.disk.evict("partitions")
        broker.disk.keeps_pages, broker.read_latency, responses.limit = False, latency, limit
        for consuming in [cluster.spawn(consume(number)) for number in range(count)]:
            await consuming

    cluster.run(story())
    assert max(buffered for buffered, _ in sizes) <= 2 * limit
    assert max(unsent for _, unsent in sizes) <= 2 * limit
    assert 0 not in served[2 * count :]
    assert pool.counters.read_bytes < 2 * rounds * count * 16_000
    check_loops(cluster)


def test_a_loop_that_waits_for_the_disk_is_noticed():
    cluster, *_ = cold_partition()
    cluster.replicas("t", 0)[1].read(0, 100, at_least_one=True)
    with pytest.raises(Violation, match="read_batches"):
        check_loops(cluster)


@pytest.mark.sim
@pytest.mark.parametrize(
    "case",
    first(
        1,
        [
            ("txn", "transactions"),
            ("queue", "cold"),
            ("share", "share-compacted"),
            ("offsets", "groups"),
            ("table", "compaction"),
        ],
    ),
)
def test_no_loop_waits_for_the_disk_under_faults(case):
    run = SimulatedRun(SimulationPlan(*case, 1))
    with quiet_logs():
        run.run()
    assert all(broker.disk.cold_reads for broker in run.cluster.brokers.values())
    check_loops(run.cluster)
