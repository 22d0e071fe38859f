"""Defines the settings of share groups, and of the internal topic that stores which records they
have acknowledged.

Some broker-level settings can be overridden for an individual share group, under a name that begins
with `share.`.
"""

from math import inf

from metadata.cluster.settings.definition import (
    BY_DURATION,
    ConfigDef,
    ConfigType,
    Decimal,
    OneOfWords,
    Parsed,
    Pattern,
    PermissionOn,
    Scope,
    SettingPermission,
    Values,
    Whole,
    boolean,
    int32,
    string,
)
from metadata.cluster.settings.groups.dead_letter_owner import COPIES, OWNER, checked_owner
from metadata.cluster.settings.groups.intervals import intervals, own_interval
from metadata.cluster.settings.groups.overrides import overrides
from metadata.cluster.settings.groups.timeouts import timeouts
from metadata.input.units import iso_duration_ms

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
        int32(50, low=1, high=10_000),
        "Partitions of `__share_group_state`, over which the partitions of share groups are "
        "spread. Only read when the topic is created, which is when the first share group is used.",
    ),
    ConfigDef(
        "share.coordinator.state.topic.replication.factor",
        Values(ConfigType.SHORT, "3", Whole(1, 7)),
        "Replicas of `__share_group_state`. The topic cannot be created, and no share group used, "
        "before the cluster has this many brokers, of which a majority is live.",
        kafka_note="At most 7, as for any topic.",
    ),
    ConfigDef(
        "share.coordinator.state.topic.segment.bytes",
        int32(4_194_304, low=1),
        "Segment size of `__share_group_state`. A new coordinator reads the newest segment of a "
        "partition before it serves leaders, and only older ones are compacted. Only read when the "
        "topic is created.",
        kafka_note="100 MiB in Kafka.",
    ),
    ConfigDef(
        "group.share.delivery.count.limit",
        int32(5, low=2, high=10),
        "How many deliveries of a record may fail before it goes to its share group's dead-letter "
        "topic. For a group without one, see `group.share.keep.unfinished.records`.",
    ),
    ConfigDef(
        "group.share.keep.unfinished.records",
        boolean(default=True),
        "Whether share groups keep the records that no member has accepted or rejected. A group "
        "without a dead-letter topic then goes on retrying a record that has used up its "
        "deliveries, instead of archiving it. For a group with one, the brokers' "
        "`log.retention.ms` deletes no unfinished record.",
        kafka=False,
        kafka_default="false",
    ),
    ConfigDef(
        "group.share.min.delivery.count.limit",
        int32(2, low=2, high=25),
        "The smallest value of `group.share.delivery.count.limit`, and of a group's override of "
        "it.",
    ),
    ConfigDef(
        "group.share.max.delivery.count.limit",
        int32(25, low=2, high=25),
        "The largest value of a group's override of `group.share.delivery.count.limit`. The "
        "broker's own setting may exceed neither this nor 10.",
        kafka_note="10 in Kafka.",
    ),
    ConfigDef(
        "group.share.record.lock.duration.ms",
        int32(30_000, low=1000, high=3_600_000),
        "How long a member of a share group holds the acquisition lock on a record. If it has not "
        "acknowledged the record by then, the record can be delivered again.",
    ),
    ConfigDef(
        "group.share.min.record.lock.duration.ms",
        int32(1000, low=1000, high=3_600_000),
        "The smallest value of `group.share.record.lock.duration.ms`, and of a group's override of "
        "it.",
        kafka_note="15000 in Kafka.",
    ),
    ConfigDef(
        "group.share.max.record.lock.duration.ms",
        int32(3_600_000, low=1000, high=3_600_000),
        "The largest value of `group.share.record.lock.duration.ms`, and of a group's override of "
        "it.",
        kafka_note="60000 in Kafka.",
    ),
    ConfigDef(
        "group.share.partition.max.record.locks",
        int32(2000, low=100, high=10_000),
        "Maximum number of a partition's records that a share group has in flight: acquired, "
        "waiting for redelivery after a backoff, or being written to the dead-letter topic.",
        kafka_note="Kafka also counts the finished records that follow an unfinished one.",
    ),
    ConfigDef(
        "group.share.min.partition.max.record.locks",
        int32(100, low=100, high=10_000),
        "The smallest value of `group.share.partition.max.record.locks`, and of a group's override "
        "of it.",
    ),
    ConfigDef(
        "group.share.max.partition.max.record.locks",
        int32(10_000, low=100, high=10_000),
        "The largest value of `group.share.partition.max.record.locks`, and of a group's override "
        "of it.",
        kafka_note="4000 in Kafka.",
    ),
    ConfigDef(
        "group.share.max.share.sessions",
        int32(2000, low=1),
        "Maximum number of share sessions: one for each member of a share group that reads from "
        "this broker.",
    ),
    *timeouts(
        "share", "A member of a share group that sends no heartbeat for this long is removed."
    ),
    *intervals("share"),
    ConfigDef(
        "group.share.max.size",
        int32(200, low=1, high=1000),
        "Maximum number of members of one share group. Further ones get GROUP_MAX_SIZE_REACHED.",
    ),
    ConfigDef(
        "errors.deadletterqueue.topic.name.prefix",
        string("dlq.", Pattern(r"[a-zA-Z0-9._-]{0,249}", "the beginning of a topic's name")),
        "The prefix that the name of every dead-letter topic must have. Empty: any name is "
        "allowed.",
        dynamic=True,
    ),
    ConfigDef(
        "errors.deadletterqueue.auto.create.topics.enable",
        boolean(default=False),
        "Whether brokers create the dead-letter topic of a share group when it is missing.",
        dynamic=True,
    ),
    ConfigDef(
        "errors.deadletterqueue.group.enable",
        boolean(default=False),
        "Whether share groups may write dead letters to this topic.",
        scope=Scope.TOPIC,
        dynamic=True,
    ),
)

