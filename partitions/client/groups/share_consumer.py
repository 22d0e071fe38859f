"""A member of a share group, which locks single records and can renew its locks.

librdkafka's ShareConsumer (2.16) can do neither. A `ClientShareSession` is the part with one
leader, and repeats no request. A `ShareConsumer` has a session with each leader of its partitions,
and goes on when brokers fail.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from typing import Final, NamedTuple, TypeVar

from partitions import wire
from partitions.client.client import Client
from partitions.client.errors import ClientError
from partitions.client.retry import NO_RETRY
from partitions.client.routing import CoordinatorDestination
from partitions.errors import ErrorCode, KafkaError
from partitions.records import Record, iter_records, split_batches
from raftlog.addresses import Address

R = TypeVar(
    "R", wire.share_fetch.ShareFetchResponse, wire.share_acknowledge.ShareAcknowledgeResponse
)

ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
"""Kafka's numbers for what becomes of a record that was delivered."""
UNUSED: Final = 113
"""As RELEASE, but the delivery does not count. Kafka and earlier releases refuse it."""
JOINS, LEAVES = 0, -1
"""In the place of a member's epoch."""
BYTES_MAX: Final = 64 * 1024 * 1024
CONNECT_S: Final = 3.0
HELD_S: Final = 12.0
"""Brokers respond within 10 s."""
PAUSE_S: Final = 0.2
"""After a failure."""
LEADERS_S: Final = 30.0
"""Leaders are looked up this often, even if nothing has failed."""
_VERSIONS: Final = range(2, 3)
"""The first one with single records, and with locks that can be renewed."""
_FORGOTTEN: Final = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH)
_FOR_GOOD: Final = (
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ErrorCode.GROUP_MAX_SIZE_REACHED,
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL,
    ErrorCode.INVALID_GROUP_ID,
    ErrorCode.INVALID_REQUEST,
    ErrorCode.UNSUPPORTED_VERSION,
)

Acknowledgements = Sequence[tuple[int, int]]
"""Offsets, and what becomes of their records."""


class PartitionId(NamedTuple):
    """A partition, as the requests of share groups name it."""

    topic_id: bytes
    partition: int


class AcquiredRecord(NamedTuple):
    """A record that a member has locked."""

    source: PartitionId
    record: Record
    deliveries: int
    """The number of times that it was delivered, with this one."""
    session: ClientShareSession
    is_isolated: bool = False
    """It may be what kills workers, so the member should work on nothing else meanwhile. A broker
    can only see to that for its own partitions."""


class Fetched(NamedTuple):
    """The response to a fetch."""

    messages: list[AcquiredRecord]
    acquired: int
    """The number of locked offsets, with or without a record."""
    failures: list[ClientError]
    """Of partitions that could not be read."""
    unacknowledged: list[ClientError]
    """Of partitions whose acknowledgements have failed."""


async def heartbeat(
    client: Client, group: str, member: str, epoch: int, topics: Sequence[str], wait_s: float = 0
) -> wire.share_group_heartbeat.ShareGroupHeartbeatResponse:
    """Join a group, which is created if necessary, stay in it, or leave."""
    request = wire.share_group_heartbeat.ShareGroupHeartbeatRequest(
        group_id=group,
        member_id=member,
        member_epoch=epoch,
        subscribed_topic_names=topics if epoch == JOINS else None,
    )
    return await client.request(CoordinatorDestination(group), request, wait_s=wait_s)


