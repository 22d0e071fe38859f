"""Metrics of groups of all kinds, from this broker's coordinators."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from heapq import nsmallest
from itertools import chain
from typing import NamedTuple

from metadata.cluster.image import MetadataImage, Topic
from partitions.coordinators.groups.coordinator import GroupCoordinator
from partitions.coordinators.groups.kinds import ASSIGNED_KINDS
from partitions.coordinators.runtime.coordinator import CoordinatorState
from partitions.lag import lag, uncommitted
from partitions.ops.group_metrics import KAFKA_COUNTS
from partitions.ops.sources import Sources
from raftlog.metrics.exposition import MetricRows, Row, one
from raftlog.time_slices import slices

GROUPS_MAX = 1000
"""Groups with rows of their own, the first by name."""
GROUP_ID_MAX = 255
"""Characters; a group with a longer name has no rows."""
OFFSETS_MAX = 5000
"""Committed offsets with rows of their own, four each with the aliases."""
PAUSE_EVERY = 100
"""Groups read before other tasks may run."""
PAUSE_OFFSETS = 1000
OTHERS = ""
"""In `lags`, the groups without rows of their own."""


class Position(NamedTuple):
    """A partition that counts for the lag of a group."""

    group: str
    topic: str
    partition: int
    offset: int | None
    """None if the group has not committed there."""
    lag: int | None
    """None if no replica of the partition has told its offsets."""


@dataclass
class GroupTotals:
    """The groups that this broker coordinates."""

    coordinators: dict[str, int] = field(default_factory=dict)
    """Number of coordinators by state."""
    groups: int = 0
    states: dict[str, Counter[str]] = field(
        default_factory=lambda: {kind.name: Counter() for kind in ASSIGNED_KINDS}
    )
    """Number of groups by state, for each kind of groups whose partitions the broker assigns."""
    members: dict[str, int] = field(default_factory=dict)
    """At most GROUPS_MAX."""
    rebalances: dict[str, int] = field(default_factory=dict)
    lags: dict[str, int] = field(default_factory=dict)
    """The sum of each group, including those that are not in `positions`."""
    unknown_lags: int = 0
    positions: list[Position] = field(default_factory=list)
    """At most OFFSETS_MAX; of a group that has more, those in the order of their first commit."""
    left_out: dict[str, int] = field(default_factory=dict)


def find_partitions(
    sources: Sources, into: set[int], without_commit: set[int] | None = None
) -> Iterator[None]:
    """Collect the Raft groups of the partitions that count for a lag, and separately those in which
    some group has not committed. Yields where others may run."""
    partitions: dict[tuple[str, int], bool] = {}
    image, work = sources.metadata.image, 0
    for coordinator in sources.groups.by_state()[CoordinatorState.ACTIVE]:
        for group_id in list(coordinator.ids()):
            own = _offsets_of(image, coordinator, group_id)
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


def _offsets_of(
    image: MetadataImage, coordinator: GroupCoordinator, group_id: str
) -> dict[tuple[str, int], int | None]:
    """Return the partitions that count for a group's lag, with the committed offsets."""
    committed = coordinator.offsets(group_id)
    found: dict[tuple[str, int], int | None] = {
        partition: each.offset for partition, each in committed.items() if each.offset >= 0
    }

    def partition_count(name: str) -> int:
        topic = image.topic(name)
        return 0 if topic is None else len(topic.partitions)

    group = coordinator.groups.get(group_id)
    if group is None or not group.has_offsets:
        return found
    read, is_simple = group.machine.topics or (), not group.protocol_type
    return found | dict.fromkeys(uncommitted(found, read, partition_count, is_simple=is_simple))


def raft_group(topic: Topic | None, partition: int) -> int | None:
    """That of a partition, if it exists."""
    exists = topic is not None and 0 <= partition < len(topic.partitions)
    return topic.partitions[partition].group if topic is not None and exists else None


