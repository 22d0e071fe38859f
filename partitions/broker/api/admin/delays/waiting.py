"""Handles DescribeDelays and CancelDelayed, which list and cancel the undelivered records of a
delay topic (a topic that holds records until they are due, and then delivers them to another
topic)."""

from functools import partial
from heapq import nlargest
from typing import Final

from partitions.broker.api.admin.delays.request import RECORDS_MAX, DelayRequest, check_count
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.delays.index import WaitingRecord
from partitions.broker.delays.progress import Key
from partitions.broker.delays.replicas import DelayPartition
from partitions.broker.delays.waiting import WaitingPage
from partitions.broker.security import Operation, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import cancel_delayed, describe_delays

PAGE_BYTES: Final = 1024 * 1024
REFUSED_SHOWN: Final = 100


def describe(
    services: AdminServices, context: RequestContext, request: describe_delays.DescribeDelaysRequest
) -> Answer[describe_delays.DescribeDelaysResponse]:
    """Handle DescribeDelays for one partition of a delay topic (a topic that holds records until
    they are due, and then delivers them to another topic).

    Report the partition's record counts, and anything that holds up its delivery. If requested,
    also list some of the records that are still waiting.
    """
    operation = Operation.READ if request.max_records > 0 else Operation.DESCRIBE
    services.access.require(context, operation, topic_resource(request.topic))
    asked = DelayRequest(services, context, request.topic, request.partition)
    delay_partition = asked.delay_partition
    body = describe_delays.DescribeDelaysResponse(
        target=delay_partition.replica.config.delay_target_topic
    )

    async def work() -> None:
        body.waiting, body.overdue = _loaded(await asked.read(delay_partition.count))
        body.leader_time = services.reactor.wall_ms()
        body.problem = asked.delivery.problem or _open_transaction(delay_partition)
        rows = asked.state.kept.rows
        body.refused_count = len(rows)
        body.refused = [
            describe_delays.RefusedRecord(offset=row.offset, due_time=row.due_ms, reason=row.reason)
            for row in sorted(nlargest(REFUSED_SHOWN, rows.values()))
        ]
        if not body.waiting:
            return
        first = await _next_page(asked, None, 1)
        body.next_due_time = first.records[0].due_ms if first.records else -1
        if request.max_records > 0:
            after = (request.after_due_time, request.after_offset)
            count = min(request.max_records, RECORDS_MAX)
            page = await _next_page(asked, after if after[1] >= 0 else None, count)
            body.records = [_shown(each) for each in page.records]
            body.after_due_time, body.after_offset = page.last or (-1, -1)

    return asked.answer(body, work())


async def _next_page(asked: DelayRequest, after: Key | None, count: int) -> WaitingPage:
    """Return up to `count` undelivered records of a delay topic (a topic that holds records until
    they are due), as one page of a paginated listing.

    The page begins after the position `after` (a due time and an offset). If all records of a page
    are cancelled, the next page is read instead.
    """
    listed = asked.delay_partition.waiting.listed
    page = _loaded(await asked.read(partial(listed, after, count, PAGE_BYTES)))
    while not page.records and page.last is not None:
        await asked.pause()
        page = _loaded(await asked.read(partial(listed, page.last, RECORDS_MAX, PAGE_BYTES)))
    records = page.records[:count]
    return page if len(records) == len(page.records) else WaitingPage(records, records[-1][:2])


def _open_transaction(delay_partition: DelayPartition) -> str | None:
    """Return a message if an open transaction keeps a delay topic's partition from delivering its
    newest records, and otherwise None. Such a transaction is no fault, so the health check does not
    report it."""
    stable, end = delay_partition.replica.last_stable_offset, delay_partition.replica.high_watermark
    if stable >= end:
        return None
    return f"a transaction is open: until it ends, offsets {stable} to {end - 1} are not delivered"


def _loaded[T](result: T | None) -> T:
    if result is None:
        text = "the leader is still reading which records wait"
        raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, text)
    return result


def _shown(waiting: WaitingRecord) -> describe_delays.WaitingRecord:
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
) -> Answer[cancel_delayed.CancelDelayedResponse]:
    """Handle CancelDelayed, which keeps records that wait in a delay topic from being delivered to
    its target topic. Respond once the cancellation is committed.

    If a record is already being sent, the handler first waits until it has arrived in the target
    topic, or the attempt has been given up.
    """
    services.access.require(context, Operation.DELETE, topic_resource(request.topic))
    check_count("offsets", request.offsets)
    asked = DelayRequest(services, context, request.topic, request.partition)
    delay_partition, state, body = (
        asked.delay_partition,
        asked.state,
        cancel_delayed.CancelDelayedResponse(),
    )
    offsets, cancelled = sorted(set(request.offsets)), set[int]()
    waiting: dict[int, int] = {}

    def cancel_the_rest() -> dict[int, int]:
        state.cancel(waiting)
        for offset, due_ms in list(waiting.items()):
            if state.was_cancelled(offset):
                cancelled.add(offset)
            if offset in cancelled or delay_partition.waiting.is_done(due_ms, offset):
                del waiting[offset]
        return waiting

    async def work() -> None:
        for number, offset in enumerate(offsets):
            if number and not delay_partition.waiting.has_read(offset):
                await asked.pause()
            if (
                due_ms := await asked.read(partial(delay_partition.waiting.due_ms, offset))
            ) is not None:
                waiting[offset] = due_ms
            elif state.was_cancelled(offset):
                cancelled.add(offset)
        await asked.until_settled(cancel_the_rest)
        await state.committed()
        body.cancelled, body.not_waiting = sorted(cancelled), sorted(set(offsets) - cancelled)
        asked.audit(len(cancelled))

    return asked.answer(body, work())
