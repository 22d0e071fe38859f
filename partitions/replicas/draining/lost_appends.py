"""Finds the peers that answer heartbeats but get no appends, as when a link drops large packets.

A missing acknowledgement does not show that: the follower's disk may be slow or full, or it may
lack the replica. So while entries wait, the leader sends pings behind them on the bulk connection.
A peer answers these whatever its disk does, and a narrow link delivers them between its appends.
Where a single append takes too long for that, the shrinking send queue shows that it advances.

    ping  padding  ->  null        (earlier releases answer with an error, which does as well)

A small ping proves nothing unless appends are ahead of it. Otherwise a large one is sent. On a bad
link that blocks the connection, so a broker that goes on leading soon stops trying.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial
from typing import Final

import structlog

from metadata.rpc import UNREACHABLE, Rpc, RpcAnswer
from partitions.replicas import broken_links
from partitions.replicas.reliability import status_flaw
from raftlog.cbor_schema import ANYTHING
from raftlog.engine import Engine, Group
from raftlog.types import Role

log = structlog.get_logger()

OPERATION: Final = "ping"
PING_AFTER, SUSPECT_AFTER, LOST_AFTER, GIVE_UP_AFTER = 3, 5, 10, 15
"""In checks, one a second, at which a peer has answered heartbeats and nothing else."""
LINKS_MIN: Final = 2
"""One bad link may be the fault of its other end."""
LARGE_BYTES: Final = 16 * 1024
"""More than a jumbo frame."""
PING_US: Final = 60_000_000
RECENT_US: Final = 3_000_000
"""An answered heartbeat counts for this long. And for this long, a new connection may carry small
messages only because the large ones have not been sent again yet."""


class LostAppends:
    """Judges the link to each follower across reconnections, and lets stuck leaders step down."""

    def __init__(self, *, engine: Engine, rpc: Rpc, brokers: Callable[[], Collection[int]]) -> None:
        """`brokers()` returns the registered brokers."""
        self._engine, self._reach, self._rpc = engine, engine.reachability, rpc
        self._brokers = brokers
        self._commits: dict[Group, int] = {}
        self._stuck: list[Group] = []
        """The groups led here whose entries wait, without a commit since the last check."""
        self._silent: dict[int, int] = {}
        """For each peer in doubt, the number of checks since something has arrived there."""
        self._unacknowledged = 0
        """The number of checks since any follower was seen to acknowledge entries."""
        self._unsent_bytes: dict[int, int] = {}
        self._large_pings: set[int] = set()
        self._reports: dict[int, broken_links.Report] = {}
        rpc.serve(OPERATION, ANYTHING, lambda sender, padding, answer: answer(RpcAnswer()))

    def peers(self, checks: int = LOST_AFTER) -> list[int]:
        """Return the peers at which nothing but heartbeats has arrived for so many checks."""
        return sorted([node for node, count in self._silent.items() if count >= checks])

    def are_lost(self, checks: int = LOST_AFTER) -> bool:
        """Return whether this broker's appends have reached no follower for so many checks."""
        return len(self.peers(checks)) >= LINKS_MIN and self._unacknowledged >= checks

    def is_suspect(self) -> bool:
        """Return whether `are_lost` holds, or will in a few seconds unless something arrives."""
        return self.are_lost(SUSPECT_AFTER)

    def blocked(self) -> list[Group]:
        """Return the groups that this broker still leads, and that lost appends have stopped."""
        lost = set(self.peers())
        return [group for group in self._stuck if lost & _awaited(group)]

    def check(self, *, is_draining: bool) -> None:
        """Judge the links. Call this every second."""
        self._unacknowledged += 1
        advanced = self._scan()
        for group in advanced if self._silent and not is_draining else ():
            for replica, progress in group.node.progress.items():
                if progress.match >= group.node.commit and not self._is_new(replica.node):
                    self._silent.pop(replica.node, None)
                    self._unacknowledged = 0
        awaited = {node for group in self._stuck for node in _awaited(group)}
        self._compare_queues(awaited)
        for node in sorted(awaited.union(self._silent)):
            count = self._silent.get(node, 0)
            is_in_doubt = count >= PING_AFTER and (is_draining or count < GIVE_UP_AFTER)
            if node not in self._brokers() or not (node in awaited or is_in_doubt):
                self._silent.pop(node, None)
            elif self._answers_heartbeats(node):
                self._silent[node] = count = count + 1
                if count == LOST_AFTER:
                    log.warning("appends do not arrive, although heartbeats do", peer=node)
                if count >= PING_AFTER:
                    self._ping(node, is_large=is_draining or node not in awaited)

    def _scan(self) -> list[Group]:
        """Find the stuck groups, and return those that have committed since the last check."""
        led = [group for group in self._engine.awake_groups() if group.node.role is Role.LEADER]
        before, self._commits = self._commits, {group: group.node.commit for group in led}
        known = [group for group in led if group in before]
        self._stuck = [g for g in known if before[g] == g.node.commit < g.node.last_index]
        return [group for group in known if before[group] < group.node.commit]

    def _compare_queues(self, awaited: set[int]) -> None:
        """Trust the links whose send queues have shrunk since the last check."""
        before, unsent = self._unsent_bytes, self._engine.backpressure.unsent_bytes
        self._unsent_bytes = {node: unsent(node) for node in awaited if not self._is_new(node)}
        for node, size in self._unsent_bytes.items():
            if 0 < size < before.get(node, 0):
                self._silent.pop(node, None)

    def _answers_heartbeats(self, node: int) -> bool:
        peer = self._reach.peers.get(node)
        return peer is not None and peer.up and self._is_recent(peer.answered_us)

    def _is_new(self, node: int) -> bool:
        peer = self._reach.peers.get(node)
        return peer is not None and self._is_recent(peer.back_us)

    def _is_recent(self, time_us: int | None) -> bool:
        return time_us is not None and self._engine.reactor.now_us() - time_us < RECENT_US

    def _ping(self, node: int, *, is_large: bool) -> None:
        def answered(answer: RpcAnswer) -> None:
            if is_large:
                self._large_pings.discard(node)
            if answer.error != UNREACHABLE:
                self._silent.pop(node, None)

        if node in self._large_pings or (self._is_new(node) and not is_large):
            return
        if is_large:
            self._large_pings.add(node)
        send = partial(self._engine.send_app_frame, bulk=True)
        self._rpc.call(node, OPERATION, bytes(LARGE_BYTES * is_large), answered, PING_US, send=send)

    def step_down(self, suspects: Collection[int]) -> None:
        """Step down in each blocked group whose other voters, without `suspects`, can elect.

        A transfer would wait for ever for its target to catch up. Each call asks the peers whom
        they hear, and uses the answers to the previous call.
        """
        reports, self._reports = self._reports, {}
        broken, blocked = broken_links.find_broken(reports), self.blocked()
        healthy = reports.keys() - suspects
        for group in blocked:
            if self._others_can_elect(group, healthy, broken):
                group.step_down(self._engine.reactor.now_us())
        for node in self._reach.connected_nodes() if blocked else ():
            note = partial(self._reported, node)
            self._rpc.call(node, broken_links.OPERATION, [], note, RECENT_US, broken_links.ANSWER)

    def _reported(self, node: int, answer: RpcAnswer) -> None:
        if answer.error is None:
            self._reports[node] = answer.value

    def _others_can_elect(
        self, group: Group, healthy: Collection[int], broken: list[broken_links.BrokenLink]
    ) -> bool:
        reach, members = self._reach, group.node.configuration
        for voters in filter(None, (members.voters, members.outgoing)):
            serving = [v for v in voters if reach.hears(v) and not status_flaw(reach, v, group.id)]
            able = [voter.node for voter in serving if voter.node in healthy]
            if 2 * broken_links.count_connected(broken, able) <= len(voters):
                return False
        return True


def _awaited(group: Group) -> set[int]:
    """Return the nodes of the followers that lack this leader's first uncommitted entry."""
    node = group.node
    return {each.node for each, known in node.progress.items() if known.match <= node.commit}
