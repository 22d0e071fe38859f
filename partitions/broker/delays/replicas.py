"""Runs the replicas of delay topics on this broker.

Each replica keeps its index up to date, and stops retention from deleting records that still wait.
The leader also delivers.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from metadata.cluster.feature_levels import DELAY_TOPIC_STATE
from metadata.cluster.settings import TopicConfig
from metadata.cluster.settings.kinds import FILLING, PartitionWriter
from partitions.broker.delays.batches import stamp_times
from partitions.broker.delays.delivery import PartitionDelivery, Totals
from partitions.broker.delays.index import Indexes
from partitions.broker.delays.kept import KEPT_MAX, FirstKept
from partitions.broker.delays.moving import move_kept
from partitions.broker.delays.starts import DeliveryStarts
from partitions.broker.delays.state import LeaderState
from partitions.broker.delays.targets import Targets
from partitions.broker.delays.waiting import DelayBacklog, WaitingRecords
from partitions.broker.replicas.replica import PartitionReplica
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.boundary import PeriodicTask
from raftlog.errors import CorruptLog, ReadFailed, WouldBlock
from raftlog.seams import Reactor
from raftlog.tasks import Task

_TASK_NAME = "waiting rooms"
"""The value of a metric's label, so it keeps the old word for delay topics."""


class DelayHealth(NamedTuple):
    """What is wrong with the delay topics on one broker."""

    problems: set[tuple[str, str, str]]
    """(delay topic, target topic, reason) for deliveries that are stuck."""
    keeping: set[str]
    """The delay topics that hold records which their targets have refused."""
    lacking_partitions: set[str]
    """The delay topics that have fewer partitions than their targets."""


class DelayPartition:
    """Maintains the index of one replica of a delay topic, and delivers while that replica leads.

    It implements `partitions.broker.replicas.interface.DelayHooks`.
    """

    def __init__(
        self,
        *,
        reactor: Reactor,
        replica: PartitionReplica,
        indexes: Indexes,
        targets: Targets,
        totals: Totals,
        starts: DeliveryStarts,
        on_close: Callable[[], object],
    ) -> None:
        self.replica = replica
        self._reactor = reactor
        self._targets = targets
        self._totals = totals
        self._starts = starts
        self._on_close = on_close
        self._delivery: PartitionDelivery | None = None
        self._is_moving = False
        self._opened_at = replica.log.last().index
        self._first_waiting = 0
        self._first_kept = FirstKept()
        self._backlog = DelayBacklog()
        self._task = PeriodicTask(reactor, _TASK_NAME, self._follow)
        self._is_closed = False
        self.index = indexes.open(
            log=replica.log,
            stable_offset=lambda: replica.last_stable_offset,
            on_change=self.wake_delivery,
            on_corrupt=lambda error: replica.group_handle.take_offline(str(error)),
        )
        self.waiting = WaitingRecords(replica, self.index)
        replica.log.index_bytes = self.index.size_bytes
        self._changed()

    def _changed(self) -> None:
        if not self._is_closed:
            self.replica.watch(self._changed)
            if not self._task.is_due:
                self._task.after(0)

    def _follow(self) -> None:
        """Update the index, and start or stop delivery, after the log or the leadership has
        changed."""
        replica = self.replica
        self.index.wake()
        if self._delivery is not None and not self._delivery.state.is_current:
            self._delivery.close()
            self._delivery = None
        if not self.waiting.follow():
            # A delivery that began now would send the records whose cancellations are not loaded.
            self._task.after(0)
            return
        # A new leader waits until no control entry is pending, so that it sees the last plan.
        if self._delivery is None and replica.is_leader and not replica.log.states.controls:
            level = self._targets.feature_level
            self._delivery = PartitionDelivery(
                reactor=self._reactor,
                state=LeaderState(replica=replica, waiting=self.waiting, level=level),
                index=self.index,
                targets=self._targets,
                totals=self._totals,
                starts=self._starts,
            )

    def wake_delivery(self) -> None:
        """Wake the delivery task, if any, because the index has more records or settings have
        changed."""
        if self._delivery is not None:
            self._delivery.wake()

    @property
    def delivery(self) -> PartitionDelivery | None:
        """Return the object that delivers this partition's due records, or None unless this replica
        is the leader and has started delivering."""
        delivery = self._delivery
        return delivery if delivery is not None and delivery.state.is_current else None

    def leading(self) -> PartitionDelivery:
        """Return the object that delivers this partition's due records. Raise
        KafkaError(NOT_LEADER_OR_FOLLOWER) unless this replica is the leader and has started
        delivering."""
        if (delivery := self.delivery) is None:
            text = f"this node does not deliver {self.replica.topic}-{self.replica.partition} now"
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, text)
        return delivery

    def count(self) -> DelayBacklog | None:
        """Count the leader's waiting and overdue records, or return None while the index is
        loading.

        This may raise WouldBlock.
        """
        backlog = self.waiting.count(self._reactor.wall_ms())
        if backlog is None:
            return None
        # Nothing is late in a copy, whose original delivers.
        self._backlog = DelayBacklog(backlog.waiting) if self.replica.state is FILLING else backlog
        return self._backlog

    def kept_count(self) -> int:
        """Return how many delayed records the target topic has refused, which an operator has to
        retry or drop.

        The result is 0 on a follower, and while a restore or a mirror is filling the topic.
        """
        delivery = self.delivery
        return (
            0
            if delivery is None or self.replica.state is FILLING
            else len(delivery.state.kept.rows)
        )

    @property
    def may_warn(self) -> bool:
        """Whether health may have to name this partition for a reason of its own. This is cheap."""
        delivery = self._delivery
        return delivery is not None and bool(delivery.own_problem or delivery.state.may_keep)

    def lacks_partitions(self) -> bool:
        """Return whether this delay topic has fewer partitions than the topic into which it
        delivers. Producers then map keys to partitions differently in the two topics."""
        with suppress(KafkaError):
            return self._targets.find(self.replica).extra_partitions > 0
        return False

    def backlog(self) -> DelayBacklog:
        """Return how many of the partition's delayed records are undelivered, and how many are
        overdue. If counting would have to wait for the disk, return the previous result."""
        self._refresh(self.count)
        return self._backlog

    def _refresh(self, read: Callable[[], object], failure: ReadFailed | None = None) -> None:
        if failure is None and not self._is_closed:
            try:
                read()
            except WouldBlock as blocked:
                blocked.wait(self._task.later(partial(self._refresh, read)))
            except CorruptLog as error:
                self.replica.group_handle.take_offline(str(error))

    def _find_first_waiting(self) -> None:
        self._first_waiting = max(self._first_waiting, self.waiting.first_offset() or 0)

    def _make_way(self, state: LeaderState, first_kept: int) -> None:
        """If records that the target topic has refused are all that keeps retention from deleting
        old segments, start copying them to the end of the log. `first_kept` is the lowest offset at
        which one is stored."""
        replica = self.replica
        aged_end = replica.aged_end(replica.log.config.retention_ms)
        wanted = replica.log.retention_target(
            self._reactor.wall_ms(), replica.high_watermark, aged_end
        )
        limit = min(wanted or 0, self._first_waiting)
        if first_kept < limit and state.has_new_formats and not self._is_moving:
            self._is_moving = True
            Task(
                self._reactor,
                "moving of kept records",
                partial(move_kept, self._reactor, state, self.index, limit),
                as_long_as=lambda: state.is_current,
                on_end=self._moved,
            )

    def _moved(self) -> None:
        self._is_moving = False

    # --- for the replica

    def rules(self) -> TopicConfig:
        return self._targets.rules(self.replica)

    def stamp(self, batch: memoryview, writer: PartitionWriter) -> int:
        replica, now_ms = self.replica, self._reactor.wall_ms()
        if (count := self.kept_count()) >= KEPT_MAX:
            raise KafkaError(
                ErrorCode.POLICY_VIOLATION,
                f"the delay topic's partition {replica.topic}-{replica.partition} keeps {count} "
                "records that its target topic has refused, and accepts new records only "
                f"while it keeps fewer than {KEPT_MAX}: use `quorate delay retry` or `drop`",
            )
        past_is_served = (
            writer is PartitionWriter.DELIVERY
            and self._targets.feature_level() >= DELAY_TOPIC_STATE
        )
        stamp_times(batch, now_ms, replica.config.delay_default_ms, past_is_served)
        return now_ms

    def kept_from(self) -> int:
        log = self.replica.log
        if 0 < log.states.controls.first_index <= self._opened_at:
            # The index's files may be ahead of the control entries that name kept records.
            return 0
        self._refresh(self._find_first_waiting)
        first = self._first_kept.offset(
            log.states.state_controls, log.log_start_offset, self._first_waiting
        )
        if first < self._first_waiting and (delivery := self.delivery) is not None:
            self._make_way(delivery.state, first)
        return first

    def close(self) -> None:
        self._is_closed = True
        self._task.cancel()
        if self._delivery is not None:
            self._delivery.close()
        self.index.close()
        self._on_close()


