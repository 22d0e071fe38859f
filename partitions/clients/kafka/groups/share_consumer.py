"""A member of a share group that acquires single records and can renew their locks.

librdkafka's ShareConsumer (2.16) can do neither. A `ClientShareSession` talks to one leader, and
retries no request. A `ShareConsumer` has a session with each leader of its partitions, and carries
on when brokers fail.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from typing import Final, NamedTuple

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError
from partitions.clients.kafka.retry import NO_RETRY
from partitions.clients.kafka.routing import CoordinatorDestination
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import Record, iter_records, split_batches
from raftlog.addresses import Address

ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
"""Kafka's acknowledge types."""
UNUSED: Final = 113
"""An acknowledge type of quorate's own. It gives an acquired record back without increasing its
delivery count. Apache Kafka and earlier releases of quorate refuse it."""
JOINS, LEAVES = 0, -1
"""A heartbeat sends these as its member epoch to join or to leave the group."""
BYTES_MAX: Final = 64 * 1024 * 1024
CONNECT_S: Final = 3.0
HELD_S: Final = 12.0
"""Added to the timeout of requests, because brokers can delay a response by up to 10 s."""
PAUSE_S: Final = 0.2
"""A share consumer backs off for this many seconds after a failure."""
LEADERS_S: Final = 30.0
"""A share consumer refreshes the leaders of its partitions at this interval, in seconds, even if no
request has failed."""
_VERSIONS: Final = range(2, 3)
"""ShareFetch and ShareAcknowledge are sent in version 2, the first that can acquire single records
and renew acquisition locks."""
_SESSION_EPOCH_MAX: Final = 2**31 - 1
"""After this epoch a share session goes on with 1, because 0 would open a new one."""
_FORGOTTEN: Final = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH)
_NONE_APPLIED: Final = (ErrorCode.INVALID_RECORD_STATE, ErrorCode.INVALID_REQUEST)
"""With these errors, a broker refuses all of a partition's acknowledgements because of one."""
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
"""Each acknowledgement is an offset and an acknowledge type, such as ACCEPT."""


class PartitionId(NamedTuple):
    """Identifies a partition by its topic's id, as the requests of share groups do."""

    topic_id: bytes
    partition: int


class AcquiredRecord(NamedTuple):
    """Holds a record on which this member of a share group has the acquisition lock."""

    source: PartitionId
    record: Record
    deliveries: int
    """The delivery count, including this delivery."""
    session: ClientShareSession
    is_isolated: bool = False
    """Whether the broker suspects that the record crashes its consumers. The member should then
    process no other record at the same time. The broker cannot enforce that, because the member may
    have records from other brokers."""


class DueAcknowledgement(NamedTuple):
    """An acquired record, and the acknowledge type to send for it."""

    message: AcquiredRecord
    kind: int


Outcomes = dict[int, ClientError | None]
"""The error of each acknowledgement, or None if it is durable, by its position among those due."""


class Fetched(NamedTuple):
    """Holds the records and the errors of one ShareFetch response."""

    messages: list[AcquiredRecord]
    acquired: int
    """The number of offsets acquired, including those that hold no record."""
    failures: list[ClientError]
    """Of the partitions that could not be read."""
    unacknowledged: list[ClientError]
    """Of the partitions whose acknowledgements have failed."""


async def heartbeat(
    client: Client, group: str, member: str, epoch: int, topics: Sequence[str], wait_s: float = 0
) -> wire.share_group_heartbeat.ShareGroupHeartbeatResponse:
    """Send a ShareGroupHeartbeat for `member`, and return the response. Pass JOINS as `epoch` to
    join the group, which creates it if necessary, and LEAVES to leave it."""
    request = wire.share_group_heartbeat.ShareGroupHeartbeatRequest(
        group_id=group,
        member_id=member,
        member_epoch=epoch,
        subscribed_topic_names=topics if epoch == JOINS else None,
    )
    return await client.request(CoordinatorDestination(group), request, wait_s=wait_s)


