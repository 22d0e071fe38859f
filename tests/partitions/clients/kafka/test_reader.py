"""The reader of ranges, against a scripted broker that responds as Apache Kafka does."""

import pytest

from partitions.clients.kafka import TopicPartition
from partitions.clients.kafka.offsets import EARLIEST, LATEST
from partitions.clients.kafka.quota_pauses import PAUSES_MAX_S, QuotaPauses
from partitions.clients.kafka.ranges import ENDLESS
from partitions.clients.kafka.reader import (
    WITHOUT_RACK_S,
    FetchOptions,
    LostOffsets,
    RangeReader,
    UnreadablePartition,
)
from partitions.clients.kafka.sockets import run
from partitions.protocol.errors import ErrorCode
from tests.kits.clients.scripted import FOLLOWER, LEADER, ScriptedKafka

AT = TopicPartition("t", 0)


@pytest.fixture
def kafka():
    return ScriptedKafka(10)


def step(kafka, reader, rounds=10):
    """Return the offsets of the next result, or what was lost."""
    results = []
    for _ in range(rounds):
        kafka.clock_s += 2
        for outcome in list(map(run, reader.requests())):
            results += reader.take(outcome)
        if results:
            return results[0] if isinstance(results[0], LostOffsets) else results[0].offsets
    return None


def reader_of(kafka, offsets=range(10), **options):
    return RangeReader(kafka.client(), {AT: offsets}, FetchOptions(**options))


def test_a_cut_batch_is_fetched_again_and_the_stop_is_kept(kafka):
    reader = reader_of(kafka, range(3, 6))
    assert [step(kafka, reader) for _ in range(3)] == [range(3, 5), range(5, 6), None]
    assert reader.is_done


def test_a_deletion_says_whether_the_read_had_begun(kafka):
    reader, kafka.first = reader_of(kafka), 3
    assert (step(kafka, reader), step(kafka, reader)) == (LostOffsets(AT, 0, 3, False), range(3, 5))
    kafka.first = 10
    assert step(kafka, reader) == LostOffsets(AT, 5, 10, True)
    assert reader.is_done


def test_an_offset_after_the_end_is_lost(kafka):
    assert step(kafka, reader_of(kafka, range(11, 99))) == LostOffsets(AT, 11, 10, False)


@pytest.mark.parametrize(("kept", "then"), [(2, range(2, 4)), (1, LostOffsets(AT, 2, 1, True))])
def test_a_new_leader_must_have_the_last_batch(kafka, kept, then):
    reader = reader_of(kafka)
    step(kafka, reader)
    kafka.epoch, kafka.first_epochs_end = 2, kept
    assert step(kafka, reader) == then


def test_a_rack_reads_from_a_follower_until_that_fails(kafka):
    reader = reader_of(kafka, rack="near")
    assert step(kafka, reader) == range(2)
    kafka.errors = [ErrorCode.OFFSET_OUT_OF_RANGE]
    assert step(kafka, reader) == range(2, 4)
    assert kafka.fetched == [LEADER, FOLLOWER, FOLLOWER, LEADER, FOLLOWER]


def test_a_follower_that_the_metadata_lacks_is_looked_up(kafka):
    reader, kafka.unlisted = reader_of(kafka, range(ENDLESS), rack="near"), {FOLLOWER}
    assert step(kafka, reader, 2) is None and "broker 2" in str(reader.errors[AT])
    kafka.unlisted = set()
    assert step(kafka, reader, 5) == range(2) and kafka.fetched[-1] == FOLLOWER


def test_the_leader_is_read_while_it_names_a_follower_that_no_lookup_finds(kafka):
    reader, kafka.unlisted = reader_of(kafka, range(ENDLESS), rack="near"), {FOLLOWER}
    assert step(kafka, reader) == range(2) and set(kafka.fetched) == {LEADER}


