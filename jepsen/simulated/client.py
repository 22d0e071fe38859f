"""Simulated Kafka clients that send and poll records on virtual time. A client's producer is
idempotent with one batch at a time, idempotent and pipelined, or not idempotent with `acks=1`."""

from itertools import groupby
from operator import itemgetter
from random import Random
from typing import Any, Final

from jepsen.clients.client import Failed, Unknown, number_in
from partitions.clients.kafka import ClientError
from partitions.protocol.records import Record, build_batch
from partitions.testing.client import ProducerIdentity, SimClient
from partitions.testing.cluster import SimCluster
from partitions.testing.consumer import SimConsumer
from partitions.testing.timestamps import Timestamps

TOPIC: Final = "words"
PARTITIONS: Final = 6
"""One partition for each key of the workload `queue`."""
PARTITION_OF_KEY: Final = {key: (TOPIC, key) for key in range(PARTITIONS)}
"""The workload `queue` has one partition for each of its keys."""
SEND_US: Final = 5_000_000
POLL_US: Final = 1_000_000
WAIT_MS: Final = 50
"""The consumers' `fetch.max.wait.ms`."""
DIGITS_MAX: Final = 20
FETCHES_MAX: Final = 20
"""A poll fetches up to this many times, because segments may be so small that each batch needs its
own fetch."""
IN_FLIGHT_MAX: Final = 5
"""A producer has at most this many batches in flight, because brokers remember no more for
duplicate detection."""
SEQUENCES: Final = 2**31
"""A producer's sequence numbers wrap to 0 at this value."""
BATCH_PADDING_BYTES_MAX: Final = 900_000
"""All records of a batch together have at most this much padding, to stay below
`max.message.bytes`. A client that copies a backlog sends many at once."""
ONCE_US: Final = 1
"""Producers that are not idempotent retry a request for only this many microseconds, which means
never: a retry could write a duplicate."""


def raise_refusal(error: ClientError) -> None:
    """Raise `error` unless it is retriable. A client may give up during faults, but a refusal is an
    anomaly that fails the run."""
    if not error.retriable:
        raise error


