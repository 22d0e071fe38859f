"""Asks partitions' leaders how many offsets their logs have, which tells the empty ones.

log_lengths  [Raft group id, ...]  ->  [high watermark minus log start offset, ...]
"""

from collections.abc import Callable, Iterable
from typing import Final

from metadata.cluster.image import MetadataImage
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.coordinators.runtime.coordinators import Leaders
from partitions.broker.replicas.interface import Replica
from partitions.broker.replicas.watermark_calls import GROUPS, UNKNOWN, ask_watermarks
from raftlog.only_reads import only_reads
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

OPERATION: Final = "log_lengths"


class LogLengths:
    """Both ends of the call. Partitions are named by their Raft group ids."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        rpc: Rpc,
        image: Callable[[], MetadataImage],
        leaders: Leaders,
        replica: Callable[[bytes, int], Replica | None],
        is_connected: Callable[[ReplicaId], bool],
        unheard: Callable[[Iterable[int], int], set[int]],
    ) -> None:
        self._reactor = reactor
        self._rpc = rpc
        self._image = image
        self._leaders = leaders
        self._replica = replica
        self._is_connected = is_connected
        self._unheard = unheard
        rpc.serve(OPERATION, GROUPS, self._serve)

    def ask(self, groups: Iterable[int], done: Callable[[dict[int, int]], None]) -> None:
        """Call `done` at once or within a second, with the lengths that the leaders have told."""
        brokers, by_node = self._image().brokers, dict[int, list[int]]()
        for group in groups:
            leader = self._leaders.leader(group)
            broker = None if leader is None else brokers.get(leader.node)
            if broker is not None and self._is_connected(broker.replica):
                by_node.setdefault(broker.node, []).append(group)
        ask_watermarks(self._rpc, by_node, done, OPERATION)

    @only_reads
    def _serve(self, sender: ReplicaId, groups: tuple[int, ...], on_answer: OnAnswer) -> None:
        """Answer only as a leader that cannot have been deposed. Any other replica may lack the
        records that show that the partition is not empty."""
        partitions, lengths = self._image().groups, dict[int, int]()
        for group in groups:
            found = partitions.get(group)
            replica = None if found is None else self._replica(found.topic_id, found.partition)
            if replica is not None and replica.is_leader:
                lengths[group] = max(0, replica.high_watermark - replica.log_start_offset)
        for group in self._unheard(list(lengths), self._reactor.now_us()):
            del lengths[group]
        on_answer(RpcAnswer([lengths.get(group, UNKNOWN) for group in groups]))
