"""Resolves a Fetch once, so that a long poll can read its partitions ("targets") repeatedly.

Partitions are read in the order of the request. Clients vary that order, so that one large
partition cannot use up the response's byte limit every time (KIP-74). They cannot do so within a
fetch session, or under the broker's own limits, so there each request of a connection starts at
another partition. Records are not copied.

A broker reads only a limited number of bytes in one iteration of its event loop
(`partitions.broker.storage.readers.budget`). Further reads wait for a later iteration, their
"turn", so that other work can run.

A consumer with a rack may be redirected to the replica in that rack, since followers serve reads
(KIP-392). Followers learn the high watermark a little later than the leader. A follower whose high
watermark is below the consumer's offset responds without records, and one whose log is shorter
redirects the consumer to the leader.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import compress

from metadata.cluster.image import MetadataImage, Topic
from partitions.broker.api.data.fetch_ends import EarlierBatchSearch, EndForm, end_form, gap_ending
from partitions.broker.api.data.fetch_sessions import FetchSession
from partitions.broker.api.data.fetch_target import (
    NO_NODE,
    READ_COMMITTED,
    TOPIC_ID_VERSION,
    FetchTarget,
    readable_end,
)
from partitions.broker.api.data.fetch_wait import Result
from partitions.broker.api.data.services import DataServices
from partitions.broker.api.framework.context import RequestContext, guarded
from partitions.broker.api.framework.leader_confirmation import not_confirmed
from partitions.broker.api.framework.leadership import NO_EPOCH, asked_topic
from partitions.broker.replicas.interface import NO_OFFSET, Replica
from partitions.broker.replicas.offline import read_error
from partitions.broker.security import Operation, topic_resource
from partitions.broker.storage.readers.budget import TURN_BYTES
from partitions.broker.storage.remote.reader import RemoteWouldBlock
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records.header import end_of
from partitions.protocol.wire import fetch as schema
from raftlog.errors import ReadFailed, WouldBlock
from raftlog.seams import Timer
from raftlog.thresholds import threshold
from raftlog.types import Buffer

LEADER_HINT_VERSION = 12
STORAGE_ERROR_VERSION = 6
"""Clients before this version of Fetch do not know KAFKA_STORAGE_ERROR, and would give up. As in
Kafka, they get a retriable error instead."""
RACK_CHARACTERS_MAX = 255
"""The length of the longest valid `broker.rack`. A longer `rack_id` matches no replica."""
READ_BYTES_MAX = 4 * 1024 * 1024
"""A Fetch response has at most this many bytes of one partition, unless `min_bytes` is larger.

