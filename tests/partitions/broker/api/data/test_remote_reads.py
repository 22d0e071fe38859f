"""Fetch and ListOffsets when some partitions wait for an object store that hangs."""

import pytest

from partitions.broker.api.data.list_offsets import WAITING_MAX
from partitions.broker.storage.readers.waits import FAILURE_US, SILENCE_US
from partitions.broker.storage.remote.reader import TIMEOUT_US, RemoteReader
from partitions.protocol import wire
from partitions.testing.object_store import Fate, MemoryObjectStore
from tests.kits.broker.tiered import rows
from tests.partitions.broker.api.data.cold_reads import STORAGE_ERROR, Rig


def hanging(rig, numbers, method="read"):
    reactor = rig.services.reactor
    reader = RemoteReader(reactor, rig.services.readers.budget, MemoryObjectStore(reactor))
    reader.store.bucket.fate = lambda *_: Fate(60_000_000)
    for number in numbers:
        (segment,) = rows(1, number)
        setattr(rig.replicas[number], method, lambda *_, at=segment, **__: reader.index(at, []))
    return reader


@pytest.mark.parametrize("max_wait", [0, 500])
def test_local_records_are_sent_at_once_and_the_remote_ones_are_requested(max_wait):
    rig = Rig(2, cold=[])
    reader = hanging(rig, [0])
    for _ in range(3):
        rig.fetch(max_wait=max_wait)
        assert rig.response() == [0, rig.size]
    assert reader.counters.requests == 1
    assert rig.response(2 * TIMEOUT_US) is None
    assert reader.counters.failures == 0


def test_new_local_records_end_the_wait():
    rig = Rig(2, cold=[])
    hanging(rig, [0])
    rig.fetch([0, 1])
    assert rig.response(2_000_000) is None
    rig.replicas[1].store(1)
    assert rig.response(1) == [0, rig.size]


def test_a_read_from_the_disk_does_not_queue_behind_the_store():
    rig = Rig(2, cold=[1])
    hanging(rig, [0])
    rig.fetch(max_bytes=1000)
    rig.end(1)
    assert rig.response() == [0, rig.size]


def test_without_other_records_the_client_gets_an_error_that_it_retries():
    rig = Rig(1, cold=[])
    hanging(rig, [0])
    rig.fetch()
    assert rig.response(TIMEOUT_US + 4 * FAILURE_US) == [STORAGE_ERROR]


def test_searches_in_the_store_do_not_use_up_the_time_of_the_others():
    count = 8 * WAITING_MAX
    rig, schema = Rig(count + 1, cold=[]), wire.list_offsets
    hanging(rig, range(count), "offset_for_timestamp")
    parts = [schema.ListOffsetsPartition(partition_index=n, timestamp=0) for n in range(count + 1)]
    topics = [schema.ListOffsetsTopic(name="t", partitions=parts)]
    rig.client.send(2, 7, schema.ListOffsetsRequest(replica_id=-1, topics=topics))
    rig.services.reactor.advance(SILENCE_US - FAILURE_US)
    assert not rig.client.receive()
    rig.services.reactor.advance(4 * FAILURE_US)
    ((_, body),) = rig.client.receive()
    assert [part.error_code for part in body.topics[0].partitions] == [STORAGE_ERROR] * count + [0]
