"""Fetched bytes are read once, and go to the socket as they were read."""

from random import Random

import pytest

from partitions.protocol import wire
from partitions.protocol.log_config import LogConfig
from partitions.protocol.records import end_of
from raftlog.testing.disk import VirtualDisk
from raftlog.types import Entry, EntryKind
from tests.kits.broker.storage import Modelled, batch

MIB = 1024 * 1024


@pytest.mark.parametrize("size", [3_000, 300_000, 600_000])
def test_fetched_bytes_are_copied_once(monkeypatch, size):
    log = Modelled(VirtualDisk(Random(1)), LogConfig()).log
    count = 4 * MIB // size
    batches = [batch(base, 1, value=bytes(size)) for base in range(count)]
    log.append([Entry(n + 1, 1, EntryKind.DATA, n, 1, each) for n, each in enumerate(batches)])
    reads, read = [], type(log.files).read

    def watched(*arguments):
        reads.append(read(*arguments))
        return reads[-1]

    monkeypatch.setattr(type(log.files), "read", watched)
    offset = 0
    while offset < count:
        records = log.read_batches(offset, MIB, count)
        assert end_of(records) == min(count, offset + MIB // len(batches[0]))
        part = wire.fetch.PartitionData(records=records)
        topic = wire.fetch.FetchableTopicResponse(topic="t", partitions=[part])
        buffers = wire.encode_response(1, 12, 0, wire.fetch.FetchResponse(responses=[topic]))
        assert len(records) < 4096 or any(memoryview(each).obj is reads[-1] for each in buffers)
        offset = end_of(records)
    assert sum(map(len, reads)) < 1.05 * sum(map(len, batches))
