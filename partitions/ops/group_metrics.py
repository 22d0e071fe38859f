"""Defines the names, labels and help texts of the metrics of consumer groups and share groups. The
module `exported_metrics` includes them in its list of all metrics."""

from __future__ import annotations

from partitions.coordinators.groups.share.traffic import GROUPS_MAX
from raftlog.metrics.metric import PARTITION, Metric, MetricKind, Section, alias

KAFKA_COUNTS = "kafka_server_group_coordinator_metrics_{}group_count"
"""Kafka's metrics that count groups have this name, with the kind of group in the braces."""

_C, _G = MetricKind.COUNTER, MetricKind.GAUGE

_MEMBERS = Metric(
    "quorate_group_members", _G, ("group",), "Members of the group; 0 if it only has offsets."
)
_OFFSET = Metric(
    "quorate_group_committed_offset",
    _G,
    ("group", *PARTITION),
    "The committed offset: the next one that the group reads.",
)
_LAG = Metric(
    "quorate_group_lag",
    _G,
    ("group", *PARTITION),
    "High watermark minus committed offset, as in Kafka: offsets without a record count, "
    "too. The partition's leader is queried at each scrape; while no replica answers, the "
    "last answer is used. If the group subscribes to a partition but has not committed "
    "there, all its records count.",
)
_CONSUMER = ("consumergroup", *PARTITION)

GROUPS = Section(
    "Consumer groups",
    (
        Metric(
            "quorate_group_coordinators",
            _G,
            ("state",),
            "Partitions of `__consumer_offsets` whose groups this broker coordinates: `loading` "
            "while it reads their log, `active`, or `failed` if the log cannot be read.",
        ),
        Metric(
            "quorate_groups",
            _G,
            (),
            "Groups that this broker coordinates. Only a group's coordinator exports the metrics "
            "of consumer groups, so each group appears once in the cluster.",
        ),
        Metric(
            KAFKA_COUNTS.format(""),
            _G,
            ("protocol",),
            "Groups that this broker coordinates, by the protocol of their members.",
        ),
        Metric(
            KAFKA_COUNTS.format("consumer_"),
            _G,
            ("state",),
            "Groups of the protocol `consumer`, by their state.",
        ),
        Metric(
            KAFKA_COUNTS.format("streams_"),
            _G,
            ("state",),
            "Groups of Kafka Streams (`group.protocol=streams`), by their state.",
        ),
        _MEMBERS,
        _OFFSET,
        _LAG,
        Metric(
            "quorate_group_lag_records",
            _G,
            ("group",),
            "The group's total lag, including partitions that have no series of their own. The "
            "series without a label is the sum of the groups that have none.",
        ),
        Metric(
            "quorate_group_lags_unknown",
            _G,
            (),
            "Partitions whose lag for a consumer group or share group is unknown, because none of "
            "their replicas has answered yet.",
        ),
        Metric(
            "quorate_group_rebalances_total",
            _C,
            ("group",),
            "Rebalances since this broker became the group's coordinator. The broker's log has "
            "their causes.",
        ),
        alias("kafka_consumergroup_members", _MEMBERS, ("consumergroup",)),
        alias("kafka_consumergroup_current_offset", _OFFSET, _CONSUMER),
        alias("kafka_consumergroup_lag", _LAG, _CONSUMER),
    ),
)

_SHARED = ("group", *PARTITION)

_ACKNOWLEDGED = Metric(
    "quorate_share_group_acknowledgements_total",
    _C,
    ("group", "type"),
    "Records that members have acknowledged: Accept, Release, Reject or Renew.",
)

SHARE_GROUPS = Section(
    "Share groups",
    (
        Metric(
            KAFKA_COUNTS.format("share_"),
            _G,
            ("state",),
            "Share groups that this broker coordinates, by state. `quorate_group_members` has "
            "their members.",
        ),
        Metric(
            "quorate_share_group_lag",
            _G,
            _SHARED,
            "Offsets that the share group has not finished, as in Kafka: their records are "
            "available or acquired. Offsets without a record count until a member has read past "
            "them. Exported by the broker that stores the group's state.",
        ),
        Metric(
            "quorate_share_group_locked_records",
            _G,
            _SHARED,
            "Records that members have currently acquired. This metric and the following ones are "
            "exported by the partition's leader, the gauges only while members read the "
            "partition.",
        ),
        Metric(
            "quorate_share_group_redelivered_records",
            _G,
            _SHARED,
            "Unfinished records that were delivered before: they are acquired again, or wait for "
            "redelivery.",
        ),
        Metric(
            "quorate_share_group_backoff_records",
            _G,
            _SHARED,
            "Records that wait out the backoff after a failed delivery "
            "(`share.redelivery.backoff.ms`). Also exported after the last member has left.",
        ),
        Metric(
            "kafka_server_sharepartitionmetrics_inflightmessagecount",
            _G,
            _SHARED,
            "Records in flight: those that were read for the share group and are not finished. "
            "The group's `share.partition.max.record.locks` limits them.",
        ),
        _ACKNOWLEDGED,
        Metric(
            "quorate_share_group_deliveries_total",
            _C,
            ("group",),
            "Records that this broker has delivered to members, including redeliveries. Only the "
            f"first {GROUPS_MAX} groups have counters, until they are deleted.",
        ),
        Metric(
            "quorate_share_group_lock_timeouts_total",
            _C,
            ("group",),
            "Records whose locks expired before a member acknowledged them.",
        ),
        Metric(
            "quorate_share_group_deleted_offsets_total",
            _C,
            ("group",),
            "Offsets that retention or a trim has deleted before the group was done with them.",
        ),
        Metric(
            "quorate_share_group_given_up_total",
            _C,
            ("group",),
            "Records that are not delivered again, because they have reached the group's "
            "`share.delivery.count.limit`. Rejected records do not count.",
        ),
        Metric(
            "kafka_server_sharegroupmetrics_recordacknowledgements_total",
            _C,
            ("ackType",),
            "Records that members of all share groups have acknowledged.",
        ),
    ),
)
