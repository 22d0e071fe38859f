"""The last records of partitions whose offsets have gaps."""

import random

import pytest

from cli.records import ranges
from cli.records.ranges import by_time, last_records
from partitions.protocol.records import Record
from partitions.protocol.records.unpacking import PartitionRecords


def record(partition: int, offset: int, time_ms: int) -> PartitionRecords:
    single = PartitionRecords("t", partition)
    single.append(Record(offset, time_ms))
    return single


@pytest.mark.parametrize("seed", range(30))
def test_the_last_records_are_the_newest(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng = random.Random(seed)
    monkeypatch.setattr(ranges, "CANDIDATES_MAX", 20)
    ends, records = [0] * rng.randint(1, 5), []
    for time_ms in range(rng.randrange(60)):
        partition = rng.randrange(len(ends))
        records.append(record(partition, ends[partition], time_ms))
        ends[partition] += rng.choice([1, 1, 2, 500])

    def read(wanted: ranges.Ranges) -> list[PartitionRecords]:
        found = [
            each for each in records if each.offsets[0] in wanted.get(("t", each.partition), ())
        ]
        return sorted(found, key=lambda each: each.partition)

    count = rng.randint(1, 30)
    logs = {("t", partition): range(end) for partition, end in enumerate(ends)}
    assert by_time(read(last_records(logs, count, read))) == records[-count:]