The first partitions of a request are also read without yielding to the event loop, as long as their
`max_bytes` add up to no more than this. Yielding between them would cost as much as the reads.
"""
FEW_RECORDS, FEW_BYTES = 16, 64 * 1024
"""A consumer that lags by at most `FEW_RECORDS` records gets up to `FEW_BYTES` at once, even if the
broker has reached its limit of bytes to read in this iteration of the event loop."""
SMALL_RESPONSE_BYTES = 64 * 1024
"""A Fetch still gets this many bytes while slow consumers hold the memory for responses. A socket's
buffer usually takes them at once, so that even a slow consumer does not hold them for long."""
PATIENCE_US = 50_000
"""Once a Fetch has collected `min_bytes`, it waits at most this long for the partitions that are
still being read. It then responds without them, and their I/O finishes in the background."""
OVERDUE_US = 500_000
"""A Fetch that has collected `min_bytes` normally does not wait for data from the object store, and
leaves it to the consumer's next Fetch. If the consumer polls too seldom to find that data still
cached, the Fetch waits up to this long for it."""
WIDE_PARTITIONS = threshold(64, tiny=(1, 2))
"""If at least this many partitions of a Fetch without a session have no new records, the broker may
delay the response a little to collect more records, because such requests cost much CPU time."""
LINGER_US, LINGER_US_MAX = 40, 100_000
"""A Fetch over many mostly idle partitions delays its response by `LINGER_US` for each partition
without new records, and by at most `LINGER_US_MAX` in all. `LINGER_US` is about ten times the CPU
time that an idle partition costs in each request."""

_NO_BYTES = b""
_NO_END = 1 << 63
_Part = schema.PartitionData
_new = object.__new__
_UNREAD = _Part()
_HINTED = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH)
_NOT_READ = (
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.UNKNOWN_TOPIC_ID,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
)
"""For a partition with one of these errors, Kafka's Fetch response has an empty
`aborted_transactions`, and with any other error it has null. This broker does the same."""


class _NoTurn(Exception):
    """The read budget is used up, so the read must wait for a later iteration of the event loop."""


class FetchPlan:
    """A Fetch whose replicas and permissions have been looked up.

    A long poll can read it repeatedly, without keeping the request's bytes in memory.
    """

    __slots__ = (
        "_context",
        "_end_form",
        "_min_bytes",
        "_rack",
        "_read_bytes_max",
        "_repeats",
        "_rotates",
        "_searches",
        "_services",
        "_session",
        "_shape",
        "address",
        "isolation",
        "max_bytes",
        "targets",
    )

    def __init__(
        self,
        services: DataServices,
        context: RequestContext,
        request: schema.FetchRequest,
        session: FetchSession | None = None,
    ) -> None:
        self._services = services
        self._context = context
        self.address = context.peer.rpartition(":")[0]
        self._rotates = request.session_epoch > 0
        self._rack = request.rack_id if len(request.rack_id) <= RACK_CHARACTERS_MAX else ""
        self.isolation = request.isolation_level
        self._end_form = end_form(context.api_version, request.isolation_level)
        self.max_bytes = max(0, min(request.max_bytes, services.settings.fetch_max_bytes))
        self._min_bytes = request.min_bytes
        self._read_bytes_max = max(READ_BYTES_MAX, request.min_bytes)
        self.targets: list[FetchTarget] = []
        self._shape: list[tuple[str, bytes, int]] = []
        """Each topic's name, id and number of partitions, in order, for grouping the response."""
        self._repeats: dict[FetchTarget, bytes] = {}
        """The endings of partitions (`fetch_ends`) that this connection has asked for before."""
        self._searches: dict[FetchTarget, EarlierBatchSearch] = {}
        """The searches that a WouldBlock has interrupted."""
        self._session = session
        if session is None:
            for wanted in request.topics:
                self._resolve(wanted.topic, wanted.topic_id, map(FetchTarget, wanted.partitions))
        else:
            for key, targets in session.topics.items():
                self._resolve(*key, targets.values())

    def _resolve(self, name: str, topic_id: bytes, targets: Iterable[FetchTarget]) -> None:
        topic, error = self._topic(self._services.image(), name, topic_id)
        before = len(self.targets)
        self.targets += targets
        for target in self.targets[before:]:
            target.topic, target.error = topic, error
            if error is None:
                self._find_replica(target)
            else:
                target.replica = None
        self._shape.append((name, topic_id, len(self.targets) - before))

    def _topic(
        self, image: MetadataImage, name: str, topic_id: bytes
    ) -> tuple[Topic | None, KafkaError | None]:
        by_id = self._context.api_version >= TOPIC_ID_VERSION
        try:
            topic = asked_topic(image, name, topic_id if by_id else None)
            name = name if topic is None else topic.name
            self._services.access.require(self._context, Operation.READ, topic_resource(name))
        except KafkaError as error:
            return None, error.with_traceback(None)
        return topic, None

    def _find_replica(self, target: FetchTarget) -> None:
        services, replica = self._services, target.replica
        target.elsewhere = None
        if replica is not None and replica.is_leader and target.topic and not self._rack:
            if target.epoch in (NO_EPOCH, replica.leader_epoch):
                return  # it still leads
        leadership = services.leadership
        find = leadership.readable_replica if self._rack else leadership.leading_replica
        try:
            replica = find(target.topic, target.index, target.epoch)
            target.replica = replica
            if self._rack and services.settings.rack_aware and replica.is_leader:
                target.elsewhere = services.leadership.replica_in_rack(
                    self._context.listener, self._rack, replica, target.offset
                )
        except KafkaError as error:
            # The traceback would keep stack frames alive, and with them the request's bytes.
            target.replica, target.error = None, error.with_traceback(None)

    def watch(self, changed: Callable[[], None]) -> list[Callable[[], None]]:
        """Call `changed` once, when a partition's high watermark or leader changes.

        Return the functions that cancel the watches.
        """
        return [each.replica.watch(changed) for each in self.targets if each.replica is not None]

    def refresh(self) -> None:
        """Look up the replicas and check the permissions again, before a long poll reads again.

        Since the poll began, a partition's leadership may have moved away, or returned with a newer
        leader epoch than the client knows. The client may also have lost the permission to read.
        """
        allowed: Topic | None = None
        for target in self.targets:
            if target.error is None and target.topic is not allowed:
                self._authorize(target)
            if target.error is None:
                allowed = target.topic
                self._find_replica(target)

    def _authorize(self, target: FetchTarget) -> None:
        assert target.topic is not None
        resource = topic_resource(target.topic.name)
        try:
            self._services.access.require(self._context, Operation.READ, resource)
        except KafkaError as error:
            target.replica, target.error = None, error.with_traceback(None)

    def doubtful(self, now_us: int) -> list[Replica]:
        """Return the leader replicas that have not heard from a majority lately.

        They may have been deposed, so their leadership must be confirmed before the response.
        """
        unheard = self._services.partitions.unheard(self._led(), now_us)
        if not unheard:
            return []
        found = [target.replica for target in self.targets if target.replica is not None]
        return [replica for replica in found if replica.group in unheard]

    def _led(self) -> Iterator[int]:
        for target in self.targets:
            if target.replica is not None and target.replica.is_leader:
                yield target.replica.group

    def refuse(self, groups: set[int]) -> None:
        """Fail the partitions of these Raft groups, whose leadership no majority has confirmed."""
        for target in self.targets:
            if target.replica is not None and target.replica.group in groups:
                target.replica, target.error = None, not_confirmed()

    @property
    def idle(self) -> bool:
        """Whether a read would find no records and no errors.

        That is the usual case for a consumer that has caught up, so the handler checks it first,
        and then starts a long poll without reading.
        """
        for target in self.targets:
            replica = target.replica
            if replica is None or target.last_epoch != NO_EPOCH or target.elsewhere is not None:
                return False
            if target.offset != replica.high_watermark:
                end = readable_end(replica, self.isolation)
                if not end <= target.offset <= replica.end_offset:
                    return False
        return True

    def linger_us(self) -> int:
        """Return how long to delay a Fetch that would find few records, to collect more; or 0.

        Without a fetch session, each request and each response names all partitions. A consumer of
        hundreds of partitions with little traffic would fetch again at once, and so keep the event
        loop busy with the partitions that have nothing new. A consumer that is behind is never
        delayed.
        """
        if self._session is not None or len(self.targets) <= WIDE_PARTITIONS:
            return 0
        quiet = 0
        for target in self.targets:
            lacking = target.lacking()
            if not 0 <= lacking <= FEW_RECORDS:
                return 0
            if not lacking:
                quiet += 1
        return min(quiet * LINGER_US, LINGER_US_MAX) if quiet >= WIDE_PARTITIONS else 0

    def read(self) -> Result[_Part] | Reading:
        """Read all partitions of the Fetch, and return their results.

        If some have to wait for I/O or for a later iteration of the event loop, return a `Reading`
        instead, which reads those partitions later. If nothing has changed for a fetch session, the
        list of results is empty.
        """
        if self._session is not None and all(
            target.is_quiet(self.isolation) for target in self.targets
        ):
            return [], 0, False
        targets = self.targets
        count = len(targets)
        answers = [_UNREAD] * count
        available, may_exceed = self._available(0)
        bytes_left = min(self.max_bytes, available)
        start = self._context.sequence if self._rotates or bytes_left < self.max_bytes else 0
        total, failed = 0, False
        postponed: list[tuple[int, WouldBlock | None]] = []
        turn_bytes = 0 if self._services.readers.budget.is_over else READ_BYTES_MAX
        for step in range(count):
            at = (start + step) % count
            target = targets[at]
            if target.replica is not None and not target.lacking():
                answers[at] = self._found(target, target.replica, _NO_BYTES)
                continue
            turn_bytes -= max(target.max_bytes, TURN_BYTES)
            # As in Kafka, the first batch of a response may exceed the limits, so that a consumer
            # always makes progress.
            first, until = not total and may_exceed, _NO_END if turn_bytes >= 0 else None
            try:
                answer = self._read_target(target, bytes_left - total, first, until)
            except (WouldBlock, _NoTurn) as error:
                error.__traceback__ = None
                postponed.append((at, error if isinstance(error, WouldBlock) else None))
                assert target.replica is not None
                answer = self._found(target, target.replica, _NO_BYTES)
            answers[at] = answer
            moved = answer.diverging_epoch is not None or target.elsewhere is not None
            if answer.error_code or moved:
                failed = True
            elif answer.records:
                total += len(answer.records)
        if not postponed:
            return answers, self.with_backlog(answers, total), failed
        reading = Reading(self._services, self._context, self, (answers, total, failed))
        reading.postpone(postponed)
        return reading

    def with_backlog(self, answers: list[_Part], total: int) -> int:
        """Return the number of bytes that count towards `min_bytes`.

        It is the `total` bytes in `answers`, plus the unused `max_bytes` of each partition that has
        more records to read.

        A read may stop early: at the end of a file, after many batches, or before a batch that does
        not fit. Waiting would not make such a read any longer, so the partition counts with its
        whole limit, as in Kafka.
        """
        if not 0 < total < self._min_bytes:
            return total
        for target, answer in zip(self.targets, answers, strict=True):
            records = answer.records or _NO_BYTES
            batches = records or self._repeats.get(target, _NO_BYTES)
            if (end_of(batches) if batches else target.offset) < self._end_in(answer):
                total += max(0, target.max_bytes - len(records))
        return total

    def _end_in(self, answer: _Part) -> int:
        """Return the offset up to which the partition could be read when `answer` was made."""
        is_committed = self.isolation == READ_COMMITTED
        return answer.last_stable_offset if is_committed else answer.high_watermark

    def read_again(self, at: int, total: int, held: int, end: int = _NO_END) -> _Part:
        """Read target `at` after a wait, up to the offset `end`. May raise WouldBlock again.

        The response has `total` bytes so far, of which `held` are already counted in
        `response_budget`.
        """
        target = self.targets[at]
        if target.error is None:
            self._authorize(target)
        if target.error is None:
            self._find_replica(target)
        available, may_exceed = self._available(held)
        bytes_left = min(self.max_bytes, available) - total
        return self._read_target(target, bytes_left, not total and may_exceed, end)

    def is_urgent(self, at: int, answer: _Part) -> bool:
        """Return whether the result of target `at` must be sent without waiting for `min_bytes`."""
        moved = answer.diverging_epoch is not None or self.targets[at].elsewhere is not None
        return bool(answer.error_code) or moved

    def end_of(self, at: int) -> int:
        """Return the offset up to which target `at` can be read now."""
        replica = self.targets[at].replica
        return _NO_END if replica is None else readable_end(replica, self.isolation)

    def _available(self, held: int) -> tuple[int, bool]:
        """Return how many bytes the response may have under the quota and `response_budget`, and
        whether its first batch may exceed that.

        `held` bytes of it are already counted in that budget.
        """
        budget = self._services.response_budget
        available = budget.available(self.address) + held
        may_exceed = available > 0
        if available < SMALL_RESPONSE_BYTES:
            if budget.can_overdraw(SMALL_RESPONSE_BYTES - held, self.address):
                available = SMALL_RESPONSE_BYTES
        allowed = self.quota_bytes()
        if allowed is None:
            return available, may_exceed
        return min(available, allowed), may_exceed and allowed > 0

    def quota_bytes(self) -> int | None:
        """Return the bytes that the quota allows in a response: 0 if exceeded, None if unset."""
        services, context = self._services, self._context
        if not services.quotas.active:
            return None
        now_us = services.reactor.now_us()
        return services.quotas.fetch_bytes(context.principal.name, context.client_id, now_us)

    def _read_target(
        self, target: FetchTarget, bytes_left: int, first: bool, until: int | None = None
    ) -> _Part:
        """Read one partition, and return its result.

        Raise `_NoTurn` if the read budget is used up. The budget does not apply if `until`, the
        offset to read up to, is given.
        """
        replica = target.replica
        if target.error is not None:
            return self.failed(target, target.error)
        try:
            assert replica is not None
            if not replica.is_leader and target.offset > replica.high_watermark:
                return self._ahead(target, replica)
            if target.last_epoch != NO_EPOCH:
                diverged = self._diverged(target, replica)
                if diverged is not None:
                    return diverged
            return self._records(target, replica, bytes_left, first, until)
        except KafkaError as error:
            return self.failed(target, error)

    def _ahead(self, target: FetchTarget, replica: Replica) -> _Part:
        """Return the result for a consumer whose offset is above this follower's high watermark."""
        if target.offset <= replica.end_offset:
            return self._found(target, replica, _NO_BYTES)
        raise KafkaError(
            ErrorCode.OFFSET_NOT_AVAILABLE,
            f"this follower's log ends at {replica.end_offset}; read from the leader",
        )

    def _records(
        self, target: FetchTarget, replica: Replica, bytes_left: int, first: bool, until: int | None
    ) -> _Part:
        limit = min(target.max_bytes, bytes_left, self._read_bytes_max)
        end = readable_end(replica, self.isolation)
        beyond = end <= target.offset <= replica.end_offset
        if beyond or target.elsewhere is not None or not (limit > 0 or first):
            return self._found(target, replica, _NO_BYTES)
        hurries = until is None and self._services.readers.budget.is_over
        if hurries:
            if end - target.offset > FEW_RECORDS:
                raise _NoTurn
            limit, first = min(limit, FEW_BYTES), False
        elif until is not None:
            end = min(end, until)
        with replica.nowait():
            records = replica.read(target.offset, max(0, limit), end, at_least_one=first)
            if hurries and not len(records):
                raise _NoTurn
            ending = gap_ending(self._end_form, records, target.offset, end)
            if ending is not None:
                return self._at_end(target, replica, ending, limit, first)
            return self._found(target, replica, records)

    def _at_end(
        self, target: FetchTarget, replica: Replica, ending: bytes, limit: int, first: bool
    ) -> _Part:
        """Return the result of a partition that has only a gap left (`fetch_ends`).

        A repeat is left to `body`. Until then it neither ends the long poll, nor takes from another
        partition the right to exceed the limits.
        """
        answer = self._found(target, replica, _NO_BYTES)
        if self._end_form is EndForm.EARLIER_RECORDS:
            max_bytes = self._read_bytes_max if first else limit - len(ending)
            earlier = self._earlier_batch(target, replica, end_of(ending), max_bytes)
            if earlier is None:
                return answer  # The consumer stays before the gap until a record follows it.
            ending = earlier + ending
        if first or len(ending) <= limit:
            connection = self._context.connection_id
            if self._services.sent_ends.is_repeat(connection, replica.group, end_of(ending)):
                self._repeats[target] = ending
            else:
                answer.records = ending
        return answer

    def _earlier_batch(
        self, target: FetchTarget, replica: Replica, end: int, max_bytes: int
    ) -> bytes | None:
        """Return a batch of records from below the target's offset. May raise WouldBlock."""
        if target not in self._searches:
            self._searches[target] = EarlierBatchSearch(target.offset, max_bytes)
        batch = self._searches[target].run(replica, end)
        del self._searches[target]
        return batch

    def _add_repeats(self, answers: list[_Part]) -> None:
        """Add the endings of `_repeats` that are still at their partitions' ends, and fit."""
        total = sum([len(answer.records or _NO_BYTES) for answer in answers])
        for target, answer in zip(self.targets, answers, strict=False):
            ending = self._repeats.get(target)
            if ending is None or answer.records or end_of(ending) != self._end_in(answer):
                continue
            if not total or len(ending) <= min(target.max_bytes, self.max_bytes - total):
                answer.records = ending
                total += len(ending)

    def _found(self, target: FetchTarget, replica: Replica, records: Buffer) -> _Part:
        answer: _Part = _new(_Part)  # The constructor is never compiled, and has 11 keywords.
        answer.partition_index = target.index
        answer.error_code = 0
        answer.high_watermark = replica.high_watermark
        answer.last_stable_offset = replica.last_stable_offset
        answer.log_start_offset = replica.log_start_offset
        answer.diverging_epoch = answer.current_leader = answer.snapshot_id = None
        answer.preferred_read_replica = NO_NODE if target.elsewhere is None else target.elsewhere
        answer.records = records
        if self.isolation != READ_COMMITTED:
            answer.aborted_transactions = None
        elif len(records):
            answer.aborted_transactions = self._aborted(target, replica, records)
        else:
            answer.aborted_transactions = ()
        return answer

    def _aborted(
        self, target: FetchTarget, replica: Replica, records: Buffer
    ) -> Sequence[schema.AbortedTransaction]:
        """Return the aborted transactions that the consumer has to skip in `records`."""
        aborted = replica.aborted_transactions(target.offset, records)
        if not aborted:
            return []
        return [
            schema.AbortedTransaction(producer_id=each.producer_id, first_offset=each.first_offset)
            for each in aborted
        ]

    def _diverged(self, target: FetchTarget, replica: Replica) -> _Part | None:
        """Return a result with `diverging_epoch` if the consumer's log has diverged (KIP-595)."""
        if replica.is_leader and target.last_epoch > replica.leader_epoch:
            text = f"last_fetched_epoch {target.last_epoch} has not begun"
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, text)
        end = replica.end_of_epoch(target.last_epoch)
        if end is None or (end.epoch == target.last_epoch and end.end_offset >= target.offset):
            return None
        answer = self._found(target, replica, _NO_BYTES)
        answer.aborted_transactions = None
        answer.diverging_epoch = schema.EpochEndOffset(epoch=end.epoch, end_offset=end.end_offset)
        return answer

    def failed(self, target: FetchTarget, error: KafkaError) -> _Part:
        """Build the partition's result for `error`, naming the leader if that helps (KIP-951)."""
        code = error.code
        if code is ErrorCode.KAFKA_STORAGE_ERROR:
            if self._context.api_version < STORAGE_ERROR_VERSION:
                code = ErrorCode.NOT_LEADER_OR_FOLLOWER
        answer = _Part(
            partition_index=target.index,
            error_code=code.value,
            high_watermark=NO_OFFSET,
            last_stable_offset=NO_OFFSET,
            log_start_offset=NO_OFFSET,
            aborted_transactions=() if error.code in _NOT_READ else None,
            records=_NO_BYTES,
        )
        if error.code in _HINTED and self._context.api_version >= LEADER_HINT_VERSION:
            leader = self._services.leadership.current_leader(target.topic, target.index)
            if leader is not None:
                answer.current_leader = schema.LeaderIdAndEpoch(
                    leader_id=leader.node, leader_epoch=leader.term
                )
        return answer

    def body(self, answers: list[_Part]) -> schema.FetchResponse:
        """Build the response in the order of the request. A session omits unchanged partitions."""
        session, topics, position = self._session, [], 0
        usage = self._context.usage
        if self._repeats:
            self._add_repeats(answers)
        if session is not None:
            news = [
                target.is_news(part) for target, part in zip(self.targets, answers, strict=False)
            ]
        for name, topic_id, count in self._shape:
            span = slice(position, position + count)
            position += count
            parts = answers[span]
            topic = self.targets[span.start].topic if count else None
            if topic is not None:
                size = 0
                for part in parts:
                    size += len(part.records or _NO_BYTES)
                if topic.name in usage.read:  # spares a call for each idle topic of a session
                    usage.read[topic.name] += size
                else:
                    usage.count(usage.read, topic.name, size)
            if session is not None:
                parts = list(compress(parts, news[span]))
            if parts or session is None:
                topics.append(
                    schema.FetchableTopicResponse(topic=name, topic_id=topic_id, partitions=parts)
                )
        return schema.FetchResponse(
            session_id=0 if session is None else session.id,
            responses=topics,
            node_endpoints=self._endpoints(answers),
        )

    def _endpoints(self, answers: list[_Part]) -> list[schema.NodeEndpoint]:
        """Return the addresses of the leaders that `answers` name (KIP-951)."""
        nodes: dict[int, None] = {}
        for answer in answers:
            if answer.current_leader is not None:
                nodes[answer.current_leader.leader_id] = None
        if not nodes:
            return []
        leadership, listener = self._services.leadership, self._context.listener
        return leadership.node_endpoints(schema.NodeEndpoint, listener, nodes)


