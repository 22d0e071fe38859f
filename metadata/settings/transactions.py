"""Settings of transactions and of the topic that stores their state."""

from __future__ import annotations

from metadata.settings.definition import ConfigDef, ConfigType, Scope, Whole
from metadata.settings.topics import INT32

TRANSACTIONS: tuple[ConfigDef, ...] = (
    ConfigDef(
        "transaction.state.log.num.partitions",
        ConfigType.INT,
        "50",
        Scope.BROKER,
        Whole(1, 10_000),
        "Partitions of `__transaction_state`, over which transactional ids are spread. Only read "
        "when the topic is created, which is when the first transactional id is used.",
    ),
    ConfigDef(
        "transaction.state.log.replication.factor",
        ConfigType.SHORT,
        "3",
        Scope.BROKER,
        Whole(1, 7),
        "Replicas of `__transaction_state`. The topic cannot be created, and no transaction begun, "
        "before the cluster has this many brokers, of which a majority is live.",
        kafka_note="At most 7, as for any topic.",
    ),
    ConfigDef(
        "transaction.state.log.segment.bytes",
        ConfigType.INT,
        "4194304",
        Scope.BROKER,
        Whole(1, INT32),
        "Segment size of `__transaction_state`. A new coordinator reads the newest segment of a "
        "partition before it serves clients, and only older ones are compacted. Only read when the "
        "topic is created.",
        kafka_note="100 MiB in Kafka.",
    ),
    ConfigDef(
        "transaction.max.timeout.ms",
        ConfigType.INT,
        "900000",
        Scope.BROKER,
        Whole(1, INT32),
        "The maximum `transaction.timeout.ms` of producers. A transaction that is open for longer "
        "than its producer's timeout is aborted. Until then, consumers with "
        "`isolation.level=read_committed` wait at its first record.",
    ),
    ConfigDef(
        "transactional.id.expiration.ms",
        ConfigType.INT,
        "604800000",
        Scope.BROKER,
        Whole(1, INT32),
        "How long the state of a transactional id is kept after its last use.",
    ),
    ConfigDef(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        ConfigType.INT,
        "3600000",
        Scope.BROKER,
        Whole(1, INT32),
        "How often coordinators check for expired transactional ids.",
    ),
)
