"""A Fetch request, resolved once into targets that can be read repeatedly.

Partitions are read in the order of the request, which clients vary so that a large partition cannot
use up the response's byte limit every time (KIP-74). Where they cannot, each request of a
connection starts at another target: within a session, and under the broker's own limits. Records
are not copied.

A consumer with a rack may be redirected to the replica there, since followers serve reads
(KIP-392). They learn the high watermark a little later than the leader. A follower whose high
watermark is below the consumer's offset answers without records; one whose log is shorter redirects
the consumer to the leader.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import compress
from typing import TYPE_CHECKING, Any

from metadata.cluster.image import MetadataImage, Topic
from partitions import wire
from partitions.api.data.fetch_reading import Reading, Result
from partitions.api.framework.authorization import require
from partitions.api.framework.context import Body, RequestContext
from partitions.api.framework.leader_confirmation import not_confirmed
from partitions.api.framework.leadership import (
    NO_EPOCH,
    asked_topic,
    current_leader,
    leading_replica,
    node_endpoints,
    readable_replica,
    replica_in_rack,
)
from partitions.api.framework.services import Services
from partitions.errors import ErrorCode, KafkaError
from partitions.replicas.interface import NO_OFFSET, Replica
from partitions.security import Operation, topic_resource
from raftlog.errors import WouldBlock

if TYPE_CHECKING:
    from partitions.api.data.fetch_sessions import FetchSession

TOPIC_ID_VERSION = 13
"""First version with topic ids (KIP-516)."""
LEADER_HINT_VERSION = 12
READ_COMMITTED = 1
NO_NODE = -1
RACK_CHARACTERS_MAX = 255
"""Limit of `broker.rack`: no replica is in a rack with a longer name."""
READ_BYTES_MAX = 4 * 1024 * 1024
"""Of one partition in one response, unless `min_bytes` is more: they are read in one turn."""
FEW_RECORDS, FEW_BYTES = 16, 64 * 1024
"""A consumer that lacks no more does not wait for its turn."""

_NO_BYTES = b""
_NO_END = 1 << 63
_M = wire.messages(wire.ApiKey.FETCH)
_Part, _Topic, _FetchResponse = _M.PartitionData, _M.FetchableTopicResponse, _M.FetchResponse
_HINTED = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH)
_NOT_READ = (
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.UNKNOWN_TOPIC_ID,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
)
"""With these errors Kafka sends an empty list of aborted transactions, with others none."""


def readable_end(replica: Replica, isolation: int) -> int:
    """The offset up to which a consumer may read."""
    return replica.last_stable_offset if isolation == READ_COMMITTED else replica.high_watermark


class _NoTurn(Exception):
    """Other work comes first."""


class Target:
    """One requested partition: where to read, or the error."""

    __slots__ = (
        "elsewhere",
        "epoch",
        "error",
        "index",
        "last_epoch",
        "max_bytes",
        "offset",
        "replica",
        "sent",
        "topic",
    )

    def __init__(self, part: Any) -> None:
        """`part` is the request's FetchPartition, which is not kept."""
        self.index: int = part.partition
        self.offset: int = part.fetch_offset
        self.max_bytes: int = part.partition_max_bytes
        self.epoch: int = max(NO_EPOCH, part.current_leader_epoch)
        self.last_epoch: int = part.last_fetched_epoch
        self.topic: Topic | None = None
        self.replica: Replica | None = None
        self.error: KafkaError | None = None
        self.elsewhere: int | None = None
        """The node that the client should read from instead."""
        self.sent: tuple[int, int, int] | None = None
        """In a session: high watermark, last stable offset and log start offset in the last
        response."""

    def is_quiet(self, isolation: int) -> bool:
        """True if a session's client has read everything, and knows the offsets."""
        replica, sent = self.replica, self.sent
        return (
            replica is not None
            and sent is not None
            and readable_end(replica, isolation) <= self.offset <= replica.end_offset
            and replica.high_watermark == sent[0]
            and replica.last_stable_offset == sent[1]
            and replica.log_start_offset == sent[2]
            and self.last_epoch == NO_EPOCH
            and self.elsewhere is None
        )

    def is_news(self, answer: Any) -> bool:
        """Does the answer tell the client of a session something new? It counts as sent."""
        if answer.error_code:
            self.sent = None
            return True
        before = self.sent
        self.sent = answer.high_watermark, answer.last_stable_offset, answer.log_start_offset
        redirects = answer.preferred_read_replica != NO_NODE or answer.diverging_epoch is not None
        return self.sent != before or redirects or len(answer.records) > 0


