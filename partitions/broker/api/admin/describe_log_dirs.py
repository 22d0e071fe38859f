"""Handles DescribeLogDirs (35), which reports the disk usage of this broker's replicas, and the
free space.

A broker has one data directory, so there is one result. As in Kafka, a requested partition without
a replica here is omitted, because the response has no error code for a partition. An offline
replica is shown with the size of its files, and with the offset lag -1 for unknown.

Unlike in Kafka, a topic that the user may not describe is not named. In the list of all replicas it
appears as "(hidden)", so that totals stay right. If it is requested by name, it is omitted.
"""

from collections.abc import Iterable

from partitions.broker.api.admin.hidden_topics import TopicFilter
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.replicas.interface import ReplicaOnDisk
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import describe_log_dirs as schema

UNKNOWN = -1


def handle(
    services: AdminServices, context: RequestContext, request: schema.DescribeLogDirsRequest
) -> Answer[schema.DescribeLogDirsResponse]:
    """Report the sizes of the requested replicas on this broker, or of all if the request names
    none."""
    services.access.require(context, Operation.DESCRIBE, CLUSTER)
    try:
        usage = services.partitions.disk_usage()
    except OSError:
        result = _result(ErrorCode.KAFKA_STORAGE_ERROR, services.log_directory)
    else:
        result = _result(ErrorCode.NONE, services.log_directory)
        shown = TopicFilter(services, context)
        result.topics = _topics(_wanted(usage.replicas, request.topics, shown), shown)
        result.total_bytes, result.usable_bytes = usage.total_bytes, usage.usable_bytes
    return schema.DescribeLogDirsResponse(error_code=0, results=[result])


def _wanted(
    replicas: Iterable[ReplicaOnDisk],
    topics: Iterable[schema.DescribableLogDirTopic] | None,
    shown: TopicFilter,
) -> list[ReplicaOnDisk]:
    """Return the requested replicas, sorted by topic and partition. `topics=None` requests all."""
    found = sorted(replicas)
    if topics is None:
        return found
    wanted = {(topic.topic, number) for topic in topics for number in topic.partitions}
    return [
        each
        for each in found
        if (each.topic, each.partition) in wanted and shown.allows(each.topic)
    ]


def _topics(
    replicas: Iterable[ReplicaOnDisk], shown: TopicFilter
) -> list[schema.DescribeLogDirsTopic]:
    by_name: dict[str, list[schema.DescribeLogDirsPartition]] = {}
    for each in replicas:
        name, number = shown.place(each.topic, each.partition)
        by_name.setdefault(name, []).append(
            schema.DescribeLogDirsPartition(
                partition_index=number,
                partition_size=each.size_bytes,
                offset_lag=each.offset_lag,
                is_future_key=False,
            )
        )
    return [schema.DescribeLogDirsTopic(name=n, partitions=parts) for n, parts in by_name.items()]


def _result(code: ErrorCode, directory: str) -> schema.DescribeLogDirsResult:
    return schema.DescribeLogDirsResult(
        error_code=code.value, log_dir=directory, total_bytes=UNKNOWN, usable_bytes=UNKNOWN
    )


def refuse(
    context: RequestContext, request: schema.DescribeLogDirsRequest, error: KafkaError
) -> schema.DescribeLogDirsResponse:
    """Build an error response. Before version 3 it needs a dummy result, because only results have
    an error code."""
    code = error.code.value
    first_with_code = 3
    results = [] if context.api_version >= first_with_code else [_result(error.code, "")]
    return schema.DescribeLogDirsResponse(error_code=code, results=results)
