"""Health of a simulated cluster, as JSON and as a metric."""

import json
from collections import Counter
from types import SimpleNamespace

from partitions.broker.assembly.operations import sources_of
from partitions.broker.ops import cluster_metrics
from partitions.broker.ops.requests import RequestCounters
from partitions.testing import SimCluster

SECOND_US = 1_000_000


def document(quorate, words: str) -> tuple[int, dict]:
    result = quorate(*words.split(), "--output", "json")
    return result.code, json.loads(result.out)


def counted(cluster: SimCluster) -> dict[str, int]:
    """The sums of the metric of warnings that are not 0."""
    sums = Counter()
    for broker in cluster.running():
        seen = SimpleNamespace(sources=sources_of(broker.broker, RequestCounters(), list))
        sums.update({cause: count for (cause,), count in cluster_metrics._warnings(seen)})
    return dict(+sums)
