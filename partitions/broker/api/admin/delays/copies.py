"""Handles DescribeRoomState and ImportRoomState, with which backups and mirrors copy the delivery
state of a delay topic (a topic that holds records until they are due, and then delivers them to
another topic).

Besides the records, a backup or mirror needs to know which of them were delivered, cancelled or
refused. "Room" is the former word for a delay topic.
"""

from typing import Final

from metadata.cluster.settings.kinds import PartitionWriter
from partitions.broker.api.admin.delays.request import DelayRequest, check_count
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.delays.control_entries import REASON_CHARACTERS_MAX, DeliveryRefusal
from partitions.broker.delays.progress import NO_PROGRESS, STORED_STEPS_MAX
from partitions.broker.replicas.admission import check_writer
from partitions.broker.security import CLUSTER, Operation, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import describe_room_state as describing
from partitions.protocol.wire import import_room_state as importing

CANCELLED_PER_PAGE: Final = 10_000


def describe_state(
    services: AdminServices, context: RequestContext, request: describing.DescribeRoomStateRequest
) -> Answer[describing.DescribeRoomStateResponse]:
    """Handle DescribeRoomState, with which a backup or a mirror exports the delivery state of a
    delay topic's partition.

    The response shows how far delivery to the target topic has come, as far as that is committed.
    It also lists one page of the cancelled records that delivery has not reached yet.
    """
    services.access.require(context, Operation.READ, topic_resource(request.topic))
    asked = DelayRequest(services, context, request.topic, request.partition)
    body, waiting = describing.DescribeRoomStateResponse(), asked.delay_partition.waiting

    async def work() -> None:
        await asked.state.committed()
        await asked.read(waiting.catch_up)
        after = (request.after_due_time, request.after_offset)
        keys = waiting.cancellations.listed(after, CANCELLED_PER_PAGE)
        body.cancelled_due_times = [due_ms for due_ms, _ in keys]
        body.cancelled_offsets = [offset for _, offset in keys]
        body.has_more = len(keys) == CANCELLED_PER_PAGE
        body.refused_count = len(asked.state.kept.rows)
        body.progress = [
            describing.DoneRecords(horizon=horizon, due_time=due_ms, offset=offset)
            for horizon, (due_ms, offset) in waiting.done.steps
        ]

    return asked.answer(body, work())


def import_state(
    services: AdminServices, context: RequestContext, request: importing.ImportRoomStateRequest
) -> Answer[importing.ImportRoomStateResponse]:
    """Handle ImportRoomState, with which a restored or mirrored delay topic learns which of its
    records the original topic had already delivered, cancelled or set aside as refused.

    Each request carries one page of that state for one partition. The response is sent once the
    page is merged and committed.
    """
    services.access.require(context, Operation.ALTER, CLUSTER)
    services.access.require(context, Operation.WRITE, topic_resource(request.topic))
    _check_page(request)
    asked = DelayRequest(services, context, request.topic, request.partition)
    asked.require_new_formats("copies of delay topics")
    replica, state = asked.delay_partition.replica, asked.state
    done = NO_PROGRESS
    for step in request.progress:
        done = done.with_step(step.horizon, (step.due_time, step.offset))

    def merge() -> None:
        # Each attempt checks this, because the topic may be opened while the request waits.
        check_writer(replica.topic, replica.config.kind, replica.state, PartitionWriter.COPIER)
        in_log = range(replica.log_start_offset, replica.end_offset)
        cancelled = zip(request.cancelled_offsets, request.cancelled_due_times, strict=True)
        state.cancel({offset: due_ms for offset, due_ms in cancelled if offset in in_log})
        rows = [
            DeliveryRefusal(
                each.offset, each.due_time, each.reason[:REASON_CHARACTERS_MAX], each.stored_at
            )
            for each in request.refused
        ]
        state.merge_kept(rows, range(request.refused_from, request.refused_below), done)
        if request.is_last:
            state.merge_progress(done)

    async def work() -> None:
        await asked.read(merge)
        await state.committed()

    return asked.answer(importing.ImportRoomStateResponse(), work())


def _check_page(request: importing.ImportRoomStateRequest) -> None:
    check_count("progress", request.progress, STORED_STEPS_MAX)
    check_count("refused", request.refused)
    check_count("cancelled_offsets", request.cancelled_offsets, CANCELLED_PER_PAGE)
    times = request.cancelled_due_times
    if len(times) != len(request.cancelled_offsets) or min(times, default=0) < 0:
        text = "cancelled_due_times must have a time for each of cancelled_offsets"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
