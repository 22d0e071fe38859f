"""DescribeLogDirs (key 35): disk usage of this broker's partitions, and free space.

A broker has one data directory, so there is one result. A requested partition without a replica
here is omitted, as in Kafka: the response has no error per partition. An offline replica is shown
with the size of its files, and the offset lag -1 for unknown.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from partitions import wire
from partitions.api.admin.services import AdminServices
from partitions.api.framework.context import Answer, Body, RequestContext
from partitions.errors import ErrorCode, KafkaError
from partitions.replicas.interface import ReplicaOnDisk
from partitions.security import CLUSTER, Operation

UNKNOWN_BYTES = -1
_M = wire.messages(wire.ApiKey.DESCRIBE_LOG_DIRS)


def handle(services: AdminServices, context: RequestContext, request: Any) -> Answer:
    """All replicas here, or the requested ones."""
    services.access.require(context, Operation.DESCRIBE, CLUSTER)
    try:
        usage = services.partitions.disk_usage()
    except OSError:
        return _answer(_result(ErrorCode.KAFKA_STORAGE_ERROR, services.log_directory))
    replicas = _wanted(usage.replicas, request.topics)
    return _answer(
        _result(
            ErrorCode.NONE,
            services.log_directory,
            _topics(replicas),
            usage.total_bytes,
            usage.usable_bytes,
        )
    )


def _wanted(replicas: Iterable[ReplicaOnDisk], topics: Any) -> list[ReplicaOnDisk]:
    """The requested ones of `replicas`, by name and number; null means all."""
    found = sorted(replicas)
    if topics is None:
        return found
    wanted = {(topic.topic, number) for topic in topics for number in topic.partitions}
    return [each for each in found if (each.topic, each.partition) in wanted]


def _topics(replicas: Iterable[ReplicaOnDisk]) -> list[Any]:
    by_name: dict[str, list[Any]] = {}
    for each in replicas:
        by_name.setdefault(each.topic, []).append(
            _M.DescribeLogDirsPartition(
                partition_index=each.partition,
                partition_size=each.size_bytes,
                offset_lag=each.offset_lag,
                is_future_key=False,
            )
        )
    return [_M.DescribeLogDirsTopic(name=n, partitions=parts) for n, parts in by_name.items()]


def _result(
    code: ErrorCode,
    directory: str,
    topics: list[Any] | None = None,
    total_bytes: int = UNKNOWN_BYTES,
    usable_bytes: int = UNKNOWN_BYTES,
) -> Any:
    return _M.DescribeLogDirsResult(
        error_code=code.value,
        log_dir=directory,
        topics=topics or [],
        total_bytes=total_bytes,
        usable_bytes=usable_bytes,
        is_cordoned=False,
    )


def _answer(result: Any) -> Body:
    return _M.DescribeLogDirsResponse(error_code=0, results=[result])


def refuse(context: RequestContext, request: Any, error: KafkaError) -> Body:
    """No results, except up to version 2, where only a result can hold the error."""
    code = error.code.value
    first_with_code = 3
    results = [] if context.api_version >= first_with_code else [_result(error.code, "")]
    return _M.DescribeLogDirsResponse(error_code=code, results=results)
