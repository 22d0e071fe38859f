"""A broker with ten acknowledged batches, most of them after its checkpoint."""

from functools import cache
from random import Random

from partitions.protocol.records import iter_records, split_batches
from partitions.testing import SimCluster
from tests.kits.broker.recovery import WAL_SEGMENT_BYTES
from tests.kits.interruptions import cloned
from tests.kits.sim.clusters import batch_of

COUNT, SIZE = 10, 3000
PATH = "partitions/1-t-0"


def stopped(*, references=True, recycled=False, offline=False, nodes=1):
    """The disk after the broker was killed."""
    return cloned(_written(references, recycled, offline, nodes))


def write(references, recycled, offline, nodes):
    cluster = SimCluster(1, nodes, settings=_settings(references), whole_trace=False)
    cluster.start()
    client, broker = cluster.client(), cluster.brokers[1]
    wal = broker.broker.engine.wal

    async def produce(numbers):
        for number in numbers:
            await client.produce("t", 0, batch_of(Random(number).randbytes(SIZE)))
            await cluster.sleep(100_000)

    async def recycle():
        newest = wal.active_sequence
        await client.create_topic("filler", 1, nodes)
        while wal._contents.segments[0].sequence <= newest:
            await client.produce("filler", 0, batch_of(bytes(WAL_SEGMENT_BYTES // 2 - 2000)))
            await cluster.sleep(200_000)
        await client.delete_topic("filler")
        await cluster.sleep(1_000_000)

    async def story():
        while len(broker.broker.metadata.image.unfenced()) < nodes:
            await cluster.sleep(10_000)
        await client.create_topic("t", 1, nodes, {"segment.bytes": str(5 * SIZE + 1000)})
        await produce(range(2))
        broker.broker.engine.checkpoint(cluster.replicas("t", 0)[1].group_handle)
        await (recycle() if recycled and not offline else cluster.sleep(100_000))
        await produce(range(2, COUNT))
        assert wal.has_references(1) == references
        if offline:
            broker.disk.forbidden.add(PATH)
            cluster.replicas("t", 0)[1].group_handle.take_offline("a test")
            await (recycle() if recycled else cluster.sleep(100_000))

    cluster.run(story())
    broker.kill()
    return broker.disk


_written = cache(write)


def _settings(references):
    return {"wal.reference.min.bytes": "1024" if references else "0"}


def start(disk):
    cluster = SimCluster(1, 1, settings=_settings(True), whole_trace=False)
    cluster.brokers[1].find_disk(disk)
    cluster.brokers[1].start()
    return cluster.brokers[1].broker


def served(disk):
    """(group, offset, value) of the local records in the replicas that a start puts in service."""
    found = set()
    for group, replica in start(disk).manager.replicas.items():
        log = replica.log
        offset = max(log.log_start_offset, (log.compacted.files or log.segments)[0].base)
        while offset < log.end:
            for header, batch in split_batches(log.read_batches(offset, 1 << 20, log.end)):
                found |= {(group, x.offset, bytes(x.value or b"")) for x in iter_records(batch)}
                offset = header.next_offset
    disk.kill()
    return found
