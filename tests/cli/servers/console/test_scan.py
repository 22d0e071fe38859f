"""Searches in logs of every shape, against a plain list of their records."""

import random
from collections import Counter

import pytest

from cli.records import documents
from cli.records.filters import InvalidPattern, RecordFilter
from cli.records.partitioners import murmur2
from cli.servers.console.records import chunks, cursors, scan
from cli.servers.console.records.chunks import SearchCriteria
from cli.servers.console.records.cursors import Cursor
from cli.servers.console.records.scan import RecordScan, ScanSpan
from partitions.clients.kafka import ClientError
from partitions.clients.kafka.ranges import TimeRange
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import (
    Codec,
    ControlType,
    EndTxnMarker,
    Record,
    build_batch,
    build_end_txn_marker,
    parse_header,
    stamp,
)


class Logs:
    """Answers Fetch as Apache Kafka does: the last batch may be cut, unless it is the first."""

    def __init__(self) -> None:
        self.batches: dict[int, list[bytes]] = {}
        self.aborted: list[wire.fetch.AbortedTransaction] = []
        self.stable: dict[int, int] = {}
        self.ends: dict[int, int] = {}
        self.fetches: Counter[int] = Counter()
        self.down: set[int] = set()

    def add(self, number, records, last=None, **fields):
        first = records[0].offset
        delta = (last or records[-1].offset) - first
        fields |= {"base_offset": first, "last_offset_delta": delta}
        self.append(number, build_batch(records, base_timestamp=records[0].timestamp, **fields))

    def append(self, number, batch):
        self.batches.setdefault(number, []).append(bytes(batch))
        self.ends[number] = self.stable[number] = parse_header(batch).next_offset

    async def fetch(self, number, offset, size, committed):
        self.fetches[number] += 1
        if number in self.down:
            raise ClientError.of(ErrorCode.LEADER_NOT_AVAILABLE)
        end = (self.stable if committed else self.ends)[number]
        own = [x for x in self.batches[number] if offset <= parse_header(x).last_offset < end]
        data = b"".join(own)[: max(size, len(own[0]))] if own else b""
        aborted = self.aborted if committed else None
        return wire.fetch.PartitionData(records=data, aborted_transactions=aborted)

    def scan(self, wanted, spans=None):
        ends = self.ends if wanted.hidden else self.stable
        spans = {n: ScanSpan(0, end) for n, end in ends.items()} if spans is None else spans
        return RecordScan(self.fetch, wanted, spans, self.stable)

    async def pages(self, wanted, limit, seconds=1e9):
        """Each step begins anew, from its cursor."""
        pages, spans = [], None
        while spans is None or any(span.size for span in spans.values()):
            own = self.scan(wanted, spans)
            pages.append(await own.step(limit, seconds, {}))
            spans = cursors.decode(cursors.encode(Cursor(0, own.spans), {}), {}).spans
        return pages


def random_logs(seed, *, in_order):
    """With gaps between batches, in them, and at their ends. Returns the records too."""
    rng, logs, written = random.Random(seed), Logs(), []
    offsets, now = [0, 0, 0], 1000
    for _ in range(14):
        number, records = rng.randrange(3), []
        offsets[number] += rng.choice([0, 0, 0, 5, 10**6])
        for _ in range(rng.randint(1, 6)):
            now = now + 1 if in_order else rng.randrange(1, 50)
            value = (
                rng.choice([b"hay", b"a Needle"])
                + rng.randbytes(rng.choice([0, 150])).hex().encode()
            )
            records.append(Record(offsets[number], now, None, value))
            offsets[number] += rng.choice([1, 1, 3])
        logs.add(number, records, offsets[number] - 1, codec=rng.choice(list(Codec)))
        written += [(number, each) for each in records]
    return logs, written


@pytest.fixture
def small_fetches(monkeypatch):
    monkeypatch.setattr(scan, "FETCH_BYTES", 1000)
    monkeypatch.setattr(scan, "FIRST_FETCH_BYTES", 300)
    monkeypatch.setattr(chunks, "DECODED_BYTES", 400)


