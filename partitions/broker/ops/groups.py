"""Gathers the figures of the consumer, share and streams groups that this broker coordinates."""

from bisect import insort
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cache
from itertools import chain
from operator import attrgetter, itemgetter
from typing import NamedTuple

from partitions.broker.coordinators.groups.coordinator import GroupCoordinator
from partitions.broker.coordinators.groups.kinds import ASSIGNED_KINDS
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.ops.group_positions import offsets_of, raft_group
from partitions.broker.ops.sources import Sources
from partitions.protocol.lag import lag
from raftlog.time_slices import slices

GROUPS_MAX = 1000
"""Only this many groups, the first by `_Rank`, get per-group metrics."""
GROUP_ID_MAX = 255
"""A consumer, share or streams group whose id has more characters than this gets no per-group
metrics."""
OFFSETS_MAX = 5000
"""A scrape lists at most this many committed offsets of consumer groups. Each takes five samples,
counting those exported under the names that other Kafka exporters use."""
PAUSE_EVERY = 100
"""A scrape lets other tasks run each time it has read this many groups."""
PAUSE_OFFSETS = 1000
OTHERS = ""
"""The metrics report the lag of only a limited number of consumer groups by name. The lag of all
others is summed under this key of `GroupTotals.lags`."""


class OffsetAndLag(NamedTuple):
    """The committed offset and the lag of one consumer group in one partition."""

    group: str
    topic: str
    partition: int
    offset: int | None
    """The committed offset is None if the group has not committed in this partition."""
    lag: int | None
    """The lag is None if no leader of the partition has reported its offsets yet."""
    age_s: int | None


class _Rank(NamedTuple):
    """The order in which groups get rows in the metrics."""

    is_empty: bool
    staleness: int
    """The negated time of the last commit. It is 0 for all groups with members, so that a stuck one
    does not lose its rows."""
    group_id: str


@dataclass
class GroupTotals:
    """The figures that one scrape gathers about the groups that this broker coordinates."""

    coordinators: dict[str, int] = field(default_factory=dict)
    """The number of coordinators in each state, such as `loading` or `active`."""
    groups: int = 0
    states: dict[str, Counter[str]] = field(
        default_factory=lambda: {kind.name: Counter() for kind in ASSIGNED_KINDS}
    )
    """The number of groups in each state, for each of the kinds consumer, share and streams."""
    members: dict[str, int] = field(default_factory=dict)
    """By group id, for at most GROUPS_MAX groups."""
    rebalances: dict[str, int] = field(default_factory=dict)
    lags: dict[str, int] = field(default_factory=dict)
    """Each group's total lag, including the partitions omitted from `positions`. A group is
    missing if a part of it is unknown."""
    ages_s: dict[str, int] = field(default_factory=dict)
    """Likewise, the age of each group's oldest waiting record."""
    unknown_lags: int = 0
    unknown_ages: int = 0
    positions: list[OffsetAndLag] = field(default_factory=list)
    """At most `OFFSETS_MAX`. The group that reaches the limit keeps the partitions in which it
    committed first."""
    left_out: dict[str, int] = field(default_factory=dict)
    live_left_out: set[str] = field(default_factory=set)
    """The groups with members that lack some or all of their rows."""


def find_partitions(
    sources: Sources, into: set[int], without_commit: set[int] | None = None
) -> Iterator[None]:
    """Add to `into` the Raft group id of each partition that counts for a consumer group's lag.

    Partitions in which some consumer group has not committed also go into `without_commit`. The
    generator yields wherever the event loop may run other tasks.
    """
    partitions: dict[tuple[str, int], bool] = {}
    image, work = sources.metadata.image, 0
    for coordinator in sources.groups.by_state()[CoordinatorState.ACTIVE]:
        for group_id in list(coordinator.ids()):
            own = offsets_of(image, coordinator, group_id)
            for topic_partition, offset in own.items():
                partitions[topic_partition] = offset is None or partitions.get(
                    topic_partition, False
                )
            work += len(own) + PAUSE_OFFSETS // PAUSE_EVERY
            if work >= PAUSE_OFFSETS:
                work = 0
                yield
    for part in slices(list(partitions.items()), PAUSE_OFFSETS):
        for (topic, partition), lacks_commit in part:
            if (group := raft_group(image.topic(topic), partition)) is not None:
                into.add(group)
                if lacks_commit and without_commit is not None:
                    without_commit.add(group)
        yield