class DelayPartitions:
    """Holds all replicas of delay topics on one broker, and reports on their health."""

    def __init__(self, *, reactor: Reactor, indexes: Indexes, targets: Targets) -> None:
        self.totals = Totals()
        self._starts = DeliveryStarts(reactor)
        self._reactor = reactor
        self._indexes = indexes
        self._targets = targets
        self._delay_partitions: dict[PartitionReplica, DelayPartition] = {}

    def open(self, replica: PartitionReplica) -> None:
        """Start indexing and delivery for a running replica of a delay topic, or wake them if
        started."""
        if replica not in self._delay_partitions:
            replica.delay_partition = self._delay_partitions[replica] = DelayPartition(
                reactor=self._reactor,
                replica=replica,
                indexes=self._indexes,
                targets=self._targets,
                totals=self.totals,
                starts=self._starts,
                on_close=partial(self._delay_partitions.pop, replica, None),
            )
        self._delay_partitions[replica].wake_delivery()

    def led(self) -> list[DelayPartition]:
        """Return the partitions of delay topics that this broker leads and delivers."""
        return [
            delay_partition
            for delay_partition in self._delay_partitions.values()
            if delay_partition.delivery is not None
        ]

    def health(self) -> DelayHealth:
        """Return what is wrong with the partitions that this broker leads.

        There may be tens of thousands, so the target is looked up for only one of each topic.
        """
        found, seen = DelayHealth(set(), set(), set()), set[str]()
        for replica, each in self._delay_partitions.items():
            is_wanted = replica.topic not in seen or not replica.partition or each.may_warn
            if is_wanted and (delivery := each.delivery) is not None:
                seen.add(replica.topic)
                if problem := delivery.problem:
                    found.problems.add((replica.topic, replica.config.delay_target_topic, problem))
                if delivery.state.may_keep and each.kept_count():
                    found.keeping.add(replica.topic)
                if not replica.partition and each.lacks_partitions():
                    found.lacking_partitions.add(replica.topic)
        return found
