"""The fast decoder gives what `iter_records` gives."""

import random

import pytest

from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import (
    Codec,
    Record,
    build_batch,
    iter_records,
    parse_header,
    set_append_time,
    with_visibility,
)
from partitions.protocol.records.unpacking import STEP_BYTES, STEP_RECORDS, NeededFields, unpacked


def steps_of(data, *arguments, **more):
    return unpacked("t", 0, list(with_visibility(data, ())), *arguments, **more)


def records_of(data, *arguments, **more):
    steps = steps_of(data, *arguments, **more)
    return [step.record(row) for step in steps for row in range(len(step))]


def random_batch(rng, first, codec):
    def data():
        size = rng.choice([None, 0, 1, 63, 64, 200, 8191, 8192])
        return None if size is None else rng.randbytes(size)

    records, offset, gap = [], first, rng.choice([1, 1, 5000])
    for _ in range(rng.randint(1, 6)):
        names = rng.choices(["", "h", "\udce9", "größe🙂" * 7], k=rng.choice([0, 0, 1, 3]))
        time_ms = 2**41 + rng.choice([0, 1, -1, 70, -9000, 2**40])
        records.append(Record(offset, time_ms, data(), data(), tuple((x, data()) for x in names)))
        offset += rng.randint(1, gap)
    return build_batch(records, base_timestamp=2**41, base_offset=first, codec=codec)


@pytest.mark.parametrize("seed", range(10))
def test_all_fields_are_exact(seed):
    rng = random.Random(seed)
    batches = [random_batch(rng, codec * 10**6, codec) for codec in Codec]
    set_append_time(batches[0], 77)
    wanted = [x for batch in batches for x in iter_records(batch, errors="surrogateescape")]
    assert records_of(b"".join(batches)) == wanted
    fewer = records_of(b"".join(batches), NeededFields(False, False, False))
    assert [(x.offset, x.value) for x in fewer] == [(x.offset, x.value) for x in wanted]


def test_a_large_batch_comes_in_steps():
    count = 2 * STEP_RECORDS + 1
    steps = list(steps_of(build_batch([Record()] * count, base_timestamp=1, codec=Codec.ZSTD)))
    assert [offset for step in steps for offset in step.offsets] == list(range(count))
    assert max(map(len, steps)) == STEP_RECORDS


def test_batches_are_decompressed_one_at_a_time_and_up_to_a_limit():
    small, large = (
        build_batch([Record(value=bytes(size))], base_timestamp=1, codec=Codec.ZSTD)
        for size in (STEP_BYTES, 3 * STEP_BYTES)
    )
    steps = steps_of(small + small + large, max_bytes=2 * STEP_BYTES)
    assert [len(next(steps)), len(next(steps))] == [1, 1]
    with pytest.raises(KafkaError) as refused:
        next(steps)
    assert refused.value.code is ErrorCode.MESSAGE_TOO_LARGE


def test_the_records_before_a_damaged_batch_come_first():
    good, bad = (build_batch([Record(value=b"v")], base_timestamp=1, base_offset=n) for n in (0, 1))
    bad[-2] ^= 1
    steps = steps_of(good + bad)
    assert next(steps).offsets == [0]
    with pytest.raises(KafkaError, match="offset 1 cannot be read: its checksum"):
        next(steps)


def test_damage_without_a_checksum_raises_nothing_but_kafka_errors():
    rng, refused = random.Random(1), 0
    batch = build_batch([Record(key=b"k", value=b"v", headers=(("h", b""),))] * 3, base_timestamp=1)
    for _ in range(500):
        damaged = bytearray(batch)
        damaged[rng.randrange(57, len(batch))] = rng.randrange(256)
        try:
            assert (
                len(records_of(damaged, checks_crcs=False)) == parse_header(damaged).records_count
            )
        except KafkaError:
            refused += 1
    assert refused > 200