class FetchPlan:
    """A resolved Fetch request: everything that repeated reads need, without the request body."""

    __slots__ = (
        "_context",
        "_rack",
        "_read_bytes_max",
        "_rotates",
        "_services",
        "_session",
        "_shape",
        "isolation",
        "max_bytes",
        "targets",
    )

    def __init__(
        self,
        services: Services,
        context: RequestContext,
        request: Any,
        session: FetchSession | None = None,
    ) -> None:
        self._services = services
        self._context = context
        self._rotates = request.session_epoch > 0
        self._rack = request.rack_id if len(request.rack_id) <= RACK_CHARACTERS_MAX else ""
        self.isolation = request.isolation_level
        self.max_bytes = max(0, min(request.max_bytes, services.settings.fetch_max_bytes))
        self._read_bytes_max = max(READ_BYTES_MAX, request.min_bytes)
        self.targets: list[Target] = []
        self._shape: list[tuple[str, bytes, int]] = []
        """(name, topic id, number of targets) per topic of the response, in request order."""
        self._session = session
        if session is None:
            for wanted in request.topics:
                self._resolve(wanted.topic, wanted.topic_id, map(Target, wanted.partitions))
        else:
            for key, targets in session.topics.items():
                self._resolve(*key, targets.values())

    def _resolve(self, name: str, topic_id: bytes, targets: Iterable[Target]) -> None:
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
            require(self._services, self._context, Operation.READ, topic_resource(name))
        except KafkaError as error:
            return None, error.with_traceback(None)
        return topic, None

    def _find_replica(self, target: Target) -> None:
        services, replica = self._services, target.replica
        target.elsewhere = None
        if replica is not None and replica.is_leader and target.topic and not self._rack:
            if target.epoch in (NO_EPOCH, replica.leader_epoch):
                return  # it still leads
        find = readable_replica if self._rack else leading_replica
        try:
            replica = find(services, target.topic, target.index, target.epoch)
            target.replica = replica
            if self._rack and services.settings.rack_aware and replica.is_leader:
                target.elsewhere = replica_in_rack(
                    services, self._context.listener, self._rack, replica, target.offset
                )
        except KafkaError as error:
            # with its traceback it would keep stack frames alive, and with them the request's bytes
            target.replica, target.error = None, error.with_traceback(None)

    def watch(self, changed: Callable[[], None]) -> list[Callable[[], None]]:
        """Call `changed` once when a high watermark or a leader changes. Returns functions that
        cancel it."""
        found = [target.replica for target in self.targets if target.replica is not None]
        return [replica.watch(changed) for replica in found]

    def refresh(self) -> None:
        """Find the replicas again: the leadership may have moved since the poll began, or returned
        in a term that fences the client. The client may have lost the right to read, too."""
        allowed: Topic | None = None
        for target in self.targets:
            if target.error is None and target.topic is not allowed:
                self._authorize(target)
            if target.error is None:
                allowed = target.topic
                self._find_replica(target)

    def _authorize(self, target: Target) -> None:
        assert target.topic is not None
        resource = topic_resource(target.topic.name)
        try:
            require(self._services, self._context, Operation.READ, resource)
        except KafkaError as error:
            target.replica, target.error = None, error.with_traceback(None)

    def doubtful(self, now_us: int) -> list[Replica]:
        """The replicas whose leadership must be confirmed before the response."""
        replicas = (target.replica for target in self.targets)
        led = (replica.group for replica in replicas if replica is not None and replica.is_leader)
        unheard = self._services.partitions.unheard(led, now_us)
        if not unheard:
            return []
        found = [target.replica for target in self.targets if target.replica is not None]
        return [replica for replica in found if replica.group in unheard]

    def refuse(self, groups: set[int]) -> None:
        """Answer the partitions of these groups with the error that this broker does not lead
        them."""
        for target in self.targets:
            if target.replica is not None and target.replica.group in groups:
                target.replica, target.error = None, not_confirmed()

    @property
    def idle(self) -> bool:
        """True if all answers would be empty and without errors.

        This is the usual case for a consumer that has caught up, so it is checked first, right
        after the plan is made.
        """
        for target in self.targets:
            replica = target.replica
            if replica is None or target.last_epoch != NO_EPOCH or target.elsewhere is not None:
                return False
            end = readable_end(replica, self.isolation)
            if not end <= target.offset <= replica.end_offset:
                return False
        return True

    def read(self) -> Result | Reading:
        """Read once, or begin to. Without news for a session, there are no answers."""
        if self._session is not None and all(
            target.is_quiet(self.isolation) for target in self.targets
        ):
            return [], 0, False
        targets = self.targets
        count = len(targets)
        answers: list[Any] = [None] * count
        available = self._available(0)
        room = min(self.max_bytes, available)
        start = self._context.sequence if self._rotates or room < self.max_bytes else 0
        total, failed = 0, False
        postponed: list[tuple[int, WouldBlock | None]] = []
        for step in range(count):
            at = (start + step) % count
            target = targets[at]
            try:
                answer = self._read_target(target, room - total, not total and available > 0)
            except (WouldBlock, _NoTurn) as error:
                error.__traceback__ = None
                postponed.append((at, error if isinstance(error, WouldBlock) else None))
                assert target.replica is not None
                answer = self._found(target, target.replica, _NO_BYTES)
            answers[at] = answer
            moved = answer.diverging_epoch is not None or target.elsewhere is not None
            if answer.error_code or moved:
                failed = True
            else:
                total += len(answer.records)
        if not postponed:
            return answers, total, failed
        reading = Reading(self._services, self, (answers, total, failed))
        reading.postpone(postponed)
        return reading

    def read_again(self, at: int, total: int, held: int, end: int = _NO_END) -> Any:
        """The answer of a target after a wait, up to offset `end`. The response has `total` bytes,
        of which the budget has counted `held`. Raises WouldBlock."""
        target = self.targets[at]
        if target.error is None:
            self._authorize(target)
        if target.error is None:
            self._find_replica(target)
        available = self._available(held)
        room = min(self.max_bytes, available) - total
        return self._read_target(target, room, not total and available > 0, end)

    def is_urgent(self, at: int, answer: Any) -> bool:
        """Does the answer end a poll, since the client has to act?"""
        moved = answer.diverging_epoch is not None or self.targets[at].elsewhere is not None
        return bool(answer.error_code) or moved

    def end_of(self, at: int) -> int:
        """The offset up to which a target can be read now."""
        replica = self.targets[at].replica
        return _NO_END if replica is None else readable_end(replica, self.isolation)

    def _available(self, held: int) -> int:
        """The bytes that the budget and the quota allow in the response."""
        available = self._services.response_budget.available + held
        allowed = self.quota_bytes()
        return available if allowed is None else min(available, allowed)

    def quota_bytes(self) -> int | None:
        """The bytes that the client's quota allows in one response; 0 while it is over it, None
        without a quota."""
        services, context = self._services, self._context
        if not services.quotas.active:
            return None
        now_us = services.reactor.now_us()
        return services.quotas.fetch_bytes(context.principal.name, context.client_id, now_us)

    def _read_target(self, target: Target, room: int, first: bool, until: int | None = None) -> Any:
        """Without `until` it is the first attempt, which may raise _NoTurn."""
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
            return self._records(target, replica, room, first, until)
        except KafkaError as error:
            return self.failed(target, error)

    def _ahead(self, target: Target, replica: Replica) -> Any:
        """The answer if the consumer's offset is above this follower's high watermark."""
        if target.offset <= replica.end_offset:
            return self._found(target, replica, _NO_BYTES)
        raise KafkaError(
            ErrorCode.OFFSET_NOT_AVAILABLE,
            f"this follower's log ends at {replica.end_offset}; read from the leader",
        )

    def _records(
        self, target: Target, replica: Replica, room: int, first: bool, until: int | None
    ) -> Any:
        limit = min(target.max_bytes, room, self._read_bytes_max)
        end = readable_end(replica, self.isolation)
        beyond = end <= target.offset <= replica.end_offset
        if beyond or target.elsewhere is not None or not (limit > 0 or first):
            return self._found(target, replica, _NO_BYTES)
        hurries = until is None and self._services.readers.turns.is_over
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
            return self._found(target, replica, records)

    def _found(self, target: Target, replica: Replica, records: Any) -> Any:
        return _Part(
            partition_index=target.index,
            error_code=0,
            high_watermark=replica.high_watermark,
            last_stable_offset=replica.last_stable_offset,
            log_start_offset=replica.log_start_offset,
            aborted_transactions=self._aborted(target, replica, records),
            preferred_read_replica=NO_NODE if target.elsewhere is None else target.elsewhere,
            records=records,
        )

    def _aborted(self, target: Target, replica: Replica, records: Any) -> Any:
        """The aborted transactions that the consumer has to skip in `records`."""
        if self.isolation != READ_COMMITTED:
            return None
        if not len(records):
            return ()
        return [
            _M.AbortedTransaction(producer_id=each.producer_id, first_offset=each.first_offset)
            for each in replica.aborted_transactions(target.offset, records)
        ]

    def _diverged(self, target: Target, replica: Replica) -> Any | None:
        """KIP-595: the answer if the consumer's last batch is from a diverging epoch."""
        if replica.is_leader and target.last_epoch > replica.leader_epoch:
            text = f"last_fetched_epoch {target.last_epoch} has not begun"
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, text)
        end = replica.end_of_epoch(target.last_epoch)
        if end is None or (end.epoch == target.last_epoch and end.end_offset >= target.offset):
            return None
        answer = self._found(target, replica, _NO_BYTES)
        answer.aborted_transactions = None
        answer.diverging_epoch = _M.EpochEndOffset(epoch=end.epoch, end_offset=end.end_offset)
        return answer

    def failed(self, target: Target, error: KafkaError) -> Any:
        """The answer with an error."""
        answer = _Part(
            partition_index=target.index,
            error_code=error.code.value,
            high_watermark=NO_OFFSET,
            last_stable_offset=NO_OFFSET,
            log_start_offset=NO_OFFSET,
            aborted_transactions=() if error.code in _NOT_READ else None,
            records=_NO_BYTES,
        )
        if error.code in _HINTED and self._context.api_version >= LEADER_HINT_VERSION:
            leader = current_leader(self._services, target.topic, target.index)
            if leader is not None:
                answer.current_leader = _M.LeaderIdAndEpoch(
                    leader_id=leader.node, leader_epoch=leader.term
                )
        return answer

    def body(self, answers: list[Any]) -> Body:
        """The response with `answers`, in the order of the request. In a session, without those
        that have no news."""
        session, topics, position = self._session, [], 0
        if session is not None:
            news = [
                target.is_news(part) for target, part in zip(self.targets, answers, strict=False)
            ]
        for name, topic_id, count in self._shape:
            span = slice(position, position + count)
            position += count
            parts = answers[span]
            if session is not None:
                parts = list(compress(parts, news[span]))
            if parts or session is None:
                topics.append(_Topic(topic=name, topic_id=topic_id, partitions=parts))
        return _FetchResponse(
            session_id=0 if session is None else session.id,
            responses=topics,
            node_endpoints=self._endpoints(answers),
        )

    def _endpoints(self, answers: list[Any]) -> list[Any]:
        """Addresses of the leaders that the answers name (KIP-951)."""
        nodes = {a.current_leader.leader_id: None for a in answers if a.current_leader is not None}
        found = node_endpoints(self._services, self._context.listener, nodes)
        return [_M.NodeEndpoint(**each) for each in found]
