"""Gathers the per-partition figures of share groups.

The lag comes from the broker that stores a group's state, and the records in flight come from the
partition's leader.
"""

from bisect import insort
from collections.abc import Iterator
from dataclasses import dataclass, field
from heapq import nsmallest
from itertools import islice
from typing import NamedTuple

from partitions.broker.coordinators.groups.share.state_records import NO_OFFSET
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.ops.group_positions import SharePosition, raft_group, share_positions
from partitions.broker.ops.sources import Sources
from partitions.protocol.lag import lag
from raftlog.time_slices import slices

PARTITIONS_MAX = 2000
"""A scrape reports per-partition metrics for at most this many pairs of share group and partition:
the first in the order of `SharePosition`. Each pair adds six Prometheus time series."""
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
    ages_s: dict[tuple[str, str, str], int] = field(default_factory=dict)
    windows: Windows = field(default_factory=dict)
    backoffs: dict[tuple[str, str, str], int] = field(default_factory=dict)
    left_out: int = 0
    live_left_out: set[str] = field(default_factory=set)
    """The groups with members whose lag is left out in some partition."""
    unknown_lags: int = 0
    unknown_ages: int = 0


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


def added_partitions(sources: Sources) -> set[int]:
    """Return the Raft group ids of the partitions that were added to share groups' topics."""
    topics = sources.metadata.image.topics
    summaries = sources.share_summaries.all()
    grown = {(topic_id, size) for each in summaries for _, topic_id, size in each.grown}
    return {
        partition.group
        for topic_id, size in grown
        if topic_id in topics
        for partition in topics[topic_id].partitions[size:]
    }


def _add_lag(sources: Sources, position: SharePosition, into: ShareGroupTotals) -> None:
    key = position.key
    topic = sources.metadata.image.topics.get(key.topic_id)
    if topic is None or (group := raft_group(topic, key.partition)) is None:
        return
    if position.offset == NO_OFFSET:
        offset = sources.high_watermarks.start_of(group)
    else:
        offset = sources.groups.rewinds.corrected(group, position.leader_epoch, position.offset)
    behind = lag(offset, None, sources.high_watermarks.of(group))
    labels = key.group_id, topic.name, str(key.partition)
    if behind is None:
        into.unknown_lags += 1
    else:
        into.lags[labels] = behind
    start, now_us = max(0, position.start), sources.engine.reactor.now_us()
    age_s = 0 if behind == 0 else sources.lag_watch.age_s(key.group_id, group, start, now_us)
    if age_s is None:
        into.unknown_ages += 1
    else:
        into.ages_s[labels] = age_s


def scan_share_groups(sources: Sources, into: ShareGroupTotals) -> Iterator[None]:
    """Fill `into` with the share groups' lag and records in flight, yielding to other tasks."""
    first: list[SharePosition] = []
    total = 0
    summaries = sources.share_summaries.all()
    positions = share_positions(sources.metadata.image, sources.share_states, summaries)
    for examined in slices(positions, PAUSE_EVERY):
        for position in filter(None, examined):
            total += 1
            insort(first, position)
        into.live_left_out |= {
            each.key.group_id for each in first[PARTITIONS_MAX:] if not each.is_empty
        }
        del first[PARTITIONS_MAX:]
        yield
    for some in slices(first, PAUSE_EVERY):
        for position in some:
            _add_lag(sources, position, into)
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
