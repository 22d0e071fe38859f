"""Batches of the sizes at which a broker changes its way, through all that writes or reads them."""

from random import Random

import pytest

from metadata.cluster.settings.tiering import ENABLE, URL
from partitions.broker.api.data import fetch_plan, recompression, record_checks
from partitions.broker.api.share_groups import fetch as share_fetch
from partitions.broker.coordinators.groups.share import reading as share_reading
from partitions.broker.server import request_budget
from partitions.broker.storage import closed_writes, reading, segment, syncing, time_check
from partitions.broker.storage.compaction import index as compacted_index
from partitions.broker.storage.compaction import reading as compaction_reading
from partitions.broker.storage.compaction import writing as compaction_writing
from partitions.broker.storage.log import partition_log
from partitions.broker.storage.readers import budget
from partitions.broker.storage.readers.pool import ReadLimits
from partitions.broker.storage.remote import index as remote_index
from partitions.broker.storage.remote import objects
from partitions.clients.kafka import (
    CoordinatorDestination,
    LeaderDestination,
    TopicPartition,
    configs,
    records,
)
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.object_stores import seam
from partitions.protocol import wire
from partitions.protocol.records import compression as codecs
from partitions.protocol.records import iter_records, split_batches
from partitions.protocol.records.scan import SCANNED_BYTES_MAX
from partitions.protocol.wire import encoding
from partitions.testing import SimCluster
from partitions.testing import broker as simulated
from partitions.testing.copies import check_copies, check_loops, settle
from raftlog.core import Timing, send_budget
from raftlog.engine import references, snapshot_transfer, wal_sync
from raftlog.engine.pacing import log_reads
from raftlog.wal import format as wal_format
from raftlog.wal import replay, scan
from tests.kits.sim.sized_batches import KIB, MIB, sized
from tests.kits.waiting import run_until
from tests.partitions.sim.compacted_replicas import run

pytestmark = pytest.mark.sim

REFERENCE_BYTES = 32 * KIB
WAL_SEGMENT_BYTES = int(simulated.SETTINGS["wal.part.bytes"])
THRESHOLDS = sorted(
    {
        wal_format.SECTOR_BYTES,
        wal_sync.INLINE_BYTES_MAX,
        references.ENTRY_BYTES_MIN,
        REFERENCE_BYTES,
        WAL_SEGMENT_BYTES,
        replay.BATCH_BYTES,
        scan.CHUNK_BYTES,
        send_budget.UNSENT_BYTES,
        Timing().max_append_bytes,
        Timing().max_inflight_bytes,
        log_reads.TURN_BYTES,
        snapshot_transfer.SNAPSHOT_CHUNK_BYTES,
        request_budget.SMALL_BYTES,
        request_budget.READ_BYTES,
        request_budget.ORDINARY_BYTES,
        encoding._COPIED_RECORDS_BYTES,
        record_checks.LOOP_BYTES_MAX,
        codecs._XERIAL_BLOCK_BYTES,
        recompression.EXPANDED_BYTES_MAX,
        SCANNED_BYTES_MAX,
        segment.CHUNK_BYTES,
        partition_log.DIRECT_BYTES_MIN,
        syncing.RECENT_BYTES,
        closed_writes.READ_BYTES,
        time_check.STEP_BYTES,
        ReadLimits().chunk_bytes,
        budget.TURN_BYTES,
        reading._SKIP_BYTES,
        reading._SEARCH_BYTES,
        reading._EXACT_BYTES,
        fetch_plan.READ_BYTES_MAX,
        share_fetch.RESPONSE_BYTES_MAX,
        share_reading.DECODED_BYTES,
        compacted_index.INTERVAL_BYTES,
        compaction_reading.CHUNK_BYTES,
        compaction_writing.BUFFER_BYTES,
        objects.POINT_INTERVAL_BYTES,
        remote_index.CHUNK_BYTES,
        seam.PART_BYTES,
    }
)
GROUP_COMMIT_BYTES = wal_format.GROUP_COMMIT_HEADER_BYTES + wal_format.ROW_BYTES
"""What the write-ahead log adds to a batch. No other header is longer."""
SETTINGS = {
    "wal.reference.min.bytes": str(REFERENCE_BYTES),
    "message.max.bytes": str(16 * MIB),
    "remote.log.manager.task.interval.ms": "500",
    "log.retention.check.interval.ms": "500",
    "broker.heartbeat.interval.ms": "500",
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}
KINDS = {
    "plain": {},
    "compressed": {"compression.type": "snappy"},
    "compacted": {
        "cleanup.policy": "compact",
        "min.cleanable.dirty.ratio": "0",
        "segment.ms": "1000",
    },
    "tiered": {ENABLE: "true", "local.retention.ms": "1000"},
}
TOPIC = "sized"


