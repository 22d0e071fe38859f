"""Computes the ISR that clients see, for the partitions that this broker leads.

No commit depends on the ISR. The leader is always in it, and the leader table takes the result to
all brokers.

A follower leaves the ISR when it is not reliable (`reliability`). It lags too much if it lacks an
entry that was committed `replica.lag.time.max.ms` ago, or any committed entry if it has just
reconnected. It enters again only when it has caught up, so a follower that is always near the limit
does not flap. A learner is in sync when Raft would make it a voter.

The write path does no work for this. A periodic check visits the Raft groups that are awake, which
is enough because a leader hibernates only when its connected followers have everything. Hibernating
groups are visited once when a broker disconnects, and once when it returns.
"""

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from metadata.cluster.quorum.leader_notices import LeaderNotices
from partitions.broker.replicas.reliability import LAG_MAX_US, Flaw, find_flaw
from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.replicas.sweep import Sweep
from raftlog.boundary import PeriodicTask
from raftlog.core.progress import Progress
from raftlog.engine import Engine, Group
from raftlog.engine.reachability import NodeStatus
from raftlog.types import ReplicaId

LOOK_US: Final = 250_000
PAUSE_PER_GROUP_US: Final = 200
"""The broker recomputes its partitions' ISRs periodically. The pause before the next time grows by
this much for each partition examined, which bounds the CPU share of that work."""
FIRST_ANSWER_US: Final = 1_000_000
"""A new leader waits this long for a recently reconnected follower to respond, before it takes the
follower out of the ISR."""
DEADLINES_MAX: Final = 16


class _Deadline(NamedTuple):
    """A follower stays in the ISR only if it has the Raft entry with the index `entry` by the time
    `due_us`."""

    entry: int
    due_us: int


