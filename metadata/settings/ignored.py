"""Settings of Apache Kafka 4.4 that are accepted, stored and shown, and that nothing here reads.

Plain data, grouped by the reason. Scripts and tools written for Kafka set them, and need no effect.
Settings that would promise a missing feature belong in `unsupported`. `table` loads this file on
first use.
"""

from __future__ import annotations

from collections.abc import Mapping

from metadata.settings.definition import ConfigType
from metadata.settings.rows import MAX, Row

BOOLEAN, STRING, INT, SHORT = (
    ConfigType.BOOLEAN,
    ConfigType.STRING,
    ConfigType.INT,
    ConfigType.SHORT,
)
LONG, DOUBLE, LIST = ConfigType.LONG, ConfigType.DOUBLE, ConfigType.LIST

NO_EFFECT: Mapping[str, tuple[Row, ...]] = {
    "One event loop serves all connections: only reads from the disk have a thread pool.": (
        Row("background.threads", INT, "10", 1, dynamic=True),
        Row("group.coordinator.background.threads", INT, "2", 1),
        Row("group.coordinator.threads", INT, "4", 1),
        Row("num.network.threads", INT, "3", 1, dynamic=True),
        Row("num.recovery.threads.per.data.dir", INT, "2", 1, dynamic=True),
        Row("num.replica.alter.log.dirs.threads", INT, None),
        Row("num.replica.fetchers", INT, "1", 1, dynamic=True),
    ),
    "Requests and connections are limited differently: see `queued.max.request.bytes`.": (
        Row("delete.records.purgatory.purge.interval.requests", INT, "1"),
        Row("fetch.purgatory.purge.interval.requests", INT, "1000"),
        Row("producer.purgatory.purge.interval.requests", INT, "1000"),
        Row("queued.max.requests", INT, "500", 1),
        Row("request.timeout.ms", INT, "30000"),
        Row("socket.connection.setup.timeout.max.ms", LONG, "30000"),
        Row("socket.connection.setup.timeout.ms", LONG, "10000"),
        Row("socket.listen.backlog.size", INT, "50", 1),
        Row("socket.receive.buffer.bytes", INT, "102400"),
        Row("socket.send.buffer.bytes", INT, "102400"),
    ),
    "Batches acknowledged with acks=all are already on the disks of a majority.": (
        Row("flush.messages", LONG, MAX, 1, broker="log.flush.interval.messages"),
        Row("flush.ms", LONG, MAX, 0, broker="log.flush.interval.ms"),
        Row("log.flush.offset.checkpoint.interval.ms", INT, "60000", 0),
        Row("log.flush.scheduler.interval.ms", LONG, MAX),
        Row("log.flush.start.offset.checkpoint.interval.ms", INT, "60000", 0),
    ),
    "Segments and indexes are managed without this setting.": (
        Row("file.delete.delay.ms", LONG, "60000", 0, broker="log.segment.delete.delay.ms"),
        Row("log.roll.jitter.hours", INT, "0", 0),
        Row("preallocate", BOOLEAN, "false", broker="log.preallocate"),
        Row("segment.index.bytes", INT, "10485760", 4, broker="log.index.size.max.bytes"),
        Row("segment.jitter.ms", LONG, "0", 0, broker="log.roll.jitter.ms"),
    ),
    "Partitions are Raft groups: see the settings that begin with `raft.`.": (
        Row("replica.fetch.backoff.ms", INT, "1000", 0),
        Row("replica.fetch.max.bytes", INT, "1048576", 0),
        Row("replica.fetch.min.bytes", INT, "1"),
        Row("replica.fetch.response.max.bytes", INT, "10485760", 0),
        Row("replica.fetch.wait.max.ms", INT, "500"),
        Row("replica.high.watermark.checkpoint.interval.ms", LONG, "5000"),
        Row("replica.socket.receive.buffer.bytes", INT, "65536"),
        Row("replica.socket.timeout.ms", INT, "30000"),
    ),
    "The metadata quorum is a Raft group: see the settings that begin with `raft.`.": (
        Row("controlled.shutdown.enable", BOOLEAN, "true"),
        Row("controller.quorum.append.linger.ms", INT, "25", 0),
        Row("controller.quorum.election.backoff.max.ms", INT, "1000", 0),
        Row("controller.quorum.election.timeout.ms", INT, "1000", 0),
        Row("controller.quorum.fetch.max.bytes", INT, "1048576", 1),
        Row("controller.quorum.fetch.snapshot.max.bytes", INT, "1048576", 1),
        Row("controller.quorum.fetch.timeout.ms", INT, "2000", 0),
        Row("controller.quorum.request.timeout.ms", INT, "2000", 0),
        Row("controller.quorum.retry.backoff.ms", INT, "20", 0),
        Row("controller.socket.timeout.ms", INT, "30000"),
        Row("initial.broker.registration.timeout.ms", INT, "60000"),
        Row("log.dir.failure.timeout.ms", LONG, "30000", 1),
        Row("metadata.log.max.snapshot.interval.ms", LONG, "3600000", 0),
        Row("metadata.log.segment.bytes", INT, "1073741824", 8388608),
        Row("metadata.log.segment.ms", LONG, "604800000"),
        Row("metadata.max.idle.interval.ms", INT, "500", 0),
        Row("metadata.max.retention.bytes", LONG, "104857600"),
        Row("metadata.max.retention.ms", LONG, "604800000"),
    ),
    "Brokers communicate over `peer.listener`, and voters are controllers too.": (
        Row("controller.listener.names", LIST, None),
        Row("early.start.listeners", LIST, None),
        Row("inter.broker.listener.name", STRING, None),
        Row(
            "process.roles", LIST, None, words=("broker", "broker,controller", "controller,broker")
        ),
    ),
    "Coordinators store their state in an ordinary partition, and batch their writes.": (
        Row("group.coordinator.append.linger.ms", INT, "-1", -1),
        Row("group.coordinator.cached.buffer.max.bytes", INT, "1048588", 524288, dynamic=True),
        Row("offsets.commit.timeout.ms", INT, "5000", 1),
        Row("offsets.load.buffer.size", INT, "5242880", 1),
        Row("offsets.topic.compression.codec", INT, "0"),
    ),
    "Assignments of consumer groups are computed at once.": (
        Row("group.consumer.assignment.interval.ms", INT, "1000", 0, dynamic=True),
        Row("group.consumer.max.assignment.interval.ms", INT, "15000", 0),
        Row("group.consumer.min.assignment.interval.ms", INT, "0", 0),
    ),
    "Share groups and their coordinators work without this setting.": (
        Row("group.share.assignment.interval.ms", INT, "1000", 0, dynamic=True),
        Row("group.share.assignors", LIST, "simple"),
        Row("group.share.max.assignment.interval.ms", INT, "15000", 0),
        Row("group.share.min.assignment.interval.ms", INT, "0", 0),
        Row("share.coordinator.append.linger.ms", INT, "-1", -1),
        Row("share.coordinator.cached.buffer.max.bytes", INT, "1048588", 524288, dynamic=True),
        Row("share.coordinator.load.buffer.size", INT, "5242880", 1),
        Row("share.coordinator.snapshot.update.records.per.snapshot", INT, "500", 0, 500),
        Row("share.coordinator.state.topic.compression.codec", INT, "0"),
        Row("share.coordinator.state.topic.min.isr", SHORT, "2", 1),
        Row("share.coordinator.threads", INT, "1", 1),
        Row("share.coordinator.write.timeout.ms", INT, "5000", 1),
        Row("share.fetch.purgatory.purge.interval.requests", INT, "1000"),
    ),
    "The tasks of streams groups are assigned at once, by the assignor `sticky`, without racks.": (
        Row("group.streams.assignment.interval.ms", INT, "1000", 0, dynamic=True),
        Row("group.streams.assignors", LIST, "sticky"),
        Row("group.streams.max.assignment.interval.ms", INT, "15000", 0),
        Row("group.streams.min.assignment.interval.ms", INT, "0", 0),
        Row("group.streams.rack.aware.assignment.tags", LIST, ""),
    ),
    "Transactions are verified, ended and stored without this setting.": (
        Row("add.partitions.to.txn.retry.backoff.max.ms", INT, "100", 0),
        Row("add.partitions.to.txn.retry.backoff.ms", INT, "20", 1),
        Row("transaction.abort.timed.out.transaction.cleanup.interval.ms", INT, "10000", 1),
        Row("transaction.partition.verification.enable", BOOLEAN, "true", dynamic=True),
        Row("transaction.state.log.load.buffer.size", INT, "5242880", 1),
        Row("transaction.state.log.min.isr", INT, "2", 1),
    ),
    "Compaction reads 1 MiB at a time, and its map of keys grows as needed.": (
        Row("log.cleaner.io.buffer.load.factor", DOUBLE, "0.9", dynamic=True),
        Row("log.cleaner.io.buffer.size", INT, "524288", 0, dynamic=True),
    ),
    "Tiered storage needs no more than `remote.log.storage.url`, and has fewer settings here.": (
        Row("follower.fetch.last.tiered.offset.enable", BOOLEAN, "false", dynamic=True),
        Row("remote.copy.lag.bytes", LONG, "-1", -1, broker="log.remote.copy.lag.bytes"),
        Row("remote.copy.lag.ms", LONG, "0", -1, broker="log.remote.copy.lag.ms"),
        Row("remote.fetch.max.wait.ms", INT, "500", 1, dynamic=True),
        Row("remote.list.offsets.request.timeout.ms", LONG, "30000", 1, dynamic=True),
        Row("remote.log.index.file.cache.total.size.bytes", LONG, "1073741824", 1, dynamic=True),
        Row("remote.log.manager.copy.quota.window.num", INT, "11", 1),
        Row("remote.log.manager.copy.quota.window.size.seconds", INT, "1", 1),
        Row("remote.log.manager.expiration.thread.pool.size", INT, "10", 1, dynamic=True),
        Row("remote.log.manager.fetch.max.bytes.per.second", LONG, MAX, 1, dynamic=True),
        Row("remote.log.manager.fetch.quota.window.num", INT, "11", 1),
        Row("remote.log.manager.fetch.quota.window.size.seconds", INT, "1", 1),
        Row("remote.log.manager.follower.thread.pool.size", INT, "2", 1, dynamic=True),
        Row("remote.log.manager.thread.pool.size", INT, "2", 1),
        Row("remote.log.metadata.custom.metadata.max.bytes", INT, "128", 0),
        Row("remote.log.metadata.manager.impl.prefix", STRING, "rlmm.config."),
        Row("remote.log.metadata.manager.listener.name", STRING, None),
        Row("remote.log.reader.max.pending.tasks", INT, "100", 1),
        Row("remote.log.storage.manager.impl.prefix", STRING, "rsm.config."),
        Row("remote.log.storage.system.enable", BOOLEAN, "false"),
    ),
    "This setting is for delegation tokens, which are not available in this release.": (
        Row("delegation.token.expiry.check.interval.ms", LONG, "3600000", 1),
        Row("delegation.token.expiry.time.ms", LONG, "86400000", 1),
        Row("delegation.token.max.lifetime.ms", LONG, "604800000", 1),
    ),
    "Replication is limited by bytes a second, not by windows: see "
    "`leader.replication.throttled.rate`.": (
        Row("alter.log.dirs.replication.quota.window.num", INT, "11", 1),
        Row("alter.log.dirs.replication.quota.window.size.seconds", INT, "1", 1),
        Row("replication.quota.window.num", INT, "11", 1),
        Row("replication.quota.window.size.seconds", INT, "1", 1),
    ),
    "Metrics are scraped from `admin.listener`, always with current values.": (
        Row("kafka.metrics.polling.interval.secs", INT, "10", 1),
        Row("metrics.num.samples", INT, "2", 1),
        Row("metrics.recording.level", STRING, "INFO"),
        Row("metrics.sample.window.ms", LONG, "30000", 1),
        Row("telemetry.max.bytes", INT, "1048576", 1),
    ),
}

GROUPS: tuple[Row, ...] = (
    Row("consumer.assignment.interval.ms", INT, "1000", 0),
    Row("share.assignment.interval.ms", INT, "1000", 0),
    Row("share.renew.acknowledge.enable", BOOLEAN, "true"),
    Row("streams.assignment.interval.ms", INT, "1000", 0),
    Row("streams.assignor.name", STRING, "sticky"),
    Row("streams.rack.aware.assignment.tags", LIST, ""),
)
"""Settings of single groups that are accepted without effect."""
