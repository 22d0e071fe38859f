"""Writes changes to `_schemas`, each in a transaction, as if there were only one instance.

A change is decided on the state at some position of the log. Its batch is produced, and committed
only if no other record lies between that position and the batch. So no two changes are decided on
the same state, whatever the clocks say and whoever else writes to the topic.

For example, a writer has read up to offset 7, and picks the unused id 3:

| Its batch lands at | In between                      | The writer
| offset 7           | nothing                         | commits
| offset 9           | an aborted batch and its marker | commits, as the state is unchanged
| offset 9           | another's committed change      | aborts and decides again

All instances share one transactional id. An instance that wants to write takes it over, which
fences the previous owner and aborts its open transaction, even if that owner has crashed. A fenced
instance backs off until it sees a change in the log, or for as long as a change may take.

Only the log tells whether a change has taken effect. A change is acknowledged when this instance
has read it back as committed, so every other instance can read it too.
"""

from collections.abc import Callable, Sequence
from math import inf
from typing import Any, Final, NamedTuple

from partitions.clients.kafka import (
    TRANSIENT,
    Client,
    ClientError,
    CoordinatorDestination,
    KeyType,
    RetryPolicy,
    records,
)
from partitions.clients.registry import repairs
from partitions.clients.registry.codes import NOT_CHANGED, Code, RegistryRefusal
from partitions.clients.registry.reader import RECENT_S, Lock, RegistryReader, explained
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch
from partitions.protocol.schemas.state import RegistryState

PATIENCE_S: Final = 15.0
"""The registry stops trying to write a change to `_schemas` after this many seconds. The wait
behind earlier changes does not count while those keep ending in time."""
RETRY: Final = RetryPolicy(2, 0.02, TRANSIENT | {ErrorCode.CONCURRENT_TRANSACTIONS})
"""The Kafka client that writes to `_schemas` retries its requests with this policy, after transient
errors and CONCURRENT_TRANSACTIONS."""
_TRANSACTION_MS: Final = 10_000
_TURN_S: Final = 1.0
"""All registry instances share one transactional id, so one that starts to write fences the
others. A fenced instance waits up to this many seconds for the other's change, before it takes
the id back."""
_TURN_TRIPS: Final = 8
"""Far from the brokers, it waits for this many round trips instead."""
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


class RegistryChange[T](NamedTuple):
    """One change of the schema registry: the records to write to `_schemas` in one transaction, and
    the result to return once they are committed.

    There may be no records. `deletes` marks a deletion. Its acknowledgement is delayed briefly,
    until no registry instance can still serve the deleted schema from memory.
    """

    result: T
    records: Sequence[Record] = ()
    deletes: bool = False


class _Producer(NamedTuple):
    id: int
    epoch: int


def transactional_id(topic: str) -> str:
    """Return the transactional id that all registry instances on this topic share."""
    return f"schema-registry-{topic}"


