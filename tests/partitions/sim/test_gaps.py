"""Batches without records: a Fetch reaches the record behind them, and waits at the log's end."""

from types import SimpleNamespace
from typing import NamedTuple

import pytest

from metadata.cluster.settings.tiering import ENABLE, URL
from partitions.broker.api.data.fetch_ends import (
    DECODED_RECORDS_MAX,
    SEARCHED_BYTES_MAX,
    EarlierBatchSearch,
)
from partitions.broker.storage import PartitionLog
from partitions.clients.copy.batches import read_chunk
from partitions.clients.kafka import NodeDestination, TopicPartition, configs, imports, results
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.kafka.offsets import EARLIEST
from partitions.protocol import wire
from partitions.protocol.records import (
    ControlType,
    EndTxnMarker,
    Record,
    build_batch,
    build_end_txn_marker,
    iter_records,
    split_batches,
    stamp,
)
from partitions.protocol.records.imported import SPAN_MAX
from partitions.testing import SimCluster
from partitions.testing.copies import check_loops
from raftlog.testing.reactor import EPOCH_MS
from tests.kits.broker.requests import fetch

WAIT_MS = 500
LARGE = 5000
LIMIT = 2000
OFTEN = {"remote.log.manager.task.interval.ms": "100", "log.retention.check.interval.ms": "100"}


class Fetched(NamedTuple):
    """For each partition, the offsets of the records, and the offset after each empty batch or
    marker."""

    records: list[list[int]]
    gap_ends: list[list[int]]
    has_waited: bool


def kind_of(header):
    if header.control:
        return "marker"
    return "records" if header.records_count else "empty"


class Copy:
    """A topic with two partitions that is being imported, on one broker."""

    def __init__(self, settings=None):
        self.cluster = SimCluster(1, 1, settings=OFTEN)
        self.cluster.start()
        self.broker, self.client = self.cluster.brokers[1], self.cluster.client()
        self.ends = [0, 0]
        self.cluster.run(configs.alter(self.client, ConfigOwnerType.BROKER, {"": {URL: "s3://b"}}))
        own = {imports.SOURCE: "a test", "segment.bytes": "1024", **(settings or {})}
        self.cluster.run(self.client.create_topic("t", 2, 1, own))

    def gap(self, offsets=1, partition=0):
        self._append(partition, b"", offsets)

    def record(self, size=10, partition=0):
        """Append a record, and return its offset."""
        offset = self.ends[partition]
        record = Record(offset, EPOCH_MS, None, bytes(size))
        batch = build_batch([record], base_timestamp=EPOCH_MS, base_offset=offset)
        self._append(partition, bytes(batch), 1)
        return offset

    def compacted_batch(self, offsets, span):
        """Begin the log with a batch that has only kept the records at `offsets`."""
        kept = [Record(offset, EPOCH_MS, None, b"") for offset in offsets]
        batch = build_batch(kept, base_timestamp=EPOCH_MS, last_offset_delta=span - 1)
        self._append(0, bytes(batch), span)

    def _append(self, partition, batches, offsets):
        start = self.ends[partition]
        self.ends[partition] += offsets
        pieces = {
            TopicPartition("t", partition): imports.ImportPiece(start, batches, start + offsets)
        }
        results(self.cluster.run(imports.append(self.client, pieces)))

    def move_to(self, tier):
        if tier == "disk":
            self.broker.disk.evict("partitions")
            self.broker.disk.keeps_pages = False
        elif tier == "object store":
            self.cluster.run(imports.open_topics(self.client, ["t"]))
            replica = self.cluster.replicas("t", 0)[1]

            async def moved():
                while replica.local_start_offset < self.ends[0] - 2:
                    await self.cluster.sleep(100_000)

            self.cluster.run(moved())

    async def batches(self, *offsets, client=None, limit=LIMIT, version=12, **fields):
        """Fetch from the first partitions at these offsets, and return the batches of each."""
        client = client or self.client
        parts = [("t", partition, offset) for partition, offset in enumerate(offsets)]
        request = fetch(*parts, part_bytes=limit, max_wait=WAIT_MS, **fields)
        address = await client.locate(NodeDestination(1))
        (topic,) = (await client.send(address, request, version=version)).responses
        assert not any(part.error_code for part in topic.partitions)
        return [split_batches(part.records) for part in topic.partitions]

    async def fetch(self, *offsets, **options):
        began_us = self.cluster.reactor.now_us()
        records, gap_ends = [], []
        for batches in await self.batches(*offsets, **options):
            records.append([])
            gap_ends.append([])
            for header, batch in batches:
                if header.control or not header.records_count:
                    gap_ends[-1].append(header.next_offset)
                else:
                    records[-1] += [record.offset for record in iter_records(batch)]
        waited_us = self.cluster.reactor.now_us() - began_us
        return Fetched(records, gap_ends, waited_us >= WAIT_MS * 1000)

    def ending(self, offset, **options):
        """Return the kind and the last offset of each batch that the first partition sends."""
        (batches,) = self.cluster.run(self.batches(offset, **options))
        return [(kind_of(header), header.last_offset) for header, _ in batches]

    def earliest(self, version):
        schema = wire.list_offsets
        part = schema.ListOffsetsPartition(partition_index=0, timestamp=EARLIEST)
        topic = schema.ListOffsetsTopic(name="t", partitions=[part])
        request = schema.ListOffsetsRequest(replica_id=-1, topics=[topic])
        response = self.cluster.run(self.client.send(NodeDestination(1), request, version=version))
        return response.topics[0].partitions[0].offset

    def ask(self, *offsets, **options):
        return self.cluster.run(self.fetch(*offsets, **options))


