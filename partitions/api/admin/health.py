"""DescribeHealth, our own request behind `quorate cluster status`."""

from __future__ import annotations

from collections.abc import Set

from metadata.settings.table import CONTAINED_EXCEPTIONS, HEALTH_WARNINGS
from metadata.settings.tiering import REMOTE_STATE
from partitions.api.admin.services import AdminServices
from partitions.api.framework.context import RequestContext
from partitions.health_causes import DEGRADATIONS, OUTAGES, Cause
from partitions.security import CLUSTER, Operation
from partitions.wire import describe_health as schema
from raftlog.boundary import boundary_of

FORMER_SETTINGS = frozenset({REMOTE_STATE, CONTAINED_EXCEPTIONS, HEALTH_WARNINGS})
"""Commands of earlier releases ask DescribeConfigs for these names."""


def describe(
    services: AdminServices, context: RequestContext, request: schema.DescribeHealthRequest
) -> schema.DescribeHealthResponse:
    """Answer from what this broker knows, without asking another."""
    if services.access.is_allowed(context, Operation.DESCRIBE_CONFIGS, CLUSTER):
        return _health(services)
    services.access.require(context, Operation.DESCRIBE, CLUSTER)
    health = _health(services)
    health.faults, health.warnings, health.tiering_problem = [], [], None
    return health


def as_settings(services: AdminServices) -> dict[str, str]:
    """Return the values of `FORMER_SETTINGS`."""
    health = _health(services)
    findings = [*health.outages, *health.degradations, *health.warnings]
    return {
        REMOTE_STATE: health.tiering_problem or "",
        CONTAINED_EXCEPTIONS: "\n".join([each.message for each in health.faults]),
        HEALTH_WARNINGS: "\n".join([each.message for each in findings]),
    }


def _health(services: AdminServices) -> schema.DescribeHealthResponse:
    faults = [each for each in boundary_of(services.reactor).faults() if each.is_recent]
    warnings = services.configs.warnings()

    def among(causes: Set[Cause]) -> list[schema.HealthFinding]:
        found = [(cause, text) for cause, text in warnings if Cause(cause) in causes]
        return [schema.HealthFinding(cause=cause, message=text) for cause, text in found]

    return schema.DescribeHealthResponse(
        node_id=services.node_id,
        stores_nothing=bool(among({Cause.DISK})) or not services.partitions.has_room_to_follow,
        outages=among(OUTAGES),
        degradations=among(DEGRADATIONS),
        faults=[schema.HealthFinding(cause=each.place, message=each.sentence()) for each in faults],
        warnings=among(set(Cause) - OUTAGES - DEGRADATIONS),
        tiering_problem=services.configs.tiering_problem() or None,
    )
