"""DescribeDelays and CancelDelayed, our own requests behind `quorate delay`."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, TypeVar

from partitions.api.admin.services import AdminServices
from partitions.api.framework.context import Answer, RequestContext, guarded
from partitions.api.framework.gather import Gather
from partitions.delays.index import Waiting
from partitions.delays.progress import Key
from partitions.delays.room import Room
from partitions.errors import ErrorCode, KafkaError
from partitions.replicas.offline import read_error, storage_error
from partitions.security import Operation, topic_resource
from partitions.wire import cancel_delayed, describe_delays
from raftlog.errors import CorruptLog, ReadFailed, WouldBlock

RECORDS_MAX: Final = 1000
"""Records that one request lists or cancels."""
PAGE_BYTES: Final = 1024 * 1024
FINDS_PER_TURN: Final = 4
"""Each reads a batch."""
TIMEOUT_US: Final = 20_000_000

_Described = describe_delays.DescribeDelaysResponse
_Cancelled = cancel_delayed.CancelDelayedResponse
R = TypeVar("R", _Described, _Cancelled)
T = TypeVar("T")


def _room(services: AdminServices, name: str, number: int) -> Room:
    replica = services.leadership.leading_replica(services.image().topic(name), number)
    if not isinstance(replica.room, Room):
        text = f"{name} is not a waiting room: it has no delay.target.topic"
        raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, text)
    return replica.room


class _Work(Gather[R]):
    """A request that may have to wait for the disk, and for other requests' turns."""

    def __init__(
        self, services: AdminServices, context: RequestContext, room: Room, body: R
    ) -> None:
        super().__init__()
        self.room = room
        self.body: R = body
        self._services = services
        self._context = context

    def run(self, turn: Callable[[], None]) -> Answer[R]:
        """`turn` calls `end` or `soon`, or raises KafkaError or WouldBlock."""
        self.body.error_code = ErrorCode.REQUEST_TIMED_OUT.value
        self.expect()
        self._try(turn)
        return self.start(
            self.body, self._services.timeouts, self._context.received_us + TIMEOUT_US
        )

    def soon(self, turn: Callable[[], None]) -> None:
        """Go on after other work."""
        self._services.reactor.call_soon(guarded(self._context, partial(self._try, turn)))

    def _try(self, turn: Callable[[], None], failure: ReadFailed | None = None) -> None:
        if self.done:
            return
        try:
            if failure is not None:
                raise read_error(failure)
            self.room.leading()
            turn()
        except WouldBlock as blocked:
            blocked.wait(guarded(self._context, partial(self._try, turn)))
        except CorruptLog as error:
            replica = self.room.replica
            replica.group_handle.take_offline(str(error))
            self.end(storage_error(replica.topic, replica.partition))
        except KafkaError as error:
            self.end(error)

    def end(self, error: KafkaError | None = None) -> None:
        """Send the response."""
        self.body.error_code = 0 if error is None else error.code.value
        self.body.error_message = None if error is None else error.message
        self.arrived()


def describe(
    services: AdminServices, context: RequestContext, request: describe_delays.DescribeDelaysRequest
) -> Answer[_Described]:
    """The state of a partition that is led here."""
    operation = Operation.READ if request.max_records > 0 else Operation.DESCRIBE
    services.access.require(context, operation, topic_resource(request.topic))
    room = _room(services, request.topic, request.partition)
    body = _Described(target=room.replica.config.delay_target_topic)
    work = _Work(services, context, room, body)
    passed: Key | None = None
    """All waiting records up to this key are cancelled."""

    def find_next() -> None:
        nonlocal passed
        cancelled = room.leading().cancelled
        page = _loaded(room.index.listed(passed, RECORDS_MAX if passed else 1, PAGE_BYTES))
        first = next((each for each in page if each.offset not in cancelled), None)
        if page and first is None:
            passed = page[-1][:2]
            work.soon(find_next)
            return
        body.next_due_time = -1 if first is None else first.due_ms
        work.soon(fill)

    def fill() -> None:
        delivery = room.leading()
        body.waiting, body.overdue = _loaded(room.count())
        body.leader_time = services.reactor.wall_ms()
        body.problem = delivery.problem or _open_transaction(room)
        body.refused_count = delivery.refusals.total
        body.refused = [
            describe_delays.RefusedRecord(offset=offset, due_time=due_ms, reason=reason)
            for offset, due_ms, reason in delivery.refusals.latest
        ]
        if request.max_records > 0:
            after = (request.after_due_time, request.after_offset)
            count = min(request.max_records, RECORDS_MAX)
            page = _loaded(room.index.listed(after if after[1] >= 0 else None, count, PAGE_BYTES))
            body.records = [_shown(each) for each in page if each.offset not in delivery.cancelled]
            if page:
                body.after_due_time, body.after_offset = page[-1][:2]
        work.end()

    return work.run(find_next)


def _open_transaction(room: Room) -> str | None:
    """It is no fault, so health does not report it."""
    stable, end = room.replica.last_stable_offset, room.replica.high_watermark
    if stable >= end:
        return None
    return (
        f"a transaction is open: until it ends, offsets {stable} to {end - 1} are not counted, "
        "listed or delivered"
    )


def _loaded(result: T | None) -> T:
    if result is None:
        text = "the leader is still reading which records wait"
        raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, text)
    return result


def _shown(waiting: Waiting) -> describe_delays.WaitingRecord:
    record = waiting.record()
    return describe_delays.WaitingRecord(
        offset=waiting.offset,
        due_time=waiting.due_ms,
        key=record.key,
        value=record.value,
        headers=[
            describe_delays.WaitingHeader(key=name.encode(), value=value)
            for name, value in record.headers
        ],
    )


def cancel(
    services: AdminServices, context: RequestContext, request: cancel_delayed.CancelDelayedRequest
) -> Answer[_Cancelled]:
    """Answer when the cancellation is committed. Records behind an open transaction wait too."""
    services.access.require(context, Operation.DELETE, topic_resource(request.topic))
    if len(request.offsets) > RECORDS_MAX:
        text = f"offsets: {len(request.offsets)} are given, at most {RECORDS_MAX} are allowed"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    room = _room(services, request.topic, request.partition)
    work = _Work(services, context, room, _Cancelled())
    offsets = sorted(set(request.offsets))
    unread, found = offsets[::-1], dict[int, int]()

    def turn() -> None:
        for _ in range(min(FINDS_PER_TURN, len(unread))):
            if (record := room.index.find(unread[-1], room.replica.high_watermark)) is not None:
                found[record.offset] = record.due_ms
            unread.pop()
        if unread:
            work.soon(turn)
            return
        delivery = room.leading()
        before = delivery.cancelled
        delivery.cancel(found, guarded(context, lambda sure: committed(sure, gone)))
        gone = [each for each in offsets if each in before or each in delivery.cancelled]

    def committed(is_committed: bool, cancelled: list[int]) -> None:
        if not is_committed:
            text = "leadership moved before the cancellation was committed; it may take effect"
            work.end(KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, text))
            return
        work.body.cancelled = cancelled
        work.body.not_waiting = sorted(set(offsets) - set(cancelled))
        subject = f"topic:{request.topic} partition:{request.partition} records:{len(cancelled)}"
        services.access.audit.changed(context, [(subject, ErrorCode.NONE.name)])
        work.end()

    return work.run(turn)
