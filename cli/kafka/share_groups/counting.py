"""Counts the records between two offsets: markers of transactions and compaction leave gaps."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from cli.kafka.connection import NoAnswer, attempt
from cli.kafka.fetching import fetch
from cli.kafka.topic_partitions import Place
from cli.shared_options import Address, Target
from partitions.client_connection import Connection
from partitions.errors import KafkaError
from partitions.records import BatchHeader, iter_records, with_visibility

BYTES_MAX = 16 * 1024 * 1024
"""What one counter reads."""


class RecordCounter:
    """Reads the headers of batches. Offsets that it cannot read count as records: those after
    BYTES_MAX, and all if the leader does not answer or the client may not read."""

    def __init__(self, metadata: Any, target: Target, *, committed: bool = False) -> None:
        """`metadata`: the cluster's. `committed`: aborted records do not count."""
        self._metadata = metadata
        self._target = target
        self._committed = committed
        self._left = BYTES_MAX

    def count(self, place: Place, first: int, end: int) -> int:
        """The records from offset `first` on, before `end`; never too few."""
        leader = self._metadata.topics[place[0]].partitions[place[1]].leader
        broker = self._metadata.brokers.get(leader)
        if first >= end or broker is None or self._left <= 0:
            return max(0, end - first)
        found = attempt(
            Address(broker.host, broker.port),
            self._target.timeout_s,
            lambda connection: self._count(connection, place, first, end),
        )
        if isinstance(found, NoAnswer):
            self._left = 0  # one time-out is enough
            return end - first
        return found

    def _count(self, connection: Connection, place: Place, at: int, end: int) -> int:
        count = 0
        while at < end and self._left > 0:
            part, before = fetch(connection, place, at, committed=self._committed), at
            self._left -= len(part.records or b"")
            aborted = [(e.first_offset, e.producer_id) for e in part.aborted_transactions or ()]
            for header, batch, shown in with_visibility(part.records or b"", aborted):
                if header.base_offset >= end:
                    return count
                if shown:
                    count += _records_in(header, batch, at, end)
                at = header.next_offset
            if at == before:
                break
        return count + max(0, end - at)


def _records_in(header: BatchHeader, batch: memoryview, first: int, end: int) -> int:
    """Only a batch that is compacted and partly outside is decoded."""
    offsets = min(end, header.next_offset) - max(first, header.base_offset)
    if offsets <= header.last_offset_delta and header.records_count <= header.last_offset_delta:
        with suppress(KafkaError):
            return sum(first <= record.offset < end for record in iter_records(batch))
    return min(offsets, header.records_count)
