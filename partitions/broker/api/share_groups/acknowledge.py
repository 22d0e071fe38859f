"""Handles ShareAcknowledge (79), with which members of share groups accept, release or reject
records, or renew their locks."""

from collections.abc import Callable, Iterable
from functools import partial

from partitions.broker.api.framework.context import Answer, RequestContext, guarded
from partitions.broker.api.framework.gather import Gather
from partitions.broker.api.framework.leadership import asked_topic
from partitions.broker.api.share_groups.services import ShareServices
from partitions.broker.api.share_groups.sessions import FINAL_EPOCH, FIRST_EPOCH, Name
from partitions.broker.coordinators.groups.share.share_partition import (
    Acknowledgement,
    AcknowledgeType,
)
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.broker.replicas.interface import Replica
from partitions.broker.security import Operation, group_resource, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import share_acknowledge as acks
from partitions.protocol.wire import share_fetch

MEMBER_ID_CHARACTERS_MAX = 36
TIMEOUT_US = 10_000_000
"""A request that acknowledges records of a share group waits at most this long for its
acknowledgements to be stored durably."""
_HINTED = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH)

_Request = acks.ShareAcknowledgeRequest | share_fetch.ShareFetchRequest
_Batch = acks.AcknowledgementBatch | share_fetch.AcknowledgementBatch
OnError = Callable[[KafkaError | None], None]


class _Answers(Gather[acks.ShareAcknowledgeResponse]):
    """A pending ShareAcknowledge response, with the addresses of leaders that it redirects to."""

    __slots__ = ("_context", "_services")

    def __init__(self, services: ShareServices, context: RequestContext) -> None:
        super().__init__()
        self._services = services
        self._context = context

    def finish(self, body: acks.ShareAcknowledgeResponse) -> acks.ShareAcknowledgeResponse:
        parts = [part for topic in body.responses for part in topic.partitions]
        nodes = dict.fromkeys([part.current_leader.leader_id for part in parts])
        body.node_endpoints = self._services.leadership.node_endpoints(
            acks.NodeEndpoint, self._context.listener, nodes
        )
        return body


def handle(
    services: ShareServices, context: RequestContext, request: acks.ShareAcknowledgeRequest
) -> Answer[acks.ShareAcknowledgeResponse]:
    """Apply the member's acknowledgements, and respond once the records' new states are durable."""
    name = check_member(services, context, request)
    if request.share_session_epoch == FIRST_EPOCH:
        text = "there is nothing to acknowledge at the start of a session"
        raise KafkaError(ErrorCode.INVALID_SHARE_SESSION_EPOCH, text)
    services.share_sessions.of(name, request.share_session_epoch)
    gather, topics, parts = _Answers(services, context), [], []
    for topic in request.topics:
        answers = [_part(part.partition_index) for part in topic.partitions]
        topics.append(
            acks.ShareAcknowledgeTopicResponse(topic_id=topic.topic_id, partitions=answers)
        )
        parts += [(topic.topic_id, *each) for each in zip(topic.partitions, answers, strict=True)]
    for topic_id, part, answer in parts:
        gather.expect()
        done = partial(_arrived, services, topic_id, gather, answer)
        acknowledge(services, context, name, request.is_renew_ack, topic_id, part, done)
    if request.share_session_epoch == FINAL_EPOCH:
        services.share_sessions.end(name, services.share_groups)
    lock_us = services.share_groups.rules(name[0]).limits.lock_us
    body = acks.ShareAcknowledgeResponse(responses=topics, acquisition_lock_timeout=lock_us // 1000)
    return gather.start(body, services.timeouts, context.received_us + TIMEOUT_US)


def check_member(services: ShareServices, context: RequestContext, request: _Request) -> Name:
    """Validate the group id and member id of a ShareFetch or ShareAcknowledge, require READ on the
    group, and return both ids.

    Also refuse a request that lists acknowledgements for the same partition more than once, since
    processing many such duplicates could take minutes.
    """
    group_id, member_id = request.group_id, request.member_id
    services.access.require(context, Operation.READ, group_resource(group_id or ""))
    if not group_id:
        code = ErrorCode.INVALID_REQUEST if group_id is None else ErrorCode.INVALID_GROUP_ID
        raise KafkaError(code, "group_id: empty")
    if not member_id or len(member_id) > MEMBER_ID_CHARACTERS_MAX:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "member_id must have 1 to 36 characters")
    partitions = [
        (topic.topic_id, part.partition_index)
        for topic in request.topics
        for part in topic.partitions
        if part.acknowledgement_batches
    ]
    if len(set(partitions)) < len(partitions):
        text = "acknowledgement_batches: given twice for one partition"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    return group_id, member_id


