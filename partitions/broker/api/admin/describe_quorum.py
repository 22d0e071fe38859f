"""Handles DescribeQuorum (55), which describes the metadata quorum as its leader sees it. Any
broker forwards the request.

As in Kafka, the log is called `__cluster_metadata`, partition 0, though no topic of this name can
be read. Its offsets are indexes of Raft entries: the first entry has 1, and a log end offset is the
index of the last entry. `store_quorum` and `redundancy` serve further names of our own.
"""

from metadata.cluster.image import MetadataImage
from metadata.cluster.quorum.description import QuorumMember, QuorumView
from partitions.broker.api.admin import redundancy, store_quorum
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, CancellablePending, RequestContext
from partitions.broker.api.framework.services import QuorumReply
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import describe_quorum as schema

TOPIC, PARTITION = "__cluster_metadata", 0
PEER_LISTENER = "PEER"
"""DescribeQuorum needs a listener name for the address on which a voter receives Raft traffic from
other brokers. That address has no name in the broker's settings, so this one is reported."""
NO_NODE = NO_EPOCH = NO_OFFSET = -1


def handle(
    services: AdminServices, context: RequestContext, request: schema.DescribeQuorumRequest
) -> Answer[schema.DescribeQuorumResponse]:
    """Handle DescribeQuorum, normally by getting the state of the metadata quorum from the
    controller.

    A request for one of quorate's special topic names describes other Raft groups instead: that of
    the key-value store (`__store`), those with a replica out of sync (`__lagging`), or those that
    depend on a given broker (`__needing`).
    """
    services.access.require(context, Operation.DESCRIBE, CLUSTER)
    asked = [_asked(topic) for topic in request.topics]
    if asked == [(store_quorum.TOPIC, [PARTITION])]:
        view = services.store_view()
        if view is None:
            return _failed(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "this broker has no store", asked)
        return store_quorum.response(view, services.reactor.wall_ms())
    match asked:
        case [(redundancy.LAGGING, [0])]:
            return redundancy.lagging(services, context)
        case [(redundancy.NEEDING, [node])] if node >= 0:
            return redundancy.needing(services, context, node)
    pending: CancellablePending[schema.DescribeQuorumResponse] = CancellablePending()

    def replied(reply: QuorumReply) -> None:
        if not pending.done:
            pending.resolve_with(lambda: _response(services.image(), asked, reply))

    services.controller.describe_quorum(replied)
    return pending


def _response(
    image: MetadataImage, asked: list[tuple[str, list[int]]], reply: QuorumReply
) -> schema.DescribeQuorumResponse:
    if reply.view is None:
        return _failed(reply.error, reply.message, asked)
    told = False
    topics = []
    for name, numbers in asked:
        partitions = []
        for number in numbers:
            partitions.append(_partition(name, number, None if told else reply.view))
            told = told or (name, number) == (TOPIC, PARTITION)
        topics.append(schema.ResponseTopicData(topic_name=name, partitions=partitions))
    nodes = _nodes(image, reply.view) if told else []
    return schema.DescribeQuorumResponse(error_message=None, topics=topics, nodes=nodes)


def _asked(topic: schema.RequestTopicData) -> tuple[str, list[int]]:
    return topic.topic_name, [partition.partition_index for partition in topic.partitions]


def _partition(name: str, number: int, view: QuorumView | None) -> schema.ResponsePartitionData:
    """Describe one requested partition. `view` is None if the quorum was already described earlier
    in the response."""
    if (name, number) != (TOPIC, PARTITION):
        text = f"only {TOPIC}-{PARTITION} is the metadata quorum's log"
        return _no_partition(number, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, text)
    if view is None:
        return _no_partition(number, ErrorCode.INVALID_REQUEST, "the partition is duplicated")
    return schema.ResponsePartitionData(
        partition_index=number,
        error_code=0,
        error_message=None,
        leader_id=view.leader,
        leader_epoch=view.term,
        high_watermark=view.commit,
        current_voters=[_state(member) for member in view.voters],
        observers=[_state(member) for member in view.observers],
    )


def _state(member: QuorumMember) -> schema.ReplicaState:
    return schema.ReplicaState(
        replica_id=member.node,
        replica_directory_id=member.directory,
        log_end_offset=member.end,
        last_fetch_timestamp=member.heard_ms,
        last_caught_up_timestamp=member.caught_up_ms,
    )


def _nodes(image: MetadataImage, view: QuorumView) -> list[schema.Node]:
    """Return the peer addresses of the voters, leaving out any voter that has not registered, or
    not since a restore."""
    found = []
    for voter in view.voters:
        broker = image.brokers.get(voter.node)
        if broker is not None and broker.has_listeners:
            mine = broker.registration
            address = schema.Listener(name=PEER_LISTENER, host=mine.peer_host, port=mine.peer_port)
            found.append(schema.Node(node_id=voter.node, listeners=[address]))
    return found


def _no_partition(
    number: int, code: ErrorCode, message: str | None
) -> schema.ResponsePartitionData:
    return schema.ResponsePartitionData(
        partition_index=number,
        error_code=code.value,
        error_message=message,
        leader_id=NO_NODE,
        leader_epoch=NO_EPOCH,
        high_watermark=NO_OFFSET,
        current_voters=[],
        observers=[],
    )


def _failed(
    code: ErrorCode, message: str | None, asked: list[tuple[str, list[int]]]
) -> schema.DescribeQuorumResponse:
    return schema.DescribeQuorumResponse(
        error_code=code.value,
        error_message=message,
        topics=[
            schema.ResponseTopicData(
                topic_name=name,
                partitions=[_no_partition(number, code, message) for number in numbers],
            )
            for name, numbers in asked
        ],
        nodes=[],
    )


def refuse(
    context: RequestContext, request: schema.DescribeQuorumRequest, error: KafkaError
) -> schema.DescribeQuorumResponse:
    """Build a response that has this error at the top level and in every requested partition."""
    return _failed(error.code, error.message, [_asked(topic) for topic in request.topics])
