"""Settings of Raft groups, of the write-ahead log and of the metadata log."""

from metadata.cluster.settings.definition import KAFKA_DEFAULTS, ConfigDef, boolean, int32, int64

_MIB = 1024 * 1024

CONSENSUS: tuple[ConfigDef, ...] = (
    ConfigDef(
        "raft.heartbeat.interval.ms",
        int32(100, low=1, high=60_000),
        "Interval of leaders' heartbeats; one message per peer covers all idle groups.",
        kafka=False,
    ),
    ConfigDef(
        "raft.election.timeout.min.ms",
        int32(600, low=2, high=600_000),
        "A follower that heard from its leader within this time votes for no other candidate.",
        kafka=False,
    ),
    ConfigDef(
        "raft.election.timeout.max.ms",
        int32(1200, low=2, high=600_000),
        "A follower that hears nothing from its leader starts an election after a random time "
        "between `raft.election.timeout.min.ms` and this. A leader that hears from no quorum for "
        "this long steps down. The effective value is at least 10% above the minimum. A broker "
        "with 256 replicas or more waits 0.1 ms longer per replica if the silent broker's machine "
        "still responds.",
        kafka=False,
    ),
    ConfigDef(
        "raft.max.inflight.messages",
        int32(64, low=1, high=65_536),
        "Maximum unacknowledged appends per follower and group.",
        kafka=False,
    ),
    ConfigDef(
        "raft.max.inflight.bytes",
        int64(8 * _MIB, low=1),
        "Maximum unacknowledged payload per follower and group; one append is always allowed.",
        kafka=False,
    ),
    ConfigDef(
        "raft.max.append.bytes",
        int32(_MIB, low=1),
        "Maximum payload of one append; one entry is always allowed.",
        kafka=False,
    ),
    ConfigDef(
        "raft.max.uncommitted.bytes",
        int64(64 * _MIB, low=1),
        "Maximum uncommitted payload of a group's leader; above it, producers have to wait.",
        kafka=False,
    ),
    ConfigDef(
        "wal.part.bytes",
        int64(64 * _MIB, low=_MIB, high=4096 * _MIB),
        "Size of one segment of the write-ahead log, a preallocated file.",
        kafka=False,
    ),
    ConfigDef(
        "wal.max.bytes",
        int64(1024 * _MIB, low=0),
        "Maximum total size of the write-ahead log's files, never less than four times "
        "`wal.part.bytes`. Producers and the leaders on other brokers are slowed down as it comes "
        "near. Only writes that are already under way can exceed it.",
        kafka=False,
    ),
    ConfigDef(
        "wal.reference.min.bytes",
        int64(128 * 1024, low=0),
        "Batches of a partition that arrive together and have at least this size bypass the "
        "write-ahead log: they are written only to their segment, which costs one more sync. The "
        "threshold rises if many partitions have such batches. With 0, all batches go through the "
        "write-ahead log. Unless this is set, the broker lowers the threshold to 8 KiB while the "
        "disk's throughput limits writes. Needs feature level 6.",
        kafka=False,
    ),
    ConfigDef(
        "metadata.log.max.record.bytes.between.snapshots",
        int64(20 * _MIB, low=1),
        "Bytes of metadata entries after which a snapshot replaces the log. Five thousand entries "
        "trigger one too. After a snapshot of 16 MiB or more, the log must also grow by about half "
        "of the snapshot's size. While a snapshot of any size is sent to a broker, it must grow by "
        "about twice that snapshot's size.",
    ),
    # To add a default, give that setting's definition a `kafka_default`. Every lookup of a value
    # then finds it, and so do DescribeConfigs and the reference page.
    ConfigDef(
        KAFKA_DEFAULTS,
        boolean(default=False),
        "Behave as Kafka does where its defaults lose or skip records. `acks=1` is answered before "
        "the batch is committed, and each setting that names this one gets the default that is "
        "listed there. Explicit values still hold. For finding out what an application would lose "
        "on Kafka: the pytest fixture sets it.",
        kafka=False,
    ),
    ConfigDef(
        "unsafe.reuse.topic.names",
        boolean(default=False),
        "Help running clients with topics that are deleted and created again. Each new partition "
        "starts 100 leader epochs above the previous one, and a topic that is being created has "
        "the error LEADER_NOT_AVAILABLE. The epochs start over after 20,000 partitions. For "
        "throwaway clusters: the pytest fixture sets it.",
        kafka=False,
    ),
    ConfigDef(
        "unsafe.no.fsync",
        boolean(default=False),
        "Do not wait for the disk. A power loss or a crash of the machine then loses "
        "acknowledged writes and can let two leaders win one term. For throwaway clusters.",
        kafka=False,
    ),
)
