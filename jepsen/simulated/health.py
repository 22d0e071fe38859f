"""Checks throughout a simulated run that leaders do not report lagging replicas as in sync.

`quorate cluster status` calls a cluster healthy only if no leader reports a replica as behind, so
those reports must be right. A replica that counts as in sync must have every entry that was
committed more than LAG_MAX_US ago.
"""

from collections import defaultdict, deque
from collections.abc import Iterator
from typing import Final

from partitions.broker.replicas import redundancy
from partitions.broker.replicas.reliability import LAG_MAX_US
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import SETTLE_US, Violation
from raftlog.engine import Engine, Group
from raftlog.types import ReplicaId, Role

LOOK_US: Final = 200_000


class HealthCheck:
    """Checks periodically that no leader reports a lagging replica as in sync. It starts when
    created, and changes nothing."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self._terms = defaultdict[int, int](int)
        """The highest term seen so far in each Raft group."""
        self._due = defaultdict[int, int](int)
        """For each Raft group, every in-sync replica must have this index, which was committed more
        than LAG_MAX_US ago."""
        self._recent = deque[tuple[int, int, int]]()
        """The samples of the last LAG_MAX_US, as (time, Raft group, commit index)."""
        self._first_error = ""
        self._look()

    def _look(self) -> None:
        reactor = self._cluster.reactor
        now_us = reactor.now_us()
        while self._recent and self._recent[0][0] < now_us - LAG_MAX_US:
            _, number, commit = self._recent.popleft()
            self._due[number] = max(self._due[number], commit)
        engines = self._engines()
        for engine in engines.values():
            for number, group in engine.groups.items():
                self._terms[number] = max(self._terms[number], group.node.term)
        for engine, group in self._led(engines):
            self._recent.append((now_us, group.id, group.node.commit))
            for replica in group.node.progress:
                own = engines[replica].groups.get(group.id) if replica in engines else None
                is_behind = own is not None and own.node.stable < self._due[group.id]
                is_behind = is_behind and not self._has_current_clone(replica, group.id)
                if is_behind and redundancy.is_in_sync(engine, group, replica):
                    self._first_error = self._first_error or (
                        f"at {now_us / 1e6:.1f} s, broker {replica.node} counts as in sync in "
                        f"group {group.id}, and has long lacked entry {self._due[group.id]}"
                    )
        reactor.post_at(now_us + LOOK_US, self._look)

    def _has_current_clone(self, replica: ReplicaId, group: int) -> bool:
        """Return whether a second broker process, started from a copy of this replica's data
        directory, is up to date in the Raft group. The leader may be connected to that copy instead
        of the original, and is then right to report the replica as in sync."""
        clones = [it for it in self._cluster.brokers[replica.node].clones if it.replica == replica]
        held = [clone.broker.engine.groups.get(group) for clone in clones]
        return any(each is not None and each.node.stable >= self._due[group] for each in held)

    def _engines(self) -> dict[ReplicaId, Engine]:
        return {each.replica: each.broker.engine for each in self._cluster.running()}

    def _led(self, engines: dict[ReplicaId, Engine]) -> Iterator[tuple[Engine, Group]]:
        """Yield each Raft group's current leader, as its broker's engine and its group object. It
        must be in the highest term seen, and have committed an entry of that term.

        Deposed leaders are left out: the cluster's health check uses their successors' reports, or
        notices that there is no leader.
        """
        for engine in engines.values():
            for group in engine.groups.values():
                node = group.node
                is_last = node.term >= self._terms[group.id]
                if is_last and node.role is Role.LEADER and node.confirmed:
                    yield engine, group

    def _false_alarms(self) -> list[str]:
        engines = self._engines()
        return [
            f"broker {replica.node} in group {group.id}"
            for engine, group in self._led(engines)
            for replica in group.node.configuration.voters
            if replica in engines and group.id in engines[replica].groups
            if not redundancy.is_in_sync(engine, group, replica)
        ]

    async def check(self) -> None:
        """Raise Violation if a lagging replica ever counted as in sync, or if a voter never counts
        as in sync again.

        Call this at the end of a run, when the replicas are equal.
        """
        if self._first_error:
            raise Violation(
                "wrong-health",
                "the cluster's health report counted a lagging replica as in sync: "
                f"{self._first_error}",
            )
        give_up_us = self._cluster.reactor.now_us() + SETTLE_US
        while alarms := self._false_alarms():
            if self._cluster.reactor.now_us() > give_up_us:
                raise Violation(
                    "wrong-health",
                    f"in the cluster's health report, {alarms[0]} never counts as in sync again, "
                    "although it has caught up",
                )
            await self._cluster.sleep(LOOK_US)