@pytest.mark.parametrize("backward", [False, True])
@pytest.mark.parametrize("text", ["", "needle"])
async def test_pages_have_all_records_in_the_order_of_time(small_fetches, backward, text):
    logs, written = random_logs(1, in_order=True)
    pages = await logs.pages(SearchCriteria(RecordFilter(text), backward=backward), 7)
    wanted = [(n, x.offset) for n, x in written if not text or b"Needle" in x.value]
    found = [(each.partition, each.offset) for page in pages for each in page]
    assert found == (wanted[::-1] if backward else wanted)
    assert {len(page) for page in pages[: len(wanted) // 7]} == {7}


@pytest.mark.parametrize("backward", [False, True])
@pytest.mark.parametrize("seconds", [0, 1e9])
async def test_no_timestamps_or_hurry_lose_or_repeat_a_record(small_fetches, backward, seconds):
    logs, written = random_logs(2, in_order=False)
    pages = await logs.pages(SearchCriteria(RecordFilter(), backward=backward), 5, seconds)
    for number in logs.batches:
        found = [each.offset for page in pages for each in page if each.partition == number]
        assert found == sorted((x.offset for n, x in written if n == number), reverse=backward)


async def test_each_record_must_be_within_both_times():
    logs = Logs()
    logs.add(0, [Record(offset, time) for offset, time in enumerate([20, 5, 40, 39, 19])])
    found = await logs.scan(SearchCriteria(RecordFilter(), times=TimeRange(20, 40))).step(9, 9, {})
    assert [each.timestamp_ms for each in found] == [20, 39]


async def test_a_huge_gap_takes_few_fetches(small_fetches):
    logs = Logs()
    for offset in [*range(100), 2**50]:
        logs.add(0, [Record(offset, 1, None, bytes(100))])
    found = await logs.scan(SearchCriteria(RecordFilter(), backward=True)).step(3, 1e9, {})
    assert [each.offset for each in found] == [2**50, 99, 98]
    assert logs.fetches[0] < 200


async def test_partitions_whose_times_cannot_be_on_the_page_are_not_fetched():
    logs = Logs()
    for number in range(100):
        logs.add(number, [Record(0, 1 + number, None, b"v")])
    times = {number: 1 + number for number in range(100)}
    found = await logs.scan(SearchCriteria(RecordFilter(), backward=True)).step(3, 1e9, times)
    assert [each.partition for each in found] == [99, 98, 97] == list(logs.fetches)


@pytest.mark.parametrize("backward", [False, True])
async def test_hidden_records_come_on_request_and_say_why(backward):
    logs, of_one = Logs(), {"transactional": True, "producer_id": 7, "producer_epoch": 0}
    for offset, kind in [(0, ControlType.ABORT), (2, ControlType.COMMIT)]:
        logs.add(0, [Record(offset, 1, None, b"v")], **of_one)
        marker = build_end_txn_marker(
            EndTxnMarker(kind, 0), producer_id=7, producer_epoch=0, timestamp=1
        )
        stamp(marker, offset + 1, 0)
        logs.append(0, marker)
    logs.add(0, [Record(4, 1, None, b"v")], **of_one)
    logs.stable[0] = 4
    logs.aborted = [wire.fetch.AbortedTransaction(producer_id=7, first_offset=0)]

    async def states(hidden):
        (page,) = await logs.pages(SearchCriteria(RecordFilter(), hidden, backward=backward), 10)
        return sorted((each.offset, each.state) for each in page)

    assert await states(False) == [(2, None)]
    why = ["aborted", "abort marker", None, "commit marker", "undecided"]
    assert await states(True) == list(enumerate(why))


async def test_damage_is_skipped_and_named_and_a_failed_partition_keeps_its_place():
    logs = Logs()
    for number, offset in [(0, 0), (0, 1), (1, 0)]:
        logs.add(number, [Record(offset, 1, None, b"v")], codec=Codec.GZIP)
    logs.batches[0][0] = logs.batches[0][0][:-3] + b"bad"
    logs.down.add(1)
    own = logs.scan(SearchCriteria(RecordFilter()))
    assert [(x.partition, x.offset) for x in await own.step(10, 1e9, {})] == [(0, 1)]
    assert "offset 0 cannot be read" in own.skipped[0]
    assert list(own.failures) == [1] and own.spans[1].size == 1
    with pytest.raises(ClientError, match="offset 0 cannot be read"):
        await logs.scan(SearchCriteria(RecordFilter())).next_records()


async def test_a_record_that_is_too_large_for_the_filter_is_named(monkeypatch):
    monkeypatch.setattr(documents, "MARKS_MAX", 10)
    logs = Logs()
    logs.add(0, [Record(0, 1, None, b"[%b1]" % (b"0," * 20)), Record(1, 1, None, b"[1]")])
    own = logs.scan(SearchCriteria(RecordFilter(fields=["value=1"])))
    assert [each.offset for each in await own.step(10, 1e9, {})] == [1]
    assert own.skipped == {0: "too large for the filter, at offset 0"}


async def test_a_list_keeps_only_the_beginning_of_a_large_record():
    logs = Logs()
    logs.add(0, [Record(0, 1, bytes(10**5), bytes(10**6) + b"end", (("h", bytes(999)),) * 99)])
    (found,) = await logs.scan(SearchCriteria(RecordFilter("end"))).step(1, 1e9, {})
    assert (len(found.value.data), found.value.size) == (chunks.VALUE_BYTES, 10**6 + 3)
    assert len(found.key.data) == chunks.KEY_BYTES
    assert (len(found.headers), found.header_count) == (chunks.HEADERS_MAX, 99)


@pytest.mark.parametrize(
    ("given", "matches"),
    [
        ({"anywhere": "ÄRGER"}, True),
        ({"anywhere": "trace=a=b"}, True),
        ({"anywhere": "k.y"}, False),
        ({"key": "key", "value": "[1]"}, True),
        ({"key": "key", "value": "other"}, False),
        ({"key": "ärger"}, False),
        ({"header": "trace=a"}, True),
        ({"header": "key"}, False),
        ({"key": "^k.y$", "regex": True}, True),
        ({"key": "^KEY$", "regex": True}, False),
        ({"value": "^.*ärger", "regex": True}, True),
        ({"value": r"^\xff", "regex": True}, True),
        ({"value": r"\x{100}", "regex": True}, False),
        ({"value": "(a+)+$", "regex": True}, False),  # it would never end with backtracking
    ],
)
async def test_filters(given, matches):
    logs = Logs()
    value = b"\xff" + "ärger [1] ".encode() + b"a" * 5000 + b"!"
    logs.add(0, [Record(0, 1, b"key", value, (("trace", b"a=b"), ("null", None)))], codec=Codec.LZ4)
    assert len(await logs.scan(SearchCriteria(RecordFilter(**given))).step(1, 1e9, {})) == matches


@pytest.mark.parametrize("pattern", ["(", r"(a)\1", "(a{1000}){1000}", ".{1000}", "a" * 1001])
def test_wrong_and_huge_patterns_are_refused(pattern):
    with pytest.raises(InvalidPattern):
        RecordFilter(pattern, regex=True)


def test_long_cursors_are_kept_for_a_while():
    rng, kept = random.Random(1), {}
    spans = {n: ScanSpan(0, rng.randrange(10**9)) for n in range(500)}
    names = [cursors.encode(Cursor(total, spans), kept) for total in range(cursors.KEPT_MAX + 1)]
    assert len(names[0]) < 50 and cursors.decode(names[0], kept) is None
    assert cursors.decode(names[1], kept) == Cursor(1, spans)
    assert cursors.decode("é", kept) is cursors.decode("AAAA", kept) is None


def test_keys_are_hashed_as_by_other_clients():
    from kafka.partitioner.default import murmur2 as theirs

    keys = [random.Random(size).randbytes(size) for size in range(20)]
    assert [murmur2(key) for key in keys] == [theirs(key) & 0x7FFFFFFF for key in keys]