@pytest.mark.parametrize("tier", ["memory", "disk", "object store"])
def test_one_fetch_reaches_the_record_behind_a_gap_of_many_files(tier):
    tiered = {ENABLE: "true", "local.retention.bytes": "1"}
    copy = Copy(tiered if tier == "object store" else None)
    copy.record()
    copy.gap(20 * SPAN_MAX)
    large = copy.record(LARGE)
    copy.gap()
    last = copy.record()
    copy.move_to(tier)
    for isolation_level, limit in (0, 1), (1, LIMIT):
        for offset, wanted in (9 * SPAN_MAX, large), (1, large), (large + 1, last):
            found = copy.ask(offset, limit=limit, isolation_level=isolation_level)
            assert found.records == [[wanted]]
    check_loops(copy.cluster)


def test_an_empty_batch_only_comes_last():
    copy = Copy()
    offsets = []
    for _ in range(2):
        copy.gap(3)
        copy.gap()
        offsets.append(copy.record())
    copy.gap()
    copy.gap(5)
    assert copy.ask(0) == ([offsets], [[copy.ends[0]]], False)


def test_only_the_first_partition_with_data_exceeds_the_limits():
    copy = Copy()
    for partition in 0, 1:
        copy.gap(partition=partition)
        copy.record(LARGE, partition)
    assert copy.ask(0, 0) == ([[1], []], [[], []], False)
    assert copy.ask(2, 0) == ([[], [1]], [[], []], False)


def test_a_long_gap_is_read_in_many_passes_and_only_once(monkeypatch):
    copy = Copy()
    copy.gap(60 * SPAN_MAX)
    offset = copy.record()
    passes, read = [], PartitionLog.read_batches
    budget = copy.broker.broker.manager.readers.budget

    def counted(log, *arguments, **options):
        passes.append(budget.spent)
        return read(log, *arguments, **options)

    monkeypatch.setattr(PartitionLog, "read_batches", counted)
    assert copy.ask(0).records == [[offset]]
    assert passes.count(0) > 5, "the read budget begins again in each pass"
    passes.clear()
    assert copy.ask(0).records == [[offset]]
    assert len(passes) == 1


def test_the_end_of_the_log_is_sent_at_once_and_then_waited_at():
    copy = Copy()
    copy.record()
    copy.gap(20 * SPAN_MAX)
    end = [[copy.ends[0]]]
    assert copy.ask(1) == ([[]], end, False)
    assert copy.ask(1) == ([[]], end, True)
    assert copy.ask(1, client=copy.cluster.client()) == ([[]], end, False)
    copy.gap()
    assert copy.ask(1) == ([[]], [[copy.ends[0]]], False)
    waiting = copy.cluster.spawn(copy.fetch(1, client=copy.client))
    copy.client = copy.cluster.client()
    offset = copy.record()

    async def answer():
        return await waiting

    assert copy.cluster.run(answer()) == ([[offset]], [[]], False)


def test_the_version_and_the_isolation_level_decide_the_form_of_the_end():
    copy = Copy()
    copy.gap(5)
    for _ in "first", "repeated":
        assert copy.ending(3, version=4) == []
        assert copy.ending(3, version=4, isolation_level=1) == [("marker", 4)]
        for level in 0, 1:
            for version in 5, 10:
                ending = copy.ending(3, version=version, isolation_level=level)
                assert ending == [("marker", 2), ("empty", 4)]
            for version in 11, 12:
                assert copy.ending(3, version=version, isolation_level=level) == [("marker", 4)]
        assert copy.ending(0, version=10) == [("empty", 4)]


def test_a_copy_reads_the_end_of_the_log_as_a_gap_that_proves_nothing():
    copy = Copy()
    copy.record()
    copy.gap()
    chunk = copy.cluster.run(read_chunk(copy.client, TopicPartition("t", 0), 1, 2))
    assert (chunk.end, chunk.batches, chunk.last_batch) == (2, b"", None)
    assert chunk.is_compacted


