"""AddRaftVoter (80) and RemoveRaftVoter (81): change the voters of the metadata quorum."""

from __future__ import annotations

from typing import Any

from metadata.quorum.controller_operations import ADD_VOTER, REMOVE_VOTER
from partitions import wire
from partitions.api.admin.services import AdminServices
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.api.framework.controller_calls import Items, fail
from partitions.errors import ErrorCode, KafkaError
from partitions.security import CLUSTER, Operation

REMOVE_TIMEOUT_MS = 30_000
_Added = wire.messages(wire.ApiKey.ADD_RAFT_VOTER).AddRaftVoterResponse
_Removed = wire.messages(wire.ApiKey.REMOVE_RAFT_VOTER).RemoveRaftVoterResponse


def add(services: AdminServices, context: RequestContext, request: Any) -> Answer:
    """Answered when the broker votes. Its listeners are those that it has registered with."""
    return _forward(services, context, request, ADD_VOTER, _Added(), request.timeout)


def remove(services: AdminServices, context: RequestContext, request: Any) -> Answer:
    """Answered when the broker does not vote any more."""
    return _forward(services, context, request, REMOVE_VOTER, _Removed(), REMOVE_TIMEOUT_MS)


def _forward(
    services: AdminServices,
    context: RequestContext,
    request: Any,
    operation: str,
    body: Body,
    timeout_ms: int,
) -> Answer:
    services.access.require(context, Operation.ALTER, CLUSTER)
    if request.cluster_id not in (None, services.cluster_id):
        text = f"this is cluster {services.cluster_id}, not {request.cluster_id}"
        fail(body, ErrorCode.INCONSISTENT_CLUSTER_ID, text)
        return body
    items = Items()
    item = {"node": request.voter_id, "directory": request.voter_directory_id}
    items.ask(body, item, f"voter:{request.voter_id}")
    return services.calls.forward(context, operation, {}, items, body, timeout_ms)


def refuse_add(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for the whole request."""
    return _Added(error_code=error.code.value, error_message=error.message)


def refuse_remove(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """The error for the whole request."""
    return _Removed(error_code=error.code.value, error_message=error.message)
