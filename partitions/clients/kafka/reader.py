"""Reads ranges of offsets, without a consumer group.

Each partition has one position, which only moves past batches that the caller has been given. So an
error always concerns the next record, and records that are gone are a result like any other.

`requests` returns what may be sent now, and `take` handles each outcome. A caller that runs the
requests side by side is held up by no slow broker, and by no long poll of an idle one.
"""

import math
from collections import deque
from collections.abc import Coroutine, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError, FailureStage
from partitions.clients.kafka.fetch_sessions import (
    SESSION_ERRORS,
    ClientFetchSession,
    FetchPosition,
    SessionRequest,
)
from partitions.clients.kafka.offsets import EARLIEST, LATEST, list_offsets
from partitions.clients.kafka.quota_pauses import QuotaPauses
from partitions.clients.kafka.ranges import ENDLESS
from partitions.clients.kafka.records import FetchedBatch, batches_in, parts_of, send_fetch
from partitions.clients.kafka.routing import (
    LeaderDestination,
    TopicPartition,
    by_topic,
    why_no_leader,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.addresses import Address

FIRST_BYTES: Final = 256 * 1024
RESPONSE_S: Final = 2.0
"""A broker is first asked for `FIRST_BYTES`, and then for as much as arrives in this time."""
PARTITIONS_MAX: Final = 1000
"""A request covers at most this many of the partitions that are known to have records."""
FOLLOWED_PARTITIONS_MAX: Final = 10_000
"""The same for a read without an end. A broker of quorate refuses more."""
REPLICA_S: Final = 300.0
"""After this long, the leader chooses again which replica a client with a rack reads from."""
WITHOUT_RACK_S: Final = 30.0
"""After a follower could not be reached, the leaders are read for this long. They would otherwise
name that follower again, for as long as they think that it is in sync."""
REFRESH_S: Final = 30.0
"""The leaders are looked up this often, because one that is cut off may never report an error."""
DOUBT_S: Final = 1.0
"""They are looked up this soon after a broker has had no records where there must be some."""
_NONE: Final = -1
_PASSING: Final = frozenset(
    [
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.UNKNOWN_SERVER_ERROR,
        ErrorCode.REBOOTSTRAP_REQUIRED,
    ]
)
"""These errors are retried until the timeout. For example, a broker that has just started does not
know the topic, and neither does one that has lost its replica."""


class FetchOptions(NamedTuple):
    """How a `RangeReader` fetches."""

    committed: bool = True
    wait_ms: int = 0
    min_bytes: int = 1
    max_bytes: int = 4 * 1024 * 1024
    partition_bytes: int = 1024 * 1024
    rack: str = ""


class FetchedOffsets(NamedTuple):
    """The batches that cover some offsets. The first and the last one may reach beyond those."""

    partition: TopicPartition
    offsets: range
    batches: list[FetchedBatch]


class LostOffsets(NamedTuple):
    """The log does not have the offset `position`. The reader goes on at `resumed`.

    That is a higher offset if records were deleted, and a lower one if the log ends before
    `position`, or was truncated and has other records there now.
    """

    partition: TopicPartition
    position: int
    resumed: int
    has_begun: bool
    """Whether batches of this partition were read before."""

    @property
    def is_deleted(self) -> bool:
        """Return whether the log starts after the position."""
        return self.resumed > self.position


class UnreadablePartition(Exception):
    """A partition has failed in a way that no retry cures."""

    def __init__(self, partition: TopicPartition, error: ClientError) -> None:
        super().__init__(f"{partition.topic} partition {partition.partition}: {error}")
        self.partition = partition
        self.error = error


@dataclass
class FetchOutcome:
    """What a Fetch has brought."""

    broker: Address
    session: ClientFetchSession
    request: SessionRequest
    response: wire.fetch.FetchResponse | ClientError
    seconds: float
    ended_s: float


@dataclass
class LookupOutcome:
    """What a lookup of leaders and offsets has brought."""

    is_refresh: bool = False
    """Whether it was only made because the last one is old."""
    errors: dict[TopicPartition, ClientError] = field(default_factory=dict)
    logs: dict[TopicPartition, range] = field(default_factory=dict)
    """The offsets of the logs that lack the position."""
    starts: dict[TopicPartition, int] = field(default_factory=dict)


type RequestOutcome = FetchOutcome | LookupOutcome
type _Offsets = dict[TopicPartition, int]


@dataclass
class _Cursor:
    offsets: range
    has_begun: bool = False
    broker: Address | None = None
    session: ClientFetchSession | None = None
    """Without one, the partition waits for a lookup."""
    is_outside: bool = False
    """Whether a replica has said that it lacks the position."""
    batch_epoch: int = _NONE
    """The leader epoch of the batch before the position."""
    leader_epoch: int = _NONE
    """The epoch of the leader that is known to have that batch."""
    replica: int = _NONE
    replica_until_s: float = 0.0
    failing_since_s: float | None = None


@dataclass
class _Source:
    """A broker that is fetched from."""

    sessions: deque[ClientFetchSession] = field(default_factory=deque)
    """There are several, which take turns, if one request cannot cover all partitions."""
    due_s: float = -math.inf
    """When it may be asked again. Never, during a request."""
    max_bytes: int = 0
    empty_responses: int = 0
    """Counted since the last one with records."""


class RangeReader:
    """Reads each partition from the start of its range up to the stop.

    A start may be EARLIEST or LATEST, which is looked up as soon as the partition has a leader.
    Between lookups, the work follows the partitions that have news, and not their total.
    """

    def __init__(
        self,
        client: Client,
        ranges: Mapping[TopicPartition, range],
        options: FetchOptions,
        pauses: QuotaPauses | None = None,
    ) -> None:
        """Readers that use one client in turn share their `pauses`."""
        self._client, self._options = client, options
        self._pauses = pauses or QuotaPauses()
        self._cursors = {each: _Cursor(offsets) for each, offsets in ranges.items() if offsets}
        self._follows = any(offsets.stop == ENDLESS for offsets in ranges.values())
        self._sources: dict[Address, _Source] = {}
        self._topic_ids: dict[str, bytes] = {}
        self._topic_names: dict[bytes, str] = {}
        self._by_name = False
        """Whether any topic lacks an id. A session cannot mix names and ids."""
        self._unplaced: dict[TopicPartition, None] = {}
        """The partitions that are in no session, and that no running lookup concerns."""
        self._lookup_due_s = self._rack_due_s = -math.inf
        self._refresh_due_s = client.network.now_s() + REFRESH_S
        self._looked_up: list[TopicPartition] = []
        self.errors: dict[TopicPartition, ClientError] = {}
        """The last error of each partition that is being retried."""
        self.has_outcome = False
        """Whether any fetch has ended, or any lookup has failed."""
        self._place_all(self._cursors)

    @property
    def unread(self) -> list[TopicPartition]:
        """Return the partitions that have not reached their stops."""
        return list(self._cursors)

    @property
    def is_done(self) -> bool:
        """Return whether all partitions have reached their stops."""
        return not self._cursors

    def requests(self) -> list[Coroutine[Any, Any, RequestOutcome]]:
        """Return the requests that are due. Each has to be run, and its outcome given to `take`."""
        now_s = self._client.network.now_s()
        due: list[Coroutine[Any, Any, RequestOutcome]] = []
        if self._unplaced and self._lookup_due_s <= now_s:
            self._lookup_due_s = math.inf
            self._looked_up, self._unplaced = list(self._unplaced), {}
            cursors = {each: self._cursors[each] for each in self._looked_up}
            starts = {each: cursor.offsets.start for each, cursor in cursors.items()}
            due.append(self._look_up(starts, [x for x in cursors if cursors[x].is_outside]))
        if self._cursors and self._refresh_due_s <= now_s:
            self._refresh_due_s = math.inf
            due.append(self._refresh({each.topic for each in self._cursors}))
        for broker, source in self._sources.items():
            if source.sessions and max(source.due_s, self._pauses.until_s(broker)) <= now_s:
                due.append(self._next_fetch(broker, source, now_s))
        return due

    def take(self, outcome: RequestOutcome) -> list[FetchedOffsets | LostOffsets]:
        """Move the positions, and return what they have passed. Raises UnreadablePartition."""
        if isinstance(outcome, FetchOutcome):
            return self._take_fetch(outcome)
        return self._take_lookup(outcome)

    # --- which broker has which partition

    def _place_all(self, partitions: Iterable[TopicPartition]) -> None:
        now_s = self._client.network.now_s()
        for partition in partitions:
            if (cursor := self._cursors.get(partition)) is not None:
                self._place(partition, cursor, now_s)

    def _place(self, partition: TopicPartition, cursor: _Cursor, now_s: float) -> None:
        """Give a partition's position to a session of its broker, or else to the next lookup. A new
        leader is asked whether it has the last batch that was read (KIP-320, KIP-595)."""
        broker = self._broker(partition, cursor, now_s)
        if broker != cursor.broker:
            self._leave(partition, cursor)
        if broker is None:
            self._unplaced[partition] = None
            return
        if cursor.session is None:
            cursor.broker, cursor.session = broker, self._session_with_space(broker)
        epoch = self._client.routes.leader_epoch(partition)
        last_epoch = _NONE if epoch == cursor.leader_epoch else cursor.batch_epoch
        cursor.session.put(partition, FetchPosition(cursor.offsets.start, epoch, last_epoch))

    def _broker(self, partition: TopicPartition, cursor: _Cursor, now_s: float) -> Address | None:
        routes = self._client.routes
        leader = routes.known.get(LeaderDestination(*partition))
        topic_id = routes.topic_ids.get(partition.topic)
        if leader is None or topic_id is None or cursor.offsets.start < 0 or cursor.is_outside:
            return None
        if self._topic_ids.get(partition.topic) != topic_id:
            self._learn_id(partition, topic_id)
        if now_s >= cursor.replica_until_s or cursor.replica not in routes.brokers:
            cursor.replica = _NONE
        return routes.brokers.get(cursor.replica, leader.address)

    def _learn_id(self, partition: TopicPartition, topic_id: bytes) -> None:
        first = self._topic_ids.setdefault(partition.topic, topic_id)
        if not (any(first) and any(topic_id)):
            self._by_name = True
        elif first != topic_id:
            reason = "the topic was deleted and created again while it was read"
            raise UnreadablePartition(partition, ClientError.of(ErrorCode.UNKNOWN_TOPIC_ID, reason))
        self._topic_names[first] = partition.topic

    def _session_with_space(self, broker: Address) -> ClientFetchSession:
        if broker not in self._sources:
            self._sources[broker] = _Source()
        sessions = self._sources[broker].sessions
        most = FOLLOWED_PARTITIONS_MAX if self._follows else PARTITIONS_MAX
        for session in reversed(sessions):
            if len(session.positions) < most:
                return session
        sessions.append(ClientFetchSession(may_open=self._follows))
        return sessions[-1]

    def _leave(self, partition: TopicPartition, cursor: _Cursor) -> None:
        if cursor.broker is not None and cursor.session is not None:
            cursor.session.remove(partition)
            if not cursor.session.positions:
                self._sources[cursor.broker].sessions.remove(cursor.session)
        cursor.broker = cursor.session = None

    # --- requests

    def _once(self, extra_s: float = 0.0) -> Client:
        """Return a client without retries. If a leader hangs, time is left to ask the next."""
        client = self._client.retrying_briefly(0)
        client.timeout_s = client.timeout_s / 2 + extra_s
        return client

    def _for_lookups(self) -> Client:
        """A broker reads no request from a connection until the pause of its quota has ended."""
        return self._once(self._pauses.left_s(self._client.network.now_s()))

    async def _refresh(self, topics: set[str]) -> LookupOutcome:
        client = self._for_lookups()
        client.routes.rotate()  # The last broker that was asked may be cut off.
        with suppress(ClientError):  # The known leaders are as good as before.
            await client.metadata(topics)
        return LookupOutcome(is_refresh=True)

    async def _look_up(
        self, starts: dict[TopicPartition, int], outside: list[TopicPartition]
    ) -> LookupOutcome:
        """Find the leaders that are unknown, the starts that are EARLIEST or LATEST, and the
        offsets of the logs that seem to lack their positions."""
        client, outcome = self._for_lookups(), LookupOutcome()
        leaders = {each: LeaderDestination(*each) for each in starts}
        if any(to not in client.routes.known for to in leaders.values()):
            client.routes.rotate()  # The last broker that was asked may be cut off.
            try:
                metadata = await client.metadata({each.topic for each in starts})
            except ClientError as error:
                return LookupOutcome(errors=dict.fromkeys(starts, error))
            for partition, to in leaders.items():
                if to not in client.routes.known:
                    outcome.errors[partition] = why_no_leader(metadata, to)

        async def listed(times: dict[TopicPartition, int], committed: bool = False) -> _Offsets:
            asked = {each: time for each, time in times.items() if each not in outcome.errors}
            found = await list_offsets(client, asked, committed=committed)
            outcome.errors |= {x: e for x, e in found.items() if isinstance(e, ClientError)}
            return {x: one.offset for x, one in found.items() if not isinstance(one, ClientError)}

        symbolic = {each: start for each, start in starts.items() if start < 0}
        outcome.starts = await listed(symbolic, self._options.committed)
        ends = await listed(dict.fromkeys(outside, LATEST))
        for partition, first in (await listed(dict.fromkeys(outside, EARLIEST))).items():
            if first <= starts[partition] <= ends[partition]:  # A follower was only behind.
                outcome.errors[partition] = ClientError.of(ErrorCode.OFFSET_NOT_AVAILABLE)
            else:
                outcome.logs[partition] = range(first, ends[partition])
        return outcome

    def _next_fetch(
        self, broker: Address, source: _Source, now_s: float
    ) -> Coroutine[Any, Any, FetchOutcome]:
        """Begin the next session's turn. It is a long poll only if all others have been quiet."""
        options, session, count = self._options, source.sessions[0], len(source.sessions)
        source.sessions.rotate(-1)
        source.due_s = math.inf
        asked = session.next_request()
        request = wire.fetch.FetchRequest(
            max_wait=options.wait_ms // count if source.empty_responses >= count - 1 else 0,
            min_bytes=options.min_bytes,
            max_bytes=min(options.max_bytes, max(FIRST_BYTES, source.max_bytes)),
            isolation_level=int(options.committed),
            session_id=asked.id,
            session_epoch=asked.epoch,
            forgotten_topics_data=[
                wire.fetch.ForgottenTopic(topic=x, topic_id=self._topic_ids[x], partitions=numbers)
                for x, numbers in by_topic(asked.forgotten).items()
            ],
            rack_id=options.rack if now_s >= self._rack_due_s else "",
        )
        return self._fetch(broker, session, asked, request)

    async def _fetch(
        self,
        broker: Address,
        session: ClientFetchSession,
        asked: SessionRequest,
        request: wire.fetch.FetchRequest,
    ) -> FetchOutcome:
        client = self._once()
        parts = {
            each: wire.fetch.FetchPartition(
                partition=each.partition,
                current_leader_epoch=position.leader_epoch,
                fetch_offset=position.offset,
                last_fetched_epoch=position.last_fetched_epoch,
                partition_max_bytes=self._options.partition_bytes,
            )
            for each, position in asked.positions.items()
        }
        began_s = client.network.now_s()
        response: wire.fetch.FetchResponse | ClientError
        try:
            response = await send_fetch(
                client, broker, request, parts, self._topic_ids, by_name=self._by_name
            )
        except ClientError as error:
            response = error
        ended_s = client.network.now_s()
        return FetchOutcome(broker, session, asked, response, ended_s - began_s, ended_s)

    # --- outcomes

    def _take_lookup(self, outcome: LookupOutcome) -> list[FetchedOffsets | LostOffsets]:
        now_s = self._client.network.now_s()
        if outcome.is_refresh:
            self._refresh_due_s = now_s + REFRESH_S
            self._place_all(
                [x for x, cursor in self._cursors.items() if cursor.session is not None]
            )
            return []
        self.has_outcome |= bool(outcome.errors)
        self._lookup_due_s = now_s + (self._client.retry.backoff_s if outcome.errors else 0)
        for partition, start in outcome.starts.items():
            self._move(partition, self._cursors[partition], start)
        for partition, error in outcome.errors.items():
            self._fail(partition, self._cursors[partition], error)
        lost: list[FetchedOffsets | LostOffsets] = []
        for partition, log in outcome.logs.items():
            cursor = self._cursors[partition]
            resumed = log.start if cursor.offsets.start < log.start else log.stop
            lost.append(self._resume(partition, cursor, resumed))
        self._place_all(self._looked_up)
        return lost

    def _take_fetch(self, outcome: FetchOutcome) -> list[FetchedOffsets | LostOffsets]:
        source, session, response = self._sources[outcome.broker], outcome.session, outcome.response
        now_s = self._client.network.now_s()
        self.has_outcome = True
        parts = self._parts(outcome)
        found: list[FetchedOffsets | LostOffsets] = []
        received = 0
        for partition, part in parts.items():
            if not session.is_as_asked(partition):
                continue
            cursor = self._cursors[partition]
            if not isinstance(part, ClientError):
                received += len(part.records or b"")
                if passed := self._advance(partition, cursor, session.positions[partition], part):
                    found.append(passed)
            elif part.code is ErrorCode.OFFSET_OUT_OF_RANGE:
                cursor.is_outside = True
            else:
                self._fail(partition, cursor, part)
            if cursor.offsets:
                self._place(partition, cursor, now_s)
        source.max_bytes = int(received * RESPONSE_S / max(outcome.seconds, 1e-3))
        source.empty_responses = 0 if found else source.empty_responses + 1
        source.due_s = now_s
        if source.empty_responses >= max(1, len(source.sessions)):
            source.due_s += self._client.retry.backoff_s - outcome.seconds
        if not isinstance(response, ClientError) and response.throttle_time > 0:
            self._pauses.add(outcome.broker, outcome.ended_s, response.throttle_time)
        elif not (found or self._follows) and self._refresh_due_s < math.inf:
            self._refresh_due_s = min(self._refresh_due_s, now_s + DOUBT_S)
        return found

    def _parts(
        self, outcome: FetchOutcome
    ) -> Mapping[TopicPartition, wire.fetch.PartitionData | ClientError]:
        """Tell the session the outcome, and return the results of the partitions that have one."""
        session, request, response = outcome.session, outcome.request, outcome.response
        if isinstance(response, ClientError):
            session.reset()
            is_renewed = request.is_incremental and response.code in SESSION_ERRORS
            return {} if is_renewed else dict.fromkeys(session.positions, response)
        session.answered(request, response)
        parts = parts_of(response, self._topic_names)
        if self.errors and request.is_incremental and not response.throttle_time:
            for partition in request.positions.keys() - parts.keys():  # It has no news.
                if session.is_as_asked(partition):
                    self._recover(partition, self._cursors[partition])
        return parts

    def _recover(self, partition: TopicPartition, cursor: _Cursor) -> None:
        self.errors.pop(partition, None)
        cursor.failing_since_s = None

    def _fail(self, partition: TopicPartition, cursor: _Cursor, error: ClientError) -> None:
        now_s = self._client.network.now_s()
        if cursor.failing_since_s is None or error.code not in _PASSING:
            cursor.failing_since_s = now_s
        may_pass = now_s - cursor.failing_since_s < self._client.timeout_s
        if not (error.code in self._client.retry.codes or (error.code in _PASSING and may_pass)):
            raise UnreadablePartition(partition, error)
        if cursor.replica != _NONE and error.failure is not FailureStage.ERROR_CODE:
            self._rack_due_s = now_s + WITHOUT_RACK_S
        self.errors[partition] = error
        cursor.replica, cursor.is_outside = _NONE, False
        self._client.forget(LeaderDestination(*partition))

    def _redirect(self, partition: TopicPartition, cursor: _Cursor, replica: int) -> None:
        if replica in self._client.routes.brokers:
            cursor.replica = replica
            cursor.replica_until_s = self._client.network.now_s() + REPLICA_S
        else:  # The lookup after this error finds a broker that has started since the last one.
            last = self.errors.get(partition)
            if last is not None and last.code is ErrorCode.REPLICA_NOT_AVAILABLE:  # It has not.
                self._rack_due_s = self._client.network.now_s() + WITHOUT_RACK_S
            reason = f"the leader names the replica on broker {replica}, which is not known"
            self._fail(partition, cursor, ClientError.of(ErrorCode.REPLICA_NOT_AVAILABLE, reason))

    def _advance(
        self,
        partition: TopicPartition,
        cursor: _Cursor,
        asked: FetchPosition,
        part: wire.fetch.PartitionData,
    ) -> FetchedOffsets | LostOffsets | None:
        position, stop = cursor.offsets.start, cursor.offsets.stop
        if part.preferred_read_replica != _NONE:
            self._redirect(partition, cursor, part.preferred_read_replica)
            return None
        self._recover(partition, cursor)
        if part.diverging_epoch is not None and 0 <= part.diverging_epoch.end_offset < position:
            return self._resume(partition, cursor, part.diverging_epoch.end_offset)
        cursor.leader_epoch = asked.leader_epoch
        try:
            batches = batches_in(part)
        except KafkaError as error:
            raise UnreadablePartition(
                partition, ClientError.of(error.code, error.message)
            ) from None
        if not batches or batches[-1][0].next_offset <= position:
            return None
        last = batches[-1][0]
        end = min(stop, last.next_offset)
        # A broker may make up markers and empty batches, to lead consumers over a gap.
        cursor.batch_epoch = last.leader_epoch if last.records_count and not last.control else _NONE
        while batches and batches[-1][0].base_offset >= stop:
            batches.pop()
        cursor.has_begun = True
        self._move(partition, cursor, end)
        return FetchedOffsets(partition, range(position, end), batches)

    def _resume(self, partition: TopicPartition, cursor: _Cursor, offset: int) -> LostOffsets:
        lost = LostOffsets(partition, cursor.offsets.start, offset, cursor.has_begun)
        cursor.batch_epoch, cursor.is_outside = _NONE, False
        self._recover(partition, cursor)
        self._move(partition, cursor, offset)
        return lost

    def _move(self, partition: TopicPartition, cursor: _Cursor, position: int) -> None:
        cursor.offsets = range(position, cursor.offsets.stop)
        if not cursor.offsets:
            self._leave(partition, cursor)
            del self._cursors[partition]
