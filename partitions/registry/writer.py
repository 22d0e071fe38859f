"""Writes changes to `_schemas`, each in a transaction, as if there were only one instance.

A change is decided on the state at some position of the log. Its batch is written, and committed
only if no other record lies between that position and the batch. So no two changes are decided on
the same state, whatever the clocks say and whoever else writes to the topic.

All instances have one transactional id. An instance that wants to write takes it over, which aborts
the open transaction of another, perhaps a dead one. That one waits for its turn: until it sees a
change in the log.

The log alone says whether a change has taken effect. It is acknowledged when this instance has read
it as committed, so every other instance can read it too.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, Generic, NamedTuple, TypeVar

from partitions import wire
from partitions.client import (
    TRANSIENT,
    Client,
    ClientError,
    CoordinatorDestination,
    KeyType,
    RetryPolicy,
    records,
)
from partitions.errors import ErrorCode
from partitions.records import Record, build_batch
from partitions.registry import repairs
from partitions.registry.codes import NOT_CHANGED, Code, RegistryRefusal
from partitions.registry.reader import RECENT_S, Lock, RegistryReader, explained
from partitions.registry.state import RegistryState

T = TypeVar("T")

PATIENCE_S: Final = 15.0
"""No attempt to write begins later than this after the request."""
RETRY: Final = RetryPolicy(2, 0.02, TRANSIENT | {ErrorCode.CONCURRENT_TRANSACTIONS})
"""For the writer's client."""
_TRANSACTION_MS: Final = 10_000
_TURN_S: Final = 1.0
"""An instance that has taken over gets this long for its change."""
_POLL_S: Final = 0.02
_FENCED: Final = frozenset(
    [
        ErrorCode.PRODUCER_FENCED,
        ErrorCode.INVALID_PRODUCER_EPOCH,
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
        ErrorCode.INVALID_TXN_STATE,
        ErrorCode.TRANSACTION_ABORTABLE,
    ]
)
_TOO_LARGE: Final = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)


class RegistryChange(NamedTuple, Generic[T]):
    """The records of one transaction, perhaps none, and the answer once they are committed."""

    result: T
    records: Sequence[Record] = ()
    deletes: bool = False


class _Producer(NamedTuple):
    id: int
    epoch: int


def transactional_id(topic: str) -> str:
    """The one of all instances."""
    return f"schema-registry-{topic}"


