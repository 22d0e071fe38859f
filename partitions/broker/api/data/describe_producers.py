"""Handles DescribeProducers (61), which lists the idempotent producers that this broker's replicas
remember."""

from metadata.cluster.decisions.topics import name_fault
from partitions.broker.api.data.services import DataServices
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.offline import storage_error
from partitions.broker.security import Operation, topic_resource
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import describe_producers as schema

PRODUCERS_MAX = 100_000
"""One response lists at most this many producers. A single partition remembers at most a tenth as
many."""
NO_COORDINATOR = -1


def handle(
    services: DataServices, context: RequestContext, request: schema.DescribeProducersRequest
) -> schema.DescribeProducersResponse:
    """List the producers of each requested partition. Any replica can serve the request, leader or
    follower."""
    listing = _Listing(services, context)
    topics = [
        schema.TopicResponse(
            name=topic.name,
            partitions=[listing.partition(topic.name, n) for n in topic.partition_indexes],
        )
        for topic in request.topics
    ]
    return schema.DescribeProducersResponse(topics=topics)


class _Listing:
    """Builds the results of one request, and limits the total number of producers in them."""

    def __init__(self, services: DataServices, context: RequestContext) -> None:
        self._services = services
        self._context = context
        self._producers_left = PRODUCERS_MAX
        self._seen: set[tuple[str, int]] = set()

    def partition(self, name: str, number: int) -> schema.PartitionResponse:
        """Return the result for one partition, with its producers or an error."""
        try:
            return _result(number, ErrorCode.NONE, None, self._producers(name, number))
        except KafkaError as error:
            return _result(number, error.code, error.message, [])

    def _producers(self, name: str, number: int) -> list[schema.ProducerState]:
        if (name, number) in self._seen:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "the partition is duplicated")
        self._seen.add((name, number))
        producers = self._replica(name, number).active_producers()
        if len(producers) > self._producers_left:
            text = f"more than {PRODUCERS_MAX} producers in all: request fewer partitions at once"
            raise KafkaError(ErrorCode.INVALID_REQUEST, text)
        self._producers_left -= len(producers)
        return [
            schema.ProducerState(
                producer_id=each.producer_id,
                producer_epoch=each.epoch,
                last_sequence=each.last_sequence,
                last_timestamp=each.last_timestamp,
                coordinator_epoch=each.coordinator_epoch or NO_COORDINATOR,
                current_txn_start_offset=each.transaction_start,
            )
            for each in producers
        ]

    def _replica(self, name: str, number: int) -> Replica:
        services = self._services
        if fault := name_fault(name):
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"a topic's name {fault}")
        services.access.require(self._context, Operation.READ, topic_resource(name))
        topic = services.image().topic(name)
        if topic is None or not 0 <= number < len(topic.partitions):
            text = "there is no such topic or partition"
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, text)
        replica = services.partitions.replica(topic.topic_id, number)
        if replica is None:
            if services.partitions.is_offline(topic.partitions[number].group):
                raise storage_error(name, number)
            text = f"node {services.node_id} has no replica of {name}-{number}"
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, text)
        return replica


def _result(
    number: int, code: ErrorCode, message: str | None, producers: list[schema.ProducerState]
) -> schema.PartitionResponse:
    return schema.PartitionResponse(
        partition_index=number,
        error_code=code.value,
        error_message=message,
        active_producers=producers,
    )


def refuse(
    context: RequestContext, request: schema.DescribeProducersRequest, error: KafkaError
) -> schema.DescribeProducersResponse:
    """Build a response in which every requested partition has this error."""
    return schema.DescribeProducersResponse(
        topics=[
            schema.TopicResponse(
                name=topic.name,
                partitions=[
                    _result(n, error.code, error.message, []) for n in topic.partition_indexes
                ],
            )
            for topic in request.topics
        ]
    )