class Reading:
    """The rest of a `FetchPlan.read` in which some partitions have to wait.

    The records read so far count against `response_budget`, the limit for unsent responses.

    Each waiting partition first gets an empty result, so the response can be sent at any time. Its
    replica is looked up again before it is read, because it may have moved or been deleted. Records
    that were already read are committed, and stay valid. An unfinished partition is in one of four
    collections:

        _left     waits for a later iteration of the event loop
        _waiting  waits for a read from the disk
        _skipped  needs the disk too, and is read only if the others do not bring enough
        _remote   waits for the object store

    A response that has `min_bytes` does not wait for the object store. The data is requested
    anyway, so that the next Fetch finds it cached. If that Fetch comes too late to find it, it
    waits up to `OVERDUE_US`.
    """

    def __init__(
        self,
        services: DataServices,
        context: RequestContext,
        plan: FetchPlan,
        result: Result[_Part],
    ) -> None:
        self._context = context
        self._services = services
        self._plan = plan
        self._answers, self._total, self._failed = result
        self._left: deque[int] = deque()
        """Indexes into the plan's targets, as in the next three collections."""
        self._waiting: dict[int, int] = {}
        """The value is the target's `max_bytes`."""
        self._skipped: list[int] = []
        """Disk reads that are not started, because enough others are pending."""
        self._remote: dict[int, RemoteWouldBlock] = {}
        self._overdue: set[int] = set()
        self._held = 0
        self._min_bytes = 1
        self._address = ""
        self._has_turn = False
        self._timer: Timer | None = None
        self._done: Callable[[Result[_Part]], None] | None = None

    def postpone(self, targets: Iterable[tuple[int, WouldBlock | None]]) -> None:
        """Queue the targets that could not be read at once, given by their indexes.

        One that comes with a `WouldBlock` waits for that I/O. One that comes with None waits for a
        later iteration of the event loop.
        """
        for at, blocked in targets:
            if blocked is None:
                self._left.append(at)
                continue
            bytes_left = self._plan.max_bytes - self._total - sum(self._waiting.values())
            is_busy = self._waiting and (bytes_left <= 0 or self._services.readers.is_crowded)
            if is_busy and not isinstance(blocked, RemoteWouldBlock):
                self._skipped.append(at)
            else:
                self._wait(at, blocked, self._plan.end_of(at))

    def start(self, min_bytes: int, address: str, done: Callable[[Result[_Part]], None]) -> None:
        """Read the remaining partitions, and call `done` with the results.

        That happens when all are read, or soon after the response has `min_bytes`.
        """
        self._min_bytes, self._address, self._done = min_bytes, address, done
        self._go_on()

    def hurry(self) -> None:
        """Respond as soon as there is any record. Call this when `max_wait` has passed."""
        self._min_bytes = 1
        self._go_on()

    def look_again(self) -> None:
        """Queue another read of the partitions that had no records, as they may have some now."""
        busy = {*self._left, *self._waiting, *self._skipped, *self._remote}
        for at, answer in enumerate(self._answers):
            if not answer.records and at not in busy:
                self._left.append(at)
        self._go_on()

    def cancel(self) -> None:
        """Stop reading and release the response's memory, without calling `done`."""
        self._done, self._answers = None, []
        if self._timer is not None:
            self._timer.cancel()
        while self._remote:
            self._remote.popitem()[1].cancel()
        held, self._held = self._held, 0
        self._services.response_budget.release(held, self._address)

    def _wait(self, at: int, blocked: WouldBlock, end: int) -> None:
        """Read target `at` again once the I/O that `blocked` stands for is done.

        The retry reads only up to the same offset `end`; otherwise it might chase a growing
        partition for ever.
        """
        if isinstance(blocked, RemoteWouldBlock):
            self._remote[at] = blocked
            if blocked.is_overdue:
                self._overdue.add(at)
        else:
            self._waiting[at] = self._plan.targets[at].max_bytes
        blocked.wait(partial(self._step, self._read_again, at, end))

    def _step(self, step: Callable[..., None], *arguments: object) -> None:
        if self._done is None:
            return
        try:
            step(*arguments)
            self._go_on()
        except Exception as error:
            self._context.on_fault(self._context.api_key, error)

    def _read_again(self, at: int, end: int, error: ReadFailed | None) -> None:
        if self._remote.pop(at, None) is None:
            del self._waiting[at]
        if error is not None:
            self._put(at, self._plan.failed(self._plan.targets[at], read_error(error)))
            return
        try:
            self._put(at, self._plan.read_again(at, self._total, self._held, end))
        except WouldBlock as blocked:
            self._wait(at, blocked, end)

    def _take_turn(self) -> None:
        self._has_turn = False
        while self._left and not self._services.readers.budget.is_over:
            at = self._left.popleft()
            try:
                self._put(at, self._plan.read_again(at, self._total, self._held))
            except WouldBlock as blocked:
                self.postpone([(at, blocked)])

    def _put(self, at: int, answer: _Part) -> None:
        self._answers[at] = answer
        self._total += len(answer.records or _NO_BYTES)
        self._failed = self._failed or self._plan.is_urgent(at, answer)

    def _go_on(self) -> None:
        services = self._services
        services.response_budget.take(self._total - self._held, self._address)
        self._held = self._total
        has_enough = self._failed or self._total >= self._min_bytes
        if not (has_enough or self._waiting):
            self._left += self._skipped
            self._skipped.clear()
        lingers = not self._overdue.isdisjoint(self._remote)
        if self._left:
            if not self._has_turn:
                self._has_turn = True
                services.readers.budget.later(partial(self._step, self._take_turn))
        elif not self._waiting and ((has_enough and not lingers) or not self._remote):
            self._end()
            return
        if has_enough and self._timer is None:
            self._timer = services.reactor.call_at(
                services.reactor.now_us() + (OVERDUE_US if lingers else PATIENCE_US),
                guarded(self._context, self._end),
            )

    def _end(self) -> None:
        done, answers = self._done, self._answers
        if done is not None:
            self.cancel()
            done((answers, self._plan.with_backlog(answers, self._total), self._failed))
