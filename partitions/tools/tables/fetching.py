"""Fetches ranges of offsets with librdkafka, as columns of undecoded records."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from itertools import compress
from operator import itemgetter
from typing import Any, Final, NamedTuple

import numpy as np
import pyarrow as pa
from confluent_kafka import Consumer, KafkaError, Message, TopicPartition
from numpy.typing import NDArray

from partitions import client as own
from partitions.client.offsets import EARLIEST
from partitions.tools.admin.connecting import run
from partitions.tools.admin.topic_partitions import positions
from partitions.tools.errors import Failed, TimedOut
from partitions.tools.librdkafka import clients
from partitions.tools.librdkafka.headers import StoredHeaders
from partitions.tools.librdkafka.messages import arrived, ask_headers
from partitions.tools.target import Target

BATCH_RECORDS: Final = 16_384
BATCH_BYTES: Final = 8 << 20
_POLL_RECORDS: Final = 500
"""One poll takes at most this many records, because slightly more new objects would trigger
Python's garbage collector."""
_REQUIRED: Final = {
    "isolation.level": "read_committed",
    "auto.offset.reset": "error",
    "enable.partition.eof": True,
    "enable.auto.commit": False,
}
"""Reading a topic as a table depends on these consumer settings, so the user's own client settings
cannot override them."""
_DEFAULTS: Final = {
    "fetch.queue.backoff.ms": 10,
    "fetch.wait.max.ms": 50,
    "fetch.max.bytes": BATCH_BYTES,
    "queued.max.messages.kbytes": 2 * BATCH_BYTES // 1024,
}


class RecordColumns(NamedTuple):
    """A batch of undecoded records, stored by column. Each partition's records are in offset
    order."""

    partitions: NDArray[np.int32]
    offsets: NDArray[np.int64]
    timestamps: NDArray[np.int64]
    keys: pa.BinaryArray
    values: pa.BinaryArray
    headers: list[Any]

    def where(self, wanted: NDArray[np.bool_]) -> RecordColumns:
        if wanted.all():
            return self
        return RecordColumns(
            self.partitions[wanted],
            self.offsets[wanted],
            self.timestamps[wanted],
            self.keys.filter(wanted),
            self.values.filter(wanted),
            list(compress(self.headers, wanted)),
        )


class DeletedRange(NamedTuple):
    """Reports that a partition's records from `offset` on were deleted before they could be read
    into a table."""

    partition: int
    offset: int
    cause: str


class Unused(NamedTuple):
    """Flags for the record fields that a query does not need. They are fetched as null or -1."""

    keys: bool = False
    timestamps: bool = False


NOTHING_UNUSED: Final = Unused()


def fetch(
    target: Target,
    topic: str,
    ranges: dict[int, range],
    on_poll: Callable[[int], None],
    unused: Unused = NOTHING_UNUSED,
) -> Iterator[RecordColumns | DeletedRange]:
    """Yield batches of the committed records in each partition's range, and any deleted ranges.

    `on_poll` is called with the number of records after each poll, and may raise to stop the fetch.
    """
    ranges = {partition: offsets for partition, offsets in ranges.items() if offsets}
    if not ranges:
        return
    consumer = clients.consumer(target.without(*_REQUIRED), **_DEFAULTS, **_REQUIRED)
    try:
        yield from _Fetcher(consumer, target, topic, ranges, on_poll, unused).batches()
    finally:
        if not sys.is_finalizing():  # No thread can be started then.
            clients.close(consumer)


