"""The metrics of consumer groups and share groups, from what `groups` and `share_groups` gather."""

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from partitions.broker.coordinators.groups.share.share_partition import AcknowledgeType
from partitions.broker.coordinators.groups.share.traffic import (
    GROUPS_MAX,
    GroupTraffic,
    ShareTraffic,
)
from partitions.broker.ops.groups import GroupTotals, OffsetAndLag
from partitions.broker.ops.lag_watch import GROUP_STALLS_MAX, RECENT_MS, STALLS_MAX, Stall
from partitions.broker.ops.section import MetricSection, by_label
from partitions.broker.ops.share_groups import ShareGroupTotals, Window
from raftlog.metrics.exposition import MetricRows, Row
from raftlog.metrics.metric import PARTITION

_BY_PARTITION = ("group", *PARTITION)


class _Seen(NamedTuple):
    groups: GroupTotals
    shares: ShareGroupTotals
    traffic: GroupTraffic
    stalls: Sequence[Stall]
    now_us: int


def rows(
    groups: GroupTotals,
    shares: ShareGroupTotals,
    traffic: GroupTraffic,
    stalls: Sequence[Stall],
    now_us: int,
) -> list[MetricRows]:
    seen = _Seen(groups, shares, traffic, stalls, now_us)
    return [*GROUPS.read(seen), *SHARE_GROUPS.read(seen)]


_ReadRows = Callable[[_Seen], Iterable[Row]]


def _by_protocol(seen: _Seen) -> list[Row]:
    assigned = {kind: counts.total() for kind, counts in seen.groups.states.items()}
    return by_label({"classic": max(0, seen.groups.groups - sum(assigned.values())), **assigned})


def _by_state(kind: str) -> _ReadRows:
    return lambda seen: [((state,), n) for state, n in sorted(seen.groups.states[kind].items())]


def _by_position(value: Callable[[OffsetAndLag], int | None]) -> _ReadRows:
    return lambda seen: (
        ((each.group, each.topic, str(each.partition)), found)
        for each in seen.groups.positions
        if (found := value(each)) is not None
    )


