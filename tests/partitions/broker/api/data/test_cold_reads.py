"""Fetch and ListOffsets when records are not in memory, or are many."""

import pytest

from partitions.broker.api.data.fetch_plan import PATIENCE_US, READ_BYTES_MAX
from partitions.broker.api.data.list_offsets import SEARCH_US, WAITING_MAX
from partitions.broker.storage.readers.budget import TURN_BYTES, ReadBudget
from partitions.broker.storage.readers.pool import ReadLimits
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.errors import ReadFailed
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import ManualReactor
from tests.kits.broker.requests import fetch
from tests.partitions.broker.api.data.cold_reads import STORAGE_ERROR, Rig

LIST = wire.list_offsets


@pytest.mark.parametrize("max_wait", [0, 500])
def test_a_fetch_waits_for_the_disk_beyond_its_own_time(max_wait):
    rig = Rig(2, cold=[0, 1])
    rig.fetch(max_wait=max_wait)
    assert rig.response(2_000_000) is None
    rig.end(1)
    assert rig.services.response_budget.used == rig.size
    rig.end(0)
    assert rig.response() == [rig.size, rig.size]


def test_a_slow_partition_does_not_hold_back_the_others():
    rig = Rig(2, cold=[0])
    rig.fetch([0, 1])
    assert rig.response(100_000) is None
    rig.replicas[1].store(1)
    assert rig.response(PATIENCE_US) == [0, rig.size]
    rig.end(0)
    assert rig.response() is None


def test_a_read_that_fails_is_an_error_that_clients_retry():
    rig = Rig(2, cold=[0])
    rig.fetch()
    rig.end(0, ReadFailed("slow"))
    assert rig.response() == [STORAGE_ERROR, rig.size]


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({"is_leader": False}, ErrorCode.NOT_LEADER_OR_FOLLOWER),
        ({"log_start_offset": 1}, ErrorCode.OFFSET_OUT_OF_RANGE),
    ],
)
def test_the_partition_is_looked_up_again_after_the_read(change, error):
    rig = Rig(1, cold=[0])
    rig.fetch()
    vars(rig.replicas[0]).update(change)
    rig.end(0)
    assert rig.response() == [error]


def test_a_read_does_not_chase_a_partition_that_grows():
    rig = Rig(1, cold=[0])
    rig.fetch()
    rig.replicas[0].store(1)
    rig.end(0)
    assert rig.response() == [rig.size]


def test_records_are_not_served_without_their_aborted_transactions():
    rig = Rig(1, cold=[0], method="aborted_transactions")
    rig.fetch(isolation_level=1)
    assert rig.response(1_000_000) is None
    rig.end(0)
    assert rig.response() == [rig.size]


def test_in_a_crowd_a_client_has_one_read_at_a_time():
    rig = Rig(3, cold=[0, 1, 2])
    rig.services.readers.limits = ReadLimits(threads=0)
    rig.fetch(min_bytes=rig.size + 1)
    for number in (0, 1):
        assert rig.response() is None and list(rig.waits) == [number]
        rig.end(number)
    assert rig.response() == [rig.size, rig.size, 0]


@pytest.mark.parametrize(("limit", "of_others"), [(4, 0), (100, 98)], ids=["its address", "all"])
def test_the_limits_of_a_response_hold_over_all_its_reads(limit, of_others):
    rig = Rig(3, cold=[0, 1, 2])
    budget = rig.services.response_budget
    budget.limit = limit * rig.size
    rig.others = of_others * rig.size
    budget.take(rig.others)
    rig.fetch()
    for number in (2, 1, 0):
        rig.end(number)
    assert rig.response() == [0, rig.size, rig.size]


def test_a_client_that_leaves_gives_its_memory_back():
    rig = Rig(2, cold=[0])
    rig.fetch()
    assert rig.services.response_budget.used == rig.size
    rig.client.session.close()
    rig.end(0)
    assert rig.services.response_budget.used == rig.services.poll_budget.used == 0


@pytest.mark.parametrize("at_once", [1, 2])
def test_a_large_response_is_made_in_turns_and_a_small_one_at_once(at_once):
    rig, reads = Rig(4, cold=[]), []
    reactor = rig.services.reactor

    def read(*arguments, **named):
        rig.services.readers.budget.spend(TURN_BYTES)
        reads.append("read")
        reactor.call_at(reactor.now_us(), lambda: reads.append("other work"))
        return bytes(TURN_BYTES)

    for replica in rig.replicas[:3]:
        replica.high_watermark = replica.end_offset = 1000
        replica.read = read
    rig.fetch([0, 0, 0], part_bytes=READ_BYTES_MAX // at_once, max_bytes=3 * TURN_BYTES)
    assert reads == ["read"] * at_once
    small = Client(rig.services).ask(1, 12, fetch(("t", 3, 0)))
    assert len(small.responses[0].partitions[0].records) == rig.size
    assert rig.response() == [TURN_BYTES] * 3
    assert reads.index("other work") <= at_once + 1


def test_look_ups_by_time_wait_for_the_disk_a_few_at_a_time():
    count = WAITING_MAX + 2
    rig = Rig(count, cold=range(count), method="offset_for_timestamp")
    for replica in rig.replicas:
        replica.store(10)
    parts = [LIST.ListOffsetsPartition(partition_index=n, timestamp=10) for n in range(count)]
    topics = [LIST.ListOffsetsTopic(name="t", partitions=parts)]
    rig.client.send(2, 7, LIST.ListOffsetsRequest(replica_id=-1, topics=topics))
    assert len(rig.waits) == WAITING_MAX
    rig.replicas[2].is_leader = False
    rig.end(0)
    rig.end(1, ReadFailed("slow"))
    for number in range(2, count - 1):
        rig.end(number)
    assert rig.client.receive() == []
    rig.services.reactor.advance(SEARCH_US)
    ((_, body),) = rig.client.receive()
    found = [part.error_code or part.offset for part in body.topics[0].partitions]
    errors = [STORAGE_ERROR, ErrorCode.NOT_LEADER_OR_FOLLOWER]
    assert found == [7, *errors, *[7] * (count - 4), ErrorCode.OFFSET_NOT_AVAILABLE]


@pytest.mark.parametrize("somebody_waits", [False, True])
def test_a_turn_needs_a_timer_only_if_somebody_waits_for_the_next(somebody_waits):
    reactor = ManualReactor()
    budget = ReadBudget(reactor)
    budget.spend(TURN_BYTES)
    assert budget.is_over
    if somebody_waits:
        budget.later(lambda: None)
    reactor.settle()
    assert (budget.is_over, reactor.armed) == (somebody_waits, somebody_waits)
    reactor.advance(1)
    assert not budget.is_over
