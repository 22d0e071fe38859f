"""What a log appends of another log's batches."""

import pytest

from partitions.protocol.errors import KafkaError
from partitions.protocol.records import Codec, Record, build_batch, iter_records, parse_header
from partitions.protocol.records.imported import (
    BATCHES_MAX,
    FULL_SPANS_MAX,
    OFFSET_MAX,
    SPAN_MAX,
    continuation,
    rest_of_batch,
)
from partitions.protocol.records.validation import crc_matches


def batch(*offsets, **fields):
    records = [Record(n, 1000 + n, b"k", b"v%d" % n, (("h", b"x"),)) for n in offsets]
    return bytes(build_batch(records, base_timestamp=1000, base_offset=offsets[0], **fields))


def shapes(batches):
    return [(header.span, header.records_count) for header in map(parse_header, batches)]


def test_gaps_become_empty_batches_and_what_the_log_has_is_skipped():
    data = batch(5, 7) + batch(8) + batch(20)
    assert shapes(continuation(0, 0, 30, data)) == [(5, 0), (3, 2), (1, 1), (11, 0), (1, 1), (9, 0)]
    assert shapes(continuation(12, 0, 21, data)) == [(8, 0), (1, 1)]
    assert continuation(30, 0, 30, data) == continuation(99, 0, 30, data) == []
    assert continuation(6, 0, 30, data) == [], "the client cuts a batch in which the log ends"


def test_a_batch_loses_its_producer_and_nothing_else():
    foreign = {"producer_id": 7, "producer_epoch": 1, "base_sequence": 9, "transactional": True}
    (own,) = continuation(3, 3, 5, batch(3, 4, codec=Codec.GZIP, **foreign))
    assert crc_matches(own, parse_header(own))
    assert own[21:61] == batch(3, 4, codec=Codec.GZIP)[21:61]
    assert list(iter_records(own)) == list(iter_records(batch(3, 4)))


def test_one_call_does_bounded_work_and_skips_no_batch():
    assert shapes(continuation(0, 0, OFFSET_MAX, b"")) == [(SPAN_MAX, 0)] * FULL_SPANS_MAX
    many = b"".join(batch(n) for n in range(BATCHES_MAX + 1))
    assert shapes(continuation(0, 0, 9999, many)) == [(1, 1)] * BATCHES_MAX


def test_the_rest_of_a_batch_has_the_same_records():
    whole = batch(10, 12, 15, codec=Codec.ZSTD, last_offset_delta=7)
    rest = rest_of_batch(whole, 11)
    assert list(iter_records(rest)) == list(iter_records(whole))[1:]
    assert (parse_header(rest).base_offset, parse_header(rest).next_offset) == (11, 18)


@pytest.mark.parametrize(
    ("offset", "end", "data", "says"),
    [
        (1, 9, b"", "would be missing"),
        (0, -1, b"", "in this order"),
        (0, OFFSET_MAX + 1, b"", "in this order"),
        (0, 9, batch(3) + batch(3), "not within"),
        (0, 9, batch(8, 9), "not within"),
        (0, 9, batch(3)[:-1], "damaged"),
        (0, 9, batch(3)[:-1] + b"?", "damaged"),
        (0, 9, batch(3) + b"rest", "too few"),
        (0, 9, batch(3, control=True, producer_id=1), "marker"),
        (0, 9, batch(3, 4, last_offset_delta=0), "2 records in 1 offsets"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_refusals(offset, end, data, says):
    with pytest.raises(KafkaError, match=says):
        continuation(0, offset, end, data)
