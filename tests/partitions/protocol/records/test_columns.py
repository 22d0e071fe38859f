"""The columns of a batch have what its records have, one by one."""

from collections.abc import Callable
from random import Random

import pytest

from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import (
    Codec,
    Record,
    build_batch,
    iter_records,
    parse_header,
    read_columns,
)
from raftlog.types import Buffer
from tests.partitions.protocol.records.drawn_records import some_records


@pytest.mark.parametrize("codec", list(Codec))
def test_columns_are_those_of_the_records(codec: Codec) -> None:
    for seed in range(20):
        batch = build_batch(some_records(Random(seed)), base_timestamp=1 << 30, codec=codec)
        records = list(iter_records(batch))
        columns = read_columns(batch, parse_header(batch))
        assert columns.keys == [record.key for record in records]
        assert columns.tombstones == {n for n, r in enumerate(records) if r.value is None}
        timestamps = [(1 << 30) + columns.timestamp(number) for number in range(len(records))]
        assert timestamps == [record.timestamp for record in records]


Keys = list[bytes | None]


def result(read: Callable[[Buffer], Keys], batch: Buffer) -> Keys | ErrorCode:
    try:
        return read(batch)
    except KafkaError as error:
        return error.code


def test_what_is_not_a_batch_is_refused_or_has_the_same_keys() -> None:
    """Any byte of the records may be another one."""
    random, refused = Random(1), 0
    records = [Record(key=b"k%d" % n, value=b"v" * n) for n in range(70)]
    batch = build_batch(records, base_timestamp=0)
    for _ in range(3_000):
        broken = bytearray(batch)
        broken[random.randrange(61, len(batch))] = random.randrange(256)
        expected = result(lambda data: [record.key for record in iter_records(data)], broken)
        found = result(lambda data: read_columns(data, parse_header(data)).keys, broken)
        if isinstance(found, ErrorCode):
            assert found is expected is ErrorCode.INVALID_RECORD
            refused += 1
        else:  # offsets, values and headers are not looked at
            assert found == expected or expected is ErrorCode.INVALID_RECORD
    assert refused > 150
