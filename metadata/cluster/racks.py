"""Detects replicas that are concentrated in one rack. Commands and metrics share this rule."""

from collections import Counter
from collections.abc import Collection, Mapping


def has_majority_in_one_rack(nodes: Collection[int], racks: Mapping[int, str]) -> bool:
    """Return whether one rack holds a majority of these replicas.

    The answer is False unless the cluster has several racks and there are at least three replicas.
    """
    counts = Counter([racks[node] for node in nodes if node in racks])
    is_crowded = len(nodes) > 2 and 2 * max(counts.values(), default=0) > len(nodes)
    return is_crowded and len(set(racks.values())) > 1
