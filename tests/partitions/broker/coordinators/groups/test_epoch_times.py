"""The times of groups' epochs are found without decoding the whole log a second time."""

from unittest.mock import Mock

from partitions.broker.coordinators.groups import epoch_times, records
from partitions.broker.coordinators.groups.assigned.records import ConsumerKey, KeyKind
from partitions.broker.coordinators.runtime.loading import LatestValues
from partitions.protocol.records import build_batch, split_batches
from tests.kits.broker.groups import consumer_group_records, offset_record


def test_batches_are_decoded_only_as_far_back_as_the_last_epoch(monkeypatch):
    decode = Mock(wraps=epoch_times.last_values)
    monkeypatch.setattr(epoch_times, "last_values", decode)
    times = epoch_times.EpochTimes()

    def read(*contents):
        data = [build_batch(each, base_timestamp=ms) for ms, each in enumerate(contents)]
        batches = split_batches(b"".join(data))
        times.read(batches, LatestValues(records).put(batches, 0))

    commit = [offset_record("g", 0, 5)]
    epoch = consumer_group_records("g")
    read(commit, epoch, epoch, commit)
    read(commit, commit)
    assert times.of(ConsumerKey("g", KeyKind.GROUP), default=-1) == 2
    assert decode.call_count == 2
