"""UnregisterBroker (64): removes a stopped broker from the cluster."""

from __future__ import annotations

from typing import Any

from metadata.quorum.controller_operations import REMOVE_BROKER
from partitions import wire
from partitions.api.admin.services import AdminServices
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.api.framework.controller_calls import Items
from partitions.errors import KafkaError
from partitions.security import CLUSTER, Operation

TIMEOUT_MS = 30_000
_Response = wire.messages(wire.ApiKey.UNREGISTER_BROKER).UnregisterBrokerResponse


def handle(services: AdminServices, context: RequestContext, request: Any) -> Answer:
    """The controller decides."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    items, body = Items(), _Response()
    items.ask(body, {"node": request.broker_id}, f"broker:{request.broker_id}")
    return services.calls.forward(context, REMOVE_BROKER, {}, items, body, TIMEOUT_MS)


def refuse(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error."""
    return _Response(error_code=error.code.value, error_message=error.message)