class Walk:
    def __init__(self, kind, sizes):
        self.cluster = SimCluster(1, settings=SETTINGS, whole_trace=False)
        self.cluster.start()
        self.client = self.cluster.client()
        self.client.timeout_s = 10
        self.kind, self.sizes, self.written, self.random = kind, sizes, [], Random(1)

    async def create(self):
        await self.cluster.all_alive()
        await configs.alter(self.client, ConfigOwnerType.BROKER, {"": {URL: "s3://b"}})
        await self.client.create_topic(TOPIC, 1, 3, KINDS[self.kind])

    async def write(self, sizes):
        for size in sizes:
            await self.cluster.sleep(1000)  # Each batch has a time of its own.
            key, now_ms = b"%d" % len(self.written), self.cluster.reactor.wall_ms()
            data, record = sized(size, key, now_ms, self.random)
            assert await self.client.produce(TOPIC, 0, data) == len(self.written)
            self.written.append(record)

    def check(self, data, offset):
        """Returns the next offset."""
        for _, batch in split_batches(data):
            (found,) = iter_records(batch)
            wanted = self.written[offset]
            assert (found.offset, found.key, found.value == wanted.value) == (
                offset,
                wanted.key,
                True,
            )
            offset += 1
        return offset

    async def read(self):
        """From each offset with space for its batch or just not, and then as much as there is."""
        where = TopicPartition(TOPIC, 0)
        for offset, (size, record) in enumerate(zip(self.sizes, self.written, strict=False)):
            part = await records.fetch(
                self.client, where, offset, wait_ms=500, max_bytes=size - offset % 2
            )
            assert self.check(part.records, offset) > offset
            assert await self.client.list_offsets(TOPIC, 0, record.timestamp) == offset
        offset = 0
        while offset < len(self.written):
            part = await records.fetch(self.client, where, offset, wait_ms=500, max_bytes=50 * MIB)
            offset, before = self.check(part.records, offset), offset
            assert offset > before

    async def share(self):
        member = {"group_id": "g", "member_id": "m"}
        await configs.alter(
            self.client, ConfigOwnerType.GROUP, {"g": {"share.auto.offset.reset": "earliest"}}
        )
        m = wire.share_group_heartbeat
        request = m.ShareGroupHeartbeatRequest(subscribed_topic_names=[TOPIC], **member)
        await self.client.request(CoordinatorDestination("g"), request, version=1)
        m, offset = wire.share_fetch, 0
        topic = m.FetchTopic(topic_id=self.leader().topic_id, partitions=[m.FetchPartition()])
        limits = {"max_wait": 500, "min_bytes": 1, "max_bytes": 50 * MIB, "max_records": 500}
        for epoch in range(len(self.written) + 10):
            request = m.ShareFetchRequest(
                share_session_epoch=epoch, topics=[topic], batch_size=500, **member, **limits
            )
            response = await self.client.send(LeaderDestination(TOPIC, 0), request, version=1)
            for part in [part for each in response.responses for part in each.partitions]:
                offset = self.check(part.records, offset)
            if offset == len(self.written):
                return
        pytest.fail(f"the share group got {offset} of {len(self.written)} records")

    def leader(self):
        return self.cluster.replicas(TOPIC, 0)[self.cluster.leader(TOPIC, 0).node]

    def chill(self):
        for each in self.cluster.running():
            each.disk.keeps_pages = False
            each.disk.evict("partitions")

    def move_on(self):
        """Until compaction or uploads have taken all that was written."""
        end = len(self.written)
        run(self.cluster, 1.5)
        self.cluster.run(self.write([200]))
        if self.kind == "compacted":
            run_until(self.cluster, lambda: self.leader().log.snapshot().position.offset >= end)
        elif self.kind == "tiered":
            run_until(self.cluster, lambda: self.leader().local_start_offset >= end)

    def settle(self):
        self.cluster.run(settle(self.cluster, TOPIC, 1))
        assert not self.cluster.offline(TOPIC, 0)

    def run(self):
        cluster = self.cluster
        cluster.run(self.create())
        self.settle()
        away = cluster.brokers[cluster.leader(TOPIC, 0).node % 3 + 1]
        away.kill()
        cluster.run(self.write(self.sizes))
        cluster.run(self.read())
        for each in cluster.running():  # The write-ahead log restores what was not synced.
            each.crash()
            each.start()
        self.move_on()
        self.chill()
        away.start()  # It gets entries from the disk, or a snapshot.
        self.settle()
        self.chill()
        cluster.run(self.read())
        cluster.run(self.share())
        check_loops(cluster)
        for each in cluster.running():
            each.crash()
        cluster.start()
        self.settle()
        check_copies(cluster, TOPIC, 1)


@pytest.fixture(autouse=True)
def real_blocks(monkeypatch):
    monkeypatch.setattr(simulated, "CHUNK_BYTES", ReadLimits().chunk_bytes)


def around(thresholds, below):
    return [each - less for each in thresholds for less in below]


@pytest.mark.parametrize("kind", KINDS)
def test_thresholds_up_to_a_megabyte(kind):
    Walk(kind, around([each for each in THRESHOLDS if each <= MIB], (1, 0, -1))).run()


@pytest.mark.guard
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("threshold", [each for each in THRESHOLDS if each >= MIB])
def test_larger_thresholds(kind, threshold):
    Walk(kind, around([threshold], (0, -1, 1, GROUP_COMMIT_BYTES))).run()


@pytest.mark.soak
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("threshold", [each for each in THRESHOLDS if each <= MIB])
def test_every_size_that_a_header_takes_across_a_threshold(kind, threshold):
    Walk(kind, around([threshold], range(GROUP_COMMIT_BYTES + 2, -3, -1))).run()
