"""The number of records between two offsets."""

from types import SimpleNamespace
from typing import Any

import pytest

from partitions.clients.kafka import TopicPartition, sockets
from partitions.clients.tools.admin.queues import progress
from partitions.protocol.records import Record, build_batch, parse_header

WIDE = 2**40


def batch(first: int, kept: Any, last: int) -> bytes:
    records = [Record(offset, value=b"v") for offset in kept]
    fields = {"base_offset": first, "last_offset_delta": last - first}
    return bytes(build_batch(records, base_timestamp=1, **fields))


LOG = [batch(0, range(10), 9), batch(10, [15, 900], 999), batch(WIDE, [WIDE], WIDE)]


@pytest.fixture(autouse=True)
def leader(monkeypatch: pytest.MonkeyPatch) -> None:
    """Answers a Fetch with one batch."""

    async def fetch_all(client: Any, offsets: Any, *_: Any, **__: Any) -> Any:
        """Like a response that is full, it has nothing for the later partitions."""
        first, offset = next(iter(offsets.items()))
        found = next((each for each in LOG if parse_header(each).last_offset >= offset), b"")
        return {
            each: SimpleNamespace(records=found * (each == first), aborted_transactions=None)
            for each in offsets
        }

    async def is_allowed(*_: Any) -> bool:
        return True

    monkeypatch.setattr(progress, "fetch_all", fetch_all)
    monkeypatch.setattr(progress.authorized, "on_topic", is_allowed)


def count(first: int, end: int) -> int:
    at = TopicPartition("t", 0)
    return sockets.run(progress.RecordCounter(None).count({at: range(first, end)}))[at]


def test_partitions_that_share_a_response_are_all_counted() -> None:
    ranges = {TopicPartition("t", n): range(n, 1000) for n in range(3)}
    assert list(sockets.run(progress.RecordCounter(None).count(ranges)).values()) == [12, 11, 10]


@pytest.mark.parametrize(
    ("first", "end", "records"),
    [(0, WIDE + 1, 13), (3, 7, 4), (16, WIDE + 1, 2), (5, 900, 6), (1000, WIDE, 0)],
)
def test_gaps_do_not_count(first: int, end: int, records: int) -> None:
    assert count(first, end) == records


def test_offsets_that_are_not_read_count(monkeypatch: pytest.MonkeyPatch) -> None:
    assert count(WIDE, WIDE + 5) == 5
    monkeypatch.setattr(progress, "BYTES_MAX", 1)
    assert count(0, 1000) == 1000
