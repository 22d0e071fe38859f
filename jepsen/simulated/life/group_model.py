"""Says which records a consumer group must get when its member starts, and which it must not get.

A life lasts for a few minutes, apart from the time that the operator skips. So 15 minutes have
passed exactly if some time was skipped. Where a broker may or may not have acted, the model is in
doubt, and demands less.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from enum import Enum
from math import inf
from typing import NamedTuple


class ResetPolicy(Enum):
    EARLIEST = "earliest"
    LATEST = "latest"


class DemandedOffsets(NamedTuple):
    """What a member may get of the records that one partition has when it starts."""

    forbidden_below: int
    owed_from: float


@dataclass
class _Limit:
    """The records that a group has read without committing, and will soon not get again."""

    ends: Sequence[int]
    rounds: int
    """A partition may have to wait until the 15 minutes of another one are over."""
    has_waited: bool = False


@dataclass
class _Reading:
    """One group's progress in one topic."""

    floors: dict[int, int] = field(default_factory=dict)
    """With `latest`, no record below these offsets may be delivered."""
    whole: set[int] = field(default_factory=set)
    whole_from: float = inf
    """The group must get all records of the partitions `whole`, and of those from this one on."""
    commits: dict[int, int] = field(default_factory=dict)
    perhaps_expired: set[int] = field(default_factory=set)
    old: set[int] = field(default_factory=set)
    """The partitions whose commits expire as soon as the member no longer subscribes."""
    has_unread_records: bool = False
    """Whether the member has subscribed while one of those partitions had a record."""
    limit: _Limit | None = None
    has_met_wrong_clock: bool = False

    @property
    def has_commit(self) -> bool:
        return bool(self.commits.keys() - self.perhaps_expired)

    def whole_among(self, size: int) -> set[int]:
        return self.whole | {number for number in range(size) if number >= self.whole_from}

    def doubt(self) -> None:
        self.whole, self.whole_from, self.has_unread_records = set(), inf, False


@dataclass
class _NewTopic:
    """A topic that was created in the last 15 minutes, while the group had a member."""

    is_certain: bool
    epoch: int | None = None
    """The coordinator's epoch at the first rebalance since. A later coordinator cannot tell."""


@dataclass
class ModelledGroup:
    """A consumer group with at most one member."""

    policy: ResetPolicy
    subscription: Collection[str] | None = None
    """None without a member."""
    readings: dict[str, _Reading] = field(default_factory=dict)
    new_topics: dict[str, _NewTopic] = field(default_factory=dict)
    has_met_wrong_clock: bool = False
    """Whether clocks were wrong since its member has started."""

    def reads(self, topic: str) -> bool:
        """Return whether the group has a member that subscribes to a topic."""
        return topic in (self.subscription or ())

    @property
    def is_paused(self) -> bool:
        """Whether the group has commits, but no member."""
        return self.subscription is None and any(x.has_commit for x in self.readings.values())


