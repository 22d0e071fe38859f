"""Handles ListOffsets (2), OffsetForLeaderEpoch (23) and DeleteRecords (21), which partition
leaders serve.

`replica_id` is ignored: no broker sends these requests, but kafka-python 3.0 claims to be broker 0.
Every client is treated as a consumer, and sees offsets up to the high watermark.
"""

from collections import Counter, deque
from collections.abc import Iterator, Sequence
from functools import partial
from typing import NamedTuple

from metadata.cluster.settings.kinds import kind_of
from partitions.broker.api.data.fetch_ends import is_emptied
from partitions.broker.api.data.services import DataServices
from partitions.broker.api.framework.context import Answer, RequestContext, guarded
from partitions.broker.api.framework.gather import Gather, write_due_us
from partitions.broker.api.framework.leader_confirmation import confirm, not_confirmed
from partitions.broker.api.framework.leadership import KAFKAS_FIRST_EPOCH
from partitions.broker.replicas.admission import check_trim
from partitions.broker.replicas.interface import (
    NO_OFFSET,
    NO_TIMESTAMP,
    Replica,
    TimestampedOffset,
    TrimOutcome,
)
from partitions.broker.replicas.offline import read_error
from partitions.broker.security import Operation, topic_resource
from partitions.broker.storage.readers.budget import TURN_BYTES
from partitions.broker.storage.reading import TimeSearch
from partitions.broker.storage.remote.reader import RemoteWouldBlock
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.errors import ReadFailed, WouldBlock

LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED = -1, -2, -3, -4, -5
EARLIEST_PENDING_UPLOAD = -6
"""In ListOffsets, the timestamps -1 to -6 request a special offset instead of a search by time; -6
is the first offset not yet uploaded to tiered storage. `_SINCE` has the version that introduced
each."""
_SINCE = {
    LATEST: 0,
    EARLIEST: 0,
    MAX_TIMESTAMP: 7,
    EARLIEST_LOCAL: 8,
    LATEST_TIERED: 9,
    EARLIEST_PENDING_UPLOAD: 11,
}
HIGH_WATERMARK = -1
"""In DeleteRecords, this offset means all committed records."""
SEARCH_US = 20_000_000
"""The searches by timestamp of one ListOffsets request may take this long in total. Partitions
whose search has not finished by then get a retriable error."""
NOT_AVAILABLE_VERSION = 5
"""Clients before this version of ListOffsets do not know OFFSET_NOT_AVAILABLE, and get another
retriable error (KIP-207)."""
SKIPS_GAP_VERSION = 1
"""Up to this version of ListOffsets, a log that compaction has emptied begins at its end. No
response to a Fetch takes aiokafka 0.12 there without harm to kafka-python 2.0.2."""
TURN_US = 2_000
"""A ListOffsets searches by timestamp for at most this long at a time, and then lets other work
run, because searches decode batches on the event loop."""
WAITING_MAX = 4
"""At most this many searches by timestamp of one ListOffsets request wait for the disk at the same
time."""
_READ_COMMITTED = 1


def _check(
    services: DataServices, context: RequestContext, operation: Operation, name: str
) -> KafkaError | None:
    """Check the client's permission on a topic. Return the error for all its partitions, or None if
    access is allowed."""
    try:
        services.access.require(context, operation, topic_resource(name))
    except KafkaError as error:
        return error.with_traceback(None)
    return None


def list_offsets(
    services: DataServices, context: RequestContext, request: wire.list_offsets.ListOffsetsRequest
) -> Answer[wire.list_offsets.ListOffsetsResponse]:
    """Handle ListOffsets, which finds each partition's offset at a timestamp or at one end of its
    log."""
    if not 0 <= request.isolation_level <= _READ_COMMITTED:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "isolation_level is neither 0 nor 1")
    listing = _Listing(services, context, request)
    # A deposed leader would report a stale end offset. So a leader that has not heard from a
    # majority lately is confirmed first.
    groups = (replica.group for replica in _led(services, request.topics))
    unheard = services.partitions.unheard(groups, context.received_us)
    if unheard:
        led = {replica.group: replica for replica in _led(services, request.topics)}
        doubtful = [led[group] for group in unheard]
        confirm(services.reactor, services.partitions, doubtful, listing.confirmed)
    else:
        listing.go_on()
    return listing.answer()


def _led(
    services: DataServices, topics: Sequence[wire.list_offsets.ListOffsetsTopic]
) -> Iterator[Replica]:
    """Yield the replicas of the requested partitions that this broker leads."""
    for wanted in topics:
        topic = services.image().topic(wanted.name)
        if topic is None:
            continue
        for part in wanted.partitions:
            replica = services.partitions.replica(topic.topic_id, part.partition_index)
            if replica is not None and replica.is_leader:
                yield replica