def leader_of(
    services: ShareServices, context: RequestContext, topic_id: bytes, number: int
) -> Replica:
    """Return the partition's leader replica. Raise KafkaError unless it is on this broker and the
    client may read the topic."""
    topic = asked_topic(services.image(), "", topic_id)
    assert topic is not None
    services.access.require(context, Operation.READ, topic_resource(topic.name))
    return services.leadership.leading_replica(topic, number)


def acknowledge(
    services: ShareServices,
    context: RequestContext,
    name: Name,
    renews: bool,
    topic_id: bytes,
    part: acks.AcknowledgePartition | share_fetch.FetchPartition,
    done: OnError,
) -> None:
    """Apply one partition's acknowledgements, and call `done` with None once they are durable, or
    with the error."""

    def written(error: ErrorCode) -> None:
        failed = KafkaError(error, "it is unknown whether the acknowledgements were stored")
        done(None if error is ErrorCode.NONE else failed)

    try:
        leader_of(services, context, topic_id, part.partition_index)
        found = _acknowledgements(part.acknowledgement_batches, renews)
        led = services.share_groups.find(ShareKey(name[0], topic_id, part.partition_index))
        if led is None:
            text = "the member has no locks: it has not read from this leader"
            raise KafkaError(ErrorCode.INVALID_RECORD_STATE, text)
        led.acknowledge(name[1], found, guarded(context, written))
    except KafkaError as error:
        done(error.with_traceback(None))


def _acknowledgements(batches: Iterable[_Batch], renews: bool) -> list[Acknowledgement]:
    """Convert one partition's acknowledgement batches from the wire format into `Acknowledgement`
    objects.

    Raise INVALID_REQUEST if their offset ranges overlap or are out of order, or if one renews a
    lock although `renews` is false.
    """
    found, after = [], 0
    for batch in batches:
        if not after <= batch.first_offset <= batch.last_offset or not batch.acknowledge_types:
            text = "acknowledgement_batches: empty, not in order, or without types"
            raise KafkaError(ErrorCode.INVALID_REQUEST, text)
        if AcknowledgeType.RENEW in batch.acknowledge_types and not renews:
            raise KafkaError(
                ErrorCode.INVALID_REQUEST, "acknowledge type 4 (RENEW) needs is_renew_ack"
            )
        after = batch.last_offset + 1
        found.append(
            Acknowledgement(batch.first_offset, batch.last_offset, batch.acknowledge_types)
        )
    return found


def _arrived(
    services: ShareServices,
    topic_id: bytes,
    gather: _Answers,
    answer: acks.PartitionData,
    error: KafkaError | None,
) -> None:
    answer.error_code = 0
    if error is not None:
        fail(services, topic_id, answer, error)
    gather.arrived()


def fail(
    services: ShareServices,
    topic_id: bytes,
    part: acks.PartitionData | share_fetch.PartitionData,
    error: KafkaError,
) -> None:
    """Write an error into a partition's result, with the current leader if the client has asked the
    wrong broker (KIP-951)."""
    part.error_code, part.error_message = error.code.value, error.message
    if error.code in _HINTED:
        topic = services.image().topics.get(topic_id)
        if leader := services.leadership.current_leader(topic, part.partition_index):
            part.current_leader.leader_id = leader.node
            part.current_leader.leader_epoch = leader.term


def _part(number: int) -> acks.PartitionData:
    return acks.PartitionData(
        partition_index=number,
        error_code=ErrorCode.REQUEST_TIMED_OUT.value,
        current_leader=acks.LeaderIdAndEpoch(leader_id=-1, leader_epoch=-1),
    )
