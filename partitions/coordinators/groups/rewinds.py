"""Corrects the positions of consumer and share groups in partitions that were rewound.

A forced recovery or a restore rewinds a partition: its log loses its end, and a new *history*
reuses those offsets (`partitions.storage.histories`). For example, a group has committed offset
120, and the log is rewound to 100. The group must continue at 100, or it would skip 20 new records.

    partition_histories  [[topic id, partition], ...]  ->  [[[epoch, offset], ...], ...]

A stored position has a leader epoch of its partition, and is corrected whenever it is read. So it
does not matter whether the partition or the coordinator returns first, and neither waits for the
other. The table of leaders shows which partitions are in a later history now. Only their leaders
are asked where that history begins, once for each rewind.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final

from metadata.cluster.feature_levels import OFFSET_HISTORIES
from metadata.cluster.image import MetadataImage
from metadata.rpc import UNSUPPORTED, OnAnswer, Rpc, RpcAnswer
from partitions.coordinators.groups.records import CommittedOffset
from partitions.coordinators.runtime.coordinators import Leaders
from partitions.replicas.interface import Replica
from partitions.storage.histories import LogHistory, is_later_history, surviving_offset
from raftlog.cbor_schema import Id, Int, Items, Struct, tuple_of
from raftlog.seams import Reactor
from raftlog.time_slices import slices
from raftlog.types import ReplicaId

OPERATION: Final = "partition_histories"
ASK_US: Final = 1_000_000
PATIENCE_US: Final = 30_000_000
"""While a rewound partition's leader cannot be reached, clients that fetch offsets are told to
retry for this long. Then they get the uncorrected position, so that one offline partition does not
block a group forever."""
CALL_PARTITIONS: Final = 100
HISTORIES: Final = Items(Struct(LogHistory, (("epoch", Int(0)), ("offset", Int(0)))), 1024)
_PLACES: Final = Items(tuple_of(topic_id=Id(16), partition=Int(0)), CALL_PARTITIONS)
_ANSWER: Final = Items(HISTORIES, CALL_PARTITIONS)


class Rewinds:
    """This caches, for one broker, where partitions were rewound, and corrects groups' offsets
    accordingly.

    In its methods, `group` is the Raft group of a partition, and not a consumer group.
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
        """`term_of(group)` returns a partition's last known leader epoch, or 0 if no leader was
        heard of."""
        self._reactor = reactor
        self._rpc = rpc
        self._image = image
        self._leaders = leaders
        self._term_of = term_of
        self._replica = replica
        self._told: dict[int, tuple[int, tuple[LogHistory, ...]]] = {}
        """For each partition, this has the leader epoch known at the last query, and the histories
        that its leader returned."""
        self._missed_us: dict[int, int] = {}
        """For each partition whose leader has not returned its histories, this has the time of the
        first failed query."""
        rpc.serve(OPERATION, _PLACES, self._serve)

    def group_of(self, topic: str | bytes, partition: int) -> int:
        """Return the Raft group of a partition, by its topic's name or id; 0 if there is none."""
        image = self._image()
        found = image.topic(topic) if isinstance(topic, str) else image.topics.get(topic)
        exists = found is not None and 0 <= partition < len(found.partitions)
        return found.partitions[partition].group if found is not None and exists else 0

    def present_epoch(self, group: int) -> int:
        """Return the leader epoch to store with a new position in this partition, or 0 if the
        partition was never rewound."""
        term = self._term_of(group)
        return term if is_later_history(term, than=0) else 0

    def epoch_of(self, committed: CommittedOffset) -> int | None:
        """Return a leader epoch that identifies the history (the log between two rewinds) in which
        the offset was committed.

        Return None if an earlier release, which stores no such epoch, may have written the offset
        after a rewind.
        """
        epoch = max(committed.leader_epoch, committed.history_epoch, 0)
        return epoch if epoch or self._image().feature_level >= OFFSET_HISTORIES else None

    def is_outdated(self, group: int, epoch: int | None) -> bool:
        """Return whether the partition is known to have been rewound since this leader epoch."""
        return epoch is not None and is_later_history(self._term_of(group), than=epoch)

    def corrected(self, group: int, epoch: int | None, offset: int) -> int:
        """Return the offset at which a consumer continues: `offset`, or the point to which the
        partition was rewound if that is earlier. Call `learn` first."""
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
        """Fetch what `corrected` needs for these (Raft group, leader epoch) pairs from the
        partitions' leaders.

        `done` is called at once or within ASK_US, with False if the client should retry.
        `own_epoch` is the coordinator's leader epoch. After a restore it has jumped like all
        others, which casts doubt on the positions in partitions that have had no leader yet.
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
                if answer.error == UNSUPPORTED or self.knows(group):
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
        """Split the partitions into calls to their leaders, and return each call's node and
        partitions."""
        by_node: dict[int, list[int]] = {}
        for group in groups:
            if (leader := self._leaders.leader(group)) is not None:
                by_node.setdefault(leader.node, []).append(group)
        return [(n, some) for n, its in by_node.items() for some in slices(its, CALL_PARTITIONS)]

    def knows(self, group: int) -> bool:
        """Return whether the partition's leader has reported its rewinds, and no further rewind is
        known since."""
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
