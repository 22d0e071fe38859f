"""Handles ListRefused, RetryRefused and DropRefused. A delay topic holds records until they are
due, and then delivers them to a target topic. These requests list, resend and discard the records
that it has kept because the target topic refused them."""

from metadata.cluster.settings.kinds import PartitionWriter
from partitions.broker.api.admin.delays.request import RECORDS_MAX, DelayRequest, check_count
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.delay_permissions import require_write_on_targets
from partitions.broker.delays.control_entries import DeliveryRefusal
from partitions.broker.delays.index import WaitingRecord
from partitions.broker.delays.moving import read_kept
from partitions.broker.replicas.admission import check_writer
from partitions.broker.security import Operation, topic_resource
from partitions.protocol.wire import drop_refused as dropping
from partitions.protocol.wire import list_refused as listing
from partitions.protocol.wire import retry_refused as retrying


def list_refused(
    services: AdminServices, context: RequestContext, request: listing.ListRefusedRequest
) -> Answer[listing.ListRefusedResponse]:
    """Handle ListRefused, which lists the records that a delay topic could not deliver when they
    were due, because the topic that should receive them refused them. The listing is paginated, and
    includes the records' contents if requested."""
    operation = Operation.READ if request.with_contents else Operation.DESCRIBE
    services.access.require(context, operation, topic_resource(request.topic))
    asked = DelayRequest(services, context, request.topic, request.partition)
    body = listing.ListRefusedResponse()

    async def work() -> None:
        rows = asked.state.kept.listed(request.after_offset, RECORDS_MAX)
        found: dict[int, WaitingRecord | None] = {}
        if request.with_contents:
            found = await read_kept(
                services.reactor, asked.state, asked.delay_partition.index, rows
            )
            del rows[len(found) :]
        await asked.state.committed()
        body.records = [_shown(row, found.get(row.offset)) for row in rows]

    return asked.answer(body, work())


def _shown(row: DeliveryRefusal, stored: WaitingRecord | None) -> listing.KeptRecord:
    shown = listing.KeptRecord(
        offset=row.offset, due_time=row.due_ms, reason=row.reason, stored_at=row.stored_at
    )
    if stored is not None:
        record = stored.record()
        shown.key, shown.value = record.key, record.value
        shown.headers = [
            listing.KeptHeader(key=name.encode(), value=value) for name, value in record.headers
        ]
    return shown


def retry_refused(
    services: AdminServices, context: RequestContext, request: retrying.RetryRefusedRequest
) -> Answer[retrying.RetryRefusedResponse]:
    """Handle RetryRefused, which makes a delay topic try again to deliver records that its target
    topic has refused. Respond when each record has been delivered or refused again."""
    services.access.require(context, Operation.WRITE, topic_resource(request.topic))
    require_write_on_targets(services, context, request.topic)
    check_count("offsets", request.offsets)
    asked = DelayRequest(services, context, request.topic, request.partition)
    asked.require_new_formats("retries of refused records")
    replica, body = asked.delay_partition.replica, retrying.RetryRefusedResponse()
    check_writer(replica.topic, replica.config.kind, replica.state, PartitionWriter.PRODUCER)

    async def work() -> None:
        rows = asked.state.kept.rows
        offsets = sorted(rows.keys() & request.offsets, key=lambda at: (rows[at].due_ms, at))
        retries = {offset: asked.delivery.retry(offset) for offset in offsets}
        await asked.until_settled(
            lambda: [each for each in retries.values() if each.obstacle is None]
        )
        await asked.state.committed()
        body.delivered = [offset for offset, retry in retries.items() if not retry.obstacle]
        body.kept = [
            retrying.StillKept(offset=offset, reason=retry.obstacle)
            for offset, retry in retries.items()
            if retry.obstacle
        ]
        asked.audit(len(body.delivered))

    return asked.answer(body, work())


def drop_refused(
    services: AdminServices, context: RequestContext, request: dropping.DropRefusedRequest
) -> Answer[dropping.DropRefusedResponse]:
    """Handle DropRefused, which discards records that a delay topic has kept because its target
    topic refused them. Respond once the removal is committed; the records are then never
    delivered."""
    services.access.require(context, Operation.DELETE, topic_resource(request.topic))
    check_count("offsets", request.offsets)
    asked = DelayRequest(services, context, request.topic, request.partition)
    body, offsets = dropping.DropRefusedResponse(), set(request.offsets)

    async def work() -> None:
        # A retry in flight may still arrive. Wait for its outcome, so that a record that was
        # delivered is not reported as dropped.
        await asked.until_settled(lambda: offsets & asked.delivery.being_retried())
        dropped = sorted(asked.state.kept.rows.keys() & offsets)
        asked.state.kept.change(removed=dropped)
        await asked.state.committed()
        body.dropped = dropped
        asked.audit(len(dropped))

    return asked.answer(body, work())