class ClientShareSession:
    """A member's session with one leader. The locks end with the connection."""

    def __init__(
        self, client: Client, leader: Address, group: str, member: str, held_s: float = 0
    ) -> None:
        """The session closes `client`. `held_s` is added to its timeout for responses."""
        self._client = client
        self._leader = leader
        self._group = group
        self._member = member
        self._held_s = held_s
        self._epoch = 0
        self._partitions: Set[PartitionId] = set()
        self.is_closed = False
        self.lock_s = 30.0
        """How long a lock lasts unless it is renewed."""

    def close(self) -> None:
        """Others get the records that are still locked."""
        self.is_closed = True
        self._client.close()

    async def fetch(
        self,
        partitions: Set[PartitionId],
        count: int,
        wait_ms: int,
        done: Mapping[PartitionId, Acknowledgements] | None = None,
        *,
        whole_batches: bool = False,
        max_bytes: int = BYTES_MAX,
    ) -> Fetched:
        """Acknowledge what is `done`, and lock up to `count` records, or their whole batches."""
        schema, done = wire.share_fetch, done or {}
        self._require_open(for_locks=any(done.values()))

        def part(of: PartitionId) -> wire.share_fetch.FetchPartition:
            batches = [
                schema.AcknowledgementBatch(first_offset=n, last_offset=n, acknowledge_types=[kind])
                for n, kind in sorted(done.get(of, ()))
            ]
            return schema.FetchPartition(
                partition_index=of.partition, acknowledgement_batches=batches
            )

        request = schema.ShareFetchRequest(
            group_id=self._group,
            member_id=self._member,
            share_session_epoch=self._epoch,
            max_wait=wait_ms,
            min_bytes=1,
            max_bytes=max_bytes,
            max_records=count,
            batch_size=count,
            share_acquire_mode=int(not whole_batches),
            topics=[  # the broker remembers the others
                schema.FetchTopic(topic_id=topic, partitions=[part(each) for each in own])
                for topic, own in _by_topic({*(partitions - self._partitions), *done})
            ],
            forgotten_topics_data=[
                schema.ForgottenTopic(topic_id=topic, partitions=[each.partition for each in own])
                for topic, own in _by_topic(self._partitions - partitions)
            ],
        )
        response = await self._send(request)
        self._partitions = set(partitions)
        return self._fetched(response)

    async def acknowledge(self, partition: PartitionId, done: Acknowledgements) -> None:
        """Returns when that is durable."""
        schema = wire.share_acknowledge
        self._require_open(for_locks=True)
        batches = [
            schema.AcknowledgementBatch(first_offset=n, last_offset=n, acknowledge_types=[kind])
            for n, kind in sorted(done)
        ]
        part = schema.AcknowledgePartition(
            partition_index=partition.partition, acknowledgement_batches=batches
        )
        request = schema.ShareAcknowledgeRequest(
            group_id=self._group,
            member_id=self._member,
            share_session_epoch=self._epoch,
            is_renew_ack=any(kind == RENEW for _, kind in done),
            topics=[schema.AcknowledgeTopic(topic_id=partition.topic_id, partitions=[part])],
        )
        for topic in (await self._send(request)).responses:
            for each in topic.partitions:
                if each.error_code:
                    raise ClientError.of(each.error_code, each.error_message)

    def _require_open(self, *, for_locks: bool) -> None:
        if self.is_closed or (for_locks and not self._epoch):
            raise ClientError.of(ErrorCode.SHARE_SESSION_NOT_FOUND, "the session has ended")

    async def _send(self, request: wire.Request[R]) -> R:
        """After any failure, the broker and the member may not agree about the session."""
        self._epoch += 1
        try:
            response = await self._client.send(
                self._leader, request, version=_VERSIONS, wait_s=self._held_s
            )
            if response.error_code:
                raise ClientError.of(response.error_code, response.error_message)
        except BaseException:
            self.close()
            raise
        self.lock_s = response.acquisition_lock_timeout / 1000 or self.lock_s
        return response

    def _fetched(self, response: wire.share_fetch.ShareFetchResponse) -> Fetched:
        messages, acquired, failures, unacknowledged = list[AcquiredRecord](), 0, [], []
        for topic in response.responses:
            for part in topic.partitions:
                source = PartitionId(topic.topic_id, part.partition_index)
                acquired += sum(e.last_offset + 1 - e.first_offset for e in part.acquired_records)
                records = acquired_records(part)
                messages += [
                    AcquiredRecord(source, *each, self, part.is_isolated) for each in records
                ]
                if part.error_code:
                    failures.append(ClientError.of(part.error_code, part.error_message))
                if code := part.acknowledge_error_code:
                    unacknowledged.append(ClientError.of(code, part.acknowledge_error_message))
        return Fetched(messages, acquired, failures, unacknowledged)


def acquired_records(part: wire.share_fetch.PartitionData) -> Iterator[tuple[Record, int]]:
    """The locked records, with their numbers of deliveries. Raises KafkaError."""
    counts = {
        offset: each.delivery_count
        for each in part.acquired_records
        for offset in range(each.first_offset, each.last_offset + 1)
    }
    for header, batch in split_batches(part.records or b""):
        if any(header.base_offset <= offset < header.next_offset for offset in counts):
            for record in iter_records(batch, errors="replace"):
                if record.offset in counts:
                    yield record, counts[record.offset]


def _by_topic(partitions: Iterable[PartitionId]) -> Iterable[tuple[bytes, list[PartitionId]]]:
    topics: dict[bytes, list[PartitionId]] = {}
    for each in sorted(partitions):
        topics.setdefault(each.topic_id, []).append(each)
    return topics.items()