def test_the_leader_is_read_while_it_names_an_unreachable_follower(kafka):
    reader, kafka.unreachable = reader_of(kafka, rack="near"), {FOLLOWER}
    assert step(kafka, reader) == range(2)
    kafka.clock_s, kafka.unreachable = kafka.clock_s + WITHOUT_RACK_S, set()
    assert step(kafka, reader) == range(2, 4) and kafka.fetched[-1] == FOLLOWER


@pytest.mark.parametrize(("stop", "rounds"), [(10, 4), (ENDLESS, 20)])
def test_a_leader_that_is_cut_off_and_reports_no_error_is_left(kafka, stop, rounds):
    reader = reader_of(kafka, range(stop))
    assert step(kafka, reader) == range(2)
    kafka.stale, kafka.leader, kafka.epoch = {LEADER}, FOLLOWER, 2
    assert step(kafka, reader, rounds) == range(2, 4)


def test_a_topic_without_an_id_is_fetched_by_name_also_after_it_gets_one(kafka):
    reader, kafka.topic_id = reader_of(kafka), bytes(16)
    assert step(kafka, reader) == range(2)
    kafka.topic_id, kafka.errors = b"1" * 16, [ErrorCode.NOT_LEADER_OR_FOLLOWER]
    assert step(kafka, reader) == range(2, 4) and set(kafka.versions) == {12}


def test_an_unknown_error_is_retried(kafka):
    reader, kafka.errors = reader_of(kafka), [ErrorCode.UNKNOWN_SERVER_ERROR]
    assert step(kafka, reader) == range(2)


def test_pauses_count_once_and_not_for_ever():
    pauses = QuotaPauses()
    pauses.add(LEADER, 10, 4000)
    pauses.add(FOLLOWER, 12, 4000)
    assert [pauses.passed_s(now_s) for now_s in (12, 15, 99)] == [2, 5, 6]
    for began_s in (100, 10_000):
        pauses.add(LEADER, began_s, 2**31 - 1)
    assert pauses.passed_s(1e9) == PAUSES_MAX_S


def test_a_long_poll_goes_on_where_it_was_when_the_cluster_is_back(kafka):
    reader = reader_of(kafka, range(8, ENDLESS), wait_ms=500)
    assert step(kafka, reader) == range(8, 10)
    kafka.is_down, kafka.end = True, 11
    assert step(kafka, reader) is None
    assert reader.errors[AT].causes
    kafka.is_down = False
    assert step(kafka, reader) == range(10, 11)
    assert not reader.errors and set(kafka.waits_ms) == {500}


def test_a_missing_topic_is_waited_for_only_until_the_timeout(kafka):
    reader, kafka.errors = reader_of(kafka), [ErrorCode.UNKNOWN_TOPIC_ID]
    assert step(kafka, reader) == range(2)
    kafka.errors = [ErrorCode.UNKNOWN_TOPIC_ID] * 9
    with pytest.raises(UnreadablePartition, match="UNKNOWN_TOPIC_ID"):
        step(kafka, reader)


def test_a_new_topic_of_the_same_name_is_not_read(kafka):
    reader = reader_of(kafka)
    step(kafka, reader)
    kafka.topic_id, kafka.errors = b"2" * 16, [ErrorCode.UNKNOWN_TOPIC_ID]
    with pytest.raises(UnreadablePartition, match="created again"):
        step(kafka, reader)


def test_a_broker_has_one_request_at_a_time_and_pauses_after_nothing(kafka):
    reader = reader_of(kafka, range(10, 99))
    reader.take(run(*reader.requests()))
    (request,) = reader.requests()
    assert not reader.requests()
    assert not reader.take(run(request))
    assert not reader.requests()


@pytest.mark.parametrize(("start", "first"), [(EARLIEST, range(3, 5)), (LATEST, range(10, 12))])
def test_a_symbolic_start_is_looked_up(kafka, start, first):
    reader, kafka.first = reader_of(kafka, range(start, ENDLESS)), 3
    assert not reader.take(run(*reader.requests()))
    kafka.end = 20
    assert step(kafka, reader) == first