class RegistryWriter:
    """Commits one change at a time to `_schemas`. Its coroutines may be cancelled at any time."""

    def __init__(self, client: Client, reader: RegistryReader, lock: Lock) -> None:
        self._client = client
        self._network = client.network
        self._reader = reader
        self._lock = lock
        self._name = transactional_id(reader.partition.topic)
        self._home = CoordinatorDestination(self._name, KeyType.TRANSACTION)
        self._producer: _Producer | None = None
        """The id and epoch for the next transaction. It is None during a transaction, so that a
        failed or cancelled one is never continued."""
        self._changes = 0
        """`reader.changes` when the producer epoch was last known to be valid. If the count has
        risen since, another registry instance has probably written, and so fenced this one."""
        self._served_s = -inf
        """When a change last ended before its deadline."""

    async def prepare(self) -> None:
        """Find the transaction coordinator before the registry first writes to `_schemas`, or raise
        ClientError.

        In a new cluster, this makes the brokers create `__transaction_state`, which that first
        write would otherwise have to wait for.
        """
        await self._client.locate(self._home)

    async def write[T](self, decide: Callable[[RegistryState], RegistryChange[T]]) -> T:
        """Commit the change that `decide` derives from the current state, and return its result.

        `decide` may be called several times, and its exceptions propagate. Raises RegistryRefusal
        if the change cannot be written in time.
        """
        asked_s = self._network.now_s()
        async with self._lock:
            deadline_s = self.deadline_s(asked_s)
            try:
                change = await self._write(decide, deadline_s)
            finally:
                if self._network.now_s() < deadline_s:
                    self._served_s = self._network.now_s()
        # Other instances answer lookups by id from a state that is up to RECENT_S old. Wait that
        # long, so that none serves a schema after its deletion was acknowledged.
        if change.deletes:
            await self._network.sleep(RECENT_S * 1.1)  # clocks may differ in speed
        return change.result

    def deadline_s(self, asked_s: float) -> float:
        """Return when to give up a change that has waited for others since `asked_s`."""
        return max(asked_s, self._served_s) + PATIENCE_S

    async def repair(self) -> None:
        """Write tombstones for the records in `_schemas` that other registries have left, and that
        are ignored now but would take effect after log compaction.

        Raises RegistryRefusal if the write fails.
        """
        await self.write(lambda state: RegistryChange(None, repairs.due(state)))

    async def _write[T](
        self, decide: Callable[[RegistryState], RegistryChange[T]], deadline_s: float
    ) -> RegistryChange[T]:
        reader = self._reader
        why = "the request has timed out waiting for earlier changes."
        while self._network.now_s() < deadline_s:
            try:
                await reader.catch_up()
                change = decide(reader.state)
                if not change.records:
                    return change
                # Taking over may reveal changes of the previous owner, so decide again afterwards.
                if self._producer is None or self._changes != reader.changes:
                    await self._take_over()
                    change = decide(reader.state)
                # Repairs go first, each batch in its own transaction, and then the loop starts
                # over.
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
        """Become the only writer of `_schemas`, by calling InitProducerId with the transactional id
        that all registry instances share.

        That fences the other instances, and ends any open transaction of theirs. Then read what
        they have written.
        """
        self._producer = None
        request = wire.init_producer_id.InitProducerIdRequest(
            transactional_id=self._name, transaction_timeout=_TRANSACTION_MS
        )
        response = await self._client.request(self._home, request, idempotent=True)
        await self._reader.catch_up()
        self._producer = _Producer(response.producer_id, response.producer_epoch)
        self._changes = self._reader.changes

    async def _transact(self, change: RegistryChange[Any], deadline_s: float) -> bool:
        """Write a change to `_schemas` in one transaction, and return whether it was committed.

        If this returns False or raises ClientError, the change is certain never to be committed. If
        the outcome stays unknown, RegistryRefusal is raised.
        """
        reader, producer, self._producer = self._reader, self._producer, None
        assert producer is not None
        decided_at = reader.changes
        written = repairs.completed(reader.state, change.records, deletes=change.deletes)
        # Produce first and validate afterwards: only the batch's offset shows whether another
        # record got in before it, and until the commit no reader sees the batch.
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
        """Return whether no other change was committed to `_schemas` between this writer's reading
        of the state and its own uncommitted batch at `offset`.

        `decided_at` is the value of `reader.changes` at that reading. The result is also False if
        the reader does not reach `offset` by the deadline.
        """
        reader = self._reader
        # The reader cannot pass `offset`, because the open transaction holds back the last stable
        # offset there. On its way, it must not find a committed batch.
        while reader.position < offset and self._network.now_s() < deadline_s:
            await self._read_on()
        return reader.position == offset and reader.changes == decided_at

    async def _commit(self, producer: _Producer, offset: int, deadline_s: float) -> bool:
        """Commit the open transaction, and return whether reading `_schemas` shows its batch, at
        `offset`, as committed.

        The response to EndTxn can be lost, so it does not decide. Once the registry has read past
        `offset`, it has either applied the batch or skipped it as aborted.
        """
        reader, why = self._reader, "the transaction has not completed in time."
        deadline_s = max(deadline_s, self._network.now_s() + self._turn_s)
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
        """Wait up to 250 ms for new committed records in `_schemas`, and then have the reader apply
        them to the registry's state.

        The long poll uses the writer's connection, so that it does not block the reader's.
        """
        partition, position = self._reader.partition, self._reader.position
        await records.fetch(
            self._client, partition, position, wait_ms=250, max_bytes=1, committed=True
        )
        await self._reader.catch_up()

    async def _recover(self, error: ClientError) -> None:
        """Back off after a failed write, or raise RegistryRefusal if a retry cannot help."""
        if error.code in _TOO_LARGE:
            raise self._refusal(Code.SCHEMA_TOO_LARGE, "the change exceeds its max.message.bytes.")
        if error.code in _FENCED:
            await self._wait_for_turn()
        elif error.retriable or error.code in RETRY.codes or error.unknown:
            await self._network.sleep(5 * _POLL_S)
        else:
            raise self._refusal(Code.STORE_ERROR, explained(error)) from error

    @property
    def _turn_s(self) -> float:
        return max(_TURN_S, _TURN_TRIPS * self._reader.round_trip_s)

    async def _wait_for_turn(self) -> None:
        """Wait until another registry instance has committed a change to `_schemas`, for at most
        `_turn_s` seconds.

        All instances share one transactional id, so without this wait two of them could fence each
        other forever.
        """
        reader, seen = self._reader, self._reader.changes
        until_s = self._network.now_s() + self._turn_s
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
