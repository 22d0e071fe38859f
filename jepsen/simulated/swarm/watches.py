"""Checks two invariants by inspecting the simulated brokers' internal state: reassignments never
leave a partition with too few Raft voters, and an idle cluster's use of resources stops growing."""

from collections import Counter
from typing import Final
from unittest.mock import patch

from metadata.cluster.image import ImageDelta, MetadataImage
from partitions.broker.tiering.ownership import Ownership
from partitions.testing.broker import SimBroker
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import Violation
from partitions.testing.network import US

LOOK_US: Final = 50_000
REST_US: Final = 3 * US // 2
RESTS_MAX: Final = 60
"""An idle cluster gets this many intervals of REST_US for its disk usage, open files and other
resources to stop growing. The number is high because, with the simulation's tiny internal limits,
periodic tasks take long to work off their backlog."""


class RedundancyWatch:
    """Checks periodically that reassignments do not lower a partition's redundancy: its Raft group
    must never have fewer voters than the smallest replica set that was ever assigned to the
    partition."""

    def __init__(self, cluster: SimCluster) -> None:
        """Begin watching. Create the watch before any broker starts, so that it sees every
        assignment."""
        self._cluster = cluster
        self._fewest: dict[int, int] = {}
        self._directories = {broker.replica for broker in cluster.brokers.values()}
        for broker in cluster.brokers.values():
            broker.on_start = self._started
        self._look()

    def _started(self, broker: SimBroker) -> None:
        broker.broker.metadata.watch(self._changed)

    def _changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        self._directories.update(each.replica for each in image.brokers.values())
        if delta.partitions_assigned:
            for topic in image.topics.values():
                for each in topic.partitions:
                    count = len(each.replicas)
                    self._fewest[each.group] = min(count, self._fewest.get(each.group, count))

    def _look(self) -> None:
        cluster = self._cluster
        # A node holds one replica of a group, so its former directory has to leave first.
        counts = Counter(each.node for each in self._directories)
        replaced = {node for node, count in counts.items() if count > 1}
        for broker in cluster.running():
            for group, replica in broker.broker.manager.replicas.items():
                if replica.is_leader:
                    nodes = {each.node for each in replica.group_handle.node.configuration.voters}
                    if len(nodes | replaced) < self._fewest.get(group, 0):
                        raise Violation(
                            "lowered-redundancy",
                            f"{replica.topic}-{replica.partition} has only the voters "
                            f"{sorted(nodes)}, but must always have at least "
                            f"{self._fewest[group]} voters",
                        )
        cluster.reactor.post_at(cluster.reactor.now_us() + LOOK_US, self._look)


def _sizes(cluster: SimCluster) -> dict[str, int]:
    sizes = {"the number of objects": len(cluster.world.bucket.objects)}
    sizes["the number of timers"] = cluster.reactor.scheduled
    for broker in cluster.running():
        nodes = [group.node for group in broker.broker.engine.groups.values()]
        own = {
            "the bytes on disk": broker.disk.root.used_bytes(),
            "the open files": broker.disk.open_files,
            "the entries": sum(node.last_index for node in nodes),
            "the terms": sum(node.term for node in nodes),
        }
        sizes |= {f"{name} of broker {broker.node}": size for name, size in own.items()}
    return sizes


async def check_rest(cluster: SimCluster) -> None:
    """Raise Violation unless an idle cluster stops growing: its disk usage, open files, Raft log
    entries and terms, timers, and objects in the object store.

    Each must go without growth for longer than the intervals of the brokers' periodic tasks. One
    task is paused meanwhile, because it is meant to write for ever: the renewal of the token by
    which the cluster proves that it owns its data in the object store.
    """
    with patch.object(Ownership, "_renew", _do_nothing):
        await _require_rest(cluster)


async def _do_nothing(*arguments: object) -> None:
    pass


async def _require_rest(cluster: SimCluster) -> None:
    growing = _sizes(cluster)
    for _ in range(RESTS_MAX):
        await cluster.sleep(REST_US)
        growing = {n: size for n, size in _sizes(cluster).items() if size > growing.get(n, size)}
        if not growing:
            return
    raise Violation(
        "growth-at-rest",
        f"these sizes keep growing although the cluster is idle: {', '.join(growing)}",
    )