def test_a_marker_also_stands_for_the_removed_end_of_the_last_batch():
    copy = Copy()
    copy.compacted_batch([0, 1], span=5)
    assert copy.ending(1) == [("records", 4)]
    assert copy.ending(2) == copy.ending(4) == [("marker", 4)]
    assert copy.ending(2, version=4) == copy.ending(2, version=10) == [("records", 4)]
    copy.gap()
    assert copy.ending(2) == [("marker", 5)]
    copy.record(LARGE)
    assert copy.ending(2)[0] == ("records", 4)


def test_a_marker_never_hides_a_record():
    copy = Copy()
    copy.compacted_batch([0, 3], span=5)
    assert copy.ask(2).records == copy.ask(3).records == [[0, 3]]
    assert copy.ask(4).records == [[]]
    copy.record()
    assert copy.ask(4).records == [[0, 3, 5]]


def test_a_batch_of_many_records_is_not_searched_for_its_last():
    copy = Copy({"segment.bytes": str(1 << 20)})
    count = DECODED_RECORDS_MAX + 1
    copy.compacted_batch(range(count), span=count + 1)
    assert copy.ending(count) == [("records", count)]


@pytest.mark.parametrize("tier", ["memory", "disk"])
def test_version_4_gets_an_earlier_batch_of_records_before_the_empty_one(tier):
    copy = Copy()
    copy.record()
    last = copy.record(LARGE)
    copy.gap(20 * SPAN_MAX)
    copy.move_to(tier)
    end = copy.ends[0]
    for offset in last + 1, last + 2, last + 1000, end - 1:
        assert copy.ending(offset, version=4) == [("records", last), ("empty", end - 1)]
    check_loops(copy.cluster)


def test_the_search_for_an_earlier_batch_passes_over_markers():
    data = build_batch([Record(0, EPOCH_MS, None, b"")], base_timestamp=EPOCH_MS)
    abort = EndTxnMarker(ControlType.ABORT, 0)
    marker = build_end_txn_marker(abort, producer_id=7, producer_epoch=0, timestamp=EPOCH_MS)
    stamp(marker, 1, 0)
    log = [bytes(data), bytes(marker)]
    replica = SimpleNamespace(local_start_offset=0, read=lambda offset, *_, **__: log[offset])
    assert EarlierBatchSearch(2, LIMIT).run(replica, 3) == data


def test_version_4_gets_the_end_beside_the_records_of_another_partition_and_then_waits():
    copy = Copy()
    copy.record()
    copy.gap()
    copy.record(partition=1)
    assert copy.ask(1, 0, version=4) == ([[0], [0]], [[2], []], False)
    assert copy.ask(1, 1, version=4) == ([[0], []], [[2], []], True)


def test_version_4_waits_before_the_gap_if_the_earlier_batch_is_too_large():
    copy = Copy({"max.message.bytes": str(2 * SEARCHED_BYTES_MAX)})
    copy.record(SEARCHED_BYTES_MAX)
    copy.gap()
    assert copy.ask(1, version=4) == ([[]], [[]], True)
    offset = copy.record()
    assert copy.ask(1, version=4) == ([[offset]], [[]], False)


def test_version_4_gets_no_earlier_batch_from_the_object_store():
    copy = Copy({ENABLE: "true", "local.retention.bytes": "1"})
    copy.record(LARGE)
    copy.record(LARGE)
    copy.gap()
    copy.gap()
    copy.move_to("object store")
    assert copy.ask(3, version=4) == ([[]], [[]], True)


@pytest.mark.parametrize("tier", ["memory", "disk"])
def test_an_emptied_log_begins_at_its_end_for_the_clients_of_version_4(tier):
    copy = Copy({"cleanup.policy": "compact"})
    copy.gap(5)
    copy.gap(3 * SPAN_MAX)
    copy.move_to(tier)
    assert [copy.earliest(version) for version in (1, 2)] == [copy.ends[0], 0]
    copy.record()
    assert copy.earliest(1) == 0
    copy.gap()
    assert copy.earliest(1) == 0


def test_a_partition_that_is_waited_at_holds_up_no_other():
    copy = Copy()
    copy.gap()
    copy.record(LARGE, 1)
    copy.record(10, 1)
    assert copy.ask(0, 0) == ([[], []], [[1], []], False)
    assert copy.ask(0, 0) == ([[], [0]], [[1], []], False)
    assert copy.ask(0, 0, max_bytes=LIMIT) == ([[], [0]], [[], []], False)
    assert copy.ask(0, 1, min_bytes=1000) == ([[], [1]], [[1], []], True)
