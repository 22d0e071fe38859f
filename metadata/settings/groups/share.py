"""Defines the settings of share groups, and of the internal topic that stores which records they
have acknowledged.

Some broker-level settings can be overridden for an individual share group, under a name that begins
with `share.`.
"""

from __future__ import annotations

from math import inf

from metadata.input.units import iso_duration_ms
from metadata.settings.definition import (
    BY_DURATION,
    Boolean,
    ConfigDef,
    ConfigType,
    Decimal,
    OneOfWords,
    Parsed,
    Pattern,
    Scope,
    Whole,
)
from metadata.settings.groups.overrides import overrides
from metadata.settings.groups.timeouts import timeouts
from metadata.settings.topics import INT32

BACKOFF_MS_MAX = 86_400_000


def _first_age_ms(text: str) -> float:
    """Parse `share.auto.offset.reset` as the maximum age of a new group's first record: 0 for
    latest, and infinity for earliest."""
    if text.startswith(BY_DURATION):
        return float(iso_duration_ms(text.removeprefix(BY_DURATION)))
    return {"latest": 0.0, "earliest": inf}[OneOfWords(("latest", "earliest")).parse(text)]


SHARE_GROUPS: tuple[ConfigDef, ...] = (
    ConfigDef(
        "share.coordinator.state.topic.num.partitions",
        ConfigType.INT,
        "50",
        Scope.BROKER,
        Whole(1, 10_000),
        "Partitions of `__share_group_state`, over which the partitions of share groups are "
        "spread. Only read when the topic is created, which is when the first share group is used.",
    ),
    ConfigDef(
        "share.coordinator.state.topic.replication.factor",
        ConfigType.SHORT,
        "3",
        Scope.BROKER,
        Whole(1, 7),
        "Replicas of `__share_group_state`. The topic cannot be created, and no share group used, "
        "before the cluster has this many brokers, of which a majority is live.",
        kafka_note="At most 7, as for any topic.",
    ),
    ConfigDef(
        "share.coordinator.state.topic.segment.bytes",
        ConfigType.INT,
        "4194304",
        Scope.BROKER,
        Whole(1, INT32),
        "Segment size of `__share_group_state`. A new coordinator reads the newest segment of a "
        "partition before it serves leaders, and only older ones are compacted. Only read when the "
        "topic is created.",
        kafka_note="100 MiB in Kafka.",
    ),
    ConfigDef(
        "group.share.delivery.count.limit",
        ConfigType.INT,
        "5",
        Scope.BROKER,
        Whole(2, 10),
        "Maximum number of times that a record is delivered to a share group. If no member "
        "accepts it by then, it is archived.",
    ),
    ConfigDef(
        "group.share.min.delivery.count.limit",
        ConfigType.INT,
        "2",
        Scope.BROKER,
        Whole(2, 25),
        "The smallest value of `group.share.delivery.count.limit`, and of a group's override of "
        "it.",
    ),
    ConfigDef(
        "group.share.max.delivery.count.limit",
        ConfigType.INT,
        "25",
        Scope.BROKER,
        Whole(2, 25),
        "The largest value of `group.share.delivery.count.limit`, and of a group's override of it.",
        kafka_note="10 in Kafka.",
    ),
    ConfigDef(
        "group.share.record.lock.duration.ms",
        ConfigType.INT,
        "30000",
        Scope.BROKER,
        Whole(1000, 3_600_000),
        "How long a member of a share group holds the acquisition lock on a record. If it has not "
        "acknowledged the record by then, the record can be delivered again.",
    ),
    ConfigDef(
        "group.share.min.record.lock.duration.ms",
        ConfigType.INT,
        "1000",
        Scope.BROKER,
        Whole(1000, 3_600_000),
        "The smallest value of `group.share.record.lock.duration.ms`, and of a group's override of "
        "it.",
        kafka_note="15000 in Kafka.",
    ),
    ConfigDef(
        "group.share.max.record.lock.duration.ms",
        ConfigType.INT,
        "3600000",
        Scope.BROKER,
        Whole(1000, 3_600_000),
        "The largest value of `group.share.record.lock.duration.ms`, and of a group's override of "
        "it.",
        kafka_note="60000 in Kafka.",
    ),
    ConfigDef(
        "group.share.partition.max.record.locks",
        ConfigType.INT,
        "2000",
        Scope.BROKER,
        Whole(100, 10_000),
        "Maximum number of a partition's records that a share group has in flight: acquired, "
        "waiting for redelivery after a backoff, or being written to the dead-letter topic.",
        kafka_note="Kafka also counts the finished records that follow an unfinished one.",
    ),
    ConfigDef(
        "group.share.min.partition.max.record.locks",
        ConfigType.INT,
        "100",
        Scope.BROKER,
        Whole(100, 10_000),
        "The smallest value of `group.share.partition.max.record.locks`, and of a group's override "
        "of it.",
    ),
    ConfigDef(
        "group.share.max.partition.max.record.locks",
        ConfigType.INT,
        "10000",
        Scope.BROKER,
        Whole(100, 10_000),
        "The largest value of `group.share.partition.max.record.locks`, and of a group's override "
        "of it.",
        kafka_note="4000 in Kafka.",
    ),
    ConfigDef(
        "group.share.max.share.sessions",
        ConfigType.INT,
        "2000",
        Scope.BROKER,
        Whole(1, INT32),
        "Maximum number of share sessions: one for each member of a share group that reads from "
        "this broker.",
    ),
    *timeouts(
        "share", "A member of a share group that sends no heartbeat for this long is removed."
    ),
    ConfigDef(
        "group.share.max.size",
        ConfigType.INT,
        "200",
        Scope.BROKER,
        Whole(1, 1000),
        "Maximum number of members of one share group. Further ones get GROUP_MAX_SIZE_REACHED.",
    ),
    ConfigDef(
        "errors.deadletterqueue.topic.name.prefix",
        ConfigType.STRING,
        "dlq.",
        Scope.BROKER,
        Pattern(r"[a-zA-Z0-9._-]{0,249}", "the beginning of a topic's name"),
        "The prefix that the name of every dead-letter topic must have. Empty: any name is "
        "allowed.",
        dynamic=True,
    ),
    ConfigDef(
        "errors.deadletterqueue.auto.create.topics.enable",
        ConfigType.BOOLEAN,
        "false",
        Scope.BROKER,
        Boolean(),
        "Whether brokers create the dead-letter topic of a share group when it is missing.",
        dynamic=True,
    ),
    ConfigDef(
        "errors.deadletterqueue.group.enable",
        ConfigType.BOOLEAN,
        "false",
        Scope.TOPIC,
        Boolean(),
        "Whether share groups may write dead letters to this topic.",
        dynamic=True,
    ),
)

