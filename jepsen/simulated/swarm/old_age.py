"""Makes a simulated cluster old, by moving the counters in its coordinators' logs close to their
ends. The brokers then restart, and load them like any other stored state.

Each counter starts a few steps below a value at which it restarts, or at the end of its bits, where
an earlier release may have left it.
"""

from collections.abc import AsyncIterator, Collection, Iterable
from dataclasses import replace
from functools import partial
from random import Random
from typing import Final

from jepsen.simulated.mistakes import until
from jepsen.simulated.swarm.ledgers import read_whole
from metadata.cluster.settings.kinds import PartitionWriter
from partitions.broker.coordinators.groups import epochs
from partitions.broker.coordinators.groups import records as group_records
from partitions.broker.coordinators.groups.assigned.records import ConsumerKey, KeyKind
from partitions.broker.coordinators.groups.share import state_records
from partitions.broker.coordinators.groups.share.share_partition import DurableState
from partitions.broker.coordinators.groups.share.state_coordinators import name_of
from partitions.broker.coordinators.groups.share.state_records import ShareKey, ShareSnapshot
from partitions.broker.coordinators.runtime.coordinators import partition_for
from partitions.broker.coordinators.runtime.state import RecordCodec, StateChange
from partitions.broker.coordinators.transactions import records as transaction_records
from partitions.broker.coordinators.transactions.transaction import LAST_EPOCH
from partitions.broker.replicas.interface import AppendOutcome
from partitions.protocol.errors import KafkaError
from partitions.protocol.internal_topics import (
    CONSUMER_OFFSETS,
    SHARE_GROUP_STATE,
    TRANSACTION_STATE,
)
from partitions.protocol.records import Record, build_batch, parse_header
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import SETTLE_US, Violation

INT32_MAX: Final = 2**31 - 1
_EPOCH_KINDS: Final = (
    *(KeyKind.GROUP, KeyKind.SHARE_GROUP, KeyKind.STREAMS_GROUP),
    *(KeyKind.TARGET_EPOCH, KeyKind.SHARE_TARGET_EPOCH, KeyKind.STREAMS_TARGET_EPOCH),
)
"""The values of these records begin with a version of two bytes, and an epoch of four."""


def near_end(random: Random, *ends: int) -> int:
    """Draw a value that is at most a few steps below one of `ends`."""
    return random.choice(ends) - random.choice((0, 1, 2, 3, 5, 8, 13))


class Aging:
    """Rewrites the stored counters of a healthy cluster. They take effect with `restart`."""

    def __init__(self, cluster: SimCluster, random: Random) -> None:
        self._cluster, self._random = cluster, random
        self._client = cluster.client()

    async def groups(self, names: Collection[str]) -> dict[str, int]:
        """Age existing groups of any protocol, and return their epochs."""
        ends = epochs.EMPTY_EPOCH_MAX, epochs.EPOCH_MAX, INT32_MAX
        drawn = {name: near_end(self._random, *ends) for name in names}
        async for key, value in self._stored(CONSUMER_OFFSETS, group_records, names):
            epoch = drawn[key.group]
            if isinstance(key, group_records.GroupKey):
                group = group_records.decode_group(value)
                snapshot = replace(group.snapshot, generation=epoch)
                value = group_records.encode_group(group._replace(snapshot=snapshot))
            elif isinstance(key, ConsumerKey) and key.kind in _EPOCH_KINDS:
                value = value[:2] + epoch.to_bytes(4) + value[6:]
            else:
                continue
            await self._append(CONSUMER_OFFSETS, group_records, key.group, StateChange(key, value))
        return drawn

    async def share_partitions(self, keys: Iterable[ShareKey]) -> None:
        """Store old states for share partitions from which nothing has been delivered yet."""
        ends = state_records.EPOCH_RESTART, state_records.EPOCH_MAX
        for key in keys:
            value = ShareSnapshot(
                DurableState(state_records.NO_OFFSET),
                state_epoch=self._random.choice((0, near_end(self._random, *ends))),
                snapshot_epoch=near_end(self._random, *ends),
            )
            change = StateChange(key, value)
            await self._append(SHARE_GROUP_STATE, state_records, name_of(key), change)

    async def transactional_ids(self, names: Collection[str]) -> None:
        """Create transactional ids whose producer epochs are almost used up."""
        for name in names:
            producer = self._cluster.transactional_producer(name)
            await producer.start()
            producer.close()
        async for key, value in self._stored(TRANSACTION_STATE, transaction_records, names):
            change = StateChange(key, value._replace(epoch=near_end(self._random, LAST_EPOCH)))
            await self._append(TRANSACTION_STATE, transaction_records, key[0], change)

    async def restart(self) -> None:
        """Restart all brokers."""
        for broker in self._cluster.running():
            broker.kill()
        self._cluster.start()
        await self._cluster.all_alive()

    async def _partition_of(self, topic: str, name: str) -> int:
        (found,) = (await self._client.metadata([topic])).topics
        return partition_for(name, len(found.partitions))

    async def _stored(
        self, topic: str, codec: RecordCodec, names: Collection[str]
    ) -> AsyncIterator[StateChange]:
        """Yield the current records of these groups or transactional ids."""
        for partition in sorted({await self._partition_of(topic, name) for name in names}):
            records = await read_whole(self._client, topic, partition)
            for key, value in {each.key: each.value for each in records}.items():
                change = codec.decode(key, value)
                if change is not None and value is not None and change.key[0] in names:
                    yield change

    async def _append(self, topic: str, codec: RecordCodec, name: str, change: StateChange) -> None:
        """Commit a record to the log of the coordinator of `name`, which does not notice it."""
        cluster, partition = self._cluster, await self._partition_of(topic, name)
        record = Record(key=codec.encode_key(change.key), value=codec.encode_value(change.value))
        due_us = cluster.reactor.now_us() + SETTLE_US
        while await until(cluster, partial(cluster.leader, topic, partition), SETTLE_US):
            replica = next(e for e in cluster.replicas(topic, partition).values() if e.is_leader)
            batch = build_batch([record], base_timestamp=cluster.reactor.wall_ms())
            outcomes: list[AppendOutcome] = []
            try:
                replica.append(
                    memoryview(batch),
                    parse_header(batch),
                    acks=-1,
                    on_done=outcomes.append,
                    writer=PartitionWriter.COORDINATOR,
                )
            except KafkaError:
                await cluster.sleep(100_000)
            else:
                if await until(cluster, outcomes.copy, SETTLE_US) and not outcomes[0].error:
                    return
            if cluster.reactor.now_us() > due_us:
                break
        raise Violation("stuck", f"{topic}-{partition} takes no record in a healthy cluster")
