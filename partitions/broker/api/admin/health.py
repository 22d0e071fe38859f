"""Handles our own requests DescribeHealth (`cluster status`) and EndDrainWait (`broker drain`)."""

from collections.abc import Generator, Iterator, Set

from metadata.cluster.image import Topic
from metadata.input.partition_names import hidden_number
from partitions.broker.api.admin import reports
from partitions.broker.api.admin.hidden_topics import TopicFilter
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol.errors import ErrorCode
from partitions.protocol.health_causes import (
    DEGRADATIONS,
    MISSING_LISTENER,
    OF_LAYOUT,
    OUTAGES,
    HealthCause,
    HealthWarning,
    missing_listener,
    told,
)
from partitions.protocol.wire import describe_health as schema
from partitions.protocol.wire import end_drain_wait
from raftlog.boundary import boundary_of
from raftlog.time_slices import slices


def describe(
    services: AdminServices, context: RequestContext, request: schema.DescribeHealthRequest
) -> Answer[schema.DescribeHealthResponse]:
    """Handle DescribeHealth, which reports the cluster's health as this broker knows it, without
    asking other brokers.

    A client that lacks permissions gets fewer topic names and details, but still everything that
    `quorate cluster status` needs to decide whether the cluster is healthy.
    """
    sees_details = services.access.is_allowed(context, Operation.DESCRIBE_CONFIGS, CLUSTER)
    if not sees_details:
        services.access.require(context, Operation.DESCRIBE, CLUSTER)
    return reports.answer(services, context, "health", _health(services, context, sees_details))


def end_wait(
    services: AdminServices, context: RequestContext, request: end_drain_wait.EndDrainWaitRequest
) -> end_drain_wait.EndDrainWaitResponse:
    """Handle EndDrainWait. It needs the same permission as the setting that drains a broker."""
    services.access.require(context, Operation.ALTER_CONFIGS, CLUSTER)
    services.access.audit.changed(context, [(f"broker:{services.node_id}", ErrorCode.NONE.name)])
    services.configs.end_drain_wait()
    return end_drain_wait.EndDrainWaitResponse()


def _health(
    services: AdminServices, context: RequestContext, sees_details: bool
) -> Generator[None, None, schema.DescribeHealthResponse]:
    health = schema.DescribeHealthResponse(node_id=services.node_id)
    shown, found = TopicFilter(services, context), list[HealthWarning]()
    for step in services.configs.warning_steps():
        found += step
        yield
    hidden: list[Topic] = []
    for topics in slices(services.image().topics.values(), reports.PARTITIONS_PER_PASS):
        hidden += [topic for topic in topics if not shown.allows(topic.name)]
        yield
    _add_findings(services, health, list(told(services.node_id, found, shown.allows)))
    health.tiering_problem = services.configs.tiering_problem() or None
    if health.tiering_problem and hidden:
        # The text may quote the object store, whose keys contain the names of topics.
        health.tiering_problem = (
            "tiered storage fails; `quorate topic describe` says why, for the topics that you may "
            "describe"
        )
    if not sees_details:
        _remove_details(health)
    lacking = missing_listener(services.image(), context.listener)
    findings = [schema.HealthFinding(cause=MISSING_LISTENER, message=text) for text in lacking]
    health.warnings = [*health.warnings, *findings]
    if context.api_version >= 1:
        partitions: list[schema.HiddenPartition] = []
        for some in slices(_partitions(services, hidden), reports.PARTITIONS_PER_PASS):
            partitions += some
            yield
        health.hidden_topics, health.hidden_partitions = len(hidden), partitions
    return health


def _add_findings(
    services: AdminServices,
    health: schema.DescribeHealthResponse,
    warnings: list[tuple[HealthCause, str]],
) -> None:
    def among(causes: Set[HealthCause]) -> list[schema.HealthFinding]:
        found = [(cause, text) for cause, text in warnings if cause in causes]
        return [schema.HealthFinding(cause=cause.value, message=text) for cause, text in found]

    faults = [each for each in boundary_of(services.reactor).faults() if each.is_recent]
    has_space = services.partitions.has_space_to_follow
    health.stores_nothing = bool(among({HealthCause.DISK})) or not has_space
    health.outages = among(OUTAGES)
    health.degradations = among(DEGRADATIONS)
    health.faults = [schema.HealthFinding(cause=x.place, message=x.sentence()) for x in faults]
    health.warnings = among(set(HealthCause) - OUTAGES - DEGRADATIONS)


def _remove_details(health: schema.DescribeHealthResponse) -> None:
    more = "details require the permission DESCRIBE_CONFIGS on the cluster"
    health.warnings = [each for each in health.warnings if HealthCause(each.cause) in OF_LAYOUT]
    if health.faults:
        text = f"an unexpected exception was contained; {more}"
        health.faults = [schema.HealthFinding(cause="", message=text)]
    if health.tiering_problem:
        health.tiering_problem = f"tiered storage fails; {more}"


def _partitions(services: AdminServices, topics: list[Topic]) -> Iterator[schema.HiddenPartition]:
    """Yield the leader, replicas, in-sync replicas and offline replicas of each partition of
    `topics`. The topics' names are left out, for a client that may not describe them."""
    live = services.leadership.live_replicas()
    for topic in topics:
        for partition in topic.partitions:
            state = services.leadership.partition_state(live, partition)
            yield schema.HiddenPartition(
                number=hidden_number(partition.group),
                leader_id=-1 if state.leader is None else state.leader.node,
                replica_nodes=state.nodes,
                isr_nodes=state.in_sync,
                offline_replicas=sorted(state.offline),
            )