class _Part(NamedTuple):
    """One partition of a ListOffsets: the request, the result, and the progress of its search."""

    topic: str
    wanted: wire.list_offsets.ListOffsetsPartition
    answer: wire.list_offsets.ListOffsetsPartitionResponse
    search: TimeSearch


class _Listing(Gather[wire.list_offsets.ListOffsetsResponse]):
    """One ListOffsets request, which lets other work run between its searches by timestamp.

    At most `WAITING_MAX` of them wait for the disk at a time.
    """

    __slots__ = ("_context", "_isolation", "_left", "_lost", "_response", "_services", "_waiting")

    def __init__(
        self,
        services: DataServices,
        context: RequestContext,
        request: wire.list_offsets.ListOffsetsRequest,
    ) -> None:
        super().__init__()
        self._services = services
        self._context = context
        self._isolation = request.isolation_level
        self._lost: set[int] = set()
        """The Raft groups for which no majority has confirmed that this broker still leads."""
        self._left: deque[_Part] = deque()
        self._waiting = 0
        knows = context.api_version >= NOT_AVAILABLE_VERSION
        code = ErrorCode.OFFSET_NOT_AVAILABLE if knows else ErrorCode.LEADER_NOT_AVAILABLE
        late = KafkaError(code, "the search for the offset has not finished in time: try again")
        self._response = refuse_list_offsets(context, request, late)
        times = _times(request.topics)
        for wanted, topic in zip(request.topics, self._response.topics, strict=True):
            denied = _check(services, context, Operation.DESCRIBE, wanted.name)
            for part, answer in zip(wanted.partitions, topic.partitions, strict=True):
                if times[wanted.name, part.partition_index] > 1:
                    answer.error_code = ErrorCode.INVALID_REQUEST.value
                elif denied is not None:
                    answer.error_code = denied.code.value
                else:
                    self._left.append(_Part(wanted.name, part, answer, TimeSearch()))
                    self.expect()

    def answer(self) -> Answer[wire.list_offsets.ListOffsetsResponse]:
        """Return the ListOffsets response if all partitions have their results. Otherwise return
        this object as a pending response, which times out after `SEARCH_US`."""
        until_us = self._context.received_us + SEARCH_US
        return self.start(self._response, self._services.timeouts, until_us)

    def confirmed(self, lost: set[int]) -> None:
        """Start to look up the offsets that the ListOffsets requests. This is called after the
        broker has asked majorities to confirm that it still leads the partitions. `lost` has the
        Raft group ids of those for which that failed."""
        self._lost = lost
        self._later(None, None)

    def go_on(self) -> None:
        """Look up the offsets of the request's remaining partitions.

        Searches by timestamp are put off to a later iteration of the event loop once they have run
        for `TURN_US`, or the broker has read too many bytes in this iteration. Lookups that read no
        batches, such as that of the latest offset, are not limited.
        """
        budget, now_us = self._services.readers.budget, self._services.reactor.now_us
        until_us = now_us() + TURN_US
        while self._left and self._waiting < WAITING_MAX:
            timestamp = self._left[0].wanted.timestamp
            reads = timestamp >= 0 or timestamp == MAX_TIMESTAMP
            if reads and (budget.is_over or now_us() > until_us):
                budget.spend(TURN_BYTES)
                budget.later(partial(self._later, None, None))
                return
            self._look_up(self._left.popleft())

    def _later(
        self, part: _Part | None, failure: ReadFailed | None, *, on_disk: bool = False
    ) -> None:
        """Resume the ListOffsets lookups after a wait.

        If `part` is given, that partition was waiting for I/O, and its search is retried first;
        `failure` is the I/O error, if any. Otherwise the request was waiting for its leadership to
        be confirmed, or for a later iteration of the event loop.
        """
        if self.done:
            return
        try:
            if part is not None:
                self._waiting -= on_disk
                self._look_up(part, failure)
            self.go_on()
        except Exception as error:
            self._context.on_fault(self._context.api_key, error)

    def _look_up(self, part: _Part, failure: ReadFailed | None = None) -> None:
        services, (name, wanted, answer, search) = self._services, part
        try:
            topic, number = services.image().topic(name), wanted.partition_index
            replica = services.leadership.leading_replica(
                topic, number, wanted.current_leader_epoch
            )
            if replica.group in self._lost:
                raise not_confirmed()
            if failure is not None:
                raise read_error(failure)
            with replica.nowait():
                found = _offset_at(
                    self._context, replica, wanted.timestamp, self._isolation, search
                )
                if found.offset != NO_OFFSET:
                    end = wanted.timestamp == LATEST
                    epoch = replica.leader_epoch if end else replica.epoch_at(found.offset)
                    answer.leader_epoch = epoch
            answer.error_code, (answer.timestamp, answer.offset) = 0, found
        except WouldBlock as blocked:
            on_disk = not isinstance(blocked, RemoteWouldBlock)  # the store has its own queue
            self._waiting += on_disk
            if isinstance(blocked, RemoteWouldBlock):
                # Clients repeat a failed Fetch, but pass a failed lookup on to the application.
                blocked.deadline_us = self._context.received_us + SEARCH_US
                answer.error_code = ErrorCode.KAFKA_STORAGE_ERROR.value  # unless the data comes
            blocked.wait(partial(self._later, part, on_disk=on_disk))
            return
        except KafkaError as error:
            answer.error_code = error.code.value
        self.arrived()


