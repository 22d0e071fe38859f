"""What the extreme value of a setting rules out."""

from metadata.cluster.settings.definition import INT32, INT64

GROUPS = "classic consumer share streams"
WRITES = "produce transact share retention compaction"
RULED_OUT = {
    # Nothing is due.
    "compaction.requested.ms=0": "compaction",
    f"compaction.requested.ms={INT64}": "compaction",
    f"log.retention.check.interval.ms={INT64}": "retention",
    f"max.compaction.lag.ms={INT64}": "compaction",
    "min.cleanable.dirty.ratio=1": "compaction",
    f"min.compaction.lag.ms={INT64}": "compaction",
    "retention.bytes=-1": "retention",
    f"retention.bytes={INT64}": "retention",
    "retention.ms=-1": "retention",
    f"retention.ms={INT64}": "retention",
    f"segment.bytes={INT32}": "retention compaction",
    f"segment.ms={INT64}": "retention compaction",
    "share.auto.offset.reset=by_duration:PT0S": "share",
    # It takes longer than the workload waits.
    "follower.replication.throttled.rate=1": "move",
    f"group.initial.rebalance.delay.ms={INT32}": "classic",
    f"group.streams.initial.rebalance.delay.ms={INT32}": "streams",
    f"streams.initial.rebalance.delay.ms={INT32}": "streams",
    # An election, if one is needed, takes as long as a transaction may.
    "raft.heartbeat.interval.ms=60000": "transact",
    # It is over before the next request.
    "broker.session.timeout.ms=1": f"create configure defaults move {GROUPS} {WRITES}",
    "group.max.session.timeout.ms=1": "classic",
    "group.min.session.timeout.ms=1": "classic",
    **{
        f"{name}.session.timeout.ms=1": kind
        for kind in ("consumer", "share", "streams")
        for name in (kind, f"group.{kind}", f"group.{kind}.max")
    },
    "transaction.max.timeout.ms=1": "transact",
    # There are three brokers, and two for a while.
    f"min.insync.replicas={INT32}": "produce retention share",
    "default.replication.factor=7": "defaults",
    "min.replication.factor=7": f"create defaults move {GROUPS} {WRITES}",
    "offsets.topic.replication.factor=7": f"{GROUPS} transact",
    "share.coordinator.state.topic.replication.factor=7": "share",
    "transaction.state.log.replication.factor=7": "transact",
    # No record is accepted.
    f"log.dirs.free.bytes.min={INT64}": f"create {GROUPS} {WRITES} move",
    "max.message.bytes=0": f"{GROUPS} {WRITES}",
    "message.timestamp.before.max.ms=0": WRITES,
}
"""The steps of the workload that a value may keep from succeeding."""
