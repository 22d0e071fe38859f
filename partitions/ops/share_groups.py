"""Gathers the per-partition figures of share groups.

The lag comes from the broker that stores a group's state, and the records in flight come from the
partition's leader.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from heapq import nsmallest
from itertools import islice
from typing import NamedTuple

from partitions.coordinators.groups.share.state_records import NO_OFFSET, ShareKey
from partitions.coordinators.runtime.coordinator import CoordinatorState
from partitions.ops.groups import raft_group
from partitions.ops.sources import Sources

PARTITIONS_MAX = 2000
"""A scrape reports per-partition metrics for at most this many pairs of share group and partition:
the first in the order of the group ids. Each pair adds five Prometheus time series."""
PAUSE_EVERY = 200


class Window(NamedTuple):
    """The counts of a share group's in-flight records in one partition that this broker leads."""

    locked: int
    redelivered: int
    length: int


Windows = dict[tuple[str, str, str], Window]
"""By share group, topic and partition."""


@dataclass
class ShareGroupTotals:
    """The figures that one scrape gathers about share groups.

    Each dict is keyed by group, topic and partition, and has at most PARTITIONS_MAX entries.
    """

    lags: dict[tuple[str, str, str], int] = field(default_factory=dict)
    windows: Windows = field(default_factory=dict)
    backoffs: dict[tuple[str, str, str], int] = field(default_factory=dict)
    left_out: int = 0
    unknown_lags: int = 0


def find_partitions(sources: Sources, into: set[int]) -> Iterator[None]:
    """Add to `into` the Raft group id of each partition for which this broker's share coordinators
    store a share group's state.

    The generator yields wherever the event loop may run other tasks.
    """
    for coordinator in sources.share_states.by_state()[CoordinatorState.ACTIVE]:
        topics = sources.metadata.image.topics
        partitions = {(key.topic_id, key.partition) for key in coordinator.committed}
        found = [raft_group(topics.get(topic_id), partition) for topic_id, partition in partitions]
        into.update([group for group in found if group is not None])
        yield


def scan_share_groups(sources: Sources, into: ShareGroupTotals) -> Iterator[None]:
    """Fill `into` with the share groups' lag and records in flight, yielding to other tasks."""
    first: list[tuple[ShareKey, int, int]] = []
    total = 0
    for coordinator in sources.share_states.by_state()[CoordinatorState.ACTIVE]:
        yield
        done = [
            (key, value.state.start + value.done, max(value.leader_epoch, 0))
            for key, value in coordinator.committed.items()
            if value.state.start != NO_OFFSET
        ]
        total += len(done)
        first = nsmallest(PARTITIONS_MAX, [*first, *done])
    for key, stored, epoch in first:
        topic = sources.metadata.image.topics.get(key.topic_id)
        if topic is None or (group := raft_group(topic, key.partition)) is None:
            continue
        if (end := sources.high_watermarks.of(group)) is None:
            into.unknown_lags += 1
        else:
            offset = sources.groups.rewinds.corrected(group, epoch, stored)
            into.lags[key.group_id, topic.name, str(key.partition)] = max(0, end - offset)
    yield
    into.left_out = total - len(first) + max(0, len(sources.share_groups) - PARTITIONS_MAX)
    yield from _scan_led(sources, into)


def _scan_led(sources: Sources, into: ShareGroupTotals) -> Iterator[None]:
    led = nsmallest(PARTITIONS_MAX, sources.share_groups, key=lambda each: each.key)
    now_us = sources.share_groups.reactor.now_us()
    for number, each in enumerate(led):
        if number % PAUSE_EVERY == PAUSE_EVERY - 1:
            yield
        topic, window = sources.metadata.image.topics.get(each.key.topic_id), each.partition
        if topic is not None and window is not None:
            partition = each.key.group_id, topic.name, str(each.key.partition)
            into.windows[partition] = Window(window.locked, window.redelivered, window.size)
            into.backoffs[partition] = window.in_backoff(now_us)
    for key, rests in islice(sources.share_groups.resting, PARTITIONS_MAX - len(led)):
        if (topic := sources.metadata.image.topics.get(key.topic_id)) is not None:
            into.backoffs[key.group_id, topic.name, str(key.partition)] = rests.in_backoff(now_us)
