"""A member gets its acquired records unchanged, and little else."""

from contextlib import nullcontext
from random import Random

import pytest

from partitions.broker.coordinators.groups.share import partial_batches
from partitions.broker.coordinators.groups.share.partial_batches import DecodedBatch, DecodedBatches
from partitions.broker.coordinators.groups.share.reading import ShareDemand, ShareReader
from partitions.broker.coordinators.groups.share.share_partition import Acquired
from partitions.protocol.records import (
    Codec,
    Record,
    build_batch,
    crc_matches,
    iter_records,
    parse_header,
    with_visibility,
)
from tests.kits.mutants import mutate

BASE = 1000
WANTED = ShareDemand(1 << 30, 500)


class Log:
    """The part of a replica that a reader uses. Each read returns all batches."""

    nowait = nullcontext

    def __init__(self, *batches):
        self.data = b"".join(batches)
        self.compacted_end_offset = self.reads = 0

    def read(self, offset, max_bytes, end, *, at_least_one):
        self.reads += 1
        return self.data


def batch_of(deltas, codec=Codec.NONE, base=BASE, value=None):
    random = Random(base)
    records = [
        Record(
            offset=base + delta,
            timestamp=random.randrange(10**6),
            key=b"%d" % delta,
            value=value or random.randbytes(1000),
        )
        for delta in deltas
    ]
    return build_batch(
        records, base_timestamp=5000, codec=codec, base_offset=base, last_offset_delta=deltas[-1]
    )


def records_in(data):
    """Return the records by offset."""
    found = {}
    for head, batch, _ in with_visibility(data, []):
        assert crc_matches(batch, head)
        records = list(iter_records(batch))
        assert len(records) == head.records_count > 0
        for each in records:
            found[each.offset] = each
    return found


def fetch(reader, *ranges):
    batches = reader.read(ranges[0][0], 1 << 40, WANTED, False)
    reader.locate(ranges[0][0], batches, WANTED, 2000)
    return reader.records_of(batches, [Acquired(first, last, 1) for first, last in ranges])


@pytest.mark.parametrize("codec", list(Codec))
def test_a_member_gets_all_acquired_records_and_at_most_as_many_others(codec):
    random = Random(int(codec))
    sparse = sorted(random.sample(range(100), 70))
    log = Log(batch_of(range(100), codec), batch_of(sparse, codec, BASE + 100))
    stored = records_in(log.data)
    for _ in range(30):
        chosen = random.sample(sorted(stored), random.choice((1, 3, 20, 120)))
        ranges = []
        for offset in sorted(chosen):
            first = ranges.pop()[0] if ranges and ranges[-1][1] == offset - 1 else offset
            ranges.append((first, offset))
        got = records_in(fetch(ShareReader(log, DecodedBatches()), *ranges))
        assert set(chosen) <= got.keys()
        assert got.items() <= stored.items()
        assert len(got) <= 2 * len(chosen)


def test_retries_one_by_one_cost_their_own_size_and_one_read():
    log = Log(batch_of(range(900)))
    reader = ShareReader(log, DecodedBatches())
    sizes = [len(fetch(reader, (offset, offset))) for offset in range(BASE, BASE + 900)]
    assert sum(sizes) < 1.1 * len(log.data)
    assert log.reads == 1


def test_a_record_that_a_compaction_has_removed_does_not_come_from_the_cache():
    log = Log(batch_of(range(10)))
    reader = ShareReader(log, DecodedBatches())
    fetch(reader, (BASE, BASE))
    log.data, log.compacted_end_offset = bytes(batch_of([9])), BASE + 10
    ((head, _, _),) = reader.read(BASE + 1, 1 << 40, WANTED, False)
    assert head.records_count == 1


def test_a_batch_is_sent_whole_if_that_is_smaller_or_its_records_are_unreadable(monkeypatch):
    batch = batch_of(range(100), Codec.GZIP, value=bytes(1000))
    assert DecodedBatch(parse_header(batch), batch).cut([(BASE, BASE + 49)]) == batch
    monkeypatch.setattr(partial_batches, "DECODED_BYTES_MAX", 5000)
    assert DecodedBatch(parse_header(batch), batch).cut([(BASE, BASE)]) == batch


def test_the_cache_is_bounded(monkeypatch):
    batch, cache = batch_of(range(10)), DecodedBatches()
    decoded = DecodedBatch(parse_header(batch), batch)
    monkeypatch.setattr(partial_batches, "CACHE_BYTES", 3 * decoded.memory_bytes)
    for key in range(10):
        cache.put(key, decoded)
    assert [key for key in range(10) if cache.get(key)] == [7, 8, 9]


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong, test",
    [
        (
            DecodedBatch._number_of,
            "return bisect_left(range(self.header.records_count), offset, key=self._offset_of)",
            "return min(offset - self.header.base_offset, self.header.records_count)",
            lambda: test_a_member_gets_all_acquired_records_and_at_most_as_many_others(Codec.NONE),
        ),
        (
            ShareReader.read,
            "read_with != self._read_with or ",
            "",
            test_a_record_that_a_compaction_has_removed_does_not_come_from_the_cache,
        ),
        (
            ShareReader.records_of,
            "if is_wasteful else",
            "if False else",
            test_retries_one_by_one_cost_their_own_size_and_one_read,
        ),
    ],
)
def test_mutant_is_caught(function, right, wrong, test, monkeypatch):
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError):
        test()
