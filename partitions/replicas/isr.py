"""Finds the followers that are outside of Kafka's `isr`, for the partitions that are led here.

A follower leaves when it lacks an entry that was committed `replica.lag.time.max.ms` ago, or lacks
any while it is away or has just returned. It enters again only when it has caught up, so one that
is always near the limit does not come and go. The leader table takes the result to all brokers.
No commit depends on it.

Writes do nothing for this. A periodic look visits the groups that are awake: a leader hibernates
only when its connected followers have everything.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from metadata.quorum.leader_notices import LeaderNotices
from partitions.replicas.redundancy import LAG_MAX_US
from partitions.replicas.replica import PartitionReplica
from partitions.replicas.sweep import Sweep
from raftlog.boundary import Duty
from raftlog.core.progress import Progress
from raftlog.engine import Engine, Group

LOOK_US: Final = 250_000
PAUSE_PER_GROUP_US: Final = 200
"""Looks at many groups are further apart, which bounds their share of the processor."""
FIRST_ANSWER_US: Final = 1_000_000
"""A new leader gives a follower that has lately returned this long to show what it has."""
DEADLINES_MAX: Final = 16


class _Deadline(NamedTuple):
    """A follower has to have this entry by this time."""

    entry: int
    due_us: int


class IsrTracker:
    """Keeps the leader table's `out_of_sync` up to date for this broker's leaderships."""

    def __init__(
        self,
        *,
        engine: Engine,
        replicas: Mapping[int, PartitionReplica],
        notices: LeaderNotices,
        lag_max_us: int,
    ) -> None:
        self._engine, self._reach = engine, engine.reachability
        self._replicas = replicas
        self._notices = notices
        self._lag_max_us = lag_max_us
        self._watched: dict[int, dict[int, list[_Deadline]]] = {}
        """The groups with a connected follower that lacks entries, with deadlines by node."""
        self._dormant: set[int] = set()
        """The groups with a follower that cannot catch up before `Reachability` changes."""
        self._reach_version = self._reach.version
        self._connected_us: dict[int, int] = {}
        self._looked_us = self._looked_before_us = self._pause_us = 0
        self._duty = Duty(engine.reactor, "in-sync replicas", self._look)
        self._sweep = Sweep(engine.reactor, "in-sync replicas", self._visit, self._look_later)

    def start(self) -> None:
        """Begin the periodic looks."""
        self._duty.after(LOOK_US)

    def connected(self, node: int) -> None:
        """Note that a broker has returned, or is met for the first time."""
        self._connected_us[node] = self._engine.reactor.now_us()

    def leadership(self, replica: PartitionReplica) -> None:
        """Judge the followers of a new leadership before it is announced, or forget an old one."""
        self._watched.pop(replica.group, None)
        self._dormant.discard(replica.group)
        if replica.is_leader:
            now_us, node = self._engine.reactor.now_us(), replica.group_handle.node
            self._watched[replica.group] = {
                follower.node: [_Deadline(node.commit, now_us + FIRST_ANSWER_US)]
                for follower in node.progress
                if now_us - self._connected_us.get(follower.node, now_us) < self._lag_max_us
            }
            self._visit(replica)

    def _look(self) -> None:
        self._looked_before_us, self._looked_us = self._looked_us, self._engine.reactor.now_us()
        groups = {*self._watched, *[group.id for group in self._engine.awake_groups()]}
        if self._reach_version != self._reach.version:
            self._reach_version = self._reach.version
            groups |= self._dormant
        if [peer for peer in self._reach.peers.values() if not peer.up]:
            # A leader hibernates without a follower that is away, even right after a write.
            since_us = self._looked_before_us
            groups.update([g.id for g in self._engine.groups.values() if g.written_us >= since_us])
        held = [self._replicas[group] for group in sorted(groups) if group in self._replicas]
        led = [replica for replica in held if replica.is_leader]
        self._pause_us = LOOK_US + PAUSE_PER_GROUP_US * len(led)
        self._sweep.begin(led)

    def _look_later(self) -> None:
        self._duty.after(self._pause_us)

    def _visit(self, replica: PartitionReplica) -> None:
        if not replica.is_leader:
            return
        group, now_us = replica.group_handle, self._engine.reactor.now_us()
        before = self._notices.table.out_of_sync(group.id)
        deadlines = self._watched.pop(group.id, {})
        self._dormant.discard(group.id)
        outside = []
        for follower, progress in group.node.progress.items():
            if progress.match >= group.node.commit:
                continue
            if not self._reach.serves(follower, group.id):
                self._dormant.add(group.id)
                outside.append(follower.node)
                continue
            own = deadlines.get(follower.node, [])
            has_returned = self._connected_us.get(follower.node, 0) > self._looked_before_us
            is_learner = follower in group.node.configuration.learners
            if follower.node in before or is_learner or (has_returned and not own):
                # A new leader's `caught_up_us` may stem from before it knew what is committed.
                own = [each for each in own[:1] if each.entry > progress.match]
                is_inside = not own and self._has_caught_up(progress, now_us)
            else:
                own = self._unmet(own, group, progress, now_us)
                is_inside = now_us <= own[0].due_us
            self._watched.setdefault(group.id, {})[follower.node] = own
            if not is_inside:
                outside.append(follower.node)
        self._notices.local_out_of_sync(group.id, replica.leader_epoch, tuple(sorted(outside)))

    def _has_caught_up(self, progress: Progress, now_us: int) -> bool:
        """Under load, the slowest follower may never have the very last commit."""
        lately_us = now_us - min(LAG_MAX_US, self._lag_max_us // 2)
        returned_us = self._connected_us.get(progress.replica.node, 0)
        return progress.caught_up_us >= max(lately_us, returned_us)

    def _unmet(
        self, deadlines: list[_Deadline], group: Group, progress: Progress, now_us: int
    ) -> list[_Deadline]:
        """Drop the deadlines that a follower has met, and add one for the present commit."""
        unmet = [each for each in deadlines if each.entry > progress.match]
        due_us = now_us + self._lag_max_us
        if not unmet or due_us - unmet[-1].due_us >= self._lag_max_us // DEADLINES_MAX:
            unmet.append(_Deadline(group.node.commit, due_us))
        return unmet