class ShareConsumer:
    """A member that reads one topic. Methods raise ClientError if it is refused for good."""

    def __init__(
        self,
        cluster: Client,
        group: str,
        member: str,
        topic: str,
        on_failure: Callable[[ClientError], None],
    ) -> None:
        """The member has connections of its own. `member` is an id that no other one has.
        `on_failure` is told why there are no records."""
        self._cluster = cluster
        self._client = self._new_client()
        self._group = group
        self._member = member
        self._topic = topic
        self._on_failure = on_failure
        self._epoch = JOINS
        self._assigned: set[PartitionId] = set()
        self._leaders: dict[Address, set[PartitionId]] = {}
        self._sessions: dict[Address, ClientShareSession] = {}
        self._heartbeat_due_s = self._leaders_due_s = 0.0
        self._turn = 0

    def _new_client(self) -> Client:
        network, bootstrap = self._cluster.network, self._cluster.routes.bootstrap
        return Client(network, bootstrap, timeout_s=CONNECT_S, retry=NO_RETRY)

    async def keep(self) -> None:
        """Stay a member; to be called often."""
        now_s = self._client.network.now_s()
        try:
            if now_s >= self._heartbeat_due_s:
                await self._beat()
            if now_s >= self._leaders_due_s:
                await self._find_leaders()
        except ClientError as error:
            self._heartbeat_due_s = 0.0
            self._client.routes.rotate()
            await self._failed(error)

    async def _beat(self) -> None:
        try:
            response = await heartbeat(
                self._client, self._group, self._member, self._epoch, [self._topic], HELD_S
            )
        except ClientError as error:
            if error.code not in _FORGOTTEN:
                raise
            self._epoch = JOINS
            return
        self._epoch = response.member_epoch
        self._heartbeat_due_s = self._client.network.now_s() + response.heartbeat_interval / 1000
        if response.assignment is not None:
            topics = response.assignment.topic_partitions
            self._assigned = {PartitionId(t.topic_id, n) for t in topics for n in t.partitions}
            self._leaders_due_s = 0.0

    async def _find_leaders(self) -> None:
        """The coordinator is asked: it leads a partition, so it is not cut off."""
        metadata = await self._client.metadata([self._topic], CoordinatorDestination(self._group))
        brokers = self._client.routes.brokers
        self._leaders = {}
        for topic in metadata.topics:
            for part in topic.partitions:
                partition = PartitionId(topic.topic_id, part.partition_index)
                if partition in self._assigned and part.leader_id in brokers:
                    self._leaders.setdefault(brokers[part.leader_id], set()).add(partition)
        is_complete = 0 < sum(map(len, self._leaders.values())) == len(self._assigned)
        self._leaders_due_s = self._client.network.now_s() + (LEADERS_S if is_complete else PAUSE_S)

    async def fetch(self, count: int, wait_s: float) -> list[AcquiredRecord]:
        """Lock up to `count` records; waits if there are none."""
        await self.keep()
        leaders = sorted(self._leaders)
        self._turn += 1
        first = self._turn % max(1, len(leaders))
        found: list[AcquiredRecord] = []
        for leader in leaders[first:] + leaders[:first]:
            if len(found) < count:
                found += await self._fetch(leader, count - len(found), 0)
            if found and found[-1].is_isolated:
                # A member that is busy gives it back, and must find it first when it is free.
                self._turn = leaders.index(leader) - 1
                break
        if not leaders:
            await self._client.network.sleep(wait_s)
        elif not found:
            found = await self._fetch(leaders[first], count, wait_s)
        return found

    async def _fetch(self, leader: Address, count: int, wait_s: float) -> list[AcquiredRecord]:
        session = self._sessions.get(leader)
        if session is None or session.is_closed:
            session = ClientShareSession(
                self._new_client(), leader, self._group, self._member, HELD_S
            )
            self._sessions[leader] = session
        try:
            fetched = await session.fetch(self._leaders[leader], count, int(wait_s * 1000))
        except ClientError as error:
            fetched = Fetched([], 0, [error], [])
        except KafkaError as error:  # a batch cannot be read
            fetched = Fetched([], 0, [ClientError.of(error.code, error.message)], [])
        for failure in fetched.failures:
            self._leaders_due_s = 0.0
            await self._failed(failure)
        return fetched.messages

    async def _failed(self, error: ClientError) -> None:
        if error.code in _FOR_GOOD:
            raise error
        self._on_failure(error)
        await self._client.network.sleep(PAUSE_S)

    async def acknowledge(self, message: AcquiredRecord, kind: int) -> ClientError | None:
        """None when it is durable, or why the lock is lost: then the record is delivered again."""
        try:
            await message.session.acknowledge(message.source, [(message.record.offset, kind)])
        except ClientError as error:
            return error
        return None

    async def close(self) -> None:
        """Leave. Others get its partitions, and the records that are still locked."""
        for session in self._sessions.values():
            session.close()
        if self._epoch != JOINS and self._heartbeat_due_s:  # the coordinator has responded
            with suppress(ClientError):  # the membership times out
                await heartbeat(self._client, self._group, self._member, LEAVES, [], HELD_S)
        self._client.close()
