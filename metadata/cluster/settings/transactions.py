"""Settings of transactions and of the topic that stores their state."""

from metadata.cluster.settings.definition import ConfigDef, ConfigType, Values, Whole, int32

TRANSACTIONS: tuple[ConfigDef, ...] = (
    ConfigDef(
        "transaction.state.log.num.partitions",
        int32(50, low=1, high=10_000),
        "Partitions of `__transaction_state`, over which transactional ids are spread. Only read "
        "when the topic is created, which is when the first transactional id is used.",
    ),
    ConfigDef(
        "transaction.state.log.replication.factor",
        Values(ConfigType.SHORT, "3", Whole(1, 7)),
        "Replicas of `__transaction_state`. The topic cannot be created, and no transaction begun, "
        "before the cluster has this many brokers, of which a majority is live.",
        kafka_note="At most 7, as for any topic.",
    ),
    ConfigDef(
        "transaction.state.log.segment.bytes",
        int32(4_194_304, low=1),
        "Segment size of `__transaction_state`. A new coordinator reads the newest segment of a "
        "partition before it serves clients, and only older ones are compacted. Only read when the "
        "topic is created.",
        kafka_note="100 MiB in Kafka.",
    ),
    ConfigDef(
        "transaction.max.timeout.ms",
        int32(900_000, low=1),
        "The maximum `transaction.timeout.ms` of producers. A transaction that is open for longer "
        "than its producer's timeout is aborted. Until then, consumers with "
        "`isolation.level=read_committed` wait at its first record.",
    ),
    ConfigDef(
        "transactional.id.expiration.ms",
        int32(604_800_000, low=1),
        "How long the state of a transactional id is kept after its last use.",
    ),
    ConfigDef(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        int32(3_600_000, low=1),
        "How often coordinators check for expired transactional ids.",
    ),
)
