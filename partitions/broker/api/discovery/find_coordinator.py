"""Handles FindCoordinator (10), which finds the coordinator of a group, a transactional id, or a
share group's state for one partition.

The coordinator is the leader of the key's partition of `__consumer_offsets`, `__transaction_state`
or `__share_group_state`. The first request creates that topic. A leader on the other side of a
network partition is guessed (`leader_guesses`).
"""

import re
from functools import partial

from metadata.cluster.image import BrokerImage, Topic
from partitions.broker.api.discovery.leader_guesses import LeaderGuesses
from partitions.broker.api.discovery.services import DiscoveryServices
from partitions.broker.api.framework.context import (
    Answer,
    CancellablePending,
    RequestContext,
    guarded,
)
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.framework.leadership import endpoint
from partitions.broker.api.framework.request_slices import RequestSlices
from partitions.broker.security import (
    CLUSTER,
    Operation,
    Resource,
    group_resource,
    transaction_resource,
)
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import find_coordinator as schema

GROUP, TRANSACTION, SHARE = range(3)
"""The values of `key_type`. A SHARE key consists of group, topic id and partition."""
KEYS_MAX = 10_000
TIMEOUT_US = 5_000_000
KAFKAJS_VERSION = 2
"""The highest version of FindCoordinator that KafkaJS has."""
BATCH_VERSION = 4
"""From this version, one FindCoordinator can have several keys."""
_SHARE_KEY = re.compile(r".+:[\w-]{22}:\d{1,10}", re.ASCII | re.DOTALL)


def handle(
    services: DiscoveryServices, context: RequestContext, request: schema.FindCoordinatorRequest
) -> Answer[schema.FindCoordinatorResponse]:
    """Handle FindCoordinator. If the internal topic of the requested kind of coordinator, such as
    `__consumer_offsets`, is missing, create it first, and respond once it exists or its creation
    has failed. The creation continues if the client disconnects."""
    if request.key_type not in (GROUP, TRANSACTION, SHARE):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"key_type {request.key_type}: coordinators are for groups (0), transactions (1) and "
            "the states of share groups (2)",
        )
    keys = _keys(context, request)
    if len(keys) > KEYS_MAX:
        text = f"{len(keys)} coordinators in one request, at most {KEYS_MAX} are found"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    resources = [_resource(name, request.key_type) for name in keys]
    operation = _operation(request.key_type)
    if not any(services.access.is_allowed(context, operation, each) for each in resources):
        return _answer(services, context, request)  # nobody without permissions creates the topic
    wait: CancellablePending[schema.FindCoordinatorResponse] = CancellablePending()

    def made() -> None:
        if wait.done:
            return
        answer = _answer(services, context, request)
        if isinstance(answer, Gather):
            answer.then(wait.resolve)
        else:
            assert isinstance(answer, schema.FindCoordinatorResponse)
            wait.resolve(answer)

    services.coordinator_topics[request.key_type].ensure(guarded(context, made))
    return wait


def _keys(context: RequestContext, request: schema.FindCoordinatorRequest) -> list[str]:
    if context.api_version < BATCH_VERSION:
        return [request.key]
    return list(dict.fromkeys(request.coordinator_keys))


def _resource(name: str, kind: int) -> Resource:
    if kind == SHARE:
        return CLUSTER
    return group_resource(name) if kind == GROUP else transaction_resource(name)


def _operation(kind: int) -> Operation:
    return Operation.CLUSTER_ACTION if kind == SHARE else Operation.DESCRIBE


def _answer(
    services: DiscoveryServices, context: RequestContext, request: schema.FindCoordinatorRequest
) -> Answer[schema.FindCoordinatorResponse]:
    gather = Gather[schema.FindCoordinatorResponse]()
    slices = RequestSlices(services.groups.request_slices, context, gather)
    late = KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "the request has timed out; try again")
    found = [_failed(key, late) for key in _keys(context, request)]

    def fill_in(position: int) -> None:
        key = found[position].key
        try:
            found[position] = _found(services, context, key, request.key_type)
        except KafkaError as error:
            found[position] = _failed(key, error)

    for position in range(len(found)):
        slices.run(1, partial(fill_in, position))
    return gather.start(
        _body(context, found), services.timeouts, services.reactor.now_us() + TIMEOUT_US
    )


def _found(
    services: DiscoveryServices, context: RequestContext, name: str, kind: int
) -> schema.Coordinator:
    services.access.require(context, _operation(kind), _resource(name, kind))
    if kind == SHARE and not _SHARE_KEY.fullmatch(name):
        text = "the key of a share group's state is GROUP:TOPIC_ID:PARTITION"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    coordinators = (services.groups, services.transactions, services.share_states)[kind]
    partition = coordinators.partition_of(name)
    if partition is None:
        raise KafkaError(
            ErrorCode.COORDINATOR_NOT_AVAILABLE,
            f"{coordinators.topic} cannot be created yet; the broker's log says why",
        )
    # A new coordinator trusts KafkaJS's older connections. After a wrong guess, one of them could
    # still hold an EndTxn of a client that only looks like KafkaJS, and has repeated it elsewhere.
    is_like_kafkajs = context.api_version <= KAFKAJS_VERSION and not context.is_not_kafkajs
    may_guess = kind != TRANSACTION or not is_like_kafkajs
    node = _leader(services, services.image().topic(coordinators.topic), partition, may_guess)
    address = None if node is None else endpoint(node, context.listener)
    if node is None or address is None:
        raise KafkaError(
            ErrorCode.COORDINATOR_NOT_AVAILABLE,
            f"{coordinators.topic}-{partition} has no leader that clients can reach; try again",
        )
    if kind == TRANSACTION:
        services.transactions.looked_up(partition, name, context.connection_id, node.node)
    return schema.Coordinator(
        key=name,
        node_id=node.node,
        host=address.host,
        port=address.port,
        error_code=0,
        error_message=None,
    )


def _leader(
    services: DiscoveryServices, topic: Topic | None, number: int, may_guess: bool
) -> BrokerImage | None:
    brokers = services.image().brokers
    leader = services.leadership.current_leader(topic, number)
    broker = None if leader is None else brokers.get(leader.node)
    if broker is None or not services.leadership.is_live(broker):
        leader = None
    if topic is not None and may_guess:
        leader = LeaderGuesses(services).leader(topic.partitions[number], leader)
    return None if leader is None else brokers[leader.node]


def _failed(key: str, error: KafkaError) -> schema.Coordinator:
    return schema.Coordinator(
        key=key,
        node_id=-1,
        host="",
        port=-1,
        error_code=error.code.value,
        error_message=error.message,
    )


def _body(
    context: RequestContext, found: list[schema.Coordinator]
) -> schema.FindCoordinatorResponse:
    if context.api_version >= BATCH_VERSION:
        return schema.FindCoordinatorResponse(coordinators=found)
    (one,) = found
    return schema.FindCoordinatorResponse(
        error_code=one.error_code,
        error_message=one.error_message,
        node_id=one.node_id,
        host=one.host,
        port=one.port,
    )


def refuse(
    context: RequestContext, request: schema.FindCoordinatorRequest, error: KafkaError
) -> schema.FindCoordinatorResponse:
    """Build a response in which every requested key has this error."""
    return _body(context, [_failed(key, error) for key in _keys(context, request)])
