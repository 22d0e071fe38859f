"""`quorate consume --until-end` while retention deletes records that it has yet to read."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from confluent_kafka import KafkaError, Message, TopicPartition

from cli.commands.consume import read_ranges
from cli.records.ranges import RecordSelection
from cli.shared_options import Address, Target
from partitions.tools.errors import Failed

END = 5


def event(partition, offset, error=None):
    message = Mock(Message)
    message.topic.return_value = "t"
    message.partition.return_value = partition
    message.offset.return_value = offset
    message.error.return_value = error
    return message


def out_of_range(partition):
    return event(partition, 0, KafkaError(KafkaError._AUTO_OFFSET_RESET))


def read(client, *polls):
    """Return the offsets read. Each poll is the partitions' log starts by then, and its events.

    The first poll's log starts already hold at the assignment.
    """

    def set_log_starts(starts):
        listed = [TopicPartition("t", *start) for start in enumerate(starts)]
        client.offsets_for_times.return_value = listed

    def consume():
        for starts, events in polls:
            set_log_starts(starts)
            yield events

    set_log_starts(polls[0][0])
    client.consume.side_effect = consume()
    ranges = {("t", partition): range(END) for partition in range(len(polls[0][0]))}
    wanted = RecordSelection(("t",), until_end=True)
    source = read_ranges(client, ranges, wanted, Target((Address("127.0.0.1", 1),), 30.0))
    return [(record.partition(), record.offset()) for batch in source for record in batch]


def test_an_early_deletion_is_followed_even_if_its_error_is_polled_later():
    client = Mock()
    polls = [([0, 3], [event(0, 4)]), ([0, 4], [out_of_range(1)]), ([0, 4], [event(1, 4)])]
    assert read(client, *polls) == [(0, 4), (1, 4)]
    (assigned,) = client.incremental_assign.call_args.args[0]
    assert (assigned.partition, assigned.offset) == (1, 4)


def test_a_deletion_after_the_assignment_fails_the_read():
    with pytest.raises(Failed, match="partition 1 does not have the offset"):
        read(Mock(), ([0, 0], [event(0, 4)]), ([0, 3], [out_of_range(1)]))


def test_an_offset_that_no_deletion_explains_fails_the_read():
    with pytest.raises(Failed, match="partition 0 does not have the offset"):
        read(Mock(), ([0], [out_of_range(0)]))


def test_no_lookup_waits_behind_the_fetches_of_a_read_without_errors():
    client = Mock()
    read(client, ([0, 0], [event(0, 4)]), ([0, 0], [event(1, 4)]))
    calls = [name for name, _, _ in client.method_calls]
    assert "offsets_for_times" not in calls[calls.index("consume") :]


def test_many_partitions_are_moved_together_with_one_warning(capsys):
    client, partitions = Mock(), range(1000)
    starts = [4] * len(partitions)
    errors, records = [out_of_range(n) for n in partitions], [event(n, 4) for n in partitions]
    assert len(read(client, (starts, errors), (starts, records))) == len(partitions)
    assert client.offsets_for_times.call_count == 2  # at the assignment, and after the errors
    assert client.incremental_assign.call_count == 1
    (warning,) = capsys.readouterr().err.splitlines()
    assert warning.endswith("t-3, t-4 and 995 more")


def test_a_partition_whose_whole_range_was_deleted_is_not_fetched_again():
    client = Mock()
    assert read(client, ([END], [out_of_range(0)])) == []
    client.incremental_assign.assert_not_called()
