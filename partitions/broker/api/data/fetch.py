"""Handles Fetch (1): returns committed batches as stored, at once or when there are enough.

A long poll keeps only the list of its partitions, not their records. When the high watermark of one
moves, the poll reads again, at most once per iteration of the event loop. That list takes tens of
times the memory of the request, so polls have a memory budget. Beyond the budget, a Fetch responds
at once with the available records. Large responses, and records that are not in memory, take
several iterations (`fetch_plan`).

A request with a broker's `replica_id` is refused, because replication has its own protocol.
"""

from partitions.broker.api.data import fetch_sessions
from partitions.broker.api.data.fetch_plan import FetchPlan, Reading
from partitions.broker.api.data.fetch_target import READ_COMMITTED
from partitions.broker.api.data.fetch_wait import FetchWait
from partitions.broker.api.data.services import DataServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.replicas.interface import NO_OFFSET
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import fetch as schema


def handle(
    services: DataServices, context: RequestContext, request: schema.FetchRequest
) -> Answer[schema.FetchResponse]:
    """Respond at once if there are enough records or an error; otherwise start a long poll.

    There is no long poll either if `max_wait` or `min_bytes` is 0, the client is over its quota, or
    the memory limit for long polls is reached.
    """
    _check(services, request)
    session = services.fetch_sessions.of(context, request)
    plan = FetchPlan(services, context, request, session)
    address = plan.address
    may_wait = (
        request.max_wait > 0
        and request.min_bytes > 0
        and bool(plan.targets)
        and not services.poll_budget.is_short(address)
        and plan.quota_bytes() != 0
    )
    # A leader that has not heard from a majority lately may be deposed. Then `FetchWait` confirms
    # the leadership before it reads.
    unsure = bool(plan.doubtful(context.received_us))
    found = None
    if not (may_wait and plan.idle) and not unsure:
        linger_us = plan.linger_us() if may_wait and request.min_bytes == 1 else 0
        if linger_us:
            until_us = context.received_us + min(linger_us, request.max_wait * 1000)
            return FetchWait(services, context, plan, 1, until_us, address, watches=False)
        found = plan.read()
        if not isinstance(found, Reading):
            answers, total, failed = found
            if failed or total >= request.min_bytes or not may_wait:
                return plan.body(answers)
    until_us = context.received_us + (request.max_wait * 1000 if may_wait else 0)
    wait = FetchWait(services, context, plan, max(1, request.min_bytes), until_us, address)
    if isinstance(found, Reading):
        wait.follow(found)
    elif unsure and not plan.idle:
        wait.check()
    return wait


def _check(services: DataServices, request: schema.FetchRequest) -> None:
    replica_state = request.replica_state
    if request.replica_id >= 0 or (replica_state is not None and replica_state.replica_id >= 0):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST, "replica_id must be -1: only consumers may use Fetch"
        )
    if not 0 <= request.isolation_level <= READ_COMMITTED:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "isolation_level is neither 0 nor 1")
    asked = sum(len(topic.partitions) for topic in request.topics)
    if asked > 1:
        _check_each_once(request, asked)
    if asked > services.settings.fetch_partitions_max:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"{asked} partitions in one Fetch; {services.settings.fetch_partitions_max} at most",
        )


def _check_each_once(request: schema.FetchRequest, asked: int) -> None:
    """Refuse a Fetch that repeats a partition: a long poll would keep a watch for each repeat."""
    distinct = {
        (topic.topic, topic.topic_id, part.partition)
        for topic in request.topics
        for part in topic.partitions
    }
    if len(distinct) != asked:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "a partition is duplicated")


def refuse(
    context: RequestContext, request: schema.FetchRequest, error: KafkaError
) -> schema.FetchResponse:
    """Put the error at the top level (from version 7) and, for older clients, in each partition.

    An error of the fetch session comes without partitions.
    """
    if error.code in fetch_sessions.ERRORS:
        return schema.FetchResponse(error_code=error.code.value)
    return schema.FetchResponse(
        error_code=error.code.value,
        responses=[
            schema.FetchableTopicResponse(
                topic=topic.topic,
                topic_id=topic.topic_id,
                partitions=[
                    schema.PartitionData(
                        partition_index=part.partition,
                        error_code=error.code.value,
                        high_watermark=NO_OFFSET,
                        records=b"",
                    )
                    for part in topic.partitions
                ],
            )
            for topic in request.topics
        ],
    )
