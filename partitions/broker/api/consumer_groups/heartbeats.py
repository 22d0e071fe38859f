"""Holds the validation and the responses that the heartbeats of consumer, share and streams groups
have in common."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from metadata.cluster.feature_levels import CONSUMER_GROUPS
from partitions.broker.api.consumer_groups.membership import VisibleTopics
from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.framework.context import Answer, CancellablePending, RequestContext
from partitions.broker.coordinators.groups.assigned.requests import (
    JOINS,
    LEAVES_FOR_NOW,
    HeartbeatAnswer,
    MemberHeartbeat,
)
from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.groups.kinds import Assigned
from partitions.broker.security import Operation, group_resource, topic_resource
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError


def require_access(
    services: GroupServices,
    context: RequestContext,
    group_id: str,
    topics: Iterable[str],
    level: int = CONSUMER_GROUPS,
) -> None:
    """Raise KafkaError unless the client has READ on the group and DESCRIBE on all `topics`, and
    the cluster's feature level (`quorate.version`) is at least `level`."""
    services.access.require(context, Operation.READ, group_resource(group_id))
    if 0 < services.image().feature_level < level:  # an empty image has no coordinator either
        text = "some brokers may not know these groups yet: run `quorate cluster upgrade`"
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, text)
    for name in dict.fromkeys(topics):
        services.access.require(context, Operation.DESCRIBE, topic_resource(name))


def has_request_quota(services: GroupServices, context: RequestContext) -> bool:
    """Return whether a `request_percentage` applies to the client, even if it is within that."""
    limits = services.quotas.of(
        context.principal.name, context.client_id, services.reactor.now_us()
    )
    return limits is not None and limits.busy is not None


def member_faults(
    request: wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest
    | wire.streams_group_heartbeat.StreamsGroupHeartbeatRequest,
    *,
    gets_id: bool = False,
) -> dict[str, bool]:
    """Validate the ids, the epoch and the rebalance timeout of a consumer or streams group's
    heartbeat, as Kafka does.

    The result maps each possible error message to whether the request has that error. With
    `gets_id`, the member id may be empty, because the coordinator assigns one.
    """
    epoch = request.member_epoch
    return {
        "group_id: empty": not request.group_id,
        "member_id: empty": not request.member_id and not gets_id,
        "instance_id: empty": request.instance_id == "",
        "rack_id: empty": request.rack_id == "",
        "member_epoch: less than -2": epoch < LEAVES_FOR_NOW,
        "instance_id: only static members can leave temporarily": request.instance_id is None
        and epoch == LEAVES_FOR_NOW,
        "rebalance_timeout_ms: missing": epoch == JOINS and request.rebalance_timeout == -1,
    }


def refuse_faults(faults: dict[str, bool]) -> None:
    """Raise INVALID_REQUEST with the first message in `faults` whose value is true."""
    for fault, is_so in faults.items():
        if is_so:
            raise KafkaError(ErrorCode.INVALID_REQUEST, fault)


@dataclass(frozen=True, slots=True)
class Heartbeats[
    R: MemberHeartbeat,
    A: HeartbeatAnswer,
    H: wire.consumer_group_heartbeat.ConsumerGroupHeartbeatResponse
    | wire.share_group_heartbeat.ShareGroupHeartbeatResponse
    | wire.streams_group_heartbeat.StreamsGroupHeartbeatResponse,
]:
    """The heartbeat logic that consumer, share and streams groups share; one instance for each."""

    kind: type[Assigned[R, A]]
    empty: Callable[[], H]
    """Creates a response without an assignment."""

    def answer(
        self,
        coordinator: GroupCoordinator,
        group_id: str,
        request: R,
        topics: VisibleTopics,
        fill: Callable[[H, A], None],
    ) -> Answer[H]:
        """Pass a heartbeat to the coordinator, and respond at once if it changes nothing.

        `fill` adds the fields that are specific to this kind of group. If the client disconnects
        while it waits, its member stays until the session expires.
        """
        waiting: CancellablePending[H] = CancellablePending()

        def respond(answer: A | ErrorCode) -> H:
            response = self.empty()
            if isinstance(answer, ErrorCode):
                response.error_code = answer.value
            else:
                response.member_id, response.member_epoch = answer.member_id, answer.epoch
                response.heartbeat_interval = answer.next_ms
                fill(response, answer)
            return response

        def answered(answer: A | ErrorCode) -> None:
            if not waiting.done:
                waiting.resolve_with(lambda: respond(answer))

        answer = coordinator.group_heartbeat(self.kind, group_id, request, topics, answered)
        return waiting if answer is None else respond(answer)

    def refuse(self, context: RequestContext, request: wire.Request[H], error: KafkaError) -> H:
        """Build a heartbeat response that carries only this error."""
        response = self.empty()
        response.error_code, response.error_message = error.code.value, error.message
        return response
