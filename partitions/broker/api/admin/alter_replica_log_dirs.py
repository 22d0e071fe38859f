"""Handles AlterReplicaLogDirs (34). A broker has one log directory, so nothing is ever moved."""

from collections.abc import Callable

from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import alter_replica_log_dirs as schema


def handle(
    services: AdminServices, context: RequestContext, request: schema.AlterReplicaLogDirsRequest
) -> schema.AlterReplicaLogDirsResponse:
    """Report success for each replica that is already in the requested directory."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    image = services.image()

    def outcome(path: str, name: str, number: int) -> ErrorCode:
        topic = image.topic(name)
        if path != services.log_directory:
            return ErrorCode.LOG_DIR_NOT_FOUND
        if topic is None or not 0 <= number < len(topic.partitions):
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if services.partitions.replica(topic.topic_id, number) is not None:
            return ErrorCode.NONE
        is_offline = services.partitions.is_offline(topic.partitions[number].group)
        return ErrorCode.KAFKA_STORAGE_ERROR if is_offline else ErrorCode.REPLICA_NOT_AVAILABLE

    return _response(request, outcome)


def refuse(
    context: RequestContext, request: schema.AlterReplicaLogDirsRequest, error: KafkaError
) -> schema.AlterReplicaLogDirsResponse:
    """Build a response in which every requested partition has this error."""
    return _response(request, lambda path, name, number: error.code)


def _response(
    request: schema.AlterReplicaLogDirsRequest, outcome: Callable[[str, str, int], ErrorCode]
) -> schema.AlterReplicaLogDirsResponse:
    """Build the response from each partition's `outcome`. As in Kafka, the last directory counts
    for a partition that is named twice."""
    paths: dict[str, dict[int, str]] = {}
    for directory in request.dirs:
        for topic in directory.topics:
            for number in topic.partitions:
                paths.setdefault(topic.name, {})[number] = directory.path
    return schema.AlterReplicaLogDirsResponse(
        results=[
            schema.AlterReplicaLogDirTopicResult(
                topic_name=name,
                partitions=[
                    schema.AlterReplicaLogDirPartitionResult(
                        partition_index=number, error_code=outcome(path, name, number).value
                    )
                    for number, path in by_number.items()
                ],
            )
            for name, by_number in paths.items()
        ]
    )
