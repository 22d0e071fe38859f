"""The client of simulations: a `partitions.clients.kafka.Client` that keeps trying.

It retries every retriable error, also of writes, until `patience_us` has passed. So a ClientError
that is `retriable` means that it has given up, and any other that a broker has refused. Each call
but `pipeline` has one request in flight at a time, so a client's writes are ordered.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, NamedTuple

from partitions.clients.kafka import (
    ANY,
    CONTROLLER,
    Address,
    Client,
    ClientError,
    Destination,
    FailureStage,
    LeaderDestination,
    RetryPolicy,
    TopicPartition,
    offsets,
    records,
    results,
    topics,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey
from partitions.testing.network import US, SimNetwork, address_of
from raftlog.types import ReplicaId

TIMEOUT_S: Final = 1.5
RETRY: Final = RetryPolicy(
    timeout_s=30,
    backoff_s=0.05,
    # there may be too few brokers for a topic until all have registered
    codes=frozenset(c for c in ErrorCode if c.retriable) | {ErrorCode.INVALID_REPLICATION_FACTOR},
    wait_for_cluster=True,
)
VERSIONS: Final = {
    ApiKey.PRODUCE: 9,
    ApiKey.FETCH: 13,
    ApiKey.LIST_OFFSETS: 7,
    ApiKey.METADATA: 12,
    ApiKey.CREATE_TOPICS: 7,
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: 1,
    ApiKey.ADD_RAFT_VOTER: 1,
    ApiKey.REMOVE_RAFT_VOTER: 0,
    ApiKey.UPDATE_FEATURES: 2,
    ApiKey.DELETE_TOPICS: 6,
    ApiKey.DELETE_RECORDS: 2,
    ApiKey.INIT_PRODUCER_ID: 4,
    ApiKey.OFFSET_COMMIT: 8,
    ApiKey.OFFSET_FETCH: 7,
    ApiKey.FIND_COORDINATOR: 4,
    ApiKey.JOIN_GROUP: 9,
    ApiKey.SYNC_GROUP: 5,
    ApiKey.ADD_PARTITIONS_TO_TXN: 3,
    ApiKey.ADD_OFFSETS_TO_TXN: 3,
    ApiKey.END_TXN: 3,
    ApiKey.TXN_OFFSET_COMMIT: 3,
}
"""The API versions are pinned, so that a seed gives the same run when brokers support newer
ones."""


class FetchedPartition(NamedTuple):
    """One partition's part of a Fetch response."""

    records: bytes
    high_watermark: int
    last_stable_offset: int
    log_start_offset: int
    aborted: list[tuple[int, int]]
    """(first offset, producer id) of the aborted transactions in `records`, for
    `read_committed`."""
    node: int
    """The leader that answered, or -1 if unknown."""


class ProducerIdentity(NamedTuple):
    """The id and epoch of an idempotent producer."""

    producer_id: int = -1
    epoch: int = -1


