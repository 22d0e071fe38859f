"""`python -m docs.generators.store_metrics` prints docs/reference/store-metrics.md."""

import sys

from metadata.store.metrics.table import FAULTS, SECTIONS
from raftlog.metrics.process import PROCESS

from .metric_tables import markdown

_INTRODUCTION = """\
# Metrics of the store

A member of a [store](../embed/store.md) has the metrics that etcd's alerts and Grafana dashboard
use, under the same names and labels. Name the job `etcd`, or change their selector.

| Where the store runs | Where `/metrics` is |
|---|---|
| with [etcd's API](../embed/etcd.md) | on that port |
| `quorate meta serve` | also at `--metrics HOST:PORT`, like etcd's `--listen-metrics-urls` |
| in your program | also at `await store.serve_metrics(2381)` |
| in a broker | also on its [admin port](metrics.md) |

A separate port for metrics needs the extra `etcd`. It has `/health`, `/livez` and `/readyz` too,
but serves no keys, and asks for no certificate. In a broker, the metrics of syncs and peers include
the partitions' traffic. Clients of the store's own protocol count everywhere but under "Calls".
Histograms have a bucket for every power of two microseconds.

Of etcd's metrics these are missing:

- `etcd_disk_backend_*`: there is no database file. So the alert `etcdHighCommitDurations` never
  fires, nor does the one about fragmentation, and the dashboard has no line for its syncs.
- `etcd_snap_*`, and the times of compactions and of applying entries.
- Slow watchers, events, renewals of leases, messages of streams, health checks, and versions.
- `go_*` and those of etcd's proxy and v2 API.

Generated from `metadata/store/metrics/table.py` by
`make generate`.
"""


def document() -> str:
    """The whole page."""
    return "\n".join([_INTRODUCTION, *map(markdown, (*SECTIONS, FAULTS, PROCESS))])


if __name__ == "__main__":
    sys.stdout.write(document())
