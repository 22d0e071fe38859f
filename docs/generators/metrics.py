"""`python -m docs.generators.metrics` prints docs/reference/metrics.md, from the table."""

import sys

from partitions.broker.ops.exported_metrics import SECTIONS, WORKERS
from partitions.broker.ops.groups import GROUPS_MAX, OFFSETS_MAX
from partitions.broker.ops.partition_metrics import PARTITIONS_MAX, TOPICS_MAX
from raftlog.metrics.exposition import FIRST_BUCKET, LAST_BUCKET

from .metric_tables import markdown

_INTRODUCTION = f"""\
# Metrics and health

A broker with `admin.listener` set (for example to `127.0.0.1:9644`; `quorate dev` sets it for every
broker) serves GET requests there. While a start opens replicas for more than 4 s, it closes these
connections.

- `/metrics`: Prometheus' text format 0.0.4; OpenMetrics 1.0 if the Accept header names it.
- `/livez`: 200 while the broker's event loop and its engine run, 503 or no response otherwise.
- `/can-stop`: 200 when the cluster [can do without](../operate/operating.md#rolling-restart) this
  broker, else 503 with the partitions and quorums that need it.
- `/readyz`: 200 when the broker is ready for clients, else 503 with the reasons; as JSON if the
  Accept header names `application/json`. A broker is ready if it is registered, not fenced and not
  draining, is connected to the controller, and has enough disk space and no offline or postponed
  replicas. Two [reasons to drain](troubleshooting.md#a-broker-is-draining) do not count.
- `/cluster`: the ids of the broker, its directory, its cluster and its controller, and the first
  voters, as JSON. [Containers](../operate/containers.md) with empty volumes read it.

Where ACLs are enforced, unknown clients get
[pseudonyms](../operate/monitoring.md#why-are-names-hidden) in place of names. The port can also
[use TLS and require client certificates](../operate/tls.md#admin-port), unless `broker.workers` is
above 1.

[Alerts and dashboards](../operate/monitoring.md) come with quorate. The rows of a topic, a group or
a peer disappear when it is deleted.

Counters start at 0 with the process. Histograms have a bucket for every power of two
microseconds from {1 << FIRST_BUCKET} us to {(1 << LAST_BUCKET) / 1e6:.1f} s.

The number of rows is limited: at most {PARTITIONS_MAX} partitions, {TOPICS_MAX} topics,
{GROUPS_MAX} groups and {OFFSETS_MAX} committed offsets of a broker have rows of their own.
Groups with members come first, then those that have committed most recently.
For most other metrics, the first by name have rows.
`quorate_metrics_rows_left_out` counts the others. A topic's counters belong to the replicas on the
broker: they drop when one is removed, which Prometheus treats as a counter reset.

Every broker exports only what it knows: the lag of a partition's followers is known to the leader,
partitions without a leader to the controller. Use the sum or the maximum over all brokers, as the
meaning of the metric requires.

With several brokers on one machine (`broker.workers`), `admin.listener` serves one page for all of
them. Every sample has the additional label `broker`, with the broker's id, and `/readyz` has the
reasons of all. A broker that does not respond within 5 s is left out of `/metrics`. `/livez` only
checks their supervisor.

A broker with a copy of the embedded store has [its metrics](store-metrics.md) too.

Generated from `partitions/broker/ops/exported_metrics.py` by
`make generate`.
"""


def document() -> str:
    """The whole page."""
    return "\n".join([_INTRODUCTION, *map(markdown, (*SECTIONS, WORKERS))])


if __name__ == "__main__":
    sys.stdout.write(document())
