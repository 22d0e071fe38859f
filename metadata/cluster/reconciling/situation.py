"""All that a plan is based on."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from metadata.cluster.decisions.balance import Nodes
from metadata.cluster.decisions.pending_operations import leaving_brokers
from metadata.cluster.decisions.topics import is_draining
from metadata.cluster.image import MetadataImage


class BalancingSettings(NamedTuple):
    """What the controller may do without a pending operation."""

    is_enabled: bool = False
    failure_threshold_us: int = -1
    """If it is negative, the replicas of dead brokers stay where they are."""
    re_replicates_directories: bool = False
    disk_percent_max: int = 80
    missing_brokers_max: int = 1


class DiskState(NamedTuple):
    """A broker's data directory. The sizes are bytes."""

    total: int
    free: int
    minimum: int
    is_full: bool = False
    """The broker refuses writes, because less than the minimum is free."""
    is_deleting: bool = False
    """Replicas are being deleted, so more will be free soon."""
    is_unmounted: bool = False
    offline_replicas: int = 0

    def available_bytes(self, percent_max: int = 100) -> int:
        """The bytes that may be added until so much is used; negative if more is used already.
        Below 100 percent, the minimum gets the same share as a margin."""
        share = 100 - percent_max
        kept = max(self.total * share // 100, self.minimum + self.minimum * share // 100)
        return min(self.free - kept, -1) if self.is_full else self.free - kept


class LedPartition(NamedTuple):
    """A partition as its leader sees it."""

    group: int
    size_bytes: int
    in_sync: Nodes
    """The voters that have caught up."""
    behind: Nodes = ()
    """All the other voters."""

    @property
    def voters(self) -> Nodes:
        """The brokers whose replicas vote now."""
        return self.in_sync + self.behind


class BrokerReport(NamedTuple):
    """What a broker tells the controller. The replicas are only listed on request."""

    disk: DiskState
    led: tuple[LedPartition, ...] = ()
    offline: tuple[int, ...] = ()
    """The groups of its damaged replicas."""
    arriving: tuple[tuple[int, int], ...] = ()
    """The group and the bytes of each replica that is being copied to it."""


@dataclass(frozen=True)
class ClusterSituation:
    """The reports were made when their brokers had this image or a later one."""

    image: MetadataImage
    settings: BalancingSettings
    reports: Mapping[int, BrokerReport]
    """Brokers that are silent, or run an earlier release, have none."""
    earlier: frozenset[int] = frozenset()
    """These have answered, but run an earlier release."""
    voters: frozenset[int] = frozenset()
    """The brokers that vote in the metadata quorum now."""
    absent: frozenset[int] = frozenset()
    """These have been fenced for longer than a restart takes."""
    lost: frozenset[int] = frozenset()
    """These have been fenced for so long that automatic balancing replaces them."""
    stalled: frozenset[int] = frozenset()
    """The copies to these brokers do not come closer to their end."""
    recent_re_replications: Mapping[int, int] = field(default_factory=dict)
    """How often a damaged replica of each group was deleted lately."""
    may_be_uneven: bool = False
    """Brokers or settings have changed, and the replicas were not evened out since."""

    @cached_property
    def live(self) -> frozenset[int]:
        """The brokers that are not fenced."""
        return frozenset(broker.node for broker in self.image.unfenced())

    @cached_property
    def silent(self) -> frozenset[int]:
        """The brokers that have not answered, and are not fenced yet."""
        return self.live.difference(self.reports, self.earlier)

    @cached_property
    def takers(self) -> frozenset[int]:
        """The brokers that may get replicas and votes."""
        return frozenset(node for node in self.live if not is_draining(self.image, node))

    @cached_property
    def leaving(self) -> Mapping[int, int | None]:
        """The brokers that are to have nothing, each with its successor if one was named."""
        return dict.fromkeys(sorted(self.lost)) | leaving_brokers(self.image)

    @cached_property
    def disks(self) -> Mapping[int, DiskState]:
        """The known disks, by broker."""
        return {node: report.disk for node, report in self.reports.items()}

    @cached_property
    def led(self) -> Mapping[int, LedPartition]:
        """The partitions that have a leader, by group."""
        return {each.group: each for report in self.reports.values() for each in report.led}

    @cached_property
    def damaged(self) -> Mapping[int, set[int]]:
        """The brokers with an offline replica, by group."""
        found: dict[int, set[int]] = {}
        for node, report in self.reports.items():
            for group in report.offline:
                found.setdefault(group, set()).add(node)
        return found

    def size(self, group: int) -> int:
        """The bytes of a partition, or 0 if no leader has told them."""
        return self.led[group].size_bytes if group in self.led else 0
