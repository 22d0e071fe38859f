"""Reads ranges of offsets, without a consumer group.

Each partition has one position, which only moves past batches that the caller has been given. So an
error always concerns the next record, and records that are gone are a result like any other.

`requests` returns what may be sent now, and `take` handles each outcome. A caller that runs the
requests side by side is held up by no slow broker, and by no long poll of an idle one.
"""

from collections.abc import Coroutine, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError, results
from partitions.clients.kafka.offsets import EARLIEST, LATEST, list_offsets
from partitions.clients.kafka.records import FetchedBatch, batches_in, fetch_from
from partitions.clients.kafka.routing import LeaderDestination, TopicPartition, why_no_leader
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.addresses import Address

FIRST_BYTES: Final = 256 * 1024
RESPONSE_S: Final = 2.0
"""A broker is first asked for `FIRST_BYTES`, and then for as much as arrives in this time."""
PARTITIONS_MAX: Final = 1000
"""A request names at most this many of the partitions that are known to have records."""
REPLICA_S: Final = 300.0
"""After this long, the leader chooses again which replica a client with a rack reads from."""
_NONE: Final = -1
_MISSING: Final = frozenset([ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID])
"""A broker that has just started also says so, and one that has lost its replica."""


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
class RequestOutcome:
    """What one of a reader's requests has brought."""

    broker: Address | None
    """The broker that was fetched from, or None for a lookup."""
    errors: dict[TopicPartition, ClientError] = field(default_factory=dict)
    parts: dict[TopicPartition, wire.fetch.PartitionData] = field(default_factory=dict)
    logs: dict[TopicPartition, range] = field(default_factory=dict)
    """The offsets of the logs that lack the position."""
    starts: dict[TopicPartition, int] = field(default_factory=dict)
    seconds: float = 0.0


@dataclass
class _Cursor:
    offsets: range
    has_begun: bool = False
    is_asked: bool = False
    batch_epoch: int = _NONE
    """The leader epoch of the batch before the position."""
    leader_epoch: int = _NONE
    """The epoch of the leader that is known to have that batch."""
    asked_epoch: int = _NONE
    replica: int = _NONE
    replica_until_s: float = 0.0
    failing_since_s: float | None = None