class SimClient(Client):
    """A Kafka client on virtual time, which retries until `patience_us` has passed.

    A request that any broker can handle goes to a random one of `nodes`.
    """

    network: SimNetwork

    def __init__(self, network: SimNetwork, nodes: Sequence[int]) -> None:
        bootstrap = [address_of(node) for node in nodes]
        super().__init__(network, bootstrap, timeout_s=TIMEOUT_S, retry=RETRY, versions=VERSIONS)
        self.address = network.address
        self.fetch_wait_ms = 200
        """`max_wait` of fetches: how long a broker may wait for records."""
        self.read_committed = False
        """If True, Fetch and ListOffsets stop at the last stable offset."""
        self.transactional_id: str | None = None
        self.acks = -1
        """The `acks` of `produce`: -1 (all) or 1."""

    @property
    def patience_us(self) -> int:
        """Return how long the client retries a request before it gives up."""
        return round(self.retry.timeout_s * US)

    @patience_us.setter
    def patience_us(self, patience_us: int) -> None:
        self.retry = self.retry._replace(timeout_s=patience_us / US)

    async def retrying[T](
        self, attempt: Callable[[], Awaitable[T]], *, idempotent: bool = False
    ) -> T:
        """Retry `attempt` even if it is not idempotent, and add every error to the trace."""

        async def traced() -> T:
            try:
                return await attempt()
            except ClientError as error:
                self.network.world.note(self.address, "error", str(error))
                raise

        return await super().retrying(traced, idempotent=True)

    def _any_brokers(self, to: Destination) -> Sequence[Address]:
        is_any = to is ANY or to is CONTROLLER
        return [self.network.world.random.choice(self.routes.bootstrap)] if is_any else ()

    # --- administration

    async def create_topic(
        self,
        name: str,
        partitions: int,
        replication_factor: int,
        configs: Mapping[str, str] | None = None,
    ) -> None:
        """Create a topic, unless it exists."""
        await topics.create(self, name, partitions, replication_factor, configs, exist_ok=True)

    async def delete_topic(self, name: str) -> None:
        """Delete a topic, if it exists."""
        await topics.delete(self, name, missing_ok=True)

    async def reassign(self, topic: str, partition: int, nodes: list[int] | None) -> None:
        """Give a partition replicas on these nodes; None cancels a reassignment."""
        await topics.reassign(self, {TopicPartition(topic, partition): nodes})

    async def change_voter(self, replica: ReplicaId, *, vote: bool) -> None:
        """Add a broker to the voters of the metadata quorum, or remove it if `vote` is False."""
        add, remove = wire.add_raft_voter, wire.remove_raft_voter
        request = (add.AddRaftVoterRequest if vote else remove.RemoveRaftVoterRequest)(
            cluster_id=None, voter_id=replica.node, voter_directory_id=replica.directory
        )
        done = (ErrorCode.DUPLICATE_VOTER, ErrorCode.VOTER_NOT_FOUND)  # after a lost response
        await self.request(CONTROLLER, request, accept=done)

    async def update_features(self, feature: str, level: int) -> None:
        """Change the level of a feature."""
        update = wire.update_features.FeatureUpdateKey(feature=feature, max_version_level=level)
        request = wire.update_features.UpdateFeaturesRequest(feature_updates=[update])
        await self.request(CONTROLLER, request)

    async def delete_records(self, topic: str, partition: int, offset: int = -1) -> int:
        """Delete everything below `offset` (-1: the high watermark); returns the new log start."""
        part = wire.delete_records.DeleteRecordsPartition(partition_index=partition, offset=offset)
        request = wire.delete_records.DeleteRecordsRequest(
            topics=[wire.delete_records.DeleteRecordsTopic(name=topic, partitions=[part])],
            timeout=self.broker_timeout_ms,
        )
        response = await self.request(LeaderDestination(topic, partition), request)
        return response.topics[0].partitions[0].low_watermark

    # --- writing

    async def init_producer_id(self) -> ProducerIdentity:
        """Allocate a producer id."""
        request = wire.init_producer_id.InitProducerIdRequest(
            transactional_id=None, transaction_timeout=60_000, producer_id=-1, producer_epoch=-1
        )
        response = await self.request(ANY, request)
        return ProducerIdentity(response.producer_id, response.producer_epoch)

    async def produce(self, topic: str, partition: int, batch: bytes) -> int:
        """Write one batch; returns its base offset. Retries send the same batch."""
        where, name = TopicPartition(topic, partition), self.transactional_id
        return await records.produce(self, where, batch, transactional_id=name, acks=self.acks)

    async def pipeline(self, topic: str, partition: int, batches: list[bytes]) -> list[int]:
        """Send an idempotent producer's batches without waiting in between, as client libraries do.
        Return their base offsets, with -1 where the client gave up.

        All are sent at once on one connection. If some fail, the client waits for all responses
        before it sends those again, in order. OUT_OF_ORDER_SEQUENCE_NUMBER is raised only if no
        earlier batch has failed, because after a failure it is expected.
        """
        bases, leader = [-1] * len(batches), LeaderDestination(topic, partition)

        async def attempt() -> None:
            try:
                await self._send_missing(leader, batches, bases)
            except ClientError:
                self.forget(leader)
                raise

        try:
            await self.retrying(attempt)
        except ClientError as error:
            if not error.retriable:
                raise
        return bases

    async def _send_missing(
        self, leader: LeaderDestination, batches: list[bytes], bases: list[int]
    ) -> None:
        """Send the batches whose entry in `bases` is still -1, and record their offsets there.

        If any fail, raise the first error that is not retriable, or else the first error.
        """
        address = (await self.look_up(leader)).address
        connection = await self.connect(address)
        where, version = (
            TopicPartition(leader.topic, leader.partition),
            self.versions[ApiKey.PRODUCE],
        )
        requests = {
            n: records.produce_request(self, where, batch, self.transactional_id)
            for n, batch in enumerate(batches)
            if bases[n] < 0
        }
        sent = {
            n: connection.request(each, version, self.timeout_s) for n, each in requests.items()
        }
        errors: list[ClientError] = []
        for n, response in sent.items():
            try:
                part = (await response).responses[0].partition_responses[0]
            except OSError as error:
                errors += [
                    ClientError.broken(error, FailureStage.NO_RESPONSE, address, self.timeout_s)
                ]
                continue
            if not part.error_code:
                bases[n] = part.base_offset
            elif not errors or part.error_code != ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER:
                message = f"batch {n} of {len(batches)} for {leader}: {part.error_message}"
                errors += [ClientError.of(part.error_code, message, address)]
        if errors:
            raise min(errors, key=lambda error: error.retriable)

    # --- reading

    async def fetch(self, topic: str, partition: int, offset: int) -> FetchedPartition:
        """Fetch batches, beginning with the one that contains `offset`. The result has none if none
        arrive within `fetch_wait_ms`."""
        where = TopicPartition(topic, partition)
        part = await records.fetch(
            self, where, offset, wait_ms=self.fetch_wait_ms, committed=self.read_committed
        )
        leader = self.routes.known.get(LeaderDestination(topic, partition))
        return FetchedPartition(
            bytes(part.records or b""),
            part.high_watermark,
            part.last_stable_offset,
            part.log_start_offset,
            [(each.first_offset, each.producer_id) for each in part.aborted_transactions or ()],
            leader.node if leader else -1,
        )

    async def list_offsets(
        self, topic: str, partition: int, timestamp: int = offsets.LATEST
    ) -> int:
        """The offset for `timestamp` (ms, or LATEST: the high watermark, or EARLIEST)."""
        where = TopicPartition(topic, partition)
        found = await offsets.list_offsets(self, {where: timestamp}, committed=self.read_committed)
        return results(found)[where].offset
