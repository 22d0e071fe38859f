"""Handles DescribeTopicPartitions (75), which describes topics like Metadata, but in pages.

Topics are sorted by name. A page has a limited number of partitions, and its cursor points to the
next one. Kafka's eligible leader replicas do not apply, because any replica that a majority elects
has all acknowledged records. So both lists of them are empty.
"""

from collections.abc import Iterable

from metadata.cluster.decisions.topics import name_fault
from metadata.cluster.image import MetadataImage, Topic
from partitions.broker.api.discovery.services import DiscoveryServices
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.api.framework.leadership import endpoint
from partitions.broker.security import Operation, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import INTERNAL_TOPICS
from partitions.protocol.wire import describe_topic_partitions as schema

NO_NODE = NO_EPOCH = -1
NO_ID = bytes(16)
_Topic = schema.DescribeTopicPartitionsResponseTopic


def handle(
    services: DiscoveryServices,
    context: RequestContext,
    request: schema.DescribeTopicPartitionsRequest,
) -> schema.DescribeTopicPartitionsResponse:
    """Describe the named topics, or all that the client may describe, starting at the request's
    cursor."""
    named = {topic.name for topic in request.topics}
    first_topic, first_partition = _start(request.cursor, named)
    page = _Page(services, context, request.response_partition_limit)
    names = named or services.image().topic_ids.keys()
    page.fill(_wanted(names, first_topic), first_topic, first_partition, bool(request.topics))
    return schema.DescribeTopicPartitionsResponse(topics=page.topics, next_cursor=page.next_cursor)


def _start(cursor: schema.Cursor | None, named: set[str]) -> tuple[str, int]:
    if cursor is None:
        return "", 0
    if named and cursor.topic_name not in named:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST, "the cursor's topic is not among the topics of the request"
        )
    if cursor.partition_index < 0:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST, f"cursor: partition {cursor.partition_index} is negative"
        )
    return cursor.topic_name, cursor.partition_index


def _wanted(names: Iterable[str], first: str) -> list[str]:
    return sorted(name for name in names if name >= first)


class _Page:
    """One page of a response, with the cursor of the next page."""

    def __init__(self, services: DiscoveryServices, context: RequestContext, limit: int) -> None:
        self._services = services
        self._context = context
        self._image: MetadataImage = services.image()
        self._live = services.leadership.live_replicas()
        self._partitions_left = max(1, min(limit, services.settings.described_partitions_max))
        self.topics: list[_Topic] = []
        self.next_cursor: schema.Cursor | None = None

    def fill(self, names: list[str], first_topic: str, first_partition: int, named: bool) -> None:
        """Add the topics in `names`, until the page has reached its limit of partitions.

        `named` is true if the client has listed them; those that it may not describe then get an
        error instead of being left out.
        """
        access = self._services.access
        may_see = access.may_access if named else access.is_allowed
        unfinished = self._services.unfinished_topics()
        for name in names:
            if name in unfinished and not named:
                continue
            allowed = may_see(self._context, Operation.DESCRIBE, topic_resource(name))
            topic = None if name in unfinished else self._image.topic(name)
            if not allowed:
                if named:
                    self.topics.append(_failed(name, ErrorCode.TOPIC_AUTHORIZATION_FAILED))
            elif not self._partitions_left:
                self.next_cursor = schema.Cursor(topic_name=name, partition_index=0)
                return
            elif topic is None:
                self.topics.append(self._missing(name))
            elif not self._add(topic, first_partition if name == first_topic else 0):
                return

    def _missing(self, name: str) -> _Topic:
        """Build the result for an unknown topic. It includes the authorized operations, which show
        whether the client may create it."""
        unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        answer = _failed(name, ErrorCode.INVALID_TOPIC_EXCEPTION if name_fault(name) else unknown)
        allowed = self._services.access.operations_on_topic(self._context, name)
        answer.topic_authorized_operations = allowed
        return answer

    def _add(self, topic: Topic, first: int) -> bool:
        """Add the topic's partitions from number `first` on to the DescribeTopicPartitions
        response, and return whether all of them fit within its limit of partitions."""
        end = min(len(topic.partitions), first + self._partitions_left)
        partitions = [self._partition(topic, number) for number in range(first, end)]
        self._partitions_left -= len(partitions)
        self.topics.append(
            _Topic(
                error_code=0,
                name=topic.name,
                topic_id=topic.topic_id,
                is_internal=topic.name in INTERNAL_TOPICS,
                partitions=partitions,
                topic_authorized_operations=self._services.access.operations_on_topic(
                    self._context, topic.name
                ),
            )
        )
        if end >= len(topic.partitions):
            return True
        self.next_cursor = schema.Cursor(topic_name=topic.name, partition_index=end)
        return False

    def _partition(
        self, topic: Topic, number: int
    ) -> schema.DescribeTopicPartitionsResponsePartition:
        state = self._services.leadership.partition_state(self._live, topic.partitions[number])
        code, node, epoch = ErrorCode.LEADER_NOT_AVAILABLE, NO_NODE, NO_EPOCH
        if state.leader is not None:
            code, node, epoch = ErrorCode.NONE, state.leader.node, state.leader.term
            if endpoint(self._image.brokers[node], self._context.listener) is None:
                code, node, epoch = ErrorCode.LISTENER_NOT_FOUND, NO_NODE, NO_EPOCH
        return schema.DescribeTopicPartitionsResponsePartition(
            error_code=code.value,
            partition_index=number,
            leader_id=node,
            leader_epoch=epoch,
            replica_nodes=state.nodes,
            isr_nodes=state.in_sync,
            eligible_leader_replicas=[],
            last_known_elr=[],
            offline_replicas=[node for node in state.nodes if node in state.offline],
        )


def _failed(name: str, code: ErrorCode) -> _Topic:
    return _Topic(error_code=code.value, name=name, topic_id=NO_ID, partitions=[])


def refuse(
    context: RequestContext, request: schema.DescribeTopicPartitionsRequest, error: KafkaError
) -> schema.DescribeTopicPartitionsResponse:
    """Build a response in which every named topic has this error. There is no top-level error
    code."""
    return schema.DescribeTopicPartitionsResponse(
        topics=[_failed(topic.name, error.code) for topic in request.topics], next_cursor=None
    )
