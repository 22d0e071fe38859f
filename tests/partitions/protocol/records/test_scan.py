"""The quick pass over records agrees with decoding them one by one."""

from random import Random

import pytest

from partitions.protocol.errors import KafkaError
from partitions.protocol.records import Record
from partitions.protocol.records.record import decode_record, encode_record
from partitions.protocol.records.scan import BatchScan

SIZES = (0, 1, 63, 64, 200, 8191, 8192, 20_000)
TIMELY = range(-64, 64)


def text(random):
    return None if random.random() < 0.2 else b"x" * random.choice(SIZES[: random.randint(1, 8)])


def records(random):
    data, count = bytearray(), random.randint(1, 4)
    for number in range(count):
        headers = tuple(("h" * random.choice(SIZES[:5]), text(random)) for _ in range(number % 3))
        record = Record(key=text(random), value=text(random), headers=headers)
        offset = random.choice((number, number, number, -1, 64, 9000))
        encode_record(data, record, offset, random.choice((0, -1, 63, -64, 64, 10**12, -(10**12))))
    return data, count


def decoded(data, count):
    """What a scan must find; None if the records are malformed."""
    found, at = [], 0
    try:
        for _ in range(count):
            record, at = decode_record(data, at, 0, 0)
            found.append(record)
    except (KafkaError, IndexError) as error:
        return "unknown" if "UTF-8" in str(error) else None  # Kafka does not look at that
    if at != len(data):
        return None
    return (
        max(record.timestamp for record in found),
        [(n, record.timestamp) for n, record in enumerate(found) if record.timestamp not in TIMELY],
        [number for number, record in enumerate(found) if record.key is None],
        next((number for number, record in enumerate(found) if record.offset != number), -1),
    )


def scanned(data, count, step):
    scan = BatchScan(data, count, needs_keys=True, deltas=TIMELY)
    while not scan.is_done:
        assert 0 < scan.advance(step) <= step
    return scan.latest, scan.untimely, scan.keyless, scan.misnumbered


@pytest.mark.parametrize("seed", range(4))
def test_a_scan_finds_what_decoding_finds_also_in_damaged_records(seed):
    random, verdicts = Random(seed), set()
    for _ in range(1500):
        data, count = records(random)
        for _ in range(random.randrange(3)):
            at = random.randrange(min(len(data), random.choice((12, 300, 10**6))))
            data[at : at + 1] = random.randbytes(random.randrange(3))
        expected = decoded(bytes(data), count)
        try:
            found = scanned(bytes(data), count, random.choice((1, 2, 100)))
        except KafkaError:
            found = None
        assert expected in (found, "unknown")
        verdicts.add(found is None)
    assert verdicts == {True, False}


@pytest.mark.parametrize("delta", [2**60 - 1, 2**60, -(2**60), 2**63 - 1, -(2**63)])
def test_timestamps_beyond_the_cap_on_varints_stay_exact(delta):
    data = bytearray()
    encode_record(data, Record(key=b"k"), 0, delta)
    assert scanned(bytes(data), 1, 1) == (delta, [(0, delta)], [], -1)
    timely = BatchScan(bytes(data), 1, deltas=range(delta, delta + 1))
    timely.advance(1)
    assert (timely.latest, timely.untimely) == (delta, [])
