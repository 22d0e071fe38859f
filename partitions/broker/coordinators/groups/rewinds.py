"""Corrects the offsets of consumer and share groups in partitions that were rewound.

A partition is *rewound* when a forced recovery or a restore from backup truncates its log, so that
new records reuse the lost offsets (`partitions.broker.storage.histories`). For example, a group has
committed offset 120, and the log is truncated to 100. The group must continue at 100, or it would
skip 20 new records.

A group's offset is stored with a leader epoch of its partition, and is corrected whenever it is
read. So it does not matter whether the partition or the coordinator is back online first, and
neither waits for the other.

Every rewind makes the leader epoch jump, so a broker sees from the current leader epochs which
partitions were rewound. It asks only their leaders, once for each rewind, at which epochs and
offsets that happened:

    partition_histories  [[topic id, partition], ...]  ->  [[[epoch, offset], ...], ...]
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final

from metadata.cluster.feature_levels import OFFSET_HISTORIES
from metadata.cluster.image import MetadataImage
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.coordinators.groups.records import CommittedOffset
from partitions.broker.coordinators.runtime.coordinators import Leaders
from partitions.broker.replicas.interface import Replica
from partitions.broker.storage.histories import LogHistory, is_later_history, surviving_offset
from raftlog.cbor_schema import Id, Int, Items, Struct, tuple_of
from raftlog.seams import Reactor
from raftlog.time_slices import slices
from raftlog.types import ReplicaId

OPERATION: Final = "partition_histories"
ASK_US: Final = 1_000_000
PATIENCE_US: Final = 30_000_000
"""How long offset fetches wait for a rewound partition's leader, which alone knows how to correct
them.

