"""Settings of topics, most of them with a broker's setting as default (Kafka's TopicConfig)."""

from metadata.cluster.settings.definition import (
    INT32,
    INT64,
    Alias,
    Boolean,
    ConfigDef,
    ConfigType,
    Decimal,
    Lenient,
    Never,
    OneOfWords,
    Parsed,
    Pattern,
    Scope,
    SomeOf,
    Values,
    Whole,
    int32,
    int64,
    string,
)

IMPORT_SOURCE = "import.source"
INHERITED_RETENTION = "retention.inherited.ms"
RETENTION_BASIS = "retention.basis"
BY_ARRIVAL, BY_TIMESTAMP = "arrival", "timestamp"
SEGMENT_BYTES_MIN = 1024
BATCH_BYTES_MAX = 64 * 1024 * 1024
_HOUR_MS = 3_600_000
_MINUTE_MS = 60_000
_NEVER_UNCLEAN = Never(
    "a replica that lacks committed records never becomes leader; when a majority is lost for "
    "good, `quorate cluster recover` recovers from one copy (docs/operate/recovery.md)"
)


def _gzip_level(text: str) -> int:
    return -1 if text == "-1" else Whole(1, 9).parse(text)


TOPICS: tuple[ConfigDef, ...] = (
    ConfigDef(
        "cleanup.policy",
        Values(ConfigType.LIST, "delete", SomeOf(("compact", "delete"))),
        "What happens to old records. `delete` deletes segments by age and size, `compact` keeps "
        "the latest record of every key, and both together do both. An empty list keeps all "
        "records. After an upgrade, `compact` is refused until `quorate cluster upgrade`.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.cleanup.policy",
    ),
    ConfigDef(
        "compaction.requested.ms",
        int64(0, low=0),
        "The Unix time of the last request to compact this topic at once (`quorate topic compact "
        "--now`). All replicas then compact everything that was written before, regardless of "
        "`min.cleanable.dirty.ratio`. `min.compaction.lag.ms` still applies.",
        scope=Scope.TOPIC,
        dynamic=True,
        kafka=False,
        copied=False,
        read_only=True,
    ),
    ConfigDef(
        "compression.type",
        string(
            "producer", OneOfWords(("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"))
        ),
        "Compression of stored batches. `producer` keeps what the producer chose. With any other "
        "value the broker recompresses batches that use another codec. That blocks its event "
        "loop for up to 0.5 s, so it is cheaper to set the codec in the producers. "
        "Change it once all brokers run a release that accepts other values than `producer`.",
        scope=Scope.BOTH,
        dynamic=True,
        kafka_note="Batches that decompress to more than 1 MiB keep the codec of their producer, "
        "as do a request's remaining batches after 0.1 s of recompression.",
    ),
    ConfigDef(
        "compression.gzip.level",
        Values(ConfigType.INT, "-1", Parsed(_gzip_level, "a whole number from 1 to 9, or -1")),
        "Compression level of `compression.type=gzip`; -1 is the library's default.",
        scope=Scope.BOTH,
        dynamic=True,
        kafka_note="Levels above 6 count as 6.",
    ),
    ConfigDef(
        "compression.lz4.level",
        int32(9, low=1, high=17),
        "Compression level of `compression.type=lz4`; the default is the fast mode.",
        scope=Scope.BOTH,
        dynamic=True,
        kafka_note="Levels above 6 count as 6, except 9.",
    ),
    ConfigDef(
        "compression.zstd.level",
        int32(3, low=-131_072, high=22),
        "Compression level of `compression.type=zstd`.",
        scope=Scope.BOTH,
        dynamic=True,
        kafka_note="Levels above 9 count as 9.",
    ),
    ConfigDef(
        "delete.retention.ms",
        int64(24 * _HOUR_MS, low=0),
        "How long a compacted topic keeps tombstones (records without a value) after it has "
        "compacted them. Consumers that take longer to read it may miss that a key was deleted. "
        "Changes do not apply to tombstones that were compacted before.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.cleaner.delete.retention.ms",
    ),
    ConfigDef(
        IMPORT_SOURCE,
        string("", Pattern(r"[^\x00-\x1f]{0,1000}", "a line of up to 1000 characters")),
        "What this topic is being filled from (`quorate backup restore`, `quorate mirror run`). "
        "While it is set, producers are refused and retention deletes nothing. It can only be "
        "given when the topic is created. Removing it opens the topic for good.",
        scope=Scope.TOPIC,
        dynamic=True,
        kafka=False,
        copied=False,
        read_only=True,
    ),
    ConfigDef(
        "index.interval.bytes",
        int32(4096, low=0),
        "Size of the batches between two entries of a segment's sparse index.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.index.interval.bytes",
    ),
    ConfigDef(
        "max.compaction.lag.ms",
        int64(INT64, low=1),
        "Age of a record at which it is compacted, regardless of `min.cleanable.dirty.ratio`.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.cleaner.max.compaction.lag.ms",
    ),
    ConfigDef(
        "max.message.bytes",
        Values(ConfigType.INT, "1048588", Lenient(Whole(0, BATCH_BYTES_MAX), Whole(0, INT32))),
        "Maximum size of a record batch, after compression. A value above 64 MiB counts as 64 MiB.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="message.max.bytes",
        kafka_note="A batch is one Raft entry here.",
    ),
    ConfigDef(
        "message.timestamp.after.max.ms",
        int64(3_600_000, low=0),
        "How far a record's timestamp may be ahead of the broker's clock (CreateTime only).",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.message.timestamp.after.max.ms",
    ),
    ConfigDef(
        "message.timestamp.before.max.ms",
        int64(INT64, low=0),
        "How far a record's timestamp may be behind the broker's clock (CreateTime only).",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.message.timestamp.before.max.ms",
        kafka_note="With `log.record.validation=header`, only a batch's first record is checked.",
    ),
    ConfigDef(
        "message.timestamp.type",
        string("CreateTime", OneOfWords(("CreateTime", "LogAppendTime"))),
        "Whether a record keeps its producer's timestamp or gets the leader's at append.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.message.timestamp.type",
    ),
    ConfigDef(
        "min.cleanable.dirty.ratio",
        Values(ConfigType.DOUBLE, "0.5", Decimal(0, 1)),
        "Share of a compacted partition's bytes that must be new since the last compaction before "
        "the next one begins. That reads and writes the whole partition, so a lower value costs "
        "more work, and a higher one more disk space.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.cleaner.min.cleanable.ratio",
    ),
    ConfigDef(
        "min.compaction.lag.ms",
        int64(0, low=0),
        "Age below which a record is not compacted.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.cleaner.min.compaction.lag.ms",
    ),
    ConfigDef(
        "min.insync.replicas",
        int32(1, low=1),
        "Replicas that must have a batch on disk before acks=all is answered. A majority is "
        "always required, so a value at or below the majority has no effect. A value above the "
        "replication factor means all replicas.",
        scope=Scope.BOTH,
        dynamic=True,
    ),
    ConfigDef(
        RETENTION_BASIS,
        string(BY_ARRIVAL, OneOfWords((BY_ARRIVAL, BY_TIMESTAMP))),
        "From when `retention.ms` counts. With `arrival`, it is the later of a record's arrival "
        "and its timestamp. With `timestamp`, a record that arrives with an old timestamp may be "
        "deleted at once, as in Kafka. Below feature level 12, it is always `timestamp`.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym=f"log.{RETENTION_BASIS}",
        kafka=False,
        kafka_default=BY_TIMESTAMP,
    ),
    ConfigDef(
        "retention.bytes",
        Values(ConfigType.LONG, "-1", Lenient(Whole(-1, INT64), Whole(-INT64 - 1, INT64))),
        "A partition's oldest segments are deleted as long as at least this size remains; -1 or "
        "less: no limit.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.retention.bytes",
    ),
    ConfigDef(
        INHERITED_RETENTION,
        int64(-1, low=-1),
        "The default retention of the cluster from which a restore or a mirror has copied this "
        "topic, if it differs from this cluster's. While `retention.ms` has the same value, it "
        "counts as a default, and deletes no unfinished message of a queue. Setting `retention.ms` "
        "removes it.",
        scope=Scope.TOPIC,
        dynamic=True,
        kafka=False,
        read_only=True,
    ),
    ConfigDef(
        "retention.ms",
        int64(7 * 24 * _HOUR_MS, low=-1),
        "Maximum age of records, above which the oldest segments are deleted; -1: no limit. "
        "`retention.basis` says from when it counts.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.retention.ms",
        aliases=(
            Alias("log.retention.minutes", _MINUTE_MS),
            Alias("log.retention.hours", _HOUR_MS),
        ),
    ),
    ConfigDef(
        "segment.bytes",
        int32(1024 * 1024 * 1024, low=SEGMENT_BYTES_MIN),
        "Size at which a segment is closed and the next one begun.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.segment.bytes",
        kafka_note="Kafka 4 allows no less than 1 MiB.",
    ),
    ConfigDef(
        "segment.ms",
        int64(7 * 24 * _HOUR_MS, low=1),
        "Age at which a segment is closed even when it is not full.",
        scope=Scope.BOTH,
        dynamic=True,
        synonym="log.roll.ms",
        aliases=(Alias("log.roll.hours", _HOUR_MS),),
    ),
    ConfigDef(
        "unclean.leader.election.enable",
        Values(ConfigType.BOOLEAN, "false", Lenient(_NEVER_UNCLEAN, Boolean(), instead="false")),
        "`true` has no effect: a replica that lacks acknowledged records never becomes leader by "
        "itself. `quorate cluster recover` makes it so, after a majority is lost for good.",
        scope=Scope.BOTH,
        dynamic=True,
        kafka_note="Kafka elects such a replica with `true`.",
    ),
)