def _times(
    topics: Sequence[wire.list_offsets.ListOffsetsTopic | wire.delete_records.DeleteRecordsTopic],
) -> Counter[tuple[str, int]]:
    """Count how often a ListOffsets or DeleteRecords request names each partition.

    Callers refuse duplicates, because each lookup may read the disk, and each deletion writes a
    Raft entry.
    """
    return Counter(
        (topic.name, part.partition_index) for topic in topics for part in topic.partitions
    )


def _once(times: int) -> None:
    if times > 1:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "the partition is duplicated")


def _offset_at(
    context: RequestContext, replica: Replica, timestamp: int, isolation: int, search: TimeSearch
) -> TimestampedOffset:
    """Return the offset for a real or special timestamp, or `NO_OFFSET` if the consumer can see no
    such record."""
    nothing = TimestampedOffset(NO_TIMESTAMP, NO_OFFSET)
    if timestamp < 0 and context.api_version < _SINCE.get(timestamp, 1 << 15):
        raise KafkaError(
            ErrorCode.UNSUPPORTED_VERSION,
            f"timestamp {timestamp} is not supported by ListOffsets version {context.api_version}",
        )
    committed = isolation == _READ_COMMITTED
    end = replica.last_stable_offset if committed else replica.high_watermark
    if timestamp == LATEST:
        return TimestampedOffset(NO_TIMESTAMP, end)
    if timestamp == EARLIEST:
        skips_gap = context.api_version <= SKIPS_GAP_VERSION and is_emptied(replica)
        return TimestampedOffset(NO_TIMESTAMP, end if skips_gap else replica.log_start_offset)
    if timestamp == EARLIEST_LOCAL:
        return TimestampedOffset(NO_TIMESTAMP, replica.local_start_offset)
    if timestamp in (LATEST_TIERED, EARLIEST_PENDING_UPLOAD):
        if not replica.config.remote_storage_enable:
            return nothing
        tiered_end = replica.tiered_end_offset
        pending = max(tiered_end, replica.log_start_offset)
        offset = tiered_end - 1 if timestamp == LATEST_TIERED else pending
        return TimestampedOffset(NO_TIMESTAMP, offset)
    if timestamp == MAX_TIMESTAMP:
        found = replica.max_timestamp(search)
    else:
        found = replica.offset_for_timestamp(timestamp, search)
    return found if found is not None and found.offset < end else nothing