class RangeReader:
    """Reads each partition from the start of its range up to the stop.

    A start may be EARLIEST or LATEST, which is looked up as soon as the partition has a leader.
    """

    def __init__(
        self, client: Client, ranges: Mapping[TopicPartition, range], options: FetchOptions
    ) -> None:
        self._client, self._options = client, options
        self._once = client.retrying_briefly(0)
        self._once.timeout_s /= 2  # If a leader hangs, time is left to ask its successor.
        self._cursors = {each: _Cursor(offsets) for each, offsets in ranges.items() if offsets}
        """Partitions that were served last are last, so that a busy one starves no other."""
        self._topic_ids: dict[str, bytes] = {}
        self._due_s: dict[Address | None, float] = {}
        """When each broker may be asked again, with None for lookups. Never, during a request."""
        self._bytes: dict[Address, int] = {}
        self.errors: dict[TopicPartition, ClientError] = {}
        """The last error of each partition that is being retried."""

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
        waiting: dict[Address | None, list[TopicPartition]] = {}
        for partition, cursor in self._cursors.items():
            if not cursor.is_asked:
                waiting.setdefault(self._broker(partition, cursor, now_s), []).append(partition)
        due = []
        for broker, partitions in waiting.items():
            if self._due_s.get(broker, now_s) > now_s:
                continue
            self._due_s[broker] = float("inf")
            if broker is None:
                starts = {each: self._cursors[each].offsets.start for each in partitions}
                due.append(self._look_up(starts))
                continue
            if not self._options.wait_ms:
                del partitions[PARTITIONS_MAX:]
            due.append(self._fetch(broker, {each: self._ask(each) for each in partitions}))
        return due

    def take(self, outcome: RequestOutcome) -> list[FetchedOffsets | LostOffsets]:
        """Move the positions, and return what they have passed. Raises UnreadablePartition."""
        found: list[FetchedOffsets | LostOffsets] = []
        for partition, start in outcome.starts.items():
            self._move(partition, self._cursors[partition], start)
        for partition in [*outcome.errors, *outcome.logs, *outcome.parts]:
            if (cursor := self._cursors.get(partition)) is None:
                continue
            if outcome.broker is not None:
                cursor.is_asked = False
            if partition in outcome.errors:
                self._fail(partition, cursor, outcome.errors[partition])
                continue
            self.errors.pop(partition, None)
            cursor.failing_since_s = None
            if partition in outcome.logs:
                log = outcome.logs[partition]
                resumed = log.start if cursor.offsets.start < log.start else log.stop
                found.append(self._resume(partition, cursor, resumed))
            elif passed := self._advance(partition, cursor, outcome.parts[partition]):
                found.append(passed)
        pause_s = 0.0
        if not found and (outcome.errors or outcome.broker is not None):
            pause_s = self._client.retry.backoff_s - outcome.seconds
        self._due_s[outcome.broker] = self._client.network.now_s() + pause_s
        if outcome.broker is not None:
            received = sum(len(part.records or b"") for part in outcome.parts.values())
            self._bytes[outcome.broker] = int(received * RESPONSE_S / max(outcome.seconds, 1e-3))
        return found

    # --- requests

    def _broker(self, partition: TopicPartition, cursor: _Cursor, now_s: float) -> Address | None:
        routes = self._client.routes
        leader = routes.known.get(LeaderDestination(*partition))
        topic_id = routes.topic_ids.get(partition.topic)
        if leader is None or topic_id is None or cursor.offsets.start < 0:
            return None
        if self._topic_ids.setdefault(partition.topic, topic_id) != topic_id:
            reason = "the topic was deleted and created again while it was read"
            raise UnreadablePartition(partition, ClientError.of(ErrorCode.UNKNOWN_TOPIC_ID, reason))
        if now_s >= cursor.replica_until_s or cursor.replica not in routes.brokers:
            cursor.replica = _NONE
        return routes.brokers.get(cursor.replica, leader.address)

    def _ask(self, partition: TopicPartition) -> wire.fetch.FetchPartition:
        """Build a partition's part of a request. A new leader is asked whether it has the last
        batch that was read (KIP-320, KIP-595)."""
        cursor = self._cursors[partition]
        cursor.is_asked = True
        cursor.asked_epoch = self._client.routes.leader_epoch(partition)
        is_new = cursor.asked_epoch != cursor.leader_epoch
        return wire.fetch.FetchPartition(
            partition=partition.partition,
            current_leader_epoch=cursor.asked_epoch,
            fetch_offset=cursor.offsets.start,
            last_fetched_epoch=cursor.batch_epoch if is_new else _NONE,
            partition_max_bytes=self._options.partition_bytes,
        )

    async def _look_up(self, starts: dict[TopicPartition, int]) -> RequestOutcome:
        """Find the leaders that are unknown, and the starts that are EARLIEST or LATEST."""
        client, outcome = self._once, RequestOutcome(None)
        leaders = {each: LeaderDestination(*each) for each in starts}
        if any(to not in client.routes.known for to in leaders.values()):
            client.routes.rotate()  # The last broker that was asked may be cut off.
            try:
                metadata = await client.metadata({each.topic for each in starts})
            except ClientError as error:
                return RequestOutcome(None, dict.fromkeys(starts, error))
            for partition, to in leaders.items():
                if to not in client.routes.known:
                    outcome.errors[partition] = why_no_leader(metadata, to)
        times = {x: start for x, start in starts.items() if start < 0 and x not in outcome.errors}
        listed = await list_offsets(client, times, committed=self._options.committed)
        for partition, found in listed.items():
            if isinstance(found, ClientError):
                outcome.errors[partition] = found
            else:
                outcome.starts[partition] = found.offset
        return outcome

    async def _fetch(
        self, broker: Address, asked: dict[TopicPartition, wire.fetch.FetchPartition]
    ) -> RequestOutcome:
        client, options, outcome = self._once, self._options, RequestOutcome(broker)
        request = wire.fetch.FetchRequest(
            max_wait=options.wait_ms,
            min_bytes=options.min_bytes,
            max_bytes=min(options.max_bytes, max(FIRST_BYTES, self._bytes.get(broker, 0))),
            isolation_level=int(options.committed),
            rack_id=options.rack,
        )
        began_s = client.network.now_s()
        try:
            parts = await fetch_from(client, broker, request, asked, self._topic_ids)
        except ClientError as error:
            parts = dict.fromkeys(asked, error)
        outcome.seconds = client.network.now_s() - began_s
        outside = {}
        for partition, own in asked.items():
            # A client that is over its quota gets fewer partitions.
            part = parts.get(partition) or ClientError.of(ErrorCode.THROTTLING_QUOTA_EXCEEDED)
            if not isinstance(part, ClientError):
                outcome.parts[partition] = part
            elif part.code is ErrorCode.OFFSET_OUT_OF_RANGE:
                outside[partition] = own.fetch_offset
            else:
                outcome.errors[partition] = part
        if outside:
            await self._find_logs(outside, outcome)
        return outcome

    async def _find_logs(
        self, positions: dict[TopicPartition, int], outcome: RequestOutcome
    ) -> None:
        """Ask the leaders for the offsets that they have. A follower may only be behind."""
        try:
            ends = results(await list_offsets(self._once, dict.fromkeys(positions, LATEST)))
            firsts = results(await list_offsets(self._once, dict.fromkeys(positions, EARLIEST)))
        except ClientError as error:
            outcome.errors |= dict.fromkeys(positions, error)
            return
        for partition, position in positions.items():
            first, end = firsts[partition].offset, ends[partition].offset
            if first <= position <= end:
                outcome.errors[partition] = ClientError.of(ErrorCode.OFFSET_NOT_AVAILABLE)
            else:
                outcome.logs[partition] = range(first, end)

    # --- outcomes

    def _fail(self, partition: TopicPartition, cursor: _Cursor, error: ClientError) -> None:
        now_s = self._client.network.now_s()
        if cursor.failing_since_s is None or error.code not in _MISSING:
            cursor.failing_since_s = now_s
        may_appear = now_s - cursor.failing_since_s < self._client.timeout_s
        if not (error.code in self._client.retry.codes or (error.code in _MISSING and may_appear)):
            raise UnreadablePartition(partition, error)
        self.errors[partition] = error
        cursor.replica = _NONE
        self._client.forget(LeaderDestination(*partition))

    def _advance(
        self, partition: TopicPartition, cursor: _Cursor, part: wire.fetch.PartitionData
    ) -> FetchedOffsets | LostOffsets | None:
        position, stop = cursor.offsets.start, cursor.offsets.stop
        if part.preferred_read_replica != _NONE:
            cursor.replica = part.preferred_read_replica
            cursor.replica_until_s = self._client.network.now_s() + REPLICA_S
            return None
        if part.diverging_epoch is not None and 0 <= part.diverging_epoch.end_offset < position:
            return self._resume(partition, cursor, part.diverging_epoch.end_offset)
        cursor.leader_epoch = cursor.asked_epoch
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
        cursor.batch_epoch = _NONE
        self._move(partition, cursor, offset)
        return lost

    def _move(self, partition: TopicPartition, cursor: _Cursor, position: int) -> None:
        cursor.offsets = range(position, cursor.offsets.stop)
        del self._cursors[partition]
        if cursor.offsets:
            self._cursors[partition] = cursor
