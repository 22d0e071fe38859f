"""Limits new replicas that catch up with their leader: their bytes per second, and their number.

There are two rates (`raftlog.core.throttle`), one for what this broker sends and one for what it
receives. The number is limited by the broker that gets the replicas: a leader asks that broker
before it adds a replica (`reassignment`), and the broker agrees if it has a free slot. A slot is
freed when its replica has become a voter, was removed, or has not heard from its leader for
`SILENCE_US`.
"""

from collections.abc import Mapping
from typing import NamedTuple

from metadata.cluster.settings import TopicConfig
from raftlog.core import UNLIMITED, ReplicationThrottle
from raftlog.engine import Group

SILENCE_US = 5_000_000
"""A broker lets only a few of its new replicas copy their partitions at once. A replica stops
counting against that limit when its leader has been silent for this long."""


class CatchUpSettings(NamedTuple):
    """A broker's limits for new replicas: rates out and in, and how many of its own at once."""

    leader_bytes_per_s: int = UNLIMITED
    follower_bytes_per_s: int = UNLIMITED
    partitions_max: int = 10


class CatchUp:
    """Limits the replication with which new replicas copy their partitions: the bytes per second
    that one broker sends and receives for it, and how many of the broker's replicas copy at
    once."""

    def __init__(self, node: int, groups: Mapping[int, Group], settings: CatchUpSettings) -> None:
        """`groups` are the Raft groups that run on this broker, by id."""
        self._node = node
        self._groups = groups
        self._outbound, self._inbound = ReplicationThrottle(), ReplicationThrottle()
        self._free_outbound, self._free_inbound = ReplicationThrottle(), ReplicationThrottle()
        """Throttles without a limit, which only count the bytes of replicas that their topic
        exempts from throttling."""
        self._since_us: dict[int, int] = {}
        """A broker lets only a few of its new replicas copy their partitions at once. This maps the
        Raft group of each such replica to the time when it was allowed to begin."""
        self.configure(settings)

    def configure(self, settings: CatchUpSettings) -> None:
        """Apply the broker's changed catch-up limits."""
        self._outbound.limit(settings.leader_bytes_per_s)
        self._inbound.limit(settings.follower_bytes_per_s)
        self._partitions_max = settings.partitions_max

    @property
    def bytes_out(self) -> int:
        """The total number of bytes that this broker has sent to new replicas, throttled or not."""
        return self._outbound.total_bytes + self._free_outbound.total_bytes

    @property
    def bytes_in(self) -> int:
        """The total number of bytes that this broker has received for new replicas, throttled or
        not."""
        return self._inbound.total_bytes + self._free_inbound.total_bytes

    def limit(self, group: Group, partition: int, config: TopicConfig) -> None:
        """Throttle a partition's catch-up traffic, unless the topic's lists of throttled replicas
        leave this replica out."""
        me = f"{partition}:{self._node}"
        leaders = config.leader_replication_throttled_replicas
        followers = config.follower_replication_throttled_replicas
        group.node.limit_learners(
            self._outbound if _has(leaders, me) else self._free_outbound,
            self._inbound if _has(followers, me) else self._free_inbound,
        )

    def admits(self, group_id: int, now_us: int) -> bool:
        """Return whether this broker's new replica of the Raft group may copy the partition from
        its leader now. Only a limited number may do so at once; if this returns True for a learner,
        it counts against that limit."""
        if group_id in self._since_us or not self._groups[group_id].node.is_learner:
            return True
        if len(self._since_us) >= self._partitions_max:
            return False
        self._since_us[group_id] = now_us
        return True

    def release(self, now_us: int) -> None:
        """Let other new replicas begin to copy their partitions, by no longer counting those that
        were removed, have become voters, or no longer hear their leader against the limit on
        concurrent copies."""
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
