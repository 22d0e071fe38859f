"""The broker settings for groups, with Kafka's names."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple


class GroupTimeouts(NamedTuple):
    """One group can override the broker's session timeout and heartbeat interval with these
    values."""

    session_timeout_ms: int
    heartbeat_interval_ms: int


def _no_own_times(group_id: str) -> GroupTimeouts | None:
    return None


def _no_interval(group_id: str) -> int | None:
    return None


class Sharing(NamedTuple):
    """The settings of a streams group's assignment that the group may override."""

    standby_replicas: int
    initial_rebalance_delay_ms: int


def _no_own_sharing(group_id: str) -> Sharing | None:
    return None


@dataclass(frozen=True, slots=True)
class ConsumerGroupSettings:
    """The broker's settings for KIP-848 consumer groups; share and streams groups reuse them."""

    session_timeout_ms: int = 45_000
    """group.consumer.session.timeout.ms: a member that is silent for so long is removed."""
    heartbeat_interval_ms: int = 5_000
    """group.consumer.heartbeat.interval.ms: how often members are told to send heartbeats."""
    max_size: int = 2_147_483_647
    """group.consumer.max.size: a group may have this many members; further ones get
    GROUP_MAX_SIZE_REACHED."""
    assignors: tuple[str, ...] = ("uniform", "range")
    """group.consumer.assignors: a member may request one of these server-side assignors by name.
    The first is the default."""
    may_upgrade: bool = True
    """group.consumer.migration.policy: a classic group with members may become a consumer group."""
    may_downgrade: bool = True
    """group.consumer.migration.policy: a consumer group becomes a classic group when only classic
    members remain."""
    own_times: Callable[[str], GroupTimeouts | None] = _no_own_times
    """Returns a group's own consumer.session.timeout.ms and consumer.heartbeat.interval.ms, or None
    if it overrides no setting."""
    assignment_interval_ms: Callable[[str], int | None] = _no_interval
    """Returns a group's consumer.assignment.interval.ms, or None if neither the group nor the
    broker sets one."""

    def times(self, group_id: str) -> GroupTimeouts:
        """Return the session timeout and heartbeat interval for a group: its own, or else the
        broker's."""
        own = self.own_times(group_id)
        return own or GroupTimeouts(self.session_timeout_ms, self.heartbeat_interval_ms)


@dataclass(frozen=True, slots=True)
class StreamsGroupSettings(ConsumerGroupSettings):
    """The broker's settings for streams groups (KIP-1071)."""

    assignors: tuple[str, ...] = ("sticky",)
    standby_replicas: int = 0
    """group.streams.num.standby.replicas: each stateful task gets this many standby copies."""
    initial_rebalance_delay_ms: int = 3_000
    """group.streams.initial.rebalance.delay.ms: how long an empty group waits for more members
    after the first."""
    own_sharing: Callable[[str], Sharing | None] = _no_own_sharing
    """Returns a group's own streams.num.standby.replicas and streams.initial.rebalance.delay.ms, or
    None if it overrides no setting."""

    def sharing(self, group_id: str) -> Sharing:
        """Return the group's own values, or else the broker's."""
        own = self.own_sharing(group_id)
        return own or Sharing(self.standby_replicas, self.initial_rebalance_delay_ms)


@dataclass(frozen=True, slots=True)
class ClassicGroupSettings:
    """The broker's settings for classic groups. An invalid one raises ValueError with its name."""

    min_session_timeout_ms: int = 6_000
    """group.min.session.timeout.ms: a JoinGroup with a shorter session timeout gets
    INVALID_SESSION_TIMEOUT."""
    max_session_timeout_ms: int = 1_800_000
    """group.max.session.timeout.ms: a JoinGroup with a longer session timeout gets
    INVALID_SESSION_TIMEOUT."""
    initial_rebalance_delay_ms: int = 3_000
    """group.initial.rebalance.delay.ms: how long an empty group waits for more members after the
    first; the wait is repeated while members join, up to the rebalance time-out."""
    max_size: int = 2_147_483_647
    """group.max.size: a group may have this many members; further ones get
    GROUP_MAX_SIZE_REACHED."""
    new_member_join_timeout_ms: int = 300_000
    """A new member is removed if it has waited this long for its first generation."""
    pending_members_max: int = 1_000
    """A group reserves at most this many member ids that it has returned with MEMBER_ID_REQUIRED.
    Beyond that, the id closest to its timeout is dropped."""

    def allows_session(self, timeout_ms: int) -> bool:
        """Return whether a member's requested session timeout is within the broker's limits."""
        return self.min_session_timeout_ms <= timeout_ms <= self.max_session_timeout_ms

    def __post_init__(self) -> None:
        _at_least("group.min.session.timeout.ms", self.min_session_timeout_ms, 1)
        _at_least(
            "group.max.session.timeout.ms",
            self.max_session_timeout_ms,
            self.min_session_timeout_ms,
        )
        _at_least("group.initial.rebalance.delay.ms", self.initial_rebalance_delay_ms, 0)
        _at_least("group.max.size", self.max_size, 1)
        _at_least("new_member_join_timeout_ms", self.new_member_join_timeout_ms, 1)
        _at_least("pending_members_max", self.pending_members_max, 1)


def _at_least(name: str, value: int, least: int) -> None:
    if value < least:
        raise ValueError(f"{name} is {value}: at least {least} is needed")


class CoordinatorSettings(NamedTuple):
    """The broker's settings for all kinds of groups, with Kafka's defaults."""

    groups: ClassicGroupSettings = ClassicGroupSettings()
    retention_ms: int | None = 7 * 24 * 3600 * 1000
    """Unused committed offsets expire after this time, which comes from
    offsets.retention.minutes. With None, they stay while there is space (`idle_offsets`)."""
    consumer_groups: ConsumerGroupSettings = ConsumerGroupSettings()
    share_groups: ConsumerGroupSettings = ConsumerGroupSettings(max_size=200, assignors=("simple",))
    """Share groups take their values from the settings `group.share.*`."""
    streams_groups: StreamsGroupSettings = StreamsGroupSettings()
    reads_added_partitions: bool = False
    """group.added.partitions.from.start: see `starts`."""
