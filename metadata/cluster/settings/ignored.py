"""Settings of Apache Kafka 4.4 that are accepted, stored and shown, and that nothing here reads.

Plain data, grouped by the reason. Scripts and tools written for Kafka set them, and need no effect.
Settings that would promise a missing feature belong in `unsupported`. `table` loads this file on
first use.
"""

from collections.abc import Mapping

from metadata.cluster.settings.definition import ConfigType
from metadata.cluster.settings.rows import MAX, UnreadSetting

BOOLEAN, STRING, INT, SHORT = (
    ConfigType.BOOLEAN,
    ConfigType.STRING,
    ConfigType.INT,
    ConfigType.SHORT,
)
LONG, DOUBLE, LIST = ConfigType.LONG, ConfigType.DOUBLE, ConfigType.LIST

NO_EFFECT: Mapping[str, tuple[UnreadSetting, ...]] = {
    "One event loop serves all connections: only reads from the disk have a thread pool.": (
        UnreadSetting("background.threads", INT, "10", 1, dynamic=True),
        UnreadSetting("group.coordinator.background.threads", INT, "2", 1),
        UnreadSetting("group.coordinator.threads", INT, "4", 1),
        UnreadSetting("num.network.threads", INT, "3", 1, dynamic=True),
        UnreadSetting("num.recovery.threads.per.data.dir", INT, "2", 1, dynamic=True),
        UnreadSetting("num.replica.alter.log.dirs.threads", INT, None),
        UnreadSetting("num.replica.fetchers", INT, "1", 1, dynamic=True),
    ),
    "Requests and connections are limited differently: see `queued.max.request.bytes`.": (
        UnreadSetting("delete.records.purgatory.purge.interval.requests", INT, "1"),
        UnreadSetting("fetch.purgatory.purge.interval.requests", INT, "1000"),
        UnreadSetting("producer.purgatory.purge.interval.requests", INT, "1000"),
        UnreadSetting("queued.max.requests", INT, "500", 1),
        UnreadSetting("request.timeout.ms", INT, "30000"),
        UnreadSetting("socket.connection.setup.timeout.max.ms", LONG, "30000"),
        UnreadSetting("socket.connection.setup.timeout.ms", LONG, "10000"),
        UnreadSetting("socket.listen.backlog.size", INT, "50", 1),
        UnreadSetting("socket.receive.buffer.bytes", INT, "102400"),
        UnreadSetting("socket.send.buffer.bytes", INT, "102400"),
    ),
    "Acknowledged batches are already on the disks of a majority.": (
        UnreadSetting("flush.messages", LONG, MAX, 1, broker="log.flush.interval.messages"),
        UnreadSetting("flush.ms", LONG, MAX, 0, broker="log.flush.interval.ms"),
        UnreadSetting("log.flush.offset.checkpoint.interval.ms", INT, "60000", 0),
        UnreadSetting("log.flush.scheduler.interval.ms", LONG, MAX),
        UnreadSetting("log.flush.start.offset.checkpoint.interval.ms", INT, "60000", 0),
    ),
    "Segments and indexes are managed without this setting.": (
        UnreadSetting(
            "file.delete.delay.ms", LONG, "60000", 0, broker="log.segment.delete.delay.ms"
        ),
        UnreadSetting("log.roll.jitter.hours", INT, "0", 0),
        UnreadSetting("preallocate", BOOLEAN, "false", broker="log.preallocate"),
        UnreadSetting("segment.index.bytes", INT, "10485760", 4, broker="log.index.size.max.bytes"),
        UnreadSetting("segment.jitter.ms", LONG, "0", 0, broker="log.roll.jitter.ms"),
    ),
    "Partitions are Raft groups: see the settings that begin with `raft.`.": (
        UnreadSetting("replica.fetch.backoff.ms", INT, "1000", 0),
        UnreadSetting("replica.fetch.max.bytes", INT, "1048576", 0),
        UnreadSetting("replica.fetch.min.bytes", INT, "1"),
        UnreadSetting("replica.fetch.response.max.bytes", INT, "10485760", 0),
        UnreadSetting("replica.fetch.wait.max.ms", INT, "500"),
        UnreadSetting("replica.high.watermark.checkpoint.interval.ms", LONG, "5000"),
        UnreadSetting("replica.socket.receive.buffer.bytes", INT, "65536"),
        UnreadSetting("replica.socket.timeout.ms", INT, "30000"),
    ),
    "The metadata quorum is a Raft group: see the settings that begin with `raft.`.": (
        UnreadSetting("controlled.shutdown.enable", BOOLEAN, "true"),
        UnreadSetting("controller.quorum.append.linger.ms", INT, "25", 0),
        UnreadSetting("controller.quorum.election.backoff.max.ms", INT, "1000", 0),
        UnreadSetting("controller.quorum.election.timeout.ms", INT, "1000", 0),
        UnreadSetting("controller.quorum.fetch.max.bytes", INT, "1048576", 1),
        UnreadSetting("controller.quorum.fetch.snapshot.max.bytes", INT, "1048576", 1),
        UnreadSetting("controller.quorum.fetch.timeout.ms", INT, "2000", 0),
        UnreadSetting("controller.quorum.request.timeout.ms", INT, "2000", 0),
        UnreadSetting("controller.quorum.retry.backoff.ms", INT, "20", 0),
        UnreadSetting("controller.socket.timeout.ms", INT, "30000"),
        UnreadSetting("initial.broker.registration.timeout.ms", INT, "60000"),
        UnreadSetting("log.dir.failure.timeout.ms", LONG, "30000", 1),
        UnreadSetting("metadata.log.max.snapshot.interval.ms", LONG, "3600000", 0),
        UnreadSetting("metadata.log.segment.bytes", INT, "1073741824", 8388608),
        UnreadSetting("metadata.log.segment.ms", LONG, "604800000"),
        UnreadSetting("metadata.max.idle.interval.ms", INT, "500", 0),
        UnreadSetting("metadata.max.retention.bytes", LONG, "104857600"),
        UnreadSetting("metadata.max.retention.ms", LONG, "604800000"),
    ),
    "Brokers communicate over `peer.listener`, and voters are controllers too.": (
        UnreadSetting("controller.listener.names", LIST, None),
        UnreadSetting("early.start.listeners", LIST, None),
        UnreadSetting("inter.broker.listener.name", STRING, None),
        UnreadSetting(
            "process.roles", LIST, None, words=("broker", "broker,controller", "controller,broker")
        ),
    ),
    "Coordinators store their state in an ordinary partition, and batch their writes.": (
        UnreadSetting("group.coordinator.append.linger.ms", INT, "-1", -1),
        UnreadSetting(
            "group.coordinator.cached.buffer.max.bytes", INT, "1048588", 524288, dynamic=True
        ),
        UnreadSetting("offsets.commit.timeout.ms", INT, "5000", 1),
        UnreadSetting("offsets.load.buffer.size", INT, "5242880", 1),
        UnreadSetting("offsets.topic.compression.codec", INT, "0"),
    ),
    "Share groups and their coordinators work without this setting.": (
        UnreadSetting("group.share.assignors", LIST, "simple"),
        UnreadSetting("share.coordinator.append.linger.ms", INT, "-1", -1),
        UnreadSetting(
            "share.coordinator.cached.buffer.max.bytes", INT, "1048588", 524288, dynamic=True
        ),
        UnreadSetting("share.coordinator.load.buffer.size", INT, "5242880", 1),
        UnreadSetting("share.coordinator.snapshot.update.records.per.snapshot", INT, "500", 0, 500),
        UnreadSetting("share.coordinator.state.topic.compression.codec", INT, "0"),
        UnreadSetting("share.coordinator.state.topic.min.isr", SHORT, "2", 1),
        UnreadSetting("share.coordinator.threads", INT, "1", 1),
        UnreadSetting("share.coordinator.write.timeout.ms", INT, "5000", 1),
        UnreadSetting("share.fetch.purgatory.purge.interval.requests", INT, "1000"),
    ),
    "The tasks of streams groups are assigned by the assignor `sticky`, without racks.": (
        UnreadSetting("group.streams.assignors", LIST, "sticky"),
        UnreadSetting("group.streams.rack.aware.assignment.tags", LIST, ""),
    ),
    "Transactions are verified, ended and stored without this setting.": (
        UnreadSetting("add.partitions.to.txn.retry.backoff.max.ms", INT, "100", 0),
        UnreadSetting("add.partitions.to.txn.retry.backoff.ms", INT, "20", 1),
        UnreadSetting(
            "transaction.abort.timed.out.transaction.cleanup.interval.ms", INT, "10000", 1
        ),
        UnreadSetting("transaction.partition.verification.enable", BOOLEAN, "true", dynamic=True),
        UnreadSetting("transaction.state.log.load.buffer.size", INT, "5242880", 1),
        UnreadSetting("transaction.state.log.min.isr", INT, "2", 1),
    ),
    "Compaction reads 1 MiB at a time, and its map of keys grows as needed.": (
        UnreadSetting("log.cleaner.io.buffer.load.factor", DOUBLE, "0.9", dynamic=True),
        UnreadSetting("log.cleaner.io.buffer.size", INT, "524288", 0, dynamic=True),
    ),
    "Tiered storage needs no more than `remote.log.storage.url`, and has fewer settings here.": (
        UnreadSetting("follower.fetch.last.tiered.offset.enable", BOOLEAN, "false", dynamic=True),
        UnreadSetting("remote.copy.lag.bytes", LONG, "-1", -1, broker="log.remote.copy.lag.bytes"),
        UnreadSetting("remote.copy.lag.ms", LONG, "0", -1, broker="log.remote.copy.lag.ms"),
        UnreadSetting("remote.fetch.max.wait.ms", INT, "500", 1, dynamic=True),
        UnreadSetting("remote.list.offsets.request.timeout.ms", LONG, "30000", 1, dynamic=True),
        UnreadSetting(
            "remote.log.index.file.cache.total.size.bytes", LONG, "1073741824", 1, dynamic=True
        ),
        UnreadSetting("remote.log.manager.copy.quota.window.num", INT, "11", 1),
        UnreadSetting("remote.log.manager.copy.quota.window.size.seconds", INT, "1", 1),
        UnreadSetting("remote.log.manager.expiration.thread.pool.size", INT, "10", 1, dynamic=True),
        UnreadSetting("remote.log.manager.fetch.max.bytes.per.second", LONG, MAX, 1, dynamic=True),
        UnreadSetting("remote.log.manager.fetch.quota.window.num", INT, "11", 1),
        UnreadSetting("remote.log.manager.fetch.quota.window.size.seconds", INT, "1", 1),
        UnreadSetting("remote.log.manager.follower.thread.pool.size", INT, "2", 1, dynamic=True),
        UnreadSetting("remote.log.manager.thread.pool.size", INT, "2", 1),
        UnreadSetting("remote.log.metadata.custom.metadata.max.bytes", INT, "128", 0),
        UnreadSetting("remote.log.metadata.manager.impl.prefix", STRING, "rlmm.config."),
        UnreadSetting("remote.log.metadata.manager.listener.name", STRING, None),
        UnreadSetting("remote.log.reader.max.pending.tasks", INT, "100", 1),
        UnreadSetting("remote.log.storage.manager.impl.prefix", STRING, "rsm.config."),
        UnreadSetting("remote.log.storage.system.enable", BOOLEAN, "false"),
    ),
    "This setting is for delegation tokens, which are not available in this release.": (
        UnreadSetting("delegation.token.expiry.check.interval.ms", LONG, "3600000", 1),
        UnreadSetting("delegation.token.expiry.time.ms", LONG, "86400000", 1),
        UnreadSetting("delegation.token.max.lifetime.ms", LONG, "604800000", 1),
    ),
    "Replication is limited by bytes a second, not by windows: see "
    "`leader.replication.throttled.rate`.": (
        UnreadSetting("alter.log.dirs.replication.quota.window.num", INT, "11", 1),
        UnreadSetting("alter.log.dirs.replication.quota.window.size.seconds", INT, "1", 1),
        UnreadSetting("replication.quota.window.num", INT, "11", 1),
        UnreadSetting("replication.quota.window.size.seconds", INT, "1", 1),
    ),
    "Metrics are scraped from `admin.listener`, always with current values.": (
        UnreadSetting("kafka.metrics.polling.interval.secs", INT, "10", 1),
        UnreadSetting("metrics.num.samples", INT, "2", 1),
        UnreadSetting("metrics.recording.level", STRING, "INFO"),
        UnreadSetting("metrics.sample.window.ms", LONG, "30000", 1),
        UnreadSetting("telemetry.max.bytes", INT, "1048576", 1),
    ),
}

GROUPS: tuple[UnreadSetting, ...] = (
    UnreadSetting("share.renew.acknowledge.enable", BOOLEAN, "true"),
    UnreadSetting("streams.assignor.name", STRING, "sticky"),
    UnreadSetting("streams.rack.aware.assignment.tags", LIST, ""),
)
"""Kafka's settings of a single group that are accepted, but have no effect here."""