def refuse_list_offsets(
    context: RequestContext, request: wire.list_offsets.ListOffsetsRequest, error: KafkaError
) -> wire.list_offsets.ListOffsetsResponse:
    """Build a response in which every requested partition has this error."""
    return wire.list_offsets.ListOffsetsResponse(
        topics=[
            wire.list_offsets.ListOffsetsTopicResponse(
                name=topic.name,
                partitions=[
                    wire.list_offsets.ListOffsetsPartitionResponse(
                        partition_index=part.partition_index, error_code=error.code.value
                    )
                    for part in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )


def offset_for_epoch(
    services: DataServices,
    context: RequestContext,
    request: wire.offset_for_leader_epoch.OffsetForLeaderEpochRequest,
) -> wire.offset_for_leader_epoch.OffsetForLeaderEpochResponse:
    """Handle OffsetForLeaderEpoch, which returns where a leader epoch ends, so that consumers can
    detect a truncated log (KIP-320)."""
    topics = []
    for wanted in request.topics:
        denied = _check(services, context, Operation.DESCRIBE, wanted.topic)
        topic = services.image().topic(wanted.topic)
        answers = []
        for part in wanted.partitions:
            answer = wire.offset_for_leader_epoch.EpochEndOffset(
                partition=part.partition, error_code=0
            )
            answers.append(answer)
            try:
                if denied is not None:
                    answer.error_code = denied.code.value
                    continue
                replica = services.leadership.leading_replica(
                    topic, part.partition, part.current_leader_epoch
                )
                _show_epoch_end(answer, replica, part.leader_epoch)
            except KafkaError as error:
                answer.error_code = error.code.value
        topics.append(
            wire.offset_for_leader_epoch.OffsetForLeaderTopicResult(
                topic=wanted.topic, partitions=answers
            )
        )
    return wire.offset_for_leader_epoch.OffsetForLeaderEpochResponse(topics=topics)


def _show_epoch_end(
    answer: wire.offset_for_leader_epoch.EpochEndOffset, replica: Replica, epoch: int
) -> None:
    if epoch < 0 or epoch > replica.leader_epoch:
        return  # undefined: epoch and offset stay -1
    if epoch == KAFKAS_FIRST_EPOCH:  # any committed offset may have been stored with it
        answer.leader_epoch, answer.end_offset = epoch, replica.high_watermark
        return
    end = replica.end_of_epoch(epoch)
    if end is not None:
        answer.leader_epoch, answer.end_offset = end


def refuse_offset_for_epoch(
    context: RequestContext,
    request: wire.offset_for_leader_epoch.OffsetForLeaderEpochRequest,
    error: KafkaError,
) -> wire.offset_for_leader_epoch.OffsetForLeaderEpochResponse:
    """Build a response in which every requested partition has this error."""
    return wire.offset_for_leader_epoch.OffsetForLeaderEpochResponse(
        topics=[
            wire.offset_for_leader_epoch.OffsetForLeaderTopicResult(
                topic=topic.topic,
                partitions=[
                    wire.offset_for_leader_epoch.EpochEndOffset(
                        partition=part.partition, error_code=error.code.value
                    )
                    for part in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )


def delete_records(
    services: DataServices,
    context: RequestContext,
    request: wire.delete_records.DeleteRecordsRequest,
) -> Answer[wire.delete_records.DeleteRecordsResponse]:
    """Handle DeleteRecords, which advances log start offsets. Respond when all are committed, or at
    the timeout."""
    late = KafkaError(ErrorCode.REQUEST_TIMED_OUT, "the trim is not committed yet")
    response = refuse_delete_records(context, request, late)
    trimmed: list[str] = []
    gather: Gather[wire.delete_records.DeleteRecordsResponse] = Gather()

    def done(
        answer: wire.delete_records.DeleteRecordsPartitionResult, outcome: TrimOutcome
    ) -> None:
        answer.error_code, answer.low_watermark = outcome.error.value, outcome.low_watermark
        gather.arrived()

    times = _times(request.topics)
    for wanted, result in zip(request.topics, response.topics, strict=True):
        denied = _check(services, context, Operation.DELETE, wanted.name)
        topic = services.image().topic(wanted.name)
        kind = kind_of(wanted.name, services.image().topic_config(wanted.name))
        for part, answer in zip(wanted.partitions, result.partitions, strict=True):
            try:
                _once(times[wanted.name, part.partition_index])
                if denied is not None:
                    answer.error_code = denied.code.value
                    continue
                check_trim(wanted.name, kind)
                replica = services.leadership.leading_replica(topic, part.partition_index)
                offset = _trim_offset(replica, part.offset)
                replica.delete_records(offset, guarded(context, partial(done, answer)))
                gather.expect()
                trimmed.append(f"records:{wanted.name}-{part.partition_index} before {offset}")
            except KafkaError as error:
                answer.error_code = error.code.value
    services.access.audit.changed(context, [(each, "STARTED") for each in trimmed])
    return gather.start(response, services.timeouts, write_due_us(context, request.timeout))


def _trim_offset(replica: Replica, offset: int) -> int:
    if replica.config.compacts and not replica.config.deletes:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            "a compacted topic's records are not deleted by DeleteRecords",
        )
    if offset == HIGH_WATERMARK:
        return replica.high_watermark
    if not 0 <= offset <= replica.high_watermark:
        raise KafkaError(
            ErrorCode.OFFSET_OUT_OF_RANGE,
            f"offset {offset} is not between 0 and the high watermark {replica.high_watermark}",
        )
    return offset


def refuse_delete_records(
    context: RequestContext, request: wire.delete_records.DeleteRecordsRequest, error: KafkaError
) -> wire.delete_records.DeleteRecordsResponse:
    """Build a response in which every requested partition has this error."""
    return wire.delete_records.DeleteRecordsResponse(
        topics=[
            wire.delete_records.DeleteRecordsTopicResult(
                name=topic.name,
                partitions=[
                    wire.delete_records.DeleteRecordsPartitionResult(
                        partition_index=part.partition_index,
                        low_watermark=NO_OFFSET,
                        error_code=error.code.value,
                    )
                    for part in topic.partitions
                ],
            )
            for topic in request.topics
        ]
    )
