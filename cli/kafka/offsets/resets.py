"""Computes the new offsets of `group reset-offsets`."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from cli.exits import CommandFailed
from cli.kafka.topic_partitions import Place, positions
from cli.shared_options import Target

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient


class Goal(NamedTuple):
    """The target of a reset, as given by the options."""

    kind: str
    """earliest, latest, current, offset, shift or time."""
    number: int = 0
    """The offset, the shift, or the time in ms since 1970."""


class Move(NamedTuple):
    """The old and the new offset of one partition."""

    old: int | None
    new: int
    remark: str | None
    """Why the new offset differs from the request."""


def ago(duration_ms: int) -> Goal:
    """The time `duration_ms` before now; 1970 at the earliest."""
    return Goal("time", max(0, time.time_ns() // 1_000_000 - duration_ms))


def moves(
    client: AdminClient,
    goal: Goal | Mapping[Place, int],
    places: Iterable[Place],
    current: Mapping[Place, int],
    target: Target,
) -> dict[Place, Move]:
    """The move of each partition; CommandFailed when one cannot be determined.

    `goal` is for all partitions, or has the offset of each.
    """
    from confluent_kafka.admin import OffsetSpec

    wanted = list(places)
    begins = positions(client, dict.fromkeys(wanted, OffsetSpec.earliest()), target).required()
    ends = positions(client, dict.fromkeys(wanted, OffsetSpec.latest()), target).required()
    times: dict[Place, int] = {}
    if isinstance(goal, Goal) and goal.kind == "time":
        spec = OffsetSpec.for_timestamp(goal.number)
        times = positions(client, dict.fromkeys(wanted, spec), target).required()
    found = {}
    for place in wanted:
        log, at_time = (begins[place], ends[place]), times.get(place, -1)
        own = goal if isinstance(goal, Goal) else Goal("offset", goal[place])
        found[place] = move(own, place, current.get(place), log, at_time)
    return found


def move(goal: Goal, place: Place, old: int | None, log: tuple[int, int], at_time: int) -> Move:
    """Pure. `log` has the first and the end offset of the partition, `at_time` the offset at the
    goal's time: -1 when there is no later record, which means the end.
    """
    begin, end = log
    if goal.kind == "earliest":
        return Move(old, begin, None)
    if goal.kind == "latest":
        return Move(old, end, None)
    if goal.kind == "time":
        late = "no record at or after that time: the end" if at_time < 0 else None
        return Move(old, end if at_time < 0 else at_time, late)
    if goal.kind == "current":
        if old is None:
            return Move(None, end, "no committed offset: the end")
        return Move(old, old, None)
    if goal.kind == "shift":
        if old is None:
            raise CommandFailed(
                f"{place[0]} {place[1]}: there is no committed offset to shift; leave the "
                "partition out, or use --to-offset"
            )
        return _within(old, old + goal.number, begin, end)
    return _within(old, goal.number, begin, end)


def _within(old: int | None, new: int, begin: int, end: int) -> Move:
    if new < begin:
        return Move(old, begin, f"{new} is below the first offset")
    if new > end:
        return Move(old, end, f"{new} is above the end")
    return Move(old, new, None)
