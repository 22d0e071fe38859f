"""Finds the peers that answer heartbeats but get no appends, as when a link drops large packets.

A missing acknowledgement does not show that: the follower's disk may be slow or full, or it may
lack the replica. So while a follower stands still, the leader pings it on the bulk connection.
A peer answers these whatever its disk does, and a narrow link delivers them between its appends.
Where a single append takes too long for that, the shrinking send queue shows that it advances.

    ping  padding  ->  null

A small ping proves nothing unless appends are ahead of it. Otherwise a large one is sent. On a bad
link that blocks the connection, so a broker that goes on leading tries only once a minute.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

import structlog

from metadata.cluster.image import BrokerImage
from metadata.rpc import UNREACHABLE, Rpc, RpcAnswer
from raftlog.cbor_schema import ANYTHING
from raftlog.core.progress import Progress
from raftlog.engine import Engine, Group

log = structlog.get_logger()

OPERATION: Final = "ping"
PING_AFTER, SUSPECT_AFTER, LOST_AFTER = 3, 5, 10
"""In checks, one a second, at which a peer has answered heartbeats and nothing else."""
LINKS_MIN: Final = 2
"""One bad link may be the fault of its other end."""
LARGE_BYTES: Final = 16 * 1024
"""More than a jumbo frame."""
PING_US: Final = 60_000_000
RECENT_US: Final = 3_000_000
"""An answer or an advance counts for this long. And for this long, a new connection may carry
small messages only because the large ones have not been sent again yet."""


class LostAppends:
    """Judges the link to each follower across reconnections."""

    def __init__(
        self, *, engine: Engine, rpc: Rpc, brokers: Callable[[], Mapping[int, BrokerImage]]
    ) -> None:
        """`brokers()` returns the registered brokers."""
        self._engine, self._reach, self._rpc = engine, engine.reachability, rpc
        self._brokers = brokers
        self._matches: dict[Progress, int] = {}
        self.waiting: dict[Group, set[int]] = {}
        """For groups led here, the followers that lack entries, and got none in the last second."""
        self._advanced_us: dict[int, int] = {}
        """When each peer was last seen to acknowledge entries, or its send queue to shrink."""
        self._silent: dict[int, int] = {}
        """For each peer in doubt, the number of checks since something has arrived there."""
        self._unacknowledged = 0
        """The number of checks since any follower was seen to acknowledge entries."""
        self._unsent_bytes: dict[int, int] = {}
        self._large_pings: set[int] = set()
        self._probes: dict[int, tuple[int, bool]] = {}
        """For each peer, when its last large ping is outdated, and whether it was answered."""
        rpc.serve(OPERATION, ANYTHING, lambda sender, padding, answer: answer(RpcAnswer()))

    def peers(self, checks: int = LOST_AFTER) -> list[int]:
        """Return the peers at which nothing but heartbeats has arrived for so many checks."""
        return sorted([node for node, count in self._silent.items() if count >= checks])

    def are_lost(self, checks: int = LOST_AFTER) -> bool:
        """Return whether this broker's appends have reached no follower for so many checks."""
        counts = [count for count in self._silent.values() if count >= checks]
        if len(counts) < LINKS_MIN:
            return False
        # A follower that went on acknowledging after these links failed may merely be idle now.
        return self._unacknowledged >= max(checks, min(counts) - PING_AFTER)

    def advances(self, node: int) -> bool:
        """Return whether entries have lately reached `node`. On a full link they come in bursts."""
        return self._is_recent(self._advanced_us.get(node))

    def probe(self, node: int) -> bool:
        """Return whether a large ping has reached `node`. Send one, at most once a minute."""
        outdated_us, has_arrived = self._probes.get(node, (0, False))
        if self._engine.reactor.now_us() < outdated_us:
            return has_arrived and self._silent.get(node, 0) < SUSPECT_AFTER
        self._ping(node, is_large=True)
        return False

    def check(self, *, is_draining: bool) -> None:
        """Judge the links. Call this every second."""
        self._unacknowledged += 1
        self._scan(is_draining)
        awaited = {node for nodes in self.waiting.values() for node in nodes}
        self._compare_queues(awaited)
        for node in sorted(awaited.union(self._silent)):
            count, broker = self._silent.get(node, 0), self._brokers().get(node)
            is_gone = broker is None or (broker.fenced and not self._reach.is_up_node(node))
            if is_gone or (node not in awaited and count < PING_AFTER):
                self._silent.pop(node, None)
            elif self._answers_heartbeats(node):
                self._silent[node] = count = count + 1
                if count == LOST_AFTER:
                    log.warning("appends do not arrive, although heartbeats do", peer=node)
                if count > LOST_AFTER and node not in awaited and not is_draining:
                    self.probe(node)
                elif count >= PING_AFTER:
                    is_large = is_draining or node not in awaited or count >= LOST_AFTER
                    self._ping(node, is_large=is_large)

    def _scan(self, is_draining: bool) -> None:
        """Compare what each follower has acknowledged with the last check."""
        before, advanced = self._matches, set()
        self._matches, self.waiting = {}, {}
        for group in self._engine.awake_groups():
            for follower, progress in group.node.progress.items():
                match = self._matches[progress] = progress.match
                if match > before.get(progress, match):
                    advanced.add(follower.node)
                elif progress in before and match < group.node.last_index:
                    self.waiting.setdefault(group, set()).add(follower.node)
        for node in advanced.difference(self.peers()):  # Small entries pass a bad link too.
            self._advanced_us[node] = self._engine.reactor.now_us()
            if not is_draining and not self._is_new(node):
                self._silent.pop(node, None)
                self._unacknowledged = 0

    def _compare_queues(self, awaited: set[int]) -> None:
        """Trust the links whose send queues have shrunk since the last check."""
        before, unsent = self._unsent_bytes, self._engine.backpressure.unsent_bytes
        self._unsent_bytes = {node: unsent(node) for node in awaited if not self._is_new(node)}
        for node, size in self._unsent_bytes.items():
            if 0 < size < before.get(node, 0):
                self._silent.pop(node, None)
                self._advanced_us[node] = self._engine.reactor.now_us()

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
                now_us = self._engine.reactor.now_us()
                self._probes[node] = now_us + PING_US, answer.error != UNREACHABLE
            if answer.error != UNREACHABLE:
                self._silent.pop(node, None)

        if node in self._large_pings or (self._is_new(node) and not is_large):
            return
        if is_large:
            self._large_pings.add(node)
        send = partial(self._engine.send_app_frame, bulk=True)
        self._rpc.call(node, OPERATION, bytes(LARGE_BYTES * is_large), answered, PING_US, send=send)
