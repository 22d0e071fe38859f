"""AddRaftVoter (80) and RemoveRaftVoter (81) change the voters of the metadata quorum, and
UnregisterBroker (64) removes a stopped broker from the cluster."""

from metadata.cluster.quorum.controller_operations import ADD_VOTER, REMOVE_BROKER, REMOVE_VOTER
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.controller_calls import RequestItems, Result, fail
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import add_raft_voter, remove_raft_voter, unregister_broker

REMOVE_TIMEOUT_MS = 30_000


def add(
    services: AdminServices, context: RequestContext, request: add_raft_voter.AddRaftVoterRequest
) -> Answer[add_raft_voter.AddRaftVoterResponse]:
    """Make a broker a voter of the metadata quorum, and respond once it is one. The request's
    listeners are ignored in favour of those that the broker has registered."""
    return _forward(
        services,
        context,
        request,
        ADD_VOTER,
        add_raft_voter.AddRaftVoterResponse(),
        request.timeout,
    )


def remove(
    services: AdminServices,
    context: RequestContext,
    request: remove_raft_voter.RemoveRaftVoterRequest,
) -> Answer[remove_raft_voter.RemoveRaftVoterResponse]:
    """Remove a voter from the metadata quorum, and respond once it no longer votes."""
    return _forward(
        services,
        context,
        request,
        REMOVE_VOTER,
        remove_raft_voter.RemoveRaftVoterResponse(),
        REMOVE_TIMEOUT_MS,
    )


def unregister(
    services: AdminServices,
    context: RequestContext,
    request: unregister_broker.UnregisterBrokerRequest,
) -> Answer[unregister_broker.UnregisterBrokerResponse]:
    """Forward UnregisterBroker to the controller, which decides whether the broker can be
    removed."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    body = unregister_broker.UnregisterBrokerResponse()
    items = RequestItems[unregister_broker.UnregisterBrokerResponse]()
    items.ask(body, {"node": request.broker_id}, f"broker:{request.broker_id}")
    return services.calls.forward(context, REMOVE_BROKER, {}, items, body, REMOVE_TIMEOUT_MS)


def unregister_controller(
    services: AdminServices,
    context: RequestContext,
    request: wire.unregister_controller.UnregisterControllerRequest,
) -> wire.unregister_controller.UnregisterControllerResponse:
    """Refuse UnregisterController, because voters are registered only as brokers."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    text = "this cluster has no separate controllers: use `quorate broker remove`"
    raise KafkaError(ErrorCode.CONTROLLER_ID_NOT_REGISTERED, text)


def _forward[A: Result](
    services: AdminServices,
    context: RequestContext,
    request: add_raft_voter.AddRaftVoterRequest | remove_raft_voter.RemoveRaftVoterRequest,
    operation: str,
    body: A,
    timeout_ms: int,
) -> Answer[A]:
    services.access.require(context, Operation.ALTER, CLUSTER)
    if request.cluster_id not in (None, services.cluster_id):
        text = f"this is cluster {services.cluster_id}, not {request.cluster_id}"
        fail(body, ErrorCode.INCONSISTENT_CLUSTER_ID, text)
        return body
    items = RequestItems[A]()
    item = {"node": request.voter_id, "directory": request.voter_directory_id}
    items.ask(body, item, f"voter:{request.voter_id}")
    return services.calls.forward(context, operation, {}, items, body, timeout_ms)
