"""Clients that write to a delay topic, which holds records until they are due, and read the target
topic to which it then delivers them. `jepsen.checkers.delays` describes the operations."""

from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from jepsen.checkers.delays import (
    ABORT,
    AFTER,
    AT,
    COMMIT,
    DEFAULT_MS,
    IDEMPOTENT,
    ON_PURPOSE,
    PARTITIONS,
    PLAIN,
)
from jepsen.clients.client import Failed, number_in
from jepsen.clients.protocol import VERSIONS, name_of, outcome
from partitions.clients.kafka import (
    ANY,
    Address,
    Client,
    ClientError,
    CoordinatorDestination,
    KeyType,
    LeaderDestination,
    Network,
    RetryPolicy,
    TopicPartition,
    delays,
    records,
    results,
    topics,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch, iter_records, split_batches
from partitions.protocol.wire import ApiKey

DELAY_TOPIC, TARGET = "delay-room", "delay-target"
_SMALL: Final = {"segment.bytes": "2000"}
CONFIGS: Final = {
    TARGET: _SMALL,
    DELAY_TOPIC: _SMALL
    | {"delay.target.topic": TARGET, "delay.default.ms": str(DEFAULT_MS), "retention.ms": "200"},
}
"""The settings of the test's two topics, in the order of creation. The delay topic's retention is
shorter than most delays."""
TIMEOUT_S: Final = 1.0
WAIT_MS: Final = 50
OPEN_S: Final = 0.03
"""A transaction stays open for this many seconds after its write, so that some of its delayed
records become due before it ends."""
TRANSACTION_MS: Final = 2000
_VERSIONS: Final = VERSIONS | {ApiKey.PRODUCE: 12, ApiKey.INIT_PRODUCER_ID: 4, ApiKey.END_TXN: 5}
"""The client uses these versions of Kafka's APIs. With them, a transaction needs no
AddPartitionsToTxn request, and each transaction has its own producer epoch."""
_RETRY: Final = RetryPolicy(TIMEOUT_S, 0.02, frozenset([ErrorCode.CONCURRENT_TRANSACTIONS]))
"""Never retries a batch that may have been written. If the producer's state had expired before such
a retry, the broker would store and deliver the batch twice, through no bug of its own."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_NO_PRODUCER: Final = (-1, -1)


async def create_topics(client: Client, replicas: int) -> None:
    """Create the workload's delay topic, and the target topic to which it delivers due records,
    unless they exist."""
    for name, configs in CONFIGS.items():
        await topics.create(client, name, PARTITIONS, replicas, configs, exist_ok=True)


class DelayClient:
    """An `AsyncClient` that writes records to a delay topic, which holds them until they are
    due. It reads them, with `read_uncommitted`, from the target topic to which they are then
    delivered."""

    def __init__(
        self, network: Network, brokers: Sequence[Address], replicas: int, transactional_id: str
    ) -> None:
        self._client = Client(
            network, brokers, timeout_s=TIMEOUT_S, retry=_RETRY, versions=_VERSIONS
        )
        self._replicas, self._transactional_id = replicas, transactional_id
        self._coordinator = CoordinatorDestination(transactional_id, KeyType.TRANSACTION)
        self._idempotent = self._transactional = _NO_PRODUCER
        """The client has an idempotent and a transactional producer. Each of these fields holds
        one's producer id and epoch, or (-1, -1) before it is initialized."""
        self._sequences = Counter[int]()
        """The idempotent producer's next sequence number for each key (partition)."""

    async def invoke(self, f: str, value: Any) -> Any:
        key = value[0]
        try:
            await self._connect(
                LeaderDestination(TARGET if f in ("read", "trim") else DELAY_TOPIC, key)
            )
            if f == "read":
                return [*value, *await self._read(*value)]
            if f == "write":
                await self._init_producer(value[1])
        except ClientError as error:
            raise Failed(name_of(error)) from error
        try:
            if f == "write":
                return [*value, *await self._write(*value)]
            if f == "cancel":
                return [*value, await delays.cancel(self._client, DELAY_TOPIC, *value)]
            results(await topics.trim(self._client, {TopicPartition(TARGET, key): value[1]}))
        except ClientError as error:
            raise outcome(error) from error
        return value

    async def _connect(self, leader: LeaderDestination) -> None:
        """Connect to a partition's leader. If its topic is missing, create it for the next
        operation."""
        try:
            await self._client.connect(leader)
        except ClientError as error:
            if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                await create_topics(self._client, self._replicas)
            raise

    # --- the delay topic

    async def _init_producer(self, producer: str) -> None:
        request = wire.init_producer_id.InitProducerIdRequest(
            transactional_id=None, transaction_timeout=TRANSACTION_MS
        )
        if producer == IDEMPOTENT and self._idempotent == _NO_PRODUCER:
            got = await self._client.request(ANY, request)
            self._idempotent = got.producer_id, got.producer_epoch
        elif producer in (COMMIT, ABORT) and self._transactional == _NO_PRODUCER:
            request.transactional_id = self._transactional_id
            got = await self._client.request(self._coordinator, request)
            self._transactional = got.producer_id, got.producer_epoch

    async def _write(self, key: int, producer: str, wanted: list[Any]) -> list[int]:
        """Write a batch of delayed records to partition `key` of the delay topic. Return the
        batch's first offset, and the time of the write by the client's clock and by the
        leader's."""
        if producer == PLAIN:
            return await self._produce(key, wanted, _NO_PRODUCER, -1)
        if producer == IDEMPOTENT:
            done = await self._produce(key, wanted, self._idempotent, self._sequences[key])
            self._sequences[key] += len(wanted)
            return done
        # After an error, the next transaction begins with a new epoch, which aborts this one.
        identity, self._transactional = self._transactional, _NO_PRODUCER
        try:
            done = await self._produce(key, wanted, identity, 0, self._transactional_id)
            await self._client.network.sleep(OPEN_S)
            if producer == ABORT:
                await self._end(identity, commits=False)
                raise Failed(ON_PURPOSE)
        except ClientError as error:
            raise Failed(name_of(error)) from error
        await self._end(identity, commits=True)
        return done

    async def _produce(
        self,
        key: int,
        wanted: list[Any],
        identity: tuple[int, int],
        sequence: int,
        transactional_id: str | None = None,
    ) -> list[int]:
        now, partition = self._client.network.wall_ms(), TopicPartition(DELAY_TOPIC, key)
        batch = build_batch(
            [_record(value, timing, ms, now) for value, timing, ms in wanted],
            base_timestamp=now,
            producer_id=identity[0],
            producer_epoch=identity[1],
            base_sequence=sequence,
            transactional=transactional_id is not None,
        )
        request = records.produce_request(self._client, partition, bytes(batch), transactional_id)
        response = await self._client.request(LeaderDestination(*partition), request)
        part = response.responses[0].partition_responses[0]
        return [part.base_offset, now, part.log_append_time]

    async def _end(self, identity: tuple[int, int], *, commits: bool) -> None:
        request = wire.end_txn.EndTxnRequest(
            transactional_id=self._transactional_id,
            producer_id=identity[0],
            producer_epoch=identity[1],
            committed=commits,
        )
        got = await self._client.request(self._coordinator, request)
        self._transactional = got.producer_id, got.producer_epoch

    # --- the target

    async def _read(self, key: int, offset: int) -> list[Any]:
        partition = TopicPartition(TARGET, key)
        part = await records.fetch(self._client, partition, offset, wait_ms=WAIT_MS)
        found = [
            [record.offset, _number(record), record.timestamp, _is_intact(record)]
            for header, batch in split_batches(bytes(part.records or b""))
            for record in iter_records(batch)
            if record.offset >= offset and not header.control
        ]
        if not found and offset < part.high_watermark:
            raise Failed(f"no records at offset {offset}")
        return [self._client.network.wall_ms(), found]

    async def close(self) -> None:
        """Close the connections."""
        self._client.close()


def _record(number: int, timing: str, ms: int, now: int) -> Record:
    """Build a test record that carries `number`, for a delay topic (which holds records until they
    are due). `timing` says whether a header makes it due at the time `now + ms`, after `ms`
    milliseconds, or whether the topic's default delay applies.

    The key and headers vary with the number. The value repeats them, so that a reader can check
    that they arrive intact.
    """
    headers: list[tuple[str, bytes | None]] = [("other", b"%d" % number), ("other", None)]
    if timing == AT:
        iso = (_EPOCH + timedelta(milliseconds=now + ms)).isoformat(timespec="milliseconds")
        headers.insert(1, ("deliver-at", iso.encode() if number % 2 else b"%d" % (now + ms)))
    elif timing == AFTER:
        headers.insert(1, ("deliver-after", b"%dms" % ms))
    record = Record(key=b"key %d" % number if number % 5 else None, headers=tuple(headers))
    return record._replace(value=_value(number, record))


def _value(number: int, record: Record) -> bytes:
    return f"{number} {record.key!r} {list(record.headers)!r}".encode()


def _number(record: Record) -> int:
    """Return the number at the start of a record's value, or -1 if there is none."""
    word = (record.value or b"").partition(b" ")[0]
    return number_in(word)


def _is_intact(record: Record) -> bool:
    return record.value == _value(_number(record), record)
