"""UnregisterBroker (64): removes a stopped broker from the cluster."""

from __future__ import annotations

from metadata.quorum.controller_operations import REMOVE_BROKER
from partitions.api.admin.services import AdminServices
from partitions.api.framework.context import Answer, RequestContext
from partitions.api.framework.controller_calls import Items
from partitions.errors import KafkaError
from partitions.security import CLUSTER, Operation
from partitions.wire import unregister_broker as schema

TIMEOUT_MS = 30_000


def handle(
    services: AdminServices, context: RequestContext, request: schema.UnregisterBrokerRequest
) -> Answer[schema.UnregisterBrokerResponse]:
    """The controller decides."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    items, body = Items[schema.UnregisterBrokerResponse](), schema.UnregisterBrokerResponse()
    items.ask(body, {"node": request.broker_id}, f"broker:{request.broker_id}")
    return services.calls.forward(context, REMOVE_BROKER, {}, items, body, TIMEOUT_MS)


def refuse(
    context: RequestContext, request: schema.UnregisterBrokerRequest, error: KafkaError
) -> schema.UnregisterBrokerResponse:
    """The error."""
    return schema.UnregisterBrokerResponse(error_code=error.code.value, error_message=error.message)
