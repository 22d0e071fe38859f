"""Limits for new replicas that catch up with their leader: bytes per second, and their number.

The rates are those of `raftlog.core.throttle`, one for what this broker sends and one for what it
receives. The number is limited by the broker that gets the replicas: leaders ask it before they add
one (`reassignment`), and it agrees when it has a slot. A slot is free again when the replica has
become a voter, is gone, or has not heard from its leader for some time.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from metadata.settings import TopicConfig
from raftlog.core import UNLIMITED, ReplicationThrottle
from raftlog.engine import Group

SILENCE_US = 5_000_000
"""A replica whose leader is silent for this long gives its slot to another."""


class CatchUpSettings(NamedTuple):
    """The current limits of this broker."""

    leader_bytes_per_s: int = UNLIMITED
    follower_bytes_per_s: int = UNLIMITED
    partitions_max: int = 10


class CatchUp:
    """The limits of one broker."""

    def __init__(self, node: int, groups: Mapping[int, Group], settings: CatchUpSettings) -> None:
        """`groups` are those that run on this broker."""
        self._node = node
        self._groups = groups
        self._outbound, self._inbound = ReplicationThrottle(), ReplicationThrottle()
        self._free_outbound, self._free_inbound = ReplicationThrottle(), ReplicationThrottle()
        """For replicas that the topic's settings exclude."""
        self._since_us: dict[int, int] = {}
        """The replicas that have a slot, by group, and since when."""
        self.configure(settings)

    def configure(self, settings: CatchUpSettings) -> None:
        """The broker's settings have changed."""
        self._outbound.limit(settings.leader_bytes_per_s)
        self._inbound.limit(settings.follower_bytes_per_s)
        self._partitions_max = settings.partitions_max

    @property
    def bytes_out(self) -> int:
        """Bytes sent to new replicas."""
        return self._outbound.total_bytes + self._free_outbound.total_bytes

    @property
    def bytes_in(self) -> int:
        """Bytes received for new replicas."""
        return self._inbound.total_bytes + self._free_inbound.total_bytes

    def limit(self, group: Group, partition: int, config: TopicConfig) -> None:
        """Apply the rates to a partition, as its topic's settings want it."""
        me = f"{partition}:{self._node}"
        leaders = config.leader_replication_throttled_replicas
        followers = config.follower_replication_throttled_replicas
        group.node.limit_learners(
            self._outbound if _has(leaders, me) else self._free_outbound,
            self._inbound if _has(followers, me) else self._free_inbound,
        )

    def admits(self, group_id: int, now_us: int) -> bool:
        """May this replica catch up now? It has a slot then."""
        if group_id in self._since_us or not self._groups[group_id].node.is_learner:
            return True
        if len(self._since_us) >= self._partitions_max:
            return False
        self._since_us[group_id] = now_us
        return True

    def release(self, now_us: int) -> None:
        """Free the slots of replicas that do not need them."""
        for group_id, since_us in list(self._since_us.items()):
            group = self._groups.get(group_id)
            if (
                group is None
                or not group.node.is_learner
                or now_us - max(since_us, group.node.heard_leader_us) >= SILENCE_US
            ):
                del self._since_us[group_id]


def _has(listed: frozenset[str], replica: str) -> bool:
    return not listed or "*" in listed or replica in listed