def _stalls(seen: _Seen) -> Iterable[Row]:
    return (
        ((group, topic, str(partition)), (seen.now_us - since_us) // 1_000_000)
        for group, topic, partition, since_us in seen.stalls
    )


def _by_window(value: Callable[[Window], int]) -> _ReadRows:
    return lambda seen: [(labels, value(window)) for labels, window in seen.shares.windows.items()]


def _by_share_group(value: Callable[[ShareTraffic], int]) -> _ReadRows:
    return lambda seen: [((group,), value(each)) for group, each in seen.traffic.groups.items()]


def _acknowledgements(seen: _Seen) -> list[Row]:
    groups = seen.traffic.groups.items()
    return [((group, kind), n) for group, each in groups for kind, n in _by_type(each).items()]


def _all_acknowledgements(seen: _Seen) -> list[Row]:
    total = ShareTraffic()
    for each in (*seen.traffic.groups.values(), seen.traffic.others):
        total.acknowledged.update(each.acknowledged)
    return by_label(_by_type(total))


def _by_type(traffic: ShareTraffic) -> dict[str, int]:
    return {
        kind.name.capitalize(): traffic.acknowledged[kind]
        for kind in AcknowledgeType
        if kind not in (AcknowledgeType.GAP, AcknowledgeType.UNUSED)
    }


GROUPS = MetricSection[_Seen]("Consumer groups")
GROUPS.gauges(
    "quorate_group_coordinators",
    ("state",),
    "Partitions of `__consumer_offsets` whose groups this broker coordinates: `loading` while it "
    "reads their log, `active`, or `failed` after an unreadable log or an unexpected exception.",
    lambda seen: by_label(seen.groups.coordinators),
)
GROUPS.gauge(
    "quorate_groups",
    "Groups that this broker coordinates. Only a group's coordinator exports the metrics of "
    "consumer groups, so each group appears once in the cluster.",
    lambda seen: seen.groups.groups,
)
GROUPS.gauges(
    "kafka_server_group_coordinator_metrics_group_count",
    ("protocol",),
    "Groups that this broker coordinates, by the protocol of their members.",
    _by_protocol,
)
GROUPS.gauges(
    "kafka_server_group_coordinator_metrics_consumer_group_count",
    ("state",),
    "Groups of the protocol `consumer`, by their state.",
    _by_state("consumer"),
)
GROUPS.gauges(
    "kafka_server_group_coordinator_metrics_streams_group_count",
    ("state",),
    "Groups of Kafka Streams (`group.protocol=streams`), by their state.",
    _by_state("streams"),
)
GROUPS.gauges(
    "quorate_group_members",
    ("group",),
    "Members of the group; 0 if it only has offsets.",
    lambda seen: by_label(seen.groups.members),
)
GROUPS.gauges(
    "quorate_group_committed_offset",
    _BY_PARTITION,
    "The committed offset: the next one that the group reads.",
    _by_position(lambda position: position.offset),
)
GROUPS.gauges(
    "quorate_group_lag",
    _BY_PARTITION,
    "High watermark minus committed offset, as in Kafka: offsets without a record count, too. The "
    "partition's leader is queried at each scrape; while none answers, the last answer is "
    "used. If the group subscribes to a partition but has not committed there, all its records "
    "count. Offsets that have been idle for 7 days have no series.",
    _by_position(lambda position: position.lag),
)
GROUPS.gauges(
    "quorate_group_lag_records",
    ("group",),
    "The group's total lag, including partitions that have no series of their own. The series "
    "without a label is the sum of the groups that have none. A sum is missing while a part of it "
    "is unknown.",
    lambda seen: by_label(seen.groups.lags),
)
GROUPS.gauges(
    "quorate_group_lag_age_seconds",
    _BY_PARTITION,
    "How long ago the oldest record of the lag has arrived, or 0 if there is none. Markers and "
    "aborted records do not count. It may be off by a minute or a tenth, and is missing while it "
    "is unknown.",
    _by_position(lambda position: position.age_s),
)
GROUPS.gauges(
    "quorate_group_lag_age_max_seconds",
    ("group",),
    "The highest age in the partitions of `quorate_group_lag_records`. It is missing while one of "
    "them is unknown.",
    lambda seen: by_label(seen.groups.ages_s),
)
GROUPS.gauges(
    "quorate_group_stalled_seconds",
    _BY_PARTITION,
    "How long a consumer group or share group has stood still before a waiting record, from a "
    f"minute on. The series ends {RECENT_MS // 60_000} minutes after the group last had a member "
    "or committed. Records of open transactions do not count, nor do those from before the group "
    f"began, where it has not committed. A broker has up to {GROUP_STALLS_MAX} series for a group, "
    f"and {STALLS_MAX} in all.",
    _stalls,
)
GROUPS.gauge(
    "quorate_group_lags_unknown",
    "Partitions whose lag for a consumer group or share group is unknown, because no leader has "
    "answered yet.",
    lambda seen: seen.groups.unknown_lags + seen.shares.unknown_lags,
)
GROUPS.gauge(
    "quorate_group_lag_ages_unknown",
    "Partitions in which the age of a consumer group's or share group's lag is unknown.",
    lambda seen: seen.groups.unknown_ages + seen.shares.unknown_ages,
)
GROUPS.counters(
    "quorate_group_rebalances_total",
    ("group",),
    "Rebalances since this broker became the group's coordinator. The broker's log has their "
    "causes.",
    lambda seen: by_label(seen.groups.rebalances),
)
GROUPS.alias("kafka_consumergroup_members", "quorate_group_members", ("consumergroup",))
GROUPS.alias(
    "kafka_consumergroup_current_offset",
    "quorate_group_committed_offset",
    ("consumergroup", *PARTITION),
)
GROUPS.alias("kafka_consumergroup_lag", "quorate_group_lag", ("consumergroup", *PARTITION))

SHARE_GROUPS = MetricSection[_Seen]("Share groups")
SHARE_GROUPS.gauges(
    "kafka_server_group_coordinator_metrics_share_group_count",
    ("state",),
    "Share groups that this broker coordinates, by state. `quorate_group_members` has their "
    "members.",
    _by_state("share"),
)
SHARE_GROUPS.gauges(
    "quorate_share_group_lag",
    _BY_PARTITION,
    "Offsets that the share group has not finished, as in Kafka: their records are available or "
    "acquired. Offsets without a record count until a member has read past them. Exported by the "
    "broker that stores the group's state. In a partition that was added to the group's topic, "
    "all records count until the group reads them.",
    lambda seen: seen.shares.lags.items(),
)
SHARE_GROUPS.gauges(
    "quorate_share_group_lag_age_seconds",
    _BY_PARTITION,
    "How long ago the oldest unfinished record has arrived, as `quorate_group_lag_age_seconds`.",
    lambda seen: seen.shares.ages_s.items(),
)
SHARE_GROUPS.gauges(
    "quorate_share_group_locked_records",
    _BY_PARTITION,
    "Records that members have currently acquired. This metric and the following ones are exported "
    "by the partition's leader, the gauges only while members read the partition.",
    _by_window(lambda window: window.locked),
)
SHARE_GROUPS.gauges(
    "quorate_share_group_redelivered_records",
    _BY_PARTITION,
    "Unfinished records that were delivered before: they are acquired again, or wait for "
    "redelivery.",
    _by_window(lambda window: window.redelivered),
)
SHARE_GROUPS.gauges(
    "quorate_share_group_backoff_records",
    _BY_PARTITION,
    "Records that wait out the backoff after a failed delivery (`share.redelivery.backoff.ms`). "
    "Also exported after the last member has left.",
    lambda seen: seen.shares.backoffs.items(),
)
SHARE_GROUPS.gauges(
    "kafka_server_sharepartitionmetrics_inflightmessagecount",
    _BY_PARTITION,
    "Records in flight: those that were read for the share group and are not finished. The group's "
    "`share.partition.max.record.locks` limits them.",
    _by_window(lambda window: window.length),
)
SHARE_GROUPS.counters(
    "quorate_share_group_acknowledgements_total",
    ("group", "type"),
    "Records that members have acknowledged: Accept, Release, Reject or Renew.",
    _acknowledgements,
)
SHARE_GROUPS.counters(
    "quorate_share_group_deliveries_total",
    ("group",),
    "Records that this broker has delivered to members, including redeliveries. Only the first "
    f"{GROUPS_MAX} groups have counters, until they or their topics are deleted.",
    _by_share_group(lambda traffic: traffic.delivered),
)
SHARE_GROUPS.counters(
    "quorate_share_group_lock_timeouts_total",
    ("group",),
    "Records whose locks expired before a member acknowledged them.",
    _by_share_group(lambda traffic: traffic.timed_out),
)
SHARE_GROUPS.counters(
    "quorate_share_group_deleted_offsets_total",
    ("group",),
    "Offsets that retention or a trim has deleted before the group was done with them.",
    _by_share_group(lambda traffic: traffic.deleted),
)
SHARE_GROUPS.counters(
    "quorate_share_group_given_up_total",
    ("group",),
    "Records that are not delivered again, because they have reached the group's "
    "`share.delivery.count.limit`. Rejected records do not count, nor those that are retried "
    "because the group has no dead-letter topic.",
    _by_share_group(lambda traffic: traffic.given_up),
)
SHARE_GROUPS.counters(
    "kafka_server_sharegroupmetrics_recordacknowledgements_total",
    ("ackType",),
    "Records that members of all share groups have acknowledged.",
    _all_acknowledgements,
)