class IsrTracker:
    """Computes the ISR of each partition that this broker leads, and publishes the out-of-sync
    replicas in the table of leaders that all brokers share."""

    def __init__(
        self,
        *,
        engine: Engine,
        replica: Callable[[int], PartitionReplica | None],
        notices: LeaderNotices,
        lag_max_us: int,
    ) -> None:
        """`replica(group)` returns this broker's replica of a partition, or None if it has none."""
        self._engine, self._reach = engine, engine.reachability
        self._replica = replica
        self._notices = notices
        self._lag_max_us = lag_max_us
        self._watched: dict[int, dict[int, list[_Deadline]]] = {}
        """By Raft group and broker id, for connected followers that lack entries: when they must
        have which entries to stay in the ISR."""
        self._dormant: set[int] = set()
        """Raft groups with a follower that cannot enter the ISR until its broker reconnects or
        announces a new status."""
        self._reach_version = self._reach.version
        self._heard: set[tuple[ReplicaId, NodeStatus]] = set()
        """The peers that responded when the ISRs were last computed, each with its announced
        status."""
        self._connected_us: dict[int, int] = {}
        self._looked_us = self._looked_before_us = self._pause_us = 0
        self._task = PeriodicTask(engine.reactor, "in-sync replicas", self._look)
        self._sweep = Sweep(engine.reactor, "in-sync replicas", self.update, self._look_later)

    def start(self) -> None:
        """Begin to check the ISRs periodically."""
        self._task.after(LOOK_US)

    def connected(self, node: int) -> None:
        """Record the time at which broker `node` has connected, for the first time or again."""
        self._connected_us[node] = self._engine.reactor.now_us()

    def look_now(self) -> None:
        """Check the ISRs without delay, because a broker has disconnected or announced a new
        status. Whoever has stopped a broker may ask for the ISR right away."""
        self._pause_us = 0
        if self._task.is_due:
            self._task.after(0)

    def members(self, group: Group) -> list[ReplicaId]:
        """Return the voters in the ISR of a Raft group that this broker leads. Voters that have
        disconnected or failed since the last check are already left out."""
        outside = self._notices.table.out_of_sync(group.id)
        return [
            voter
            for voter in group.node.configuration.voters
            if voter == group.node.me
            or (voter.node not in outside and not find_flaw(self._engine, group, voter, _any_lag))
        ]

    def expel_lacking(self, group: Group, index: int) -> None:
        """Take the followers that lack entry `index` out of the ISR, after a write has waited for
        them for the whole lag time.

        The periodic check would do so a moment later, but by then the producer may have sent the
        batch again.
        """
        replica = self._replica(group.id)
        if replica is not None:
            deadlines = self._watched.setdefault(group.id, {})
            for follower, progress in group.node.progress.items():
                if progress.match < index:
                    deadlines[follower.node] = [_Deadline(index, -1)]
            self.update(replica)

    def leadership(self, replica: PartitionReplica) -> None:
        """React to this broker gaining or losing a partition's leadership. A new leader computes
        the ISR before its leadership is announced to other brokers; a former leader forgets what it
        tracked about its followers."""
        self._watched.pop(replica.group, None)
        self._dormant.discard(replica.group)
        if replica.is_leader:
            now_us, node = self._engine.reactor.now_us(), replica.group_handle.node
            self._watched[replica.group] = {
                follower.node: [_Deadline(node.commit, now_us + FIRST_ANSWER_US)]
                for follower in node.progress
                if now_us - self._connected_us.get(follower.node, now_us) < self._lag_max_us
            }
            self.update(replica)

    def _look(self) -> None:
        self._looked_before_us, self._looked_us = self._looked_us, self._engine.reactor.now_us()
        groups = {*self._watched, *[group.id for group in self._engine.awake_groups()]}
        if self._reach_version != self._reach.version:
            self._reach_version = self._reach.version
            groups |= self._dormant | self._followed_by_changed_peers()
        held = [self._replica(group) for group in sorted(groups)]
        led = [replica for replica in held if replica is not None and replica.is_leader]
        self._pause_us = LOOK_US + PAUSE_PER_GROUP_US * len(led)
        self._sweep.begin(led)

    def _followed_by_changed_peers(self) -> set[int]:
        """Return the Raft groups with a follower whose broker has connected, disconnected or
        changed its status since the last check."""
        reach, before = self._reach, self._heard
        peers = [peer.replica for peer in reach.peers.values() if reach.hears(peer.replica)]
        self._heard = {(peer, reach.status(peer.node)) for peer in peers}
        changed = {peer for peer, _ in before ^ self._heard}
        groups = self._engine.groups.values() if changed else ()
        return {group.id for group in groups if not changed.isdisjoint(group.node.progress)}

    def _look_later(self) -> None:
        self._task.after(self._pause_us)

    def announce(self, replica: PartitionReplica) -> None:
        """Update a partition's ISR, and tell the peers at once: the next leader starts from it."""
        self.update(replica)
        self._notices.send_now()

    def update(self, replica: PartitionReplica) -> None:
        """Compute and publish the ISR of a partition, if this broker leads it."""
        if not replica.is_leader:
            return
        group = replica.group_handle
        is_close = partial(self._is_close, self._watched.pop(group.id, {}))
        self._dormant.discard(group.id)
        outside = []
        for follower in group.node.progress:
            flaw = find_flaw(self._engine, group, follower, is_close)
            if flaw is not None:
                outside.append(follower.node)
                if flaw is not Flaw.BEHIND:
                    self._dormant.add(group.id)
        self._notices.local_out_of_sync(group.id, replica.leader_epoch, tuple(sorted(outside)))

    def _is_close(
        self,
        deadlines: dict[int, list[_Deadline]],
        engine: Engine,
        group: Group,
        progress: Progress,
    ) -> bool:
        """Return whether a follower lags little enough to be in the ISR. If it lacks committed
        entries, also record the times by which it must have them, for later calls."""
        if progress.match >= group.node.commit:
            return True
        follower, now_us = progress.replica, engine.reactor.now_us()
        own = deadlines.get(follower.node, [])
        was_outside = follower.node in self._notices.table.out_of_sync(group.id)
        has_returned = self._connected_us.get(follower.node, 0) > self._looked_before_us
        if follower in group.node.configuration.learners:
            own, is_inside = [], group.node.caught_up(follower)
        elif was_outside or (has_returned and not own):
            # A new leader's `caught_up_us` may stem from before it knew what is committed.
            own = [each for each in own[:1] if each.entry > progress.match]
            is_inside = not own and self._has_caught_up(progress, now_us)
        else:
            own = self._unmet(own, group, progress, now_us)
            is_inside = now_us <= own[0].due_us
        self._watched.setdefault(group.id, {})[follower.node] = own
        return is_inside

    def _has_caught_up(self, progress: Progress, now_us: int) -> bool:
        """Return whether a follower has had all entries recently, since it last connected. Under
        load, the slowest follower may never have the very last commit."""
        lately_us = now_us - min(LAG_MAX_US, self._lag_max_us // 2)
        returned_us = self._connected_us.get(progress.replica.node, 0)
        return progress.caught_up_us >= max(lately_us, returned_us)

    def _unmet(
        self, deadlines: list[_Deadline], group: Group, progress: Progress, now_us: int
    ) -> list[_Deadline]:
        """Return a follower's `deadlines` (Raft entries that it must have by certain times to stay
        in the ISR) without those that it has met. A deadline for the current commit index is added,
        unless the last one is very recent."""
        unmet = [each for each in deadlines if each.entry > progress.match]
        due_us = now_us + self._lag_max_us
        if not unmet or due_us - unmet[-1].due_us >= self._lag_max_us // DEADLINES_MAX:
            unmet.append(_Deadline(group.node.commit, due_us))
        return unmet


def _any_lag(engine: Engine, group: Group, progress: Progress) -> bool:
    return True
