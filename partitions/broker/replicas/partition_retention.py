"""Describes a partition's retention: its limits, where they come from, and what holds it back.

The sweep (`partitions.broker.replicas.retention`) computes this value and trims by it. Health and
DescribeRetention show it.
"""

from collections.abc import Mapping
from enum import Enum
from typing import NamedTuple

from metadata.cluster.settings import ConfigEntry, ConfigSource, TopicConfig
from metadata.input.text import shell_word


class LimitSource(Enum):
    """Where a limit is set. The values are sent to clients."""

    TOPIC = "topic"
    COPY = "copy"
    """It is the default of the cluster from which the topic was restored or mirrored."""
    BROKER = "broker"
    CLUSTER = "cluster"
    FILE = "file"
    DEFAULT = "default"


_SOURCES = {
    ConfigSource.DYNAMIC_TOPIC: LimitSource.TOPIC,
    ConfigSource.DYNAMIC_BROKER: LimitSource.BROKER,
    ConfigSource.DYNAMIC_DEFAULT_BROKER: LimitSource.CLUSTER,
    ConfigSource.STATIC_BROKER: LimitSource.FILE,
    ConfigSource.DEFAULT: LimitSource.DEFAULT,
}


class Limit(NamedTuple):
    value: int
    """-1 for none, also if the topic's `cleanup.policy` lacks `delete`."""
    source: LimitSource


class Limits(NamedTuple):
    """A topic's `retention.ms` and `retention.bytes`."""

    age: Limit
    size: Limit

    @classmethod
    def of(cls, entries: Mapping[str, ConfigEntry], config: TopicConfig) -> Limits:
        age = Limit(config.retention_ms, _SOURCES[entries["retention.ms"].source])
        size = Limit(config.retention_bytes, _SOURCES[entries["retention.bytes"].source])
        if age.source is LimitSource.TOPIC and 0 <= age.value == config.retention_inherited_ms:
            age = age._replace(source=LimitSource.COPY)
        if not config.deletes:
            return cls(age._replace(value=-1), size._replace(value=-1))
        return cls(age, size)

    @property
    def spares_queues(self) -> bool:
        """Whether the limit on age leaves unfinished messages alone. That on size never does."""
        return self.age.source is not LimitSource.TOPIC


class HoldReason(Enum):
    """Why records stay that the limits would delete. The values are sent to clients."""

    QUEUE = "queue"
    DEAD_LETTERS = "dead_letters_stuck"
    COORDINATOR = "no_coordinator"
    DELAYED = "delayed_records"
    FILLING = "being_filled"
    CONTROLLER = "no_controller"


class Hold(NamedTuple):
    """Keeps the records from `offset` on."""

    reason: HoldReason
    offset: int = 0
    group: str = ""
    """The queue's share group, if the reason is about one."""

    def explained(self, topic: str, *, names_group: bool = True) -> str:
        """Return the reason, and the command that ends the hold."""
        group = self.group if names_group else "(hidden)"
        argument = self.group if names_group else "GROUP"
        match self.reason:
            case HoldReason.QUEUE:
                return (
                    f"share group {group} has not finished its messages; start its workers, or "
                    f"skip the messages with `quorate group reset-offsets {shell_word(argument)} "
                    f"--topic {shell_word(topic)} --to-latest --execute`"
                )
            case HoldReason.DEAD_LETTERS:
                return (
                    f"share group {group} cannot write its dead letters; `quorate queue list` says "
                    f"why. If a disk is full, free space, or give up messages with `quorate topic "
                    f"alter {shell_word(topic)} --config retention.ms=DURATION`"
                )
            case HoldReason.COORDINATOR:
                return (
                    f"a coordinator of share group {group} does not say what it has finished; "
                    "start the brokers that are down, or give up its messages with `quorate config "
                    f"unset --group {shell_word(argument)} errors.deadletterqueue.topic.name`"
                )
            case HoldReason.DELAYED:
                return (
                    "records wait for their delivery; "
                    f"`quorate delay list {shell_word(topic)}` shows them"
                )
            case HoldReason.FILLING:
                return (
                    "it is being filled by a restore or a mirror; finish the restore, run "
                    f"`quorate mirror promote`, or `quorate topic delete {shell_word(topic)}`"
                )
            case HoldReason.CONTROLLER:
                return (
                    "no controller confirms its settings; start the voters that `quorate cluster "
                    "status` shows as down"
                )


class PartitionRetention(NamedTuple):
    """What one check has found in one partition."""

    limits: Limits
    wanted: int = 0
    """The log start that the limits call for, or 0 if they delete nothing."""
    hold: Hold | None = None
    """What keeps records below `wanted`."""
    needs_attention: bool = False
    """Whether health names the hold."""

    @property
    def target(self) -> int:
        """The log start that may be applied."""
        return self.wanted if self.hold is None else self.hold.offset


class HeldPartition(NamedTuple):
    """A partition whose `retention` has a hold."""

    topic: str
    partition: int
    retention: PartitionRetention

    @property
    def hold(self) -> Hold:
        assert self.retention.hold is not None
        return self.retention.hold
