"""Settings of consumer groups, and of the topic that stores the state of all groups."""

from metadata.cluster.settings.definition import (
    INT32,
    ConfigDef,
    ConfigType,
    Lenient,
    OneOfWords,
    Values,
    Whole,
    boolean,
    int32,
    int64,
    string,
)
from metadata.cluster.settings.groups.intervals import intervals, own_interval
from metadata.cluster.settings.groups.overrides import overrides
from metadata.cluster.settings.groups.timeouts import timeouts

CONSUMER_GROUPS: tuple[ConfigDef, ...] = (
    ConfigDef(
        "offsets.topic.num.partitions",
        int32(50, low=1, high=10_000),
        "Partitions of `__consumer_offsets`, over which consumer groups are spread. Only read "
        "when the topic is created, which is when the first group is used.",
    ),
    ConfigDef(
        "offsets.topic.replication.factor",
        Values(ConfigType.SHORT, "3", Whole(1, 7)),
        "Replicas of `__consumer_offsets`. The topic cannot be created, and no group used, "
        "before the cluster has this many brokers, of which a majority is live.",
        kafka_note="At most 7, as for any topic.",
    ),
    ConfigDef(
        "offsets.topic.segment.bytes",
        int32(4_194_304, low=1),
        "Segment size of `__consumer_offsets`. A new coordinator reads the newest segment of a "
        "partition before it serves clients, and only older ones are compacted. Only read when the "
        "topic is created.",
        kafka_note="100 MiB in Kafka.",
    ),
    ConfigDef(
        "offsets.retention.minutes",
        int32(None, low=1),
        "How many minutes committed offsets are kept after the last member has left the group. "
        "The time counts from the commit instead if the group never had members, or if its "
        "members no longer subscribe to the topic. Not set: they stay for 7 days, and then until "
        "their coordinator needs the space.",
        kafka_note="10080 in Kafka.",
        kafka_default="10080",
    ),
    ConfigDef(
        "group.added.partitions.from.start",
        boolean(default=True),
        "Whether a consumer group without a commit reads a partition from its start if that was "
        "empty or absent when the group began to read the topic, or if the topic was created at "
        "most 15 minutes earlier while the group had members. Otherwise the consumer's "
        "`auto.offset.reset` applies.",
        kafka=False,
        kafka_default="false",
    ),
    ConfigDef(
        "offsets.retention.check.interval.ms",
        int64(600_000, low=1),
        "How often coordinators check for expired offsets.",
    ),
    ConfigDef(
        "offset.metadata.max.bytes",
        int32(4096, low=0),
        "Maximum length of the metadata that a client may attach to a committed offset. Despite "
        "the name, it counts UTF-16 characters, as Java does.",
        kafka_note="Never more than 32,767 bytes, like any string of Kafka's protocol.",
    ),
    ConfigDef(
        "group.initial.rebalance.delay.ms",
        Values(ConfigType.INT, "3000", Lenient(Whole(0, INT32), Whole(-INT32 - 1, INT32))),
        "How long the first rebalance of an empty classic group waits for more members; 0 or less: "
        "not at all.",
    ),
    ConfigDef(
        "group.min.session.timeout.ms",
        Values(ConfigType.INT, "6000", Lenient(Whole(1, INT32), Whole(-INT32 - 1, INT32))),
        "The minimum session timeout of members of classic groups. A value below 1 counts as 1.",
    ),
    ConfigDef(
        "group.max.session.timeout.ms",
        int32(1_800_000, low=1),
        "The maximum session timeout of members of classic groups.",
    ),
    ConfigDef(
        "group.max.size", int32(INT32, low=1), "Maximum number of members of one classic group."
    ),
    *timeouts(
        "consumer",
        "A member of a consumer group (KIP-848) that is silent for this long is removed.",
    ),
    *intervals("consumer"),
    ConfigDef(
        "group.consumer.max.size",
        int32(INT32, low=1),
        "Maximum number of members of one consumer group.",
    ),
    ConfigDef(
        "group.consumer.assignors",
        Values(
            ConfigType.LIST,
            "uniform,range",
            OneOfWords(("uniform,range", "range,uniform", "uniform", "range")),
        ),
        "The assignors that may divide the partitions among the members of a consumer group. "
        "Members choose one, and the first one is the default.",
        kafka_note="Custom assignors cannot be loaded.",
    ),
    ConfigDef(
        "group.consumer.migration.policy",
        string("bidirectional", OneOfWords(("bidirectional", "upgrade", "downgrade", "disabled"))),
        "Whether a group with members may change its protocol. `upgrade` lets a classic group "
        "switch when the first member with the consumer protocol joins, `downgrade` lets it "
        "switch back when the last such member leaves, and `bidirectional` allows both.",
    ),
)

OF_ONE_GROUP: tuple[ConfigDef, ...] = (
    *overrides(CONSUMER_GROUPS, "consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"),
    own_interval("consumer"),
)
"""Settings of single groups of the protocol `consumer`."""