OF_ONE_GROUP: tuple[ConfigDef, ...] = (
    ConfigDef(
        "share.auto.offset.reset",
        ConfigType.STRING,
        "latest",
        Scope.GROUP,
        Parsed(_first_age_ms, "latest, earliest or by_duration:PnDTnHnMnS"),
        "Where a new share group starts to read: at the end of the log (`latest`), at its start "
        "(`earliest`), or at the records of a given age (`by_duration:PT2H` for the last two "
        "hours).",
    ),
    ConfigDef(
        "share.isolation.level",
        ConfigType.STRING,
        "read_uncommitted",
        Scope.GROUP,
        OneOfWords(("read_uncommitted", "read_committed")),
        "Whether the group only gets records of committed transactions.",
    ),
    *overrides(
        SHARE_GROUPS,
        "share.delivery.count.limit",
        "share.partition.max.record.locks",
        "share.record.lock.duration.ms",
        "share.session.timeout.ms",
        "share.heartbeat.interval.ms",
    ),
    ConfigDef(
        "share.redelivery.backoff.ms",
        ConfigType.INT,
        "0",
        Scope.GROUP,
        Whole(0, BACKOFF_MS_MAX),
        "How long a record waits for redelivery after its first delivery has failed: it was "
        "released, its lock expired, or its member left. Random jitter adds up to 20% to each "
        "pause. 0: records are delivered again at once.",
        kafka=False,
    ),
    ConfigDef(
        "share.redelivery.backoff.max.ms",
        ConfigType.INT,
        "900000",
        Scope.GROUP,
        Whole(0, BACKOFF_MS_MAX),
        "The upper limit to which the pause between a record's deliveries grows. No pause is "
        "shorter than `share.redelivery.backoff.ms`.",
        kafka=False,
    ),
    ConfigDef(
        "share.redelivery.backoff.factor",
        ConfigType.DOUBLE,
        "2",
        Scope.GROUP,
        Decimal(1, 100),
        "How many times longer each pause between deliveries is than the one before.",
        kafka=False,
    ),
    ConfigDef(
        "errors.deadletterqueue.topic.name",
        ConfigType.STRING,
        "",
        Scope.GROUP,
        Pattern(r"(?!__)[a-zA-Z0-9._-]{0,249}", "the name of a topic that is not internal"),
        "The topic for a share group's records that are rejected or fail too often. The topic "
        "needs `errors.deadletterqueue.group.enable=true`. Empty: they are only archived.",
    ),
    ConfigDef(
        "errors.deadletterqueue.copy.record.enable",
        ConfigType.BOOLEAN,
        "false",
        Scope.GROUP,
        Boolean(),
        "Whether a dead letter has the record's key, value and headers, or only says where the "
        "record is and why it failed.",
    ),
)
"""Settings of single share groups."""