OF_ONE_GROUP: tuple[ConfigDef, ...] = (
    ConfigDef(
        "share.auto.offset.reset",
        string("earliest", Parsed(_first_age_ms, "latest, earliest or by_duration:PnDTnHnMnS")),
        "Where a new share group starts to read: at the end of the log (`latest`), at its start "
        "(`earliest`), or at the records of a given age (`by_duration:PT2H` for the last two "
        "hours).",
        scope=Scope.GROUP,
        kafka_note="latest in Kafka.",
        kafka_default="latest",
    ),
    ConfigDef(
        "share.isolation.level",
        string("read_committed", OneOfWords(("read_uncommitted", "read_committed"))),
        "Whether the group only gets records of committed transactions.",
        scope=Scope.GROUP,
        kafka_note="read_uncommitted in Kafka.",
        kafka_default="read_uncommitted",
    ),
    *overrides(
        SHARE_GROUPS,
        "share.delivery.count.limit",
        "share.partition.max.record.locks",
        "share.record.lock.duration.ms",
        "share.session.timeout.ms",
        "share.heartbeat.interval.ms",
    ),
    own_interval("share"),
    ConfigDef(
        "share.redelivery.backoff.ms",
        int32(1000, low=0, high=BACKOFF_MS_MAX),
        "How long a record waits for redelivery after its first delivery has failed: it was "
        "released, its lock expired, or its member left. Random jitter adds up to 20% to each "
        "pause. 0: records are delivered again at once, until they have used up their deliveries.",
        scope=Scope.GROUP,
        kafka=False,
        kafka_default="0",
    ),
    ConfigDef(
        "share.redelivery.backoff.max.ms",
        int32(900_000, low=0, high=BACKOFF_MS_MAX),
        "The upper limit to which the pause between a record's deliveries grows. No pause is "
        "shorter than `share.redelivery.backoff.ms`.",
        scope=Scope.GROUP,
        kafka=False,
    ),
    ConfigDef(
        "share.redelivery.backoff.factor",
        Values(ConfigType.DOUBLE, "2", Decimal(1, 100)),
        "How many times longer each pause between deliveries is than the one before.",
        scope=Scope.GROUP,
        kafka=False,
    ),
    ConfigDef(
        "errors.deadletterqueue.topic.name",
        string(
            "", Pattern(r"(?!__)[a-zA-Z0-9._-]{0,249}", "the name of a topic that is not internal")
        ),
        "The topic for a share group's records that are rejected or fail too often. The topic "
        "needs `errors.deadletterqueue.group.enable=true`. Empty: rejected records are only "
        "archived. Setting it needs WRITE or ALTER_CONFIGS on that topic, and [READ on the group's "
        "topics](../operate/acls.md#multi-tenancy).",
        scope=Scope.GROUP,
        kafka_note="Kafka needs no permission on these topics.",
        permissions=(SettingPermission(("WRITE", "ALTER_CONFIGS"), PermissionOn.NAMED_TOPIC),),
    ),
    ConfigDef(
        COPIES,
        boolean(default=False),
        "Whether a dead letter has the record's key, value and headers, or only says where the "
        "record is and why it failed.",
        scope=Scope.GROUP,
    ),
    ConfigDef(
        OWNER,
        string("", Parsed(checked_owner, "User:NAME, with optional Host:ADDRESS and Group:NAME")),
        "Who has set up the group's dead letters. Records are only copied from topics that [this "
        "user may read](../operate/acls.md#dead-letters). The controller sets it, and changing it "
        "needs ALTER on the cluster. Empty: records of all topics are copied.",
        scope=Scope.GROUP,
        kafka=False,
    ),
)
"""Settings of single share groups."""