While it cannot be reached, clients are told to retry. After this time they get the uncorrected
offset, so that one offline partition does not block a group forever.
"""
CALL_PARTITIONS: Final = 100
HISTORIES: Final = Items(Struct(LogHistory, (("epoch", Int(0)), ("offset", Int(0)))), 1024)
_PLACES: Final = Items(tuple_of(topic_id=Id(16), partition=Int(0)), CALL_PARTITIONS)
_ANSWER: Final = Items(HISTORIES, CALL_PARTITIONS)


class Rewinds:
    """Lowers committed offsets that point past a rewind; caches what leaders say about rewinds.

    In its methods, `group` is the id of a partition's Raft group, and not a consumer group.
    """

    def __init__(
        self,
        *,
        reactor: Reactor,
        rpc: Rpc,
        image: Callable[[], MetadataImage],
        leaders: Leaders,
        term_of: Callable[[int], int],
        replica: Callable[[bytes, int], Replica | None],
    ) -> None:
        """`term_of` returns a Raft group's last known leader epoch, or 0 if none is known."""
        self._reactor = reactor
        self._rpc = rpc
        self._image = image
        self._leaders = leaders
        self._term_of = term_of
        self._replica = replica
        self._told: dict[int, tuple[int, tuple[LogHistory, ...]]] = {}
        """By Raft group: the leader epoch at the time of the query, and the histories that the
        leader reported."""
        self._missed_us: dict[int, int] = {}
        """By Raft group: since when this broker has asked in vain for its histories."""
        rpc.serve(OPERATION, _PLACES, self._serve)

    def group_of(self, topic: str | bytes, partition: int) -> int:
        """Return the Raft group of a partition, by its topic's name or id; 0 if there is none."""
        image = self._image()
        found = image.topic(topic) if isinstance(topic, str) else image.topics.get(topic)
        exists = found is not None and 0 <= partition < len(found.partitions)
        return found.partitions[partition].group if found is not None and exists else 0

    def present_epoch(self, group: int) -> int:
        """Return the leader epoch to store with a group's new offset in the partition whose Raft
        group id is `group`. It shows later that the offset is newer than the last truncation of the
        log by a forced recovery or a restore. Return 0 if there has been no such truncation."""
        term = self._term_of(group)
        return term if is_later_history(term, than=0) else 0

    def epoch_of(self, committed: CommittedOffset) -> int | None:
        """Return the partition's leader epoch that is stored with a committed offset, or 0 if there
        is none. It shows whether the commit was before or after a forced recovery or a restore
        truncated the log.

        Return None if that cannot be told, because the offset has no epoch and may have been
        written by an earlier release, which stores none even after such a truncation.
        """
        epoch = max(committed.leader_epoch, committed.history_epoch, 0)
        return epoch if epoch or self._image().feature_level >= OFFSET_HISTORIES else None

    def is_outdated(self, group: int, epoch: int | None) -> bool:
        """Return whether a forced recovery or a restore is known to have truncated a partition's
        log since leader epoch `epoch`. `group` is the partition's Raft group id."""
        return epoch is not None and is_later_history(self._term_of(group), than=epoch)

    def corrected(self, group: int, epoch: int | None, offset: int) -> int:
        """Return the offset at which a consumer must continue, given the `offset` that it committed
        in leader epoch `epoch`.

        That is `offset` itself, unless a forced recovery or a restore has since truncated the
        partition's log to a lower offset, which is then returned. `group` is the partition's Raft
        group id. Call `learn` first, to fetch the truncation points.
        """
        told = self._told.get(group)
        if told is None or epoch is None:
            return offset
        return surviving_offset(told[1], epoch, offset)

    def learn(
        self,
        positions: Iterable[tuple[int, int | None]],
        done: Callable[[bool], None],
        own_epoch: int = 0,
    ) -> None:
        """Ask partitions' leaders where a forced recovery or a restore has truncated their logs,
        and cache the responses for `corrected`.

        `positions` has a (partition's Raft group id, leader epoch) pair for each committed offset.
        A leader is asked only if its log may have been truncated since that epoch. `done` is called
        at once or within ASK_US, with False if the client should retry.

        `own_epoch` is the leader epoch of the coordinator's own partition. It stands in for the
        epoch of a partition with no known leader yet, because a restore makes the leader epochs of
        all partitions jump.
        """
        self._forget_deleted()
        wanted = {
            group: None
            for group, epoch in positions
            if group
            and epoch is not None
            and is_later_history(self._term_of(group) or own_epoch, than=epoch)
            and not self.knows(group)
        }
        calls = self._by_leader(wanted)
        missing = len(calls)

        def answered(terms: dict[int, int], answer: RpcAnswer) -> None:
            nonlocal missing
            for group, histories in zip(terms, answer.value or (), strict=False):
                if histories:
                    self._told[group] = terms[group], histories
                    self._missed_us.pop(group, None)
            for group in terms:
                if self.knows(group):
                    del wanted[group]
            missing -= 1
            if not missing:
                done(self._has_waited_for(wanted))

        if not calls:
            done(self._has_waited_for(wanted))
        partitions = self._image().groups
        for node, some in calls:
            topic_partitions = [
                [partitions[group].topic_id, partitions[group].partition] for group in some
            ]
            terms = {group: self._term_of(group) for group in some}
            self._rpc.call(
                node, OPERATION, topic_partitions, partial(answered, terms), ASK_US, _ANSWER
            )

    def _by_leader(self, groups: Iterable[int]) -> list[tuple[int, Sequence[int]]]:
        """Group partitions, given by their Raft group ids, by the broker that leads them. Return a
        (broker id, partitions) pair for each RPC to send, with at most CALL_PARTITIONS partitions.
        Partitions without a known leader are left out."""
        by_node: dict[int, list[int]] = {}
        for group in groups:
            if (leader := self._leaders.leader(group)) is not None:
                by_node.setdefault(leader.node, []).append(group)
        return [(n, some) for n, its in by_node.items() for some in slices(its, CALL_PARTITIONS)]

    def knows(self, group: int) -> bool:
        """Return whether this broker has an up-to-date list of the points at which forced
        recoveries or restores have truncated a partition's log. `group` is the partition's Raft
        group id."""
        told = self._told.get(group)
        return told is not None and not is_later_history(self._term_of(group), than=told[0])

    def _has_waited_for(self, groups: Iterable[int]) -> bool:
        now_us = self._reactor.now_us()
        since = [self._missed_us.setdefault(group, now_us) for group in groups]
        return all(now_us - each >= PATIENCE_US for each in since)

    def _forget_deleted(self) -> None:
        existing = self._image().groups
        if len(self._told) + len(self._missed_us) > 3 * len(existing):
            self._told = {g: each for g, each in self._told.items() if g in existing}
            self._missed_us = {g: each for g, each in self._missed_us.items() if g in existing}

    def _serve(
        self, sender: ReplicaId, partitions: tuple[tuple[bytes, int], ...], on_answer: OnAnswer
    ) -> None:
        replicas = [self._replica(*partition) for partition in partitions]
        found = [each.histories if each is not None and each.is_leader else [] for each in replicas]
        on_answer(RpcAnswer([[list(history) for history in each] for each in found]))
