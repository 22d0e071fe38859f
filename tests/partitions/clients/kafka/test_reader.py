"""The reader of ranges, against a scripted broker that responds as Apache Kafka does."""

import pytest

from partitions.clients.kafka import TopicPartition
from partitions.clients.kafka.offsets import EARLIEST, LATEST
from partitions.clients.kafka.ranges import ENDLESS
from partitions.clients.kafka.reader import (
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


def step(kafka, reader):
    """Return the offsets of the next result, or what was lost."""
    for _ in range(10):
        kafka.clock_s += 2
        for request in reader.requests():
            for found in reader.take(run(request)):
                return found if isinstance(found, LostOffsets) else found.offsets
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
