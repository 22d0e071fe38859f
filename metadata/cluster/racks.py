"""When the replicas of a group are too close together: one rule for commands and metrics."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping


def has_majority_in_one_rack(nodes: Collection[int], racks: Mapping[int, str]) -> bool:
    """Would one rack take the majority of these replicas with it? That only counts in a cluster
    with several `racks`, and for a group that could spare a replica."""
    counts = Counter([racks[node] for node in nodes if node in racks])
    is_crowded = len(nodes) > 2 and 2 * max(counts.values(), default=0) > len(nodes)
    return is_crowded and len(set(racks.values())) > 1