class ClientShareSession:
    """Holds a member's share session with one leader. Its locks are released when the connection
    closes."""

    def __init__(
        self, client: Client, leader: Address, group: str, member: str, held_s: float = 0
    ) -> None:
        """Prepare a share session of `member` with the broker at `leader`. Closing the share
        session also closes `client`.

        `held_s` seconds are added to each request's timeout, because a broker may delay its
        response.
        """
        self._client = client
        self._leader = leader
        self._group = group
        self._member = member
        self._held_s = held_s
        self._epoch = 0
        self._partitions: Set[PartitionId] = set()
        self._portions: dict[PartitionId, int] = {}
        """The most acknowledgements to send at once, for each partition that has refused some."""
        self.is_closed = False
        self.lock_s = 30.0
        """The lock on a record that this member has acquired expires after this many seconds,
        unless it is renewed. Each response from the broker updates the value."""

    def close(self) -> None:
        """Close the session, which releases its acquired records to other members."""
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
        """Send a ShareFetch request that acquires up to `count` records from `partitions`, and
        carries the acknowledgements in `done`.

        With `whole_batches`, the broker may exceed `count` in order to hand out complete batches.
        """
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
        """Acknowledge records of one partition, and return when the broker has made that
        durable."""
        if error := (await self._acknowledge({partition: done}))[partition]:
            raise error

    async def acknowledge_due(self, due: Mapping[int, DueAcknowledgement]) -> Outcomes:
        """Send one request for `due`, and return the outcomes that it has settled.

        One lost lock fails all of its partition's acknowledgements. They stay unsettled, and later
        calls send half as many each time, until the lost one is alone. Sending each alone at once
        would take so many round trips that the other locks expire.
        """
        parts: dict[PartitionId, dict[int, DueAcknowledgement]] = {}
        for key, each in sorted(due.items(), key=lambda item: item[1].kind != RENEW):
            part = parts.setdefault(each.message.source, {})
            if len(part) < self._portions.get(each.message.source, len(due)):
                part[key] = each
        errors = await self._acknowledge(
            {
                partition: [(each.message.record.offset, each.kind) for each in part.values()]
                for partition, part in parts.items()
            }
        )
        outcomes: Outcomes = {}
        for partition, part in parts.items():
            error = errors[partition]
            outcomes |= dict.fromkeys(self._settled(partition, part, error), error)
        if len(outcomes) == len(due):
            self._portions.clear()
        return outcomes

    def _settled(
        self,
        partition: PartitionId,
        sent: Mapping[int, DueAcknowledgement],
        error: ClientError | None,
    ) -> list[int]:
        """Return the keys in `sent` whose outcome is `error`, and choose the next portion."""
        if error is None:
            if partition in self._portions:
                self._portions[partition] = 2 * len(sent)
            return list(sent)
        if error.code in _NONE_APPLIED and len(sent) > 1:
            self._portions[partition] = len(sent) // 2
            return []
        # A broker stores no renewals, so they can succeed alone where it failed to store the rest.
        stored = [key for key, each in sent.items() if each.kind != RENEW]
        if 0 < len(stored) < len(sent):
            self._portions[partition] = len(sent) - len(stored)
            return stored
        return list(sent)

    async def _acknowledge(
        self, done: Mapping[PartitionId, Acknowledgements]
    ) -> dict[PartitionId, ClientError | None]:
        schema = wire.share_acknowledge
        self._require_open(for_locks=True)

        def part(of: PartitionId) -> wire.share_acknowledge.AcknowledgePartition:
            batches = [
                schema.AcknowledgementBatch(first_offset=n, last_offset=n, acknowledge_types=[kind])
                for n, kind in sorted(done[of])
            ]
            return schema.AcknowledgePartition(
                partition_index=of.partition, acknowledgement_batches=batches
            )

        request = schema.ShareAcknowledgeRequest(
            group_id=self._group,
            member_id=self._member,
            share_session_epoch=self._epoch,
            is_renew_ack=any(kind == RENEW for own in done.values() for _, kind in own),
            topics=[
                schema.AcknowledgeTopic(topic_id=topic, partitions=[part(each) for each in own])
                for topic, own in _by_topic(done)
            ],
        )
        lacking = ClientError.of(ErrorCode.UNKNOWN_SERVER_ERROR, "the response lacks the partition")
        errors: dict[PartitionId, ClientError | None] = dict.fromkeys(done, lacking)
        for topic in (await self._send(request)).responses:
            for each in topic.partitions:
                code = each.error_code
                error = ClientError.of(code, each.error_message) if code else None
                errors[PartitionId(topic.topic_id, each.partition_index)] = error
        return errors

    def _require_open(self, *, for_locks: bool) -> None:
        if self.is_closed or (for_locks and not self._epoch):
            raise ClientError.of(ErrorCode.SHARE_SESSION_NOT_FOUND, "the session has ended")

    async def _send[
        R: (wire.share_fetch.ShareFetchResponse, wire.share_acknowledge.ShareAcknowledgeResponse)
    ](self, request: wire.Request[R]) -> R:
        """Send a request within this share session, and advance the share session's epoch.

        Any failure closes the share session, because the broker and the member may no longer agree
        on its state.
        """
        self._epoch = self._epoch % _SESSION_EPOCH_MAX + 1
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
    """Yield a partition's acquired records with their delivery counts. Bad batches raise
    KafkaError."""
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
    """Consumes one topic as a member of a share group.

    Methods raise ClientError only for permanent errors, such as a missing permission.
    """

    def __init__(
        self,
        cluster: Client,
        group: str,
        member: str,
        topic: str,
        on_failure: Callable[[ClientError], None],
    ) -> None:
        """Prepare to consume `topic` in the share group `group`, with the unique member id
        `member`. The consumer opens connections of its own to the cluster that the client `cluster`
        uses.

        `on_failure` is called with each temporary error that keeps records from arriving.
        """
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
        """Keep this consumer in its share group: send a heartbeat if one is due, and look up the
        partitions' leaders again if that is due. Call this often."""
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
        """Look up the leaders of the assigned partitions.

        The Metadata request goes to the group's coordinator. That broker leads a partition itself,
        so it cannot be isolated from the cluster as an arbitrary broker might be.
        """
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
        """Acquire up to `count` records, and wait up to `wait_s` if there are none."""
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
        """Acknowledge one record, and return None once that is durable.

        An error is returned if the lock is lost. The record is then delivered again.
        """
        return (await self.acknowledge_due([DueAcknowledgement(message, kind)]))[0]

    async def acknowledge_due(self, due: Sequence[DueAcknowledgement]) -> Outcomes:
        """Send one request to each broker of `due`, concurrently, and return the outcomes.

        An acknowledgement without an outcome has to be passed again. That happens after another one
        of its partition has failed. Meanwhile the caller can renew its other locks.
        """
        by_session: dict[ClientShareSession, dict[int, DueAcknowledgement]] = {}
        for position, each in enumerate(due):
            by_session.setdefault(each.message.session, {})[position] = each
        results = await self._client.gather(
            {session: session.acknowledge_due(own) for session, own in by_session.items()}
        )
        outcomes: Outcomes = {}
        for session, result in results.items():
            if isinstance(result, ClientError):
                outcomes |= dict.fromkeys(by_session[session], result)
            else:
                outcomes |= result
        return outcomes

    async def close(self) -> None:
        """Leave the group, which hands this member's partitions and acquired records to other
        members."""
        for session in self._sessions.values():
            session.close()
        if self._epoch != JOINS and self._heartbeat_due_s:  # the coordinator has responded
            with suppress(ClientError):  # the membership times out
                await heartbeat(self._client, self._group, self._member, LEAVES, [], HELD_S)
        self._client.close()
