"""The directory of a single broker with topics of every kind, to be damaged and salvaged."""

from functools import cache
from random import Random

from partitions.broker import recover
from partitions.broker.recover.object_store import NO_BUCKET
from partitions.broker.replicas.directories import partition_directories
from partitions.broker.storage.scrub import verify
from partitions.object_stores.seam import ObjectMissing
from partitions.protocol.records import (
    Record,
    build_batch,
    iter_records,
    split_batches,
    with_visibility,
)
from partitions.testing import SimCluster
from partitions.testing.logs import quiet_logs
from raftlog.disk.overlay import OverlayFileSystem
from raftlog.disk.properties import read_properties
from tests.kits.broker.recovery import DIGITS, WAL_SEGMENT_BYTES, content, named
from tests.kits.interruptions import files_of
from tests.kits.sim.clusters import batch_of

SMALL = {"segment.bytes": "2000", "retention.ms": "-1"}
TOPICS = {
    "plain": SMALL,
    "trimmed": SMALL,
    "pay": SMALL,
    "keys": {"cleanup.policy": "compact", "segment.bytes": "2000"},
    "tiered": SMALL | {"remote.storage.enable": "true"},
}
SETTINGS = {
    "remote.log.storage.url": "s3://bucket",
    "remote.log.manager.task.interval.ms": "100",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "transaction.state.log.num.partitions": "1",
}
BATCHES, SPAN = 20, 3
STEPS = ["a", "b", "A", "b", "a", "B!", "a", "a", "b", "A!", "b", "B", "a", "b", "b", "a", "B", "A"]
"""Of the topic `pay`, one for each offset: producers a and b write, commit (A) and abort (A!)."""


def value(offset):
    return b"%06d" % offset + b"." * 100


async def write(client, topic, numbers):
    for number in numbers:
        offsets = range(number * SPAN, (number + 1) * SPAN)
        records = [Record(key=b"%d" % each, value=value(each)) for each in offsets]
        await client.produce(topic, 0, bytes(build_batch(records, base_timestamp=1000 + number)))


async def _pay(cluster):
    producers = {name: cluster.transactional_producer(name, version=1) for name in "ab"}
    sequences = dict.fromkeys("ab", 0)
    for producer in producers.values():
        await producer.start()
    for offset, step in enumerate(STEPS):
        producer = producers[step[0].lower()]
        if step.islower():
            await producer.add([("pay", 0)])
            identity, epoch = producer.identity
            fields = {"producer_id": identity, "producer_epoch": epoch, "transactional": True}
            batch = batch_of(value(offset) + bytes(200), base_sequence=sequences[step], **fields)
            assert await producer.produce("pay", 0, batch) == offset
            sequences[step] += 1
        else:
            await producer.end(commits="!" not in step)
            await cluster.sleep(100_000)


@cache
def _stopped():
    cluster = SimCluster(7, 1, settings=SETTINGS, whole_trace=False)
    cluster.start()
    client, broker = cluster.client(), cluster.brokers[1]

    async def story():
        for topic, settings in TOPICS.items():
            await client.create_topic(topic, 1, 1, settings)
            if topic != "pay":
                await write(client, topic, range(BATCHES))
        await _pay(cluster)
        await client.delete_records("trimmed", 0, 20)
        while not cluster.replicas("keys", 0)[1].log.compacted.files:
            await cluster.sleep(100_000)
        await broker.stop()
        broker.start()  # and with that, all get a checkpoint
        await cluster.sleep(2_000_000)
        await broker.stop()

    with quiet_logs():
        cluster.run(story())
    for name in partition_directories(broker.disk):  # or a power cut brings back deleted segments
        broker.disk.sync_directory(f"partitions/{name}")
    return broker.disk, cluster.world.bucket.objects


class Damaged:
    """One topic in a fresh copy of the directory."""

    def __init__(self, topic):
        disk, objects = _stopped()
        self.topic, self.disk, self.objects = topic, type(disk)(Random(1)), dict(objects)
        self.disk.root = files_of(disk)
        (name,) = [x for x in self.disk.listdir("partitions") if x.endswith(f"-{topic}-0")]
        self.path, self.group = f"partitions/{name}", int(name.partition("-")[0])
        self.bucket = recover.Bucket(self._get) if topic == "tiered" else NO_BUCKET

    def _get(self, key, position, length):
        if key not in self.objects:
            raise ObjectMissing(f"{key} does not exist")
        return self.objects[key][position : position + length]

    def files(self, suffix=".log"):
        return [path for path in content(self.disk, self.path) if path.endswith(suffix)]

    def place(self, offset):
        """The file, the position and the header of the batch with this offset."""
        for path, data in content(self.disk, self.path).items():
            position = 0
            if path.endswith(".log"):
                for header, _ in split_batches(data):
                    if header.base_offset <= offset < header.next_offset:
                        return path, position, header
                    position += header.size
        raise AssertionError(offset)

    def flip(self, offset, at=-2, bit=0):
        path, position, header = self.place(offset)
        self.disk.flip_bit(path, position + at % header.size, bit)

    def zero(self, first, last):
        (path, begin, _), (_, position, header) = self.place(first), self.place(last)
        file = self.disk.open(path)
        file.pwrite([bytes(position + header.size - begin)], begin)
        file.sync()

    def plan(self):
        here = recover.examine(self.disk, WAL_SEGMENT_BYTES, [self.group])
        copies = named(here, f"{self.topic}:0")
        salvages = recover.plan_salvages(self.disk, copies, self.bucket, WAL_SEGMENT_BYTES)
        return recover.plan(
            here.properties, copies, (), accept_worse=False, digits=DIGITS, salvages=salvages
        )

    def salvage(self):
        plan, random = self.plan(), Random(self.disk.calls)
        recover.force(
            self.disk, plan, 0, part_bytes=WAL_SEGMENT_BYTES, random=random, bucket=self.bucket
        )
        return plan.salvages[0]

    def log(self):
        overlay = OverlayFileSystem(self.disk)
        found = recover.opened(
            overlay, read_properties(overlay), WAL_SEGMENT_BYTES, None, Random(0)
        )
        assert not found.copies[self.group].offline
        log = found.logs[self.group]
        log.committed(log.last().index, log.end)
        return log

    def offsets(self):
        """Of the records that a consumer with `read_committed` gets."""
        log, found = self.log(), []
        verify(log)
        assert log.transactions.stable_offset(log.end) == log.end
        offset = log.log_start_offset
        while offset < log.end:
            data = log.read_batches(offset, 1 << 20, log.end)
            aborted = [
                (x.first_offset, x.producer_id) for x in log.aborted_transactions(offset, data)
            ]
            for header, batch, is_visible in with_visibility(data, aborted):
                if is_visible:
                    for record in iter_records(batch):
                        assert record.value.startswith(value(record.offset))
                        found += [record.offset] * (record.offset >= offset)
                end = header.next_offset
            offset = end
        return found

    def started(self):
        cluster = SimCluster(7, 1, settings=SETTINGS, whole_trace=False)
        cluster.world.bucket.objects.update(self.objects)
        cluster.world.bucket.modified_ms.update(dict.fromkeys(self.objects, 0))
        cluster.brokers[1].disk.root = self.disk.root
        cluster.start()
        return cluster
