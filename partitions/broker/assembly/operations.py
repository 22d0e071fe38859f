"""Collects what the metrics and health checks of `partitions.broker.ops` read from a broker."""

from collections.abc import Callable

from partitions.broker.assembly.broker import Broker
from partitions.broker.ops.health import ReadinessFacts
from partitions.broker.ops.requests import RequestCounters
from partitions.broker.ops.sources import ConnectionStatistics, Sources
from partitions.broker.replicas.draining.decision import STAYS_READY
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
        node=broker.me.node,
        cluster_id=broker.properties.cluster_id,
        engine=broker.engine,
        manager=broker.manager,
        compactions=broker.upkeep.compactions,
        tiering=broker.upkeep.tiering,
        groups=coordinators.groups,
        share_states=coordinators.share_states,
        share_groups=broker.services.share_leader,
        dead_letters=broker.services.dead_letters,
        transactions=coordinators.transactions,
        metadata=broker.metadata,
        leader=broker.leader_notices.table.leader,
        controller_active=broker.control.is_controller,
        requests=requests,
        clients=clients,
        facts=lambda: facts_of(broker),
        throttles=lambda: broker.control.quotas.throttles(broker.engine.reactor.now_us()),
        high_watermarks=broker.high_watermarks,
        share_summaries=broker.share_summaries,
        lag_watch=broker.lag_watch,
        failed_authentications=lambda: {
            name: failed[name] for name in broker.sessions.authentications.listeners
        },
        certificates=broker.certificates,
        delay_partitions=broker.delay_partitions,
        properties=broker.properties,
        store=lambda: broker.store,
        pauses=pauses,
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
