"""Metrics of groups of all kinds, from this broker's coordinators and high watermarks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from heapq import nsmallest
from itertools import islice
from typing import NamedTuple

from partitions.coordinators.groups.coordinator import Coordinator
from partitions.coordinators.groups.kinds import ASSIGNED_KINDS
from partitions.coordinators.runtime.coordinator import State
from partitions.ops.group_metrics import KAFKA_COUNTS
from partitions.ops.sources import Sources
from raftlog.metrics.exposition import Row, Rows, one
from raftlog.time_slices import slices

GROUPS_MAX = 1000
"""Groups with rows of their own, the first by name."""
GROUP_ID_MAX = 255
"""Characters; a group with a longer name has no rows."""
OFFSETS_MAX = 5000
"""Committed offsets with rows of their own, four each with the aliases."""
PAUSE_EVERY = 100
"""Groups read before other tasks may run."""


class Position(NamedTuple):
    """One committed offset."""

    group: str
    topic: str
    partition: int
    offset: int
    lag: int | None
    """Records behind, by this broker's replica of the partition; None without a replica."""


@dataclass
class GroupSurvey:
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
    positions: list[Position] = field(default_factory=list)
    """At most OFFSETS_MAX; of a group that has more, those in the order of their first commit."""
    left_out: dict[str, int] = field(default_factory=dict)


def survey_groups(sources: Sources, into: GroupSurvey) -> Iterator[None]:
    """Read every coordinator here; yields where other tasks may run."""
    by_state = sources.groups.by_state()
    into.coordinators = {s.value: len(c) for s, c in by_state.items() if s is not State.CLOSED}
    first: list[tuple[str, Coordinator]] = []
    for coordinator in by_state[State.ACTIVE]:
        yield
        into.groups += len(coordinator)
        yield from _count_states(coordinator, into)
        ids = nsmallest(GROUPS_MAX, (g for g in coordinator.ids() if len(g) <= GROUP_ID_MAX))
        first = nsmallest(GROUPS_MAX, [*first, *[(each, coordinator) for each in ids]], _by_name)
    left_out = 0
    for number, (group_id, coordinator) in enumerate(first):
        if number % PAUSE_EVERY == PAUSE_EVERY - 1:
            yield
        group = coordinator.groups.get(group_id)
        into.members[group_id] = 0 if group is None else group.machine.size
        offsets = coordinator.offsets(group_id)
        room = OFFSETS_MAX - len(into.positions)
        left_out += max(0, len(offsets) - room)
        for (topic, partition), committed in islice(offsets.items(), room):
            lag = _lag(sources, topic, partition, committed.offset)
            into.positions.append(Position(group_id, topic, partition, committed.offset, lag))
    into.left_out = {"groups": into.groups - len(first), "group_offsets": left_out}


def _count_states(coordinator: Coordinator, into: GroupSurvey) -> Iterator[None]:
    for some in slices(list(coordinator.groups.values()), PAUSE_EVERY):
        for group in some:
            if group.name in into.states and not group.gone:
                into.states[group.name][group.state] += 1
        yield


def _by_name(found: tuple[str, Coordinator]) -> str:
    return found[0]


def _lag(sources: Sources, topic: str, partition: int, offset: int) -> int | None:
    about = sources.metadata.image.topic(topic)
    replica = None if about is None else sources.manager.replica(about.topic_id, partition)
    return None if replica is None else max(0, replica.high_watermark - offset)


def rows(seen: GroupSurvey) -> Iterator[Rows]:
    """The section's rows."""
    states = [((state,), count) for state, count in seen.coordinators.items()]
    yield Rows("quorate_group_coordinators", lambda: states)
    yield one("quorate_groups", seen.groups)
    yield Rows(KAFKA_COUNTS.format(""), lambda: _by_protocol(seen))
    for kind, counts in seen.states.items():
        yield Rows(KAFKA_COUNTS.format(f"{kind}_"), partial(_by_state, counts))
    yield Rows("quorate_group_members", lambda: (((g,), n) for g, n in seen.members.items()))
    yield _of(seen, "quorate_group_committed_offset", lambda position: position.offset)
    yield _of(seen, "quorate_group_lag", lambda position: position.lag)


def _by_protocol(seen: GroupSurvey) -> list[Row]:
    assigned = {kind: counts.total() for kind, counts in seen.states.items()}
    classic = max(0, seen.groups - sum(assigned.values()))
    return [((kind,), count) for kind, count in {"classic": classic, **assigned}.items()]


def _by_state(counts: Counter[str]) -> list[Row]:
    return [((state,), count) for state, count in sorted(counts.items())]


def _of(seen: GroupSurvey, name: str, value: Callable[[Position], int | None]) -> Rows:
    def make() -> Iterator[Row]:
        for each in seen.positions:
            found = value(each)
            if found is not None:
                yield (each.group, each.topic, str(each.partition)), found

    return Rows(name, make)
