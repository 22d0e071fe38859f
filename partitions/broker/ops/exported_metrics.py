"""The table of all metrics that a broker exports, from the sections of their subjects.

A scrape writes these metrics and no others, and docs/reference/metrics.md is generated from this
table. Names are quorate's own. Where the usual Kafka exporters have a name for the same metric, it
is exported as an alias with the same rows, so that existing dashboards work.
"""

from types import MappingProxyType

from partitions.broker.ops.cluster_metrics import CLUSTER, FAULTS, TRANSACTIONS
from partitions.broker.ops.compaction import COMPACTION
from partitions.broker.ops.disk import DISK_READS, DISK_WRITES
from partitions.broker.ops.group_metrics import GROUPS, SHARE_GROUPS
from partitions.broker.ops.partition_metrics import PARTITIONS, TRAFFIC
from partitions.broker.ops.raft_metrics import CONSENSUS
from partitions.broker.ops.request_metrics import REQUESTS
from partitions.broker.ops.stored_data import STORED_DATA
from partitions.broker.ops.tiering import TIERS
from raftlog.metrics.metric import Metric, MetricKind, Section
from raftlog.metrics.process import PROCESS

WORKER_UP = Metric(
    "quorate_worker_up",
    MetricKind.GAUGE,
    ("broker",),
    "1 if this scrape includes the broker's metrics, else 0.",
)
WORKER_STARTS = Metric(
    "quorate_worker_starts_total",
    MetricKind.COUNTER,
    ("broker",),
    "How often the broker's process was started. Above 1, it has exited or hung, and was "
    "restarted.",
)
WORKERS = Section("Several brokers on one machine", (WORKER_UP, WORKER_STARTS))
"""With the setting `broker.workers`, a supervisor process runs several brokers on one machine. That
process exports these metrics; the brokers do not."""

SECTIONS: tuple[Section, ...] = (
    REQUESTS,
    TRAFFIC,
    PARTITIONS,
    COMPACTION,
    STORED_DATA,
    TIERS,
    DISK_READS,
    DISK_WRITES,
    GROUPS,
    SHARE_GROUPS,
    TRANSACTIONS,
    CONSENSUS,
    CLUSTER,
    FAULTS,
    PROCESS,
)
METRICS = MappingProxyType({m.name: m for section in SECTIONS for m in section.metrics})
"""By name, in the order of the reference page."""
