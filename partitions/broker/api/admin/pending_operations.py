"""Handles AlterWishes and ListWishes, our own requests that change and list pending operations.

A pending operation (formerly "wish") is long work such as decommissioning a broker, which
`metadata.cluster.quorum.reconciler` carries out.
"""

from collections.abc import Mapping
from functools import partial
from typing import Any

from metadata.cluster.quorum.controller_operations import ALTER_WISHES, LIST_WISHES, RECREATE_LOST
from metadata.cluster.reconciling.listing import STOP, ListedOperation, decode_rows
from metadata.cluster.reconciling.problems import Problem
from metadata.cluster.records import OperationKind
from partitions.broker.api.admin.hidden_topics import TopicFilter
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.controller_calls import RequestItems
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import alter_wishes, list_wishes

TIMEOUT_MS = 5_000
_KINDS = {
    "decommission": OperationKind.DECOMMISSION.value,
    "replace": OperationKind.REPLACE.value,
    "refill": OperationKind.REFILL.value,
    "recreate": None,
    "cancel": None,
}


def alter(
    services: AdminServices, context: RequestContext, request: alter_wishes.AlterWishesRequest
) -> Answer[alter_wishes.AlterWishesResponse]:
    """Handle AlterWishes, which starts or cancels a long-running cluster operation, such as
    decommissioning or replacing a broker. Respond when the controller has recorded the request, not
    when the operation has finished."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    if request.action not in _KINDS:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"the action is not one of {', '.join(_KINDS)}")
    if request.topic and request.action != "cancel":
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"{request.action} takes no topic")
    item = {
        "kind": _KINDS[request.action],
        "node": request.broker_id,
        "successor": request.successor_id,
        "topic": request.topic,
        "partition": request.partition,
    }
    subject = f"broker:{request.broker_id}"
    if request.topic:
        subject = f"topic:{request.topic}-{request.partition}"
    body, items = (
        alter_wishes.AlterWishesResponse(),
        RequestItems[alter_wishes.AlterWishesResponse](),
    )
    items.ask(body, item, f"{subject} {request.action}")
    operation = RECREATE_LOST if request.action == "recreate" else ALTER_WISHES
    return services.calls.forward(context, operation, {}, items, body, TIMEOUT_MS)


def show(
    services: AdminServices, context: RequestContext, request: list_wishes.ListWishesRequest
) -> Answer[list_wishes.ListWishesResponse]:
    """Handle ListWishes, which lists the unfinished long-running cluster operations, such as
    decommissioning a broker. The request goes to the controller, which alone knows what blocks
    them."""
    services.access.require(context, Operation.DESCRIBE, CLUSTER)
    body, items = list_wishes.ListWishesResponse(), RequestItems[list_wishes.ListWishesResponse]()
    items.ask(body, {}, "")
    unaudited = {"validate_only": True}
    fill = partial(_fill, services, TopicFilter(services, context))
    return services.calls.forward(context, LIST_WISHES, unaudited, items, body, TIMEOUT_MS, fill)


def _fill(
    services: AdminServices,
    shown: TopicFilter,
    body: list_wishes.ListWishesResponse,
    values: Mapping[str, Any],
) -> None:
    rows = [ListedOperation(STOP, each.node) for each in services.image().stop_reservation.holders]
    rows += [_without_hidden_names(row, shown) for row in decode_rows(values)]
    body.pending_operations = [
        list_wishes.PendingOperation(
            **row.fields(), cause=row.problem.cause.value if row.problem else ""
        )
        for row in rows
    ]


def _without_hidden_names(row: ListedOperation, shown: TopicFilter) -> ListedOperation:
    topic = row.named_topic()
    if not topic or shown.allows(topic):
        return row
    if row.problem is not None and not row.topic:
        text = f"a partition that you may not describe: {row.problem.text}"
        return row._replace(problem=Problem(text, row.problem.cause))
    topic, number = shown.place(topic, row.partition)
    return row._replace(topic=topic, partition=number)
