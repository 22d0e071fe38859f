"""Metrics of share groups in partitions, from those who keep their states and from leaders."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial
from heapq import nsmallest
from itertools import islice
from operator import attrgetter
from typing import NamedTuple

from partitions.coordinators.groups.share.share_partition import AcknowledgeType
from partitions.coordinators.groups.share.state_records import NO_OFFSET, ShareKey
from partitions.coordinators.groups.share.traffic import GroupTraffic, ShareTraffic
from partitions.coordinators.runtime.coordinator import CoordinatorState
from partitions.ops.groups import raft_group
from partitions.ops.sources import Sources
from raftlog.metrics.exposition import MetricRows, Row

PARTITIONS_MAX = 2000
"""Partitions of groups with rows of their own, by group; five rows each."""
PAUSE_EVERY = 200


class Window(NamedTuple):
    """The records that a group works on in a partition that this broker leads."""

    locked: int
    redelivered: int
    length: int


Windows = dict[tuple[str, str, str], Window]
"""By group, topic and partition."""


@dataclass
class ShareGroupTotals:
    """Each at most PARTITIONS_MAX."""

    lags: dict[tuple[str, str, str], int] = field(default_factory=dict)
    windows: Windows = field(default_factory=dict)
    backoffs: dict[tuple[str, str, str], int] = field(default_factory=dict)
    left_out: int = 0
    unknown_lags: int = 0


def find_partitions(sources: Sources, into: set[int]) -> Iterator[None]:
    """The Raft groups of the partitions with states here; yields where other tasks may run."""
    for coordinator in sources.share_states.by_state()[CoordinatorState.ACTIVE]:
        topics = sources.metadata.image.topics
        partitions = {(key.topic_id, key.partition) for key in coordinator.committed}
        found = [raft_group(topics.get(topic_id), partition) for topic_id, partition in partitions]
        into.update([group for group in found if group is not None])
        yield


def scan_share_groups(sources: Sources, into: ShareGroupTotals) -> Iterator[None]:
    """Read all states; yields where other tasks may run."""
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


def rows(seen: ShareGroupTotals, traffic: GroupTraffic) -> Iterator[MetricRows]:
    """The section's rows."""
    yield MetricRows("quorate_share_group_lag", seen.lags.items)
    yield MetricRows("quorate_share_group_backoff_records", seen.backoffs.items)
    for name, value in (
        ("quorate_share_group_locked_records", lambda window: window.locked),
        ("quorate_share_group_redelivered_records", lambda window: window.redelivered),
        ("kafka_server_sharepartitionmetrics_inflightmessagecount", lambda window: window.length),
    ):
        yield MetricRows(name, partial(_of_each, seen.windows, value))

    groups = traffic.groups.items()
    yield MetricRows(
        "quorate_share_group_acknowledgements_total",
        lambda: [((group, kind), n) for group, each in groups for kind, n in _by_type(each)],
    )
    for name, counter in (
        ("deliveries", attrgetter("delivered")),
        ("lock_timeouts", attrgetter("timed_out")),
        ("deleted_offsets", attrgetter("deleted")),
        ("given_up", attrgetter("given_up")),
    ):
        yield MetricRows(f"quorate_share_group_{name}_total", partial(_counted, traffic, counter))
    total = ShareTraffic()
    for each in (*traffic.groups.values(), traffic.others):
        total.acknowledged.update(each.acknowledged)
    yield MetricRows(
        "kafka_server_sharegroupmetrics_recordacknowledgements_total",
        lambda: [((kind,), count) for kind, count in _by_type(total)],
    )


def _counted(traffic: GroupTraffic, counter: Callable[[ShareTraffic], int]) -> list[Row]:
    return [((group,), counter(each)) for group, each in traffic.groups.items()]


def _by_type(traffic: ShareTraffic) -> list[tuple[str, int]]:
    return [
        (kind.name.capitalize(), traffic.acknowledged[kind])
        for kind in AcknowledgeType
        if kind not in (AcknowledgeType.GAP, AcknowledgeType.UNUSED)
    ]


def _of_each(windows: Windows, value: Callable[[Window], int]) -> Iterable[Row]:
    return [(partition, value(window)) for partition, window in windows.items()]