class _Fetcher:
    def __init__(
        self,
        consumer: Consumer,
        target: Target,
        topic: str,
        ranges: dict[int, range],
        on_poll: Callable[[int], None],
        unused: Unused,
    ) -> None:
        self._unused = unused
        self._consumer, self._target, self._topic, self._on_poll = consumer, target, topic, on_poll
        self._stored_headers = StoredHeaders(target)
        self._open = set(ranges)
        self._next, self._ends = np.zeros((2, max(ranges) + 1), np.int64)
        for partition, offsets in ranges.items():
            self._next[partition], self._ends[partition] = offsets.start, offsets.stop
        consumer.assign([TopicPartition(topic, n, offsets.start) for n, offsets in ranges.items()])

    def batches(self) -> Iterator[RecordColumns | DeletedRange]:
        deadline = time.monotonic() + self._target.timeout_s
        while self._open:
            before = self._next.copy()
            records, events = self._poll()
            np.maximum.at(self._next, records.partitions, records.offsets + 1)
            yield records.where(records.offsets < self._ends[records.partitions])
            for event in events:
                yield from self._on_event(event)
            if done := {n for n in self._open if self._next[n] >= self._ends[n]}:
                self._open -= done
                self._consumer.incremental_unassign([TopicPartition(self._topic, n) for n in done])
            if (self._next != before).any():
                deadline = time.monotonic() + self._target.timeout_s
            elif time.monotonic() > deadline:
                raise TimedOut(
                    f"nothing received for {self._target.timeout_s:g} s before the end of "
                    f"{self._topic} partition {min(self._open)} ({self._target.servers})",
                    "see `quorate cluster status`",
                )

    def _poll(self) -> tuple[RecordColumns, list[Message]]:
        """Poll the consumer until there are enough records for one Arrow batch, a poll is empty, or
        librdkafka reports an event such as an error. Return the records and the events."""
        columns: list[list[Any]] = [[] for _ in RecordColumns._fields]
        partitions, offsets, timestamps, keys, values, headers = columns
        events: list[Message] = []
        size, most = 0, min(BATCH_RECORDS, (self._ends - self._next).clip(0).sum())
        while not events and len(offsets) < most and size < BATCH_BYTES:
            messages = arrived(self._consumer, _POLL_RECORDS)
            if any(map(Message.error, messages)):
                events = [each for each in messages if each.error()]
                messages = [each for each in messages if not each.error()]
            self._on_poll(len(messages))
            if not messages:
                break
            partitions += map(Message.partition, messages)
            offsets += map(Message.offset, messages)
            if not self._unused.timestamps:
                timestamps += map(itemgetter(1), map(Message.timestamp, messages))
            if not self._unused.keys:
                keys += map(Message.key, messages)
            values.append(pa.array(list(map(Message.value, messages)), pa.binary()))
            headers += self._headers(messages)
            new = slice(-len(messages), None)
            size += values[-1].total_values_length + sum(map(len, filter(None, keys[new])))
            size += sum(len(x or b"") for some in filter(None, headers[new]) for _, x in some)
        records = RecordColumns(
            np.fromiter(partitions, np.int32),
            np.fromiter(offsets, np.int64),
            np.fromiter(timestamps, np.int64) if timestamps else np.full(len(offsets), -1),
            pa.array(keys, pa.binary()) if keys else pa.nulls(len(offsets), pa.binary()),
            pa.concat_arrays(values or [pa.array([], pa.binary())]),
            headers,
        )
        return records, events

    def _headers(self, messages: list[Message]) -> list[Any]:
        """Return each message's headers, even those with names that are not UTF-8.

        This avoids calling a Python function for each record, which would be slow.
        """
        found: list[Any] = []
        while len(found) < len(messages):
            try:
                found.extend(map(ask_headers, messages[len(found) :]))
            except (UnicodeDecodeError, SystemError):  # The list keeps what came before.
                found.append(self._stored_headers.of(messages[len(found)]))
        return [each or () for each in found] if any(found) else [()] * len(found)

    def _on_event(self, event: Any) -> Iterator[DeletedRange]:
        error, partition = event.error(), event.partition()
        if error.code() == KafkaError._PARTITION_EOF:  # The last offsets may have no records.
            self._next[partition] = max(self._next[partition], event.offset())
        elif error.code() == KafkaError._AUTO_OFFSET_RESET:
            if self._next[partition] < self._ends[partition]:
                yield self._skip_deleted(partition)
        elif error.fatal() or not clients.passes_by_itself(error):
            clients.fail(error, self._target, f"reading {self._topic}")

    def _skip_deleted(self, partition: int) -> DeletedRange:
        topic_partition, first = (
            own.TopicPartition(self._topic, partition),
            int(self._next[partition]),
        )
        start = run(self._target, positions, {topic_partition: EARLIEST}).required()[
            topic_partition
        ]
        if start <= first:
            raise Failed(f"{self._topic} partition {partition} now ends before offset {first}")
        self._next[partition] = start
        self._consumer.incremental_unassign([TopicPartition(*topic_partition)])
        self._consumer.incremental_assign([TopicPartition(*topic_partition, start)])
        last = min(start, int(self._ends[partition])) - 1
        cause = (
            f"retention or a trim has deleted the offsets {first} to {last} before they were read"
        )
        return DeletedRange(partition, first, cause)
