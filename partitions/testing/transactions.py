"""A transactional producer on virtual time, with the requests of either transaction version.

Version 1 adds partitions and groups to a transaction before it writes to them, and all transactions
of a producer have the same epoch. Version 2 (KIP-890) only writes, and every transaction has an
epoch of its own.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from partitions.clients.kafka import CoordinatorDestination, KeyType
from partitions.protocol import wire
from partitions.protocol.wire import ApiKey
from partitions.testing.client import VERSIONS, ProducerIdentity, SimClient
from partitions.testing.network import SimNetwork

VERSIONS_2: Final = VERSIONS | {ApiKey.PRODUCE: 12, ApiKey.TXN_OFFSET_COMMIT: 5, ApiKey.END_TXN: 5}


class SimCommitter(NamedTuple):
    """The consumer group member in whose name a transaction commits offsets."""

    group: str
    member: str = ""
    generation: int = -1


class TransactionalProducer(SimClient):
    """A simulated transactional producer. After a ClientError, the caller may still call `end` or
    `start`."""

    def __init__(
        self,
        network: SimNetwork,
        nodes: Sequence[int],
        transactional_id: str,
        version: int = 2,
        timeout_ms: int = 60_000,
    ) -> None:
        """Create a producer that uses transaction protocol `version` 1 or 2, with `timeout_ms` as
        its transaction timeout."""
        super().__init__(network, nodes)
        self.transactional_id: str = transactional_id
        self.identity = ProducerIdentity()
        """The producer id, and the epoch of the next transaction."""
        self._implicit = version == 2
        self.versions = VERSIONS_2 if self._implicit else VERSIONS
        self._timeout_ms = timeout_ms
        self._home = CoordinatorDestination(transactional_id, KeyType.TRANSACTION)
        self._added: set[tuple[str, int] | CoordinatorDestination] = set()
        """The partitions and groups that the transaction has, or may have, written to."""
        self._failures_at_start = 0

    @property
    def is_unsure(self) -> bool:
        """Return whether an unanswered request could still arrive during a later transaction.

        That only happens in transaction version 1, where transactions share an epoch. Calling
        `start` prevents it.
        """
        return not self._implicit and self.network.failures > self._failures_at_start

    async def start(self) -> None:
        """Get a new epoch with InitProducerId, which fences other producers with the same
        transactional id."""
        request = wire.init_producer_id.InitProducerIdRequest(
            transactional_id=self.transactional_id,
            transaction_timeout=self._timeout_ms,
            producer_id=self.identity.producer_id,
            producer_epoch=self.identity.epoch,
        )
        response = await self.request(self._home, request)
        self.identity = ProducerIdentity(response.producer_id, response.producer_epoch)
        self._added.clear()
        self._failures_at_start = self.network.failures

    async def add(self, partitions: Iterable[tuple[str, int]]) -> None:
        """Add partitions to the transaction before writing to them. Only version 1 sends a request
        for that."""
        fresh = sorted({each for each in partitions if each not in self._added})
        self._added.update(fresh)
        if self._implicit or not fresh:
            return
        request = wire.add_partitions_to_txn.AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=self.transactional_id,
            v3_and_below_producer_id=self.identity.producer_id,
            v3_and_below_producer_epoch=self.identity.epoch,
            v3_and_below_topics=[
                wire.add_partitions_to_txn.AddPartitionsToTxnTopic(name=topic, partitions=[number])
                for topic, number in fresh
            ],
        )
        await self.request(self._home, request)

    async def commit_offsets(
        self, who: SimCommitter, offsets: Mapping[tuple[str, int], int]
    ) -> None:
        """Commit offsets of a group as a part of the transaction."""
        group = CoordinatorDestination(who.group)
        if group not in self._added and not self._implicit:
            adding = wire.add_offsets_to_txn.AddOffsetsToTxnRequest(
                transactional_id=self.transactional_id,
                producer_id=self.identity.producer_id,
                producer_epoch=self.identity.epoch,
                group_id=who.group,
            )
            await self.request(self._home, adding)
        self._added.add(group)
        topics = [
            wire.txn_offset_commit.TxnOffsetCommitRequestTopic(
                name=topic,
                partitions=[
                    wire.txn_offset_commit.TxnOffsetCommitRequestPartition(
                        partition_index=partition, committed_offset=offset
                    )
                ],
            )
            for (topic, partition), offset in offsets.items()
        ]
        request = wire.txn_offset_commit.TxnOffsetCommitRequest(
            transactional_id=self.transactional_id,
            producer_id=self.identity.producer_id,
            producer_epoch=self.identity.epoch,
            group_id=who.group,
            generation_id_or_member_epoch=who.generation,
            member_id=who.member,
            topics=topics,
        )
        await self.request(group, request)

    async def end(self, *, commits: bool) -> None:
        """Commit or abort the current transaction, unless it is empty. The next one may begin
        afterwards."""
        if not self._added:
            return
        request = wire.end_txn.EndTxnRequest(
            transactional_id=self.transactional_id,
            producer_id=self.identity.producer_id,
            producer_epoch=self.identity.epoch,
            committed=commits,
        )
        response = await self.request(self._home, request, idempotent=True)
        self._added.clear()
        if self._implicit:
            self.identity = ProducerIdentity(response.producer_id, response.producer_epoch)
