"""The broker settings for groups, with Kafka's names."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple


class GroupTimeouts(NamedTuple):
    """What a group may have in place of the broker's settings."""

    session_timeout_ms: int
    heartbeat_interval_ms: int


def _no_own_times(group_id: str) -> GroupTimeouts | None:
    return None


class Sharing(NamedTuple):
    """The same, only for streams groups."""

    standby_replicas: int
    initial_rebalance_delay_ms: int


def _no_own_sharing(group_id: str) -> Sharing | None:
    return None


@dataclass(frozen=True, slots=True)
class ConsumerGroupSettings:
    """Of groups of the protocol `consumer`; share and streams groups have the like."""

    session_timeout_ms: int = 45_000
    """group.consumer.session.timeout.ms: a member that is silent for so long is removed."""
    heartbeat_interval_ms: int = 5_000
    """group.consumer.heartbeat.interval.ms: how often members are told to send heartbeats."""
    max_size: int = 2_147_483_647
    """group.consumer.max.size: members of one group; further ones get GROUP_MAX_SIZE_REACHED."""
    assignors: tuple[str, ...] = ("uniform", "range")
    """group.consumer.assignors: members choose one of them; the first one is the default."""
    may_upgrade: bool = True
    """May a classic group with members become a consumer group? This and the next one are from
    group.consumer.migration.policy."""
    may_downgrade: bool = True
    """May a consumer group become a classic one when only members of that protocol are left?"""
    own_times: Callable[[str], GroupTimeouts | None] = _no_own_times
    """consumer.session.timeout.ms and consumer.heartbeat.interval.ms of a group, by its id."""

    def times(self, group_id: str) -> GroupTimeouts:
        """Those in force for the group."""
        own = self.own_times(group_id)
        return own or GroupTimeouts(self.session_timeout_ms, self.heartbeat_interval_ms)


@dataclass(frozen=True, slots=True)
class StreamsGroupSettings(ConsumerGroupSettings):
    """Of streams groups."""

    assignors: tuple[str, ...] = ("sticky",)
    standby_replicas: int = 0
    """group.streams.num.standby.replicas: copies of each task with state."""
    initial_rebalance_delay_ms: int = 3_000
    """group.streams.initial.rebalance.delay.ms: how long an empty group waits for more members
    after the first."""
    own_sharing: Callable[[str], Sharing | None] = _no_own_sharing
    """streams.num.standby.replicas and streams.initial.rebalance.delay.ms of a group, by its id."""

    def sharing(self, group_id: str) -> Sharing:
        """Those in force for the group."""
        own = self.own_sharing(group_id)
        return own or Sharing(self.standby_replicas, self.initial_rebalance_delay_ms)


@dataclass(frozen=True, slots=True)
class ClassicGroupSettings:
    """Of classic groups. Raises ValueError with the setting's name if a value is invalid."""

    min_session_timeout_ms: int = 6_000
    """group.min.session.timeout.ms: a join with a shorter one gets INVALID_SESSION_TIMEOUT."""
    max_session_timeout_ms: int = 1_800_000
    """group.max.session.timeout.ms: a join with a longer one gets INVALID_SESSION_TIMEOUT."""
    initial_rebalance_delay_ms: int = 3_000
    """group.initial.rebalance.delay.ms: how long an empty group waits for more members after the
    first; the wait is repeated while members join, up to the rebalance time-out."""
    max_size: int = 2_147_483_647
    """group.max.size: members of one group; further ones get GROUP_MAX_SIZE_REACHED."""
    new_member_join_timeout_ms: int = 300_000
    """How long a member that was never part of a generation may wait for its first one."""
    pending_members_max: int = 1_000
    """Member ids returned with MEMBER_ID_REQUIRED and not yet used. Beyond this limit, the one
    closest to its time-out is dropped."""

    def allows_session(self, timeout_ms: int) -> bool:
        """May a member ask for this session time-out?"""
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
    """The broker settings that coordinators use."""

    groups: ClassicGroupSettings = ClassicGroupSettings()
    retention_ms: int = 7 * 24 * 3600 * 1000
    """offsets.retention.minutes."""
    consumer_groups: ConsumerGroupSettings = ConsumerGroupSettings()
    share_groups: ConsumerGroupSettings = ConsumerGroupSettings(max_size=200, assignors=("simple",))
    """group.share.session.timeout.ms and so on."""
    streams_groups: StreamsGroupSettings = StreamsGroupSettings()