def scan_groups(sources: Sources, into: GroupTotals) -> Iterator[None]:
    """Read every coordinator here; yields where other tasks may run."""
    by_state = sources.groups.by_state()
    into.coordinators = {
        s.value: len(c) for s, c in by_state.items() if s is not CoordinatorState.CLOSED
    }
    first: list[tuple[str, GroupCoordinator]] = []
    for coordinator in by_state[CoordinatorState.ACTIVE]:
        yield
        into.groups += len(coordinator)
        yield from _count_states(coordinator, into)
        ids = nsmallest(GROUPS_MAX, (g for g in coordinator.ids() if len(g) <= GROUP_ID_MAX))
        first = nsmallest(GROUPS_MAX, [*first, *[(each, coordinator) for each in ids]], _by_name)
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


def _read_offsets(
    sources: Sources,
    first: list[tuple[str, GroupCoordinator]],
    coordinators: list[GroupCoordinator],
    into: GroupTotals,
) -> Iterator[None]:
    """Yields after each group and each offset. The groups with rows come first, by name."""
    others = ((g, each) for each in coordinators for g in each.ids() if g not in into.members)
    for group_id, coordinator in chain(first, others):
        has_rows = group_id in into.members
        offsets = _offsets_of(sources.metadata.image, coordinator, group_id)
        committed, rewinds = dict(coordinator.offsets(group_id)), sources.groups.rewinds
        for (topic, partition), stored in offsets.items():
            yield
            group = raft_group(sources.metadata.image.topic(topic), partition)
            if group is None:
                continue  # The topic was deleted, and its offsets are about to be.
            offset = stored
            if stored is not None:
                epoch = rewinds.epoch_of(committed[topic, partition])
                offset = rewinds.corrected(group, epoch, stored)
            start = sources.high_watermarks.start_of(group) if offset is None else None
            behind = lag(offset, start, sources.high_watermarks.of(group))
            into.unknown_lags += behind is None
            if behind is not None:
                name = group_id if has_rows else OTHERS
                into.lags[name] = into.lags.get(name, 0) + behind
            if has_rows and len(into.positions) < OFFSETS_MAX:
                into.positions.append(Position(group_id, topic, partition, offset, behind))
            else:
                into.left_out["group_offsets"] += has_rows
        yield


def _count_states(coordinator: GroupCoordinator, into: GroupTotals) -> Iterator[None]:
    for some in slices(list(coordinator.groups.values()), PAUSE_EVERY):
        for group in some:
            if group.name in into.states and not group.gone:
                into.states[group.name][group.state] += 1
        yield


def _by_name(found: tuple[str, GroupCoordinator]) -> str:
    return found[0]


def rows(seen: GroupTotals) -> Iterator[MetricRows]:
    """The section's rows."""
    states = [((state,), count) for state, count in seen.coordinators.items()]
    yield MetricRows("quorate_group_coordinators", lambda: states)
    yield one("quorate_groups", seen.groups)
    yield MetricRows(KAFKA_COUNTS.format(""), lambda: _by_protocol(seen))
    for kind, counts in seen.states.items():
        yield MetricRows(KAFKA_COUNTS.format(f"{kind}_"), partial(_by_state, counts))
    yield MetricRows("quorate_group_members", partial(_by_group, seen.members))
    yield MetricRows("quorate_group_rebalances_total", partial(_by_group, seen.rebalances))
    yield MetricRows("quorate_group_lag_records", partial(_by_group, seen.lags))
    yield _of(seen, "quorate_group_committed_offset", lambda position: position.offset)
    yield _of(seen, "quorate_group_lag", lambda position: position.lag)


def _by_group(values: dict[str, int]) -> list[Row]:
    return [((group,), value) for group, value in values.items()]


def _by_protocol(seen: GroupTotals) -> list[Row]:
    assigned = {kind: counts.total() for kind, counts in seen.states.items()}
    classic = max(0, seen.groups - sum(assigned.values()))
    return [((kind,), count) for kind, count in {"classic": classic, **assigned}.items()]


def _by_state(counts: Counter[str]) -> list[Row]:
    return [((state,), count) for state, count in sorted(counts.items())]


def _of(seen: GroupTotals, name: str, value: Callable[[Position], int | None]) -> MetricRows:
    def make() -> Iterator[Row]:
        for each in seen.positions:
            found = value(each)
            if found is not None:
                yield (each.group, each.topic, str(each.partition)), found

    return MetricRows(name, make)
