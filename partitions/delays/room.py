"""The replicas of waiting rooms on this broker.

Each keeps its index up to date, and holds retention back. The one that leads also delivers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from partitions.delays import notes
from partitions.delays.batches import stamp_times
from partitions.delays.delivery import Delivery, Targets, Totals
from partitions.delays.index import DueIndex, Indexes
from partitions.errors import ErrorCode, KafkaError
from partitions.replicas.replica import PartitionReplica
from raftlog.boundary import Duty
from raftlog.errors import ReadFailed, WouldBlock
from raftlog.seams import Reactor


class Backlog(NamedTuple):
    """The records of a partition that are neither delivered, cancelled nor refused."""

    waiting: int = 0
    overdue: int = 0


class Room:
    """One replica's part. Implements `partitions.replicas.interface.WaitingRoom`."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        replica: PartitionReplica,
        indexes: Indexes,
        deliver: Callable[[DueIndex], Delivery],
        on_close: Callable[[], object],
    ) -> None:
        self.replica = replica
        self._reactor = reactor
        self._deliver = deliver
        self._on_close = on_close
        self._delivery: Delivery | None = None
        self._applied: bytes | None = None
        """The last note STEP that the index was told."""
        self._kept_from = 0
        self._backlog = Backlog()
        self._duty = Duty(reactor, "waiting rooms", self._follow)
        self._is_closed = False
        self.index = indexes.open(
            log=replica.log,
            stable_offset=lambda: replica.last_stable_offset,
            on_change=self._wake_delivery,
            on_corrupt=lambda error: replica.group_handle.take_offline(str(error)),
        )
        self._changed()

    def _changed(self) -> None:
        if not self._is_closed:
            self.replica.watch(self._changed)
            if not self._duty.is_due:
                self._duty.after(0)

    def _follow(self) -> None:
        """The log or the leadership has changed."""
        replica = self.replica
        self.index.wake()
        if self._delivery is not None and not self._delivery.is_current:
            self._delivery.close()
            self._delivery = None
        if self._delivery is not None:
            return
        note = replica.log.states.notes.get(notes.STEP)
        if note is not self._applied:
            self.index.advance(notes.decode_step(note).done)
            self._applied = note
        if replica.is_leader and not replica.log.states.controls:
            self._delivery = self._deliver(self.index)

    def _wake_delivery(self) -> None:
        if self._delivery is not None:
            self._delivery.wake()

    @property
    def delivery(self) -> Delivery | None:
        """None unless this replica leads."""
        delivery = self._delivery
        return delivery if delivery is not None and delivery.is_current else None

    def leading(self) -> Delivery:
        """The same for a request. Raises NOT_LEADER_OR_FOLLOWER."""
        if (delivery := self.delivery) is None:
            text = f"this node does not deliver {self.replica.topic}-{self.replica.partition} now"
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, text)
        return delivery

    def count(self) -> Backlog | None:
        """On the leader; None while the index is loaded. Raises WouldBlock."""
        now_ms, delivery = self._reactor.wall_ms(), self.delivery
        counts = self.index.counts(now_ms)
        if counts is None or delivery is None:
            return None
        cancelled = delivery.still_cancelled()
        self._backlog = Backlog(
            max(0, counts.waiting + counts.unread - len(cancelled)),
            max(0, counts.overdue - sum([due_ms <= now_ms for due_ms in cancelled])),
        )
        return self._backlog

    def backlog(self) -> Backlog:
        """The last count, which is a new one unless that needs the disk."""
        self._refresh(self.count)
        return self._backlog

    def _refresh(self, read: Callable[[], object], failure: ReadFailed | None = None) -> None:
        if failure is None and not self._is_closed:
            try:
                read()
            except WouldBlock as blocked:
                blocked.wait(self._duty.later(partial(self._refresh, read)))

    def _find_first_waiting(self) -> None:
        self._kept_from = max(self._kept_from, self.index.first_waiting_offset() or 0)

    # --- for the replica

    def stamp(self, batch: memoryview) -> int:
        now_ms = self._reactor.wall_ms()
        stamp_times(batch, now_ms, self.replica.config.delay_default_ms)
        return now_ms

    def kept_from(self) -> int:
        self._refresh(self._find_first_waiting)
        return self._kept_from

    def close(self) -> None:
        self._is_closed = True
        self._duty.cancel()
        if self._delivery is not None:
            self._delivery.close()
        self.index.close()
        self._on_close()


class Rooms:
    """One per broker."""

    def __init__(self, *, reactor: Reactor, indexes: Indexes, targets: Targets) -> None:
        self.totals = Totals()
        self._reactor = reactor
        self._indexes = indexes
        self._targets = targets
        self._rooms: dict[PartitionReplica, Room] = {}

    def open(self, replica: PartitionReplica) -> None:
        """This running replica belongs to a waiting room."""
        if replica not in self._rooms:
            replica.room = self._rooms[replica] = Room(
                reactor=self._reactor,
                replica=replica,
                indexes=self._indexes,
                deliver=partial(self._deliver, replica),
                on_close=partial(self._rooms.pop, replica, None),
            )

    def _deliver(self, replica: PartitionReplica, index: DueIndex) -> Delivery:
        return Delivery(
            reactor=self._reactor,
            replica=replica,
            index=index,
            targets=self._targets,
            totals=self.totals,
        )

    def led(self) -> list[Room]:
        """The partitions that this broker delivers."""
        return [room for room in self._rooms.values() if room.delivery is not None]

    def problems(self) -> Iterator[tuple[str, str]]:
        """The topics whose records are not delivered, with the reasons."""
        for room in self.led():
            if problem := room.leading().problem:
                yield room.replica.topic, problem
