"""Converts the broker's configuration into the settings objects that its components take."""

from metadata.cluster.decisions import TopicDefaults
from metadata.cluster.decisions.default_replication import default_factor
from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.reconciling.situation import BalancingSettings
from metadata.cluster.settings import BrokerSettings
from metadata.cluster.settings.tiering import READS_MAX
from partitions.broker.replicas.catch_up import CatchUpSettings
from partitions.broker.replicas.compaction import CompactionSettings
from partitions.broker.replicas.settings import ReplicaSettings
from partitions.broker.security.quotas import QuotaWindows
from partitions.broker.storage.compaction import memory
from partitions.broker.storage.readers.pool import THREADS_MAX, ReadLimits
from partitions.broker.storage.remote.reader import RemoteLimits
from raftlog.core import Timing
from raftlog.disk.properties import Properties

VOTERS = "controller.quorum.voters"


def live_static(settings: BrokerSettings, properties: Properties) -> dict[str, str]:
    """Return the static settings, with the quorum's voters as the data directory has them."""
    return {**settings.static, VOTERS: ",".join(map(str, properties.voters))}


def timing(settings: BrokerSettings) -> Timing:
    """Return the timeouts and flow-control limits that all Raft groups share."""
    return Timing(
        heartbeat_us=settings.integer("raft.heartbeat.interval.ms") * 1000,
        election_min_us=settings.integer("raft.election.timeout.min.ms") * 1000,
        # With equal timeouts, candidates split their votes again and again.
        election_max_us=max(
            settings.integer("raft.election.timeout.max.ms") * 1000,
            settings.integer("raft.election.timeout.min.ms") * 1100,
        ),
        max_inflight_messages=settings.integer("raft.max.inflight.messages"),
        max_inflight_bytes=settings.integer("raft.max.inflight.bytes"),
        max_append_bytes=settings.integer("raft.max.append.bytes"),
        max_uncommitted_bytes=settings.integer("raft.max.uncommitted.bytes"),
        # consumers that read from followers wait for the commit index
        eager_commit=settings.optional_text("replica.selector.class") is not None,
    )


def replica_settings(settings: BrokerSettings, live: LiveSettings) -> ReplicaSettings:
    """Return the replicas' settings, with the current values of dynamic ones."""
    rebalance_s = live.integer("leader.imbalance.check.interval.seconds")
    return ReplicaSettings(
        settings.text("log.dirs"),
        max(live.integer("log.dirs.free.bytes.min"), 2 * settings.integer("wal.part.bytes")),
        settings.integer("producer.id.expiration.ms"),
        rebalance_s * 1_000_000 if live.switch("auto.leader.rebalance.enable") else 0,
        CatchUpSettings(
            live.integer("leader.replication.throttled.rate"),
            live.integer("follower.replication.throttled.rate"),
            live.integer("follower.catch.up.partitions.max"),
        ),
        lag_max_us=settings.integer("replica.lag.time.max.ms") * 1000,
        acknowledges_early=settings.switch("unsafe.kafka.defaults"),
        table_cache_bytes=live.integer("log.index.cache.bytes"),
        reads=ReadLimits(
            min(live.integer("num.io.threads"), THREADS_MAX),
            live.integer("log.read.buffer.bytes"),
            live.integer("log.read.timeout.ms") * 1000,
        ),
        remote=RemoteLimits(
            live.integer("remote.log.reader.cache.bytes"),
            min(live.integer("remote.log.reader.threads"), READS_MAX),
        ),
    )


def compaction_settings(
    settings: BrokerSettings, live: LiveSettings, memory_bytes: int
) -> CompactionSettings:
    """Return the settings of log compaction, with the current values of dynamic settings.

    They are lowered to fit into the limit `memory_bytes`, unless the operator has set the buffer.
    """
    jobs = live.integer("log.cleaner.threads") if settings.switch("log.cleaner.enable") else 0
    key_map_bytes = live.integer(memory.BUFFER_SETTING)
    if not any(memory.BUFFER_SETTING in layer for layer in live.layers()):
        jobs = min(jobs, memory.processes_max(memory_bytes))
        key_map_bytes = min(key_map_bytes, memory.key_map_bytes_max(memory_bytes))
    return CompactionSettings(
        jobs,
        key_map_bytes,
        live.decimal("log.cleaner.io.max.bytes.per.second"),
        replica_settings(settings, live).free_bytes_min,
    )


def quota_windows(live: LiveSettings) -> QuotaWindows:
    """Return for how long a client can save up unused quota for a burst."""
    window_s = live.integer("quota.window.size.seconds")
    clients_s = live.integer("quota.window.num") * window_s
    prefix = "controller.quota.window"
    controller_s = live.integer(f"{prefix}.num") * live.integer(f"{prefix}.size.seconds")
    return QuotaWindows(clients_s * 1_000_000, controller_s * 1_000_000, window_s * 1_000_000)


def topic_defaults(live: LiveSettings, image: MetadataImage) -> TopicDefaults:
    """Return the current default numbers of partitions and replicas of a new topic."""
    return TopicDefaults(live.integer("num.partitions"), default_factor(image, live.layers()))


def balancing_settings(live: LiveSettings) -> BalancingSettings:
    """Return the current settings of the controller's automatic replica balancing."""
    return BalancingSettings(
        live.switch("auto.replica.rebalance.enable"),
        live.integer("auto.replica.rebalance.broker.failure.threshold.ms") * 1000,
        live.switch("auto.replica.refill.enable"),
        live.integer("auto.replica.rebalance.disk.percent.max"),
        live.integer("auto.replica.rebalance.missing.brokers.max"),
    )
