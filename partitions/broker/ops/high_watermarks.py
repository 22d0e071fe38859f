"""Fetches the high watermarks of partitions from other brokers, to compute consumer lag.

Before a scrape, a broker that coordinates consumer groups queries the leaders of the partitions
that these groups read: each partition once, however many groups read it. Only a leader's high
watermark counts, because a follower may have any part of the log. Where a group has not committed,
the log start offset is needed too.
"""

from collections.abc import Callable, Set
from functools import partial

from metadata.cluster.image import MetadataImage
from metadata.cluster.leaders import Leader
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.replicas.watermark_calls import (
    GROUPS,
    LOG_STARTS,
    OPERATION,
    UNKNOWN,
    ask_watermarks,
)
from raftlog.engine import Engine
from raftlog.types import ReplicaId

KEPT_US = 300_000_000
"""After this long without a scrape, the last answers are too old to stand in for new ones."""


class HighWatermarks:
    """A broker's cache of the high watermarks and log start offsets that its lag metrics need.

    It also answers the queries of other brokers. Partitions are identified by their Raft group ids,
    which are never reused.
    """

    def __init__(
        self,
        *,
        engine: Engine,
        rpc: Rpc,
        manager: ReplicaManager,
        image: Callable[[], MetadataImage],
        leader: Callable[[int], Leader | None],
    ) -> None:
        self._reactor = engine.reactor
        self._reachability = engine.reachability
        self._rpc = rpc
        self._manager = manager
        self._image = image
        self._leader = leader
        self._told: dict[int, int] = {}
        """The last high watermark that a leader reported, by Raft group. A value stays while
        no leader answers, so that an outage does not clear an alert on consumer lag."""
        self._told_starts: dict[int, int] = {}
        self._asked_us = 0
        self._unanswered = 0
        self._waiting: list[Callable[[], None]] = []
        rpc.serve(OPERATION, GROUPS, partial(self._serve, self._here))
        rpc.serve(LOG_STARTS, GROUPS, partial(self._serve, self._start_here))

    def of(self, group: int) -> int | None:
        """Return the high watermark of the partition with this Raft group id, or None if unknown.

        It is the last one that a leader has reported, unless the local replica is further.
        """
        replica, told = self._manager.replicas.get(group), self._told.get(group)
        if replica is None or (told is None and not replica.is_leader):
            return told
        return max(replica.high_watermark, told or 0)

    def start_of(self, group: int) -> int | None:
        """Return the log start offset of the partition with this Raft group id, or None if unknown.

        It is the higher of the local replica's value and the last one that another broker reported.
        """
        found = max(self._start_here(group), self._told_starts.get(group, UNKNOWN))
        return None if found == UNKNOWN else found

    def ask(
        self, groups: Set[int], on_done: Callable[[], None], with_start: Set[int] = frozenset()
    ) -> None:
        """Fetch the high watermarks of the partitions with the Raft group ids `groups` from other
        brokers into the cache, and then call `on_done`.

        All other partitions are evicted from the cache. For those in `with_start`, the log start
        offset is fetched too. If an earlier call is still fetching, nothing new is fetched, and
        `on_done` runs when that call finishes.
        """
        self._waiting.append(on_done)
        if self._unanswered:
            return
        if self._reactor.now_us() > self._asked_us + KEPT_US:
            self._told = {}
        self._asked_us = self._reactor.now_us()
        self._told = {group: end for group, end in self._told.items() if group in groups}
        self._told_starts = {g: at for g, at in self._told_starts.items() if g in with_start}
        by_node: dict[int, list[int]] = {}
        connected = set(self._reachability.connected_nodes())
        for group in groups:
            if (node := self._whom_to_ask(group, connected)) is not None:
                by_node.setdefault(node, []).append(group)
        starts = {node: [g for g in own if g in with_start] for node, own in by_node.items()}
        # Two queries follow, for high watermarks and for log start offsets. The count is set first,
        # because a query may call back at once.
        self._unanswered = 2
        ask_watermarks(self._rpc, by_node, partial(self._answered, self._told))
        ask_watermarks(self._rpc, starts, partial(self._answered, self._told_starts), LOG_STARTS)

    def _whom_to_ask(self, group: int, connected: Set[int]) -> int | None:
        """Return the broker to query: the partition's leader.

        Return None if that is not connected, if the partition is deleted, or if this broker leads
        it. In the last two cases, the cached offsets are dropped.
        """
        replica = self._manager.replicas.get(group)
        if self._image().group(group) is None or (replica is not None and replica.is_leader):
            self._told.pop(group, None)
            self._told_starts.pop(group, None)
            return None
        leader = self._leader(group)
        return leader.node if leader is not None and leader.node in connected else None

    def _answered(self, known: dict[int, int], told: dict[int, int]) -> None:
        known.update(told)
        self._unanswered -= 1
        if self._unanswered:
            return
        waiting, self._waiting = self._waiting, []
        for on_done in waiting:
            on_done()

    def _serve(
        self,
        offset: Callable[[int], int],
        sender: ReplicaId,
        groups: tuple[int, ...],
        on_answer: OnAnswer,
    ) -> None:
        on_answer(RpcAnswer([offset(group) for group in groups]))

    def _start_here(self, group: int) -> int:
        replica = self._manager.replicas.get(group)
        return UNKNOWN if replica is None else replica.log_start_offset

    def _here(self, group: int) -> int:
        replica = self._manager.replicas.get(group)
        return replica.high_watermark if replica is not None and replica.is_leader else UNKNOWN