class RegistryWriter:
    """Writes one change at a time. A caller may be cancelled at any time."""

    def __init__(self, client: Client, reader: RegistryReader, lock: Lock) -> None:
        self._client = client
        self._network = client.network
        self._reader = reader
        self._lock = lock
        self._name = transactional_id(reader.partition.topic)
        self._home = CoordinatorDestination(self._name, KeyType.TRANSACTION)
        self._producer: _Producer | None = None
        """For the next transaction. None during one, so that a failed one is never continued."""
        self._changes = 0
        """The reader's count when `_producer` was last known to be good."""

    async def prepare(self) -> None:
        """Find the coordinator. In a new cluster that makes the brokers create its topic, which the
        first change would have to wait for. Raises ClientError."""
        await self._client.locate(self._home)

    async def write(self, decide: Callable[[RegistryState], RegistryChange[T]]) -> T:
        """Carry out what `decide` makes of the present state. It may be asked several times, and
        its exceptions are passed on. Raises RegistryRefusal."""
        deadline_s = self._network.now_s() + PATIENCE_S
        async with self._lock:
            change = await self._write(decide, deadline_s)
        if change.deletes:
            await self._network.sleep(RECENT_S * 1.1)  # clocks may differ in speed
        return change.result

    async def repair(self) -> None:
        """Remove records of other registries that compaction would bring back. Raises
        RegistryRefusal."""
        await self.write(lambda state: RegistryChange(None, repairs.due(state)))

    async def _write(
        self, decide: Callable[[RegistryState], RegistryChange[T]], deadline_s: float
    ) -> RegistryChange[T]:
        reader = self._reader
        why = "earlier changes have taken all the time."
        while self._network.now_s() < deadline_s:
            try:
                await reader.catch_up()
                change = decide(reader.state)
                if not change.records:
                    return change
                if self._producer is None or self._changes != reader.changes:
                    await self._take_over()
                    change = decide(reader.state)
                if change.records and (first := repairs.due(reader.state)):
                    if await self._transact(RegistryChange(None, first), deadline_s):
                        continue
                elif not change.records or await self._transact(change, deadline_s):
                    return change
                why = "others keep writing to it."
            except ClientError as error:
                why = explained(error)
                await self._recover(error)
        raise self._refusal(Code.TIMEOUT, why)

    async def _take_over(self) -> None:
        """Fence all other instances, end their transaction, and read what they have written."""
        self._producer = None
        request = wire.init_producer_id.InitProducerIdRequest(
            transactional_id=self._name, transaction_timeout=_TRANSACTION_MS
        )
        response = await self._client.request(self._home, request, idempotent=True)
        await self._reader.catch_up()
        self._producer = _Producer(response.producer_id, response.producer_epoch)
        self._changes = self._reader.changes

    async def _transact(self, change: RegistryChange[Any], deadline_s: float) -> bool:
        """Is it committed? After False or a ClientError, it never will be."""
        reader, producer, self._producer = self._reader, self._producer, None
        assert producer is not None
        decided_at = reader.changes
        written = repairs.completed(reader.state, change.records, deletes=change.deletes)
        offset = await self._produce(producer, written)
        if not await self._is_next(offset, decided_at, deadline_s):
            await self._end(producer, commits=False)
            return False
        reader.awaited = offset
        is_committed = await self._commit(producer, offset, deadline_s)
        self._changes = reader.changes
        return is_committed

    async def _produce(self, producer: _Producer, written: Sequence[Record]) -> int:
        batch = build_batch(
            written,
            base_timestamp=self._network.wall_ms(),
            producer_id=producer.id,
            producer_epoch=producer.epoch,
            base_sequence=0,  # each transaction has an epoch of its own (KIP-890)
            transactional=True,
        )
        partition = self._reader.partition
        return await records.produce(
            self._client, partition, bytes(batch), transactional_id=self._name, idempotent=True
        )

    async def _is_next(self, offset: int, decided_at: int, deadline_s: float) -> bool:
        """Is there no record between the state of the decision and the batch at `offset`?"""
        reader = self._reader
        while reader.position < offset and self._network.now_s() < deadline_s:
            await self._read_on()
        return reader.position == offset and reader.changes == decided_at

    async def _commit(self, producer: _Producer, offset: int, deadline_s: float) -> bool:
        """Ask for the commit, and read the outcome from the log."""
        reader, why = self._reader, "the transaction does not end."
        deadline_s = max(deadline_s, self._network.now_s() + _TURN_S)
        is_decided = False
        while reader.position <= offset:
            if self._network.now_s() > deadline_s:
                raise self._refusal(Code.TIMEOUT, why, "The change may still take effect")
            try:
                if not is_decided:
                    await self._end(producer, commits=True)
                    is_decided = True
                await self._read_on()
            except ClientError as error:
                why = explained(error)
                is_decided = is_decided or error.code in _FENCED
                await self._network.sleep(_POLL_S)
        if reader.awaited is not None:
            await self._wait_for_turn()
        return reader.awaited is None

    async def _end(self, producer: _Producer, *, commits: bool) -> None:
        request = wire.end_txn.EndTxnRequest(
            transactional_id=self._name,
            producer_id=producer.id,
            producer_epoch=producer.epoch,
            committed=commits,
        )
        response = await self._client.request(self._home, request, version=5, idempotent=True)
        if commits:
            self._producer = _Producer(response.producer_id, response.producer_epoch)

    async def _read_on(self) -> None:
        """Wait a while for committed records. Not on the reader's connection: others need it."""
        partition, position = self._reader.partition, self._reader.position
        await records.fetch(
            self._client, partition, position, wait_ms=250, max_bytes=1, committed=True
        )
        await self._reader.catch_up()

    async def _recover(self, error: ClientError) -> None:
        """Wait until another attempt makes sense, or raise RegistryRefusal."""
        if error.code in _TOO_LARGE:
            raise self._refusal(Code.SCHEMA_TOO_LARGE, "the change exceeds its max.message.bytes.")
        if error.code in _FENCED:
            await self._wait_for_turn()
        elif error.retriable or error.code in RETRY.codes or error.unknown:
            await self._network.sleep(5 * _POLL_S)
        else:
            raise self._refusal(Code.STORE_ERROR, explained(error)) from error

    async def _wait_for_turn(self) -> None:
        """Without this, two instances could abort each other's transactions for ever."""
        reader, seen = self._reader, self._reader.changes
        until_s = self._network.now_s() + _TURN_S
        while reader.changes == seen and self._network.now_s() < until_s:
            await self._network.sleep(_POLL_S)
            try:
                await reader.catch_up()
            except ClientError:
                return

    def _refusal(self, code: Code, why: str, outcome: str = NOT_CHANGED) -> RegistryRefusal:
        topic = self._reader.partition.topic
        return RegistryRefusal(
            code, f"{outcome}. The registry cannot write to the topic {topic}: {why}"
        )