def scan_groups(sources: Sources, into: GroupTotals) -> Iterator[None]:
    """Fill `into` from this broker's group coordinators, yielding wherever other tasks may run."""
    by_state = sources.groups.by_state()
    into.coordinators = {
        s.value: len(c) for s, c in by_state.items() if s is not CoordinatorState.CLOSED
    }
    ranked: list[tuple[_Rank, GroupCoordinator]] = []
    for coordinator in by_state[CoordinatorState.ACTIVE]:
        yield
        into.groups += len(coordinator)
        yield from _count_states(coordinator, into)
        yield from _rank(coordinator, ranked)
    first = [(rank.group_id, coordinator) for rank, coordinator in ranked]
    into.left_out = {"groups": into.groups - len(first), "group_offsets": 0}
    for group_id, coordinator in first:
        group = coordinator.groups.get(group_id)
        into.members[group_id] = 0 if group is None else group.machine.size
        into.rebalances[group_id] = 0 if group is None else group.rebalances
    for number, _ in enumerate(
        _read_offsets(sources, first, by_state[CoordinatorState.ACTIVE], into)
    ):
        if number % PAUSE_OFFSETS == 0:
            yield


def _rank(
    coordinator: GroupCoordinator, ranked: list[tuple[_Rank, GroupCoordinator]]
) -> Iterator[None]:
    """Merge a coordinator's groups into `ranked`, which keeps the first GROUPS_MAX in order."""
    for some in slices(coordinator.ids(), PAUSE_EVERY):
        for group_id in some:
            if len(group_id) > GROUP_ID_MAX:
                continue
            if _has_members(coordinator, group_id):
                rank = _Rank(False, 0, group_id)
            else:
                commits = map(attrgetter("commit_ms"), coordinator.offsets(group_id).values())
                rank = _Rank(True, -max(commits, default=0), group_id)
            insort(ranked, (rank, coordinator), key=itemgetter(0))
        del ranked[GROUPS_MAX:]
        yield


def _has_members(coordinator: GroupCoordinator, group_id: str) -> bool:
    group = coordinator.groups.get(group_id)
    return group is not None and group.machine.size > 0


def _read_offsets(
    sources: Sources,
    first: list[tuple[str, GroupCoordinator]],
    coordinators: list[GroupCoordinator],
    into: GroupTotals,
) -> Iterator[None]:
    """Add each consumer group's committed offsets and lag to `into`. The generator yields after
    each offset and each group, so that other tasks can run.

    The groups in `first` get metrics of their own, and are read first, in that order. The
    lag of all other groups is summed.
    """
    others = ((g, each) for each in coordinators for g in each.ids() if g not in into.members)
    end_of = cache(sources.high_watermarks.of)
    without_lag, without_age = set[str](), set[str]()
    now_us, age_of = sources.engine.reactor.now_us(), sources.lag_watch.age_s
    for group_id, coordinator in chain(first, others):
        has_rows = group_id in into.members
        name = group_id if has_rows else OTHERS
        is_live = _has_members(coordinator, group_id)
        if is_live and not has_rows:
            into.live_left_out.add(group_id)
        image = sources.metadata.image
        offsets = offsets_of(image, coordinator, group_id)
        committed, rewinds = dict(coordinator.offsets(group_id)), sources.groups.rewinds
        for (topic, partition), stored in offsets.items():
            yield
            group = raft_group(image.topic(topic), partition)
            if group is None:
                continue  # The topic was deleted, and its offsets are about to be.
            # A forced recovery or a restore may have rewound the log since the commit. The lag is
            # then counted from the corrected offset.
            offset = stored
            if stored is not None:
                epoch = rewinds.epoch_of(committed[topic, partition])
                offset = rewinds.corrected(group, epoch, stored)
            start = sources.high_watermarks.start_of(group) if offset is None else None
            behind = lag(offset, start, end_of(group))
            if behind is None:
                into.unknown_lags += 1
                without_lag.add(name)
            else:
                into.lags[name] = into.lags.get(name, 0) + behind
            age_s = 0 if behind == 0 else age_of(group_id, group, offset or 0, now_us)
            if age_s is None:
                into.unknown_ages += 1
                without_age.add(name)
            elif age_s > into.ages_s.get(name, -1):
                into.ages_s[name] = age_s
            if has_rows and len(into.positions) < OFFSETS_MAX:
                position = OffsetAndLag(group_id, topic, partition, offset, behind, age_s)
                into.positions.append(position)
            else:
                into.left_out["group_offsets"] += has_rows
                if is_live:
                    into.live_left_out.add(group_id)
        yield
    for name in without_lag:
        into.lags.pop(name, None)
    for name in without_age:
        into.ages_s.pop(name, None)


def _count_states(coordinator: GroupCoordinator, into: GroupTotals) -> Iterator[None]:
    for some in slices(list(coordinator.groups.values()), PAUSE_EVERY):
        for group in some:
            if group.name in into.states and not group.gone:
                into.states[group.name][group.state] += 1
        yield