class GroupModel:
    """The consumer groups of a cluster, and the rules by which they start in partitions."""

    def __init__(self, policies: dict[str, ResetPolicy], *, offsets_expire: bool) -> None:
        self.groups = {name: ModelledGroup(policy) for name, policy in policies.items()}
        self.ends: dict[str, list[int]] = {}
        """The end offsets of each topic's partitions."""
        self._offsets_expire = offsets_expire
        self._misdated: set[str] = set()
        """The topics that were created while clocks were wrong."""

    # --- topics and time

    def create_topic(self, name: str, size: int, *, has_wrong_clocks: bool) -> None:
        """Note that an empty topic was created."""
        self.ends[name] = [0] * size
        if has_wrong_clocks:
            self._misdated.add(name)
        for group in self.groups.values():
            if group.subscription is not None:
                group.new_topics[name] = _NewTopic(is_certain=not group.has_met_wrong_clock)
            if group.reads(name):  # It still subscribes to a deleted topic of that name.
                group.readings[name] = _Reading(has_met_wrong_clock=has_wrong_clocks)

    def delete_topic(self, name: str) -> None:
        """Note that a topic was deleted, with all groups' offsets in it."""
        del self.ends[name]
        self._misdated.discard(name)
        for group in self.groups.values():
            group.new_topics.pop(name, None)
            group.readings.pop(name, None)
            self._doubt_uncommitted(group)

    def skip_time(self, *, is_long: bool) -> None:
        """Note that more than 15 minutes have passed, or with `is_long`, perhaps a week."""
        for group in self.groups.values():
            self._look(group)
            group.new_topics.clear()
            for reading in group.readings.values():
                if is_long and self._offsets_expire:
                    reading.old = set(reading.commits)
                if reading.limit is not None:
                    reading.limit.has_waited = True
            self._look(group)
            for name, reading in group.readings.items():
                is_kept = (group.reads(name) or group.is_paused) and not reading.has_unread_records
                if not (reading.has_commit or is_kept):
                    reading.doubt()

    def set_clocks_wrong(self) -> None:
        """Note that brokers may believe any time to have passed."""
        for group in self.groups.values():
            group.has_met_wrong_clock = True
            for new in group.new_topics.values():
                new.is_certain = False
            for name, reading in group.readings.items():
                reading.has_met_wrong_clock = True
                if self._offsets_expire and not group.reads(name):
                    reading.perhaps_expired = set(reading.commits)
            self._doubt_uncommitted(group)

    # --- groups

    def rebalance(self, name: str, subscription: Collection[str] | None, epoch: int) -> None:
        """Note that the member joins with a subscription, or leaves, in a coordinator's epoch."""
        group = self.groups[name]
        self._look(group)
        group.has_met_wrong_clock &= group.subscription is not None
        group.subscription = subscription
        for new in group.new_topics.values():
            new.epoch = epoch if new.epoch is None else new.epoch
        self._look(group)

    def start(
        self, name: str, topic: str, empty: Collection[int], epoch: int
    ) -> list[DemandedOffsets]:
        """Note that the member has asked for its offsets in a topic whose partitions `empty` had no
        records, and return what it may get in each partition."""
        group, ends = self.groups[name], self.ends[topic]
        new, is_misdated = group.new_topics.pop(topic, None), topic in self._misdated
        if (reading := group.readings.get(topic)) is None:
            floors = {} if new or is_misdated else dict(enumerate(ends))
            reading = _Reading(floors, set(empty), has_met_wrong_clock=is_misdated)
            group.readings[topic] = reading
        reading.whole_from = min(reading.whole_from, len(ends))
        if new and new.is_certain and new.epoch == epoch and not is_misdated:
            reading.whole_from = 0
        self._apply_limit(reading, ends)
        self._look(group)
        return [self._demand(group, reading, number) for number in range(len(ends))]

    def commit(self, name: str, topic: str, partition: int, offset: int) -> None:
        """Note an acknowledged commit."""
        reading = self.groups[name].readings[topic]
        reading.commits[partition] = reading.floors[partition] = offset
        reading.perhaps_expired.discard(partition)
        reading.old.discard(partition)
        reading.limit = None

    def delete_offsets(self, name: str, topic: str, partitions: Collection[int]) -> None:
        """Note that the offsets in some partitions were deleted."""
        group, size = self.groups[name], len(self.ends[topic])
        reading = group.readings[topic]
        reading.whole = reading.whole_among(size).difference(partitions)
        reading.whole_from = max(reading.whole_from, size)
        for number in partitions:
            reading.commits.pop(number, None)
        self._doubt_uncommitted(group)

    def delete_group(self, name: str) -> None:
        """Note that a group was deleted."""
        self.groups[name] = ModelledGroup(self.groups[name].policy)

    def lose_group(self, name: str) -> None:
        """Note that a group without offsets has expired."""
        self._doubt_uncommitted(self.groups[name])

    # --- rules

    def _demand(self, group: ModelledGroup, reading: _Reading, partition: int) -> DemandedOffsets:
        commit = reading.commits.get(partition)
        if commit is not None and partition not in reading.perhaps_expired:
            return DemandedOffsets(commit, commit)
        if group.policy is ResetPolicy.EARLIEST:
            return DemandedOffsets(0, commit or 0)
        is_whole = commit is None and (
            partition in reading.whole or partition >= reading.whole_from
        )
        return DemandedOffsets(reading.floors.get(partition, 0), 0 if is_whole else inf)

    def _apply_limit(self, reading: _Reading, ends: Sequence[int]) -> None:
        if reading.commits or reading.has_met_wrong_clock:
            return
        if (limit := reading.limit) is not None and limit.has_waited:
            limit.rounds, limit.has_waited = limit.rounds - 1, False
            if not limit.rounds:
                reading.floors |= dict(enumerate(limit.ends))
                reading.limit = None
        if reading.limit is None:
            reading.limit = _Limit(list(ends), min(2, len(ends)))

    def _look(self, group: ModelledGroup) -> None:
        """Apply what a coordinator may notice at any time."""
        for name, reading in group.readings.items():
            if not group.reads(name) and reading.old - reading.perhaps_expired:
                reading.perhaps_expired |= reading.old
                self._doubt_uncommitted(group)
        for name, reading in group.readings.items():
            ends = self.ends[name]
            if group.reads(name):
                reading.has_unread_records |= any(ends[n] for n in reading.whole_among(len(ends)))
            elif not (reading.has_commit or group.is_paused or reading.whole_among(len(ends))):
                reading.doubt()

    def _doubt_uncommitted(self, group: ModelledGroup) -> None:
        for reading in group.readings.values():
            if not reading.has_commit:
                reading.doubt()