class QueueClient:
    """The simulated client of the workload `queue`, which sends and polls records. It implements
    `AsyncClient`."""

    def __init__(
        self, cluster: SimCluster, number: int, padding_bytes_max: int, former: QueueClient | None
    ) -> None:
        """Create a simulated producer and consumer. `number` selects the kind of producer:
        idempotent with one batch at a time, idempotent and pipelined, or not idempotent.

        If this client replaces a `former` one, it continues to read where that one stopped.
        """
        self._cluster = cluster
        self._producer = self._new_producer(number)
        self._idempotent, self._pipelined = number % 3 != 2, number % 3 == 1
        self._producer.patience_us = SEND_US if self._idempotent else ONCE_US
        if not self._idempotent and self._producer.transactional_id is None:
            self._producer.acks = 1
        if former is None:
            self._reader = cluster.client()
            self._reader.patience_us, self._reader.fetch_wait_ms = POLL_US, WAIT_MS
            self._consumer = SimConsumer(self._reader, TOPIC, PARTITIONS)
        else:
            self._reader, self._consumer = former._reader, former._consumer
        self._padding_bytes_max = padding_bytes_max
        self._random = Random(f"padding/{cluster.seed}/{self._producer.address}")
        self._timestamps = Random(f"times/{cluster.seed}/{number}").choice(list(Timestamps))
        self._identity = ProducerIdentity()
        self._sequences = dict.fromkeys(range(PARTITIONS), 0)
        self._keys: list[int] = []

    def begin_sequences_at(self, sequence: int) -> None:
        """Choose the first sequence number, as a producer may that no partition knows yet."""
        self._sequences = dict.fromkeys(range(PARTITIONS), sequence)

    def _new_producer(self, number: int) -> SimClient:
        return self._cluster.client()

    @property
    def addresses(self) -> list[int]:
        """Return the simulated network addresses of this client's producer and consumer."""
        return [self._producer.address, self._reader.address]

    async def invoke(self, f: str, value: Any) -> Any:
        """Execute one operation of the workload. Raise Failed if it had no effect, and Unknown if
        its outcome is unknown."""
        if f == "assign":
            self._keys = value
            return value
        return [await self._poll()] if f == "poll" else await self._send(value)

    async def close(self) -> None:
        """Close the client."""
        self._producer.close()
        self._reader.close()

    async def _poll(self) -> Any:
        before = {key: len(self._consumer.values[key]) for key in self._keys}
        polls = [self._cluster.spawn(self._fetch(key)) for key in self._keys]
        for poll in polls:
            await poll
        found = {
            key: [
                [offset, number_in(value[:DIGITS_MAX].rstrip(b"\0"))]
                for offset, value in enumerate(self._consumer.values[key][start:], start)
                if value is not None
            ]
            for key, start in before.items()
        }
        return ["poll", {key: records for key, records in found.items() if records}]

    async def _fetch(self, key: int) -> None:
        """Fetch from partition `key` until the consumer has caught up, at most FETCHES_MAX times.
        If there is no new record, wait briefly for one."""
        for _ in range(FETCHES_MAX):
            try:
                await self._consumer.poll(key)
            except ClientError as error:
                raise_refusal(error)
                return  # the next poll returns the records
            if not self._consumer.is_behind(key):
                return

    async def _send(self, sends: list[list[Any]]) -> Any:
        if self._idempotent and self._identity.producer_id < 0:
            try:
                self._identity = await self._producer.init_producer_id()
            except ClientError as error:
                raise_refusal(error)
                raise Failed(str(error)) from error
        offsets: dict[tuple[int, int], int] = {}
        by_key = groupby(sorted(sends, key=itemgetter(1)), key=itemgetter(1))
        values = {key: [value for _, _, value in group] for key, group in by_key}
        sending = {key: self._cluster.spawn(self._send_to(key, v)) for key, v in values.items()}
        for key, sent in sending.items():
            offsets |= {(key, v): at for v, at in zip(values[key], await sent, strict=True)}
        if max(offsets.values()) < 0:
            raise Unknown("no answer")
        done = [
            ["send", key, value if offsets[key, value] < 0 else [offsets[key, value], value]]
            for _, key, value in sends
        ]
        if min(offsets.values()) < 0:
            raise Unknown("not all requests were answered", done)
        return done

    async def _send_to(self, key: int, values: list[int]) -> list[int]:
        """Produce one record for each value to partition `key`. Return the records' offsets, with
        -1 for each whose outcome is unknown."""
        size = -(-len(values) // IN_FLIGHT_MAX) if self._pipelined else len(values)
        parts = [values[at : at + size] for at in range(0, len(values), size)]
        batches = [self._batch(key, part) for part in parts]
        if self._idempotent:
            bases = await self._producer.pipeline(TOPIC, key, batches)
        else:
            bases = [await self._send_once(key, *batches)]
        return [
            base + n if base >= 0 else -1
            for part, base in zip(parts, bases, strict=True)
            for n, _ in enumerate(part)
        ]

    async def _send_once(self, key: int, batch: bytes) -> int:
        try:
            return await self._producer.produce(TOPIC, key, batch)
        except ClientError as error:
            raise_refusal(error)
            return -1

    def _batch(self, key: int, values: list[int]) -> bytes:
        sequence = self._sequences[key] if self._idempotent else -1
        self._sequences[key] = (self._sequences[key] + len(values)) % SEQUENCES
        return self._timestamps.finish(
            build_batch(
                [Record(value=b"%d" % value + self._padding(len(values))) for value in values],
                base_timestamp=self._timestamps.of_records(self._cluster.reactor.wall_ms()),
                producer_id=self._identity.producer_id,
                producer_epoch=self._identity.epoch,
                base_sequence=sequence,
                transactional=self._producer.transactional_id is not None,
            )
        )

    def _padding(self, records: int) -> bytes:
        """Draw the padding for one record of a batch that has this many."""
        bytes_max = min(self._padding_bytes_max, BATCH_PADDING_BYTES_MAX // records)
        return bytes(self._random.randint(0, bytes_max))
