"""Collects what the metrics and health checks of `partitions.ops` read from a broker."""

from __future__ import annotations

from collections.abc import Callable

from partitions.broker.broker import Broker
from partitions.ops.health import ReadinessFacts
from partitions.ops.requests import RequestCounters
from partitions.ops.sources import ConnectionStatistics, Sources
from partitions.replicas.draining.decision import STAYS_READY
from raftlog.metrics.pauses import PauseStatistics


def sources_of(
    broker: Broker,
    requests: RequestCounters,
    clients: Callable[[], ConnectionStatistics],
    pauses: Callable[[], PauseStatistics] = PauseStatistics,
) -> Sources:
    """Collect the components of a broker from which its metrics are read. `requests` counts its
    clients' requests, and `clients()` returns the statistics of their connections."""
    coordinators = broker.services.coordinators
    failed = broker.services.access.audit.failed_authentications
    return Sources(
        broker.me.node,
        broker.properties.cluster_id,
        broker.engine,
        broker.manager,
        broker.upkeep.compactions,
        broker.upkeep.tiering,
        coordinators.groups,
        coordinators.share_states,
        broker.services.share_leader,
        broker.services.dead_letters,
        coordinators.transactions,
        broker.metadata,
        broker.leader_notices.table.leader,
        broker.control.is_controller,
        requests,
        clients,
        lambda: facts_of(broker),
        lambda: broker.control.quotas.throttles(broker.engine.reactor.now_us()),
        broker.high_watermarks,
        lambda: {name: failed[name] for name in broker.sessions.authentications.listeners},
        broker.certificates,
        broker.delay_partitions,
        broker.properties,
        lambda: broker.store,
        pauses,
        warnings=broker.warnings,
        scrub=broker.upkeep.scrub.statistics,
    )


def facts_of(broker: Broker) -> ReadinessFacts:
    """Return the current facts by which the broker's readiness is judged."""
    return ReadinessFacts(
        broker.registered,
        broker.connected_controller,
        tuple([f"{each.topic}-{each.partition}" for each in broker.manager.offline.values()]),
        len(broker.manager.postponed),
        tuple([each.value for each in broker.draining.reasons if each not in STAYS_READY]),
        broker.manager.disk_nearly_full,
        broker.watchdog.is_stuck,
        broker.manager.disk.shortage,
    )
