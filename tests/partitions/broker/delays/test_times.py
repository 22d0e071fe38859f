"""Due times from headers, for one record and in batches."""

from random import Random

import pytest

from partitions.broker.delays.batches import (
    ORIGIN_BYTES,
    BatchEntries,
    check_times,
    delivery_batch,
    record_of,
    stamp_times,
)
from partitions.broker.delays.times import after_ms, at_ms, due_ms
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import (
    HEADER_BYTES,
    Record,
    build_batch,
    crc_matches,
    iter_records,
    parse_header,
)

NOW = 1_700_000_000_000
NOON = 1_795_867_200_000
"""2026-11-28T12:00:00Z"""
AT, AFTER = "deliver-at", "deliver-after"


def stored(records, default_ms=0):
    batch = build_batch(records, base_timestamp=77, base_offset=40)
    stamp_times(batch, NOW, default_ms)
    assert crc_matches(batch, parse_header(batch))
    return BatchEntries(parse_header(batch), bytes(batch[HEADER_BYTES:]))


def entries_of(records, default_ms=0):
    entries = []
    stored(records, default_ms).read(0, len(records), entries)
    return entries


@pytest.mark.parametrize(
    ("headers", "due"),
    [
        ([], NOW + 7),
        ([("Deliver-At", b"soon"), ("other", None)], NOW + 7),
        ([(AT, b"1795867200000")], NOON),
        ([(AT, b" 1795867200000\r\n")], NOON),
        ([(AT, b"1795867200000.0")], NOON),
        ([(AT, b"1795867200000.25")], NOON + 1),
        ([(AT, b"0")], 0),
        ([(AT, b"2026-11-28T12:00:00Z")], NOON),
        ([(AT, b'"2026-11-28t12:00z"')], NOON),
        ([(AT, b"20261128T120000Z")], NOON),
        ([(AT, b"2026-11-28 14:00:00+02:00")], NOON),
        ([(AT, b"2026-11-28 06:30:00 -0530")], NOON),
        ([(AT, b"2026-11-28T13:00+01:00[Europe/Berlin]")], NOON),
        ([(AT, b"2026-11-28T12:00:00,5Z")], NOON + 500),
        ([(AT, b"2026-11-28T12:00:00.123000Z")], NOON + 123),
        ([(AT, b"2026-11-28T12:00:00.000000001Z")], NOON + 1),
        ([(AFTER, b"90s")], NOW + 90_000),
        ([(AFTER, b"1h30m")], NOW + 5_400_000),
        ([(AFTER, b"250ms")], NOW + 250),
        ([(AFTER, b"0.0001s")], NOW + 1),
        ([(AFTER, b"PT5M")], NOW + 300_000),
        ([(AFTER, b"0")], NOW),
        ([(AFTER, b"junk"), (AFTER, b"1h"), (AFTER, b"2s")], NOW + 2000),
        ([(AT, b"1795867200000"), (AFTER, b"2s")], NOON),
        ([(AFTER, b"2s"), (AT, b"1600000000000")], NOW + 2000),
    ],
)
def test_a_due_time(headers, due):
    assert due_ms(headers, NOW, 7) == due
    assert entries_of([Record(headers=tuple(headers))], 7)[0][:2] == (due, 40)


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        (AT, None, "has no value"),
        (AFTER, b"", "has no value"),
        (AT, b"1795867200", r"looks like seconds since 1970 \(2026-11-28T12:00:00Z\)"),
        (AT, b"0001795867200", "looks like seconds"),
        (AT, b"1795867200.5", "looks like seconds"),
        (AT, b"1795867200000000", "microseconds"),
        (AT, NOON.to_bytes(8, "big"), f"binary number {NOON}"),
        (AFTER, (90).to_bytes(4, "big"), "binary number 90"),
        (AT, b"2026-11-28T12:00:00", "no time zone"),
        (AT, b"2026-11-28", "a time like"),
        (AT, b"2026-02-30T12:00:00Z", "no such day"),
        (AT, b"2026-11-28T12:00:00+25:00", "no such day"),
        (AT, b"0001-01-01T00:00:00+01:00", "before 1970"),
        (AT, b"9999-12-31T23:59:59-01:00", "after 2285"),
        (AT, b"-5", "a time like"),
        (AT, b"\xff\xfe", "a time like"),
        (AT, b"1" * 5000, "more than 100 bytes"),
        (AFTER, b"90", "write 90ms or 90s"),
        (AFTER, b"-5s", "negative"),
        (AFTER, b"1M", "months"),
        (AFTER, b"soon", "a duration is like"),
        (AFTER, b"999999999999999999999d", "300 years"),
    ],
)
def test_a_time_that_cannot_be_read_is_refused_with_a_sentence(name, value, reason):
    with pytest.raises(ValueError, match=f"the header {name}.*{reason}"):
        due_ms([(name, value)], NOW)
    data = stored([Record(), Record(headers=((name, value),))]).data
    with pytest.raises(KafkaError, match=f"record 1 of the batch: .*{reason}") as refusal:
        check_times(data, 2, NOW, 10**12)
    assert refusal.value.code == ErrorCode.INVALID_RECORD


def test_the_longest_delay_is_allowed_and_no_longer_one():
    data = stored([Record(headers=((AFTER, b"60s"),))]).data
    check_times(data, 1, NOW, 60_000)
    with pytest.raises(KafkaError, match=r"delay\.max\.ms=59999"):
        check_times(data, 1, NOW, 59_999)


def test_records_of_all_lengths_are_delivered_as_they_were_written():
    random = Random(0)

    def some():
        size = random.choice([None, 0, 1, 63, 64, 200, 8191, 8192, 20_000])
        return None if size is None else random.randbytes(size)

    records = [Record(timestamp=random.randrange(10**12)) for _ in range(8200)]
    for at in range(0, len(records), 50):
        others = [("h" * random.choice([0, 10, 70]), some())] * random.choice([0, 1, 1, 70])
        records[at] = Record(key=some(), value=some(), headers=(*others, (AFTER, b"%dms" % at)))
    entries = entries_of(records, 3)
    assert [entry[:2] for entry in entries] == [
        (due_ms(record.headers, NOW, 3), offset) for offset, record in enumerate(records, 40)
    ]
    delivered = list(
        iter_records(delivery_batch([entry[2][ORIGIN_BYTES:] for entry in entries], NOON))
    )
    assert delivered == [Record(at, NOON, *each[2:]) for at, each in enumerate(records)]
    assert record_of(5, 6, entries[50][2][ORIGIN_BYTES:]) == Record(5, 6, *records[50][2:])


def test_iso_durations_have_weeks_and_fractions_but_no_months() -> None:
    texts = (b"P1W", b"PT1.5H", b"PT0,5S", b"P0Y0M1DT0H")
    assert [after_ms(text) for text in texts] == [604_800_000, 5_400_000, 500, 86_400_000]
    with pytest.raises(ValueError, match="differ in length"):
        after_ms(b"P1M")


def test_a_date_of_digits_is_refused_unless_it_is_stored() -> None:
    with pytest.raises(ValueError, match="looks like a date"):
        at_ms(b"202612281247")
    assert at_ms(b"202612281247", is_stored=True) == 202612281247
