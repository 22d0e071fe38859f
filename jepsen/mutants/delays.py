"""Deliberate bugs in delay topics, and in how their targets detect repeated deliveries."""

from __future__ import annotations

from operator import attrgetter
from typing import Any

from jepsen.mutants.table import Patch, mutant
from partitions.api.data.deliveries import DelayedDeliveries
from partitions.delays.delivery import PartitionDelivery
from partitions.delays.index import Due, DueIndex, WaitingRecord, log_reader
from partitions.delays.replicas import DelayPartition
from partitions.delays.state import LeaderState
from partitions.delays.targets import DeliveryTarget
from partitions.delays.waiting import WaitingRecords
from partitions.storage.states import producers
from partitions.storage.states.producers import ProducerTable


@mutant()
def deliver_what_is_almost_due(patch: Patch) -> None:
    """A delay topic also delivers the records that only become due within the next 10 ms."""
    due = DueIndex.due

    def early(self: DueIndex, now_ms: int, max_records: int, max_bytes: int) -> Due | None:
        return due(self, now_ms + 10, max_records, max_bytes)

    patch.setattr(DueIndex, "due", early)


@mutant()
def let_retention_pass_waiting_records(patch: Patch) -> None:
    """Retention deletes records of a delay topic that have not been delivered yet."""
    patch.setattr(DelayPartition, "kept_from", lambda self: self.replica.high_watermark)


@mutant()
def go_on_before_the_target_commits(patch: Patch) -> None:
    """A delay topic considers a batch delivered as soon as it is sent, before the target commits
    it."""
    send = DelayedDeliveries.send

    def hasty(self: DelayedDeliveries, group: int, delay_topic_id: bytes, *rest: Any) -> None:
        batches, time_ms, done = rest
        send(self, group, delay_topic_id, batches, time_ms, lambda last_sequence: None)
        done(max(batches, default=0))

    patch.setattr(DelayedDeliveries, "send", hasty)


@mutant()
def ignore_the_mark_of_a_room(patch: Patch) -> None:
    """The target ignores the last sequence number from a delay topic, and appends a retry again."""
    patch.setattr(ProducerTable, "delivered", lambda self, producer_id: 0)


@mutant()
def let_the_mark_of_a_room_expire(patch: Patch) -> None:
    """The target lets a delay topic's last sequence number expire, like an idempotent
    producer's."""
    expire = ProducerTable.expire

    def also_delay_topics(self: ProducerTable, offset: int) -> None:
        expire(self, offset)
        for producer, state in list(self._states.items()):
            if producers._is_delay_topic(producer) and state.offset < offset:
                del self._states[producer]

    patch.setattr(ProducerTable, "expire", also_delay_topics)
    patch.setattr(ProducerTable, "may_expire", lambda self: bool(self._states))


@mutant()
def deliver_aborted_records(patch: Patch) -> None:
    """A delay topic's index ignores aborts, so records of aborted transactions are delivered."""
    with_visibility = vars(log_reader)["with_visibility"]
    patch.setattr(log_reader, "with_visibility", lambda data, aborted: with_visibility(data, []))


@mutant()
def forget_cancellations_on_failover(patch: Patch) -> None:
    """A new leader of a delay topic delivers what was cancelled."""
    begin = LeaderState.__init__

    def forgetful(self: LeaderState, *, waiting: WaitingRecords, **rest: Any) -> None:
        waiting.cancellations.due_by_offset.clear()
        waiting.cancellations._keys.clear()
        begin(self, waiting=waiting, **rest)

    patch.setattr(LeaderState, "__init__", forgetful)


@mutant()
def deliver_in_the_order_of_offsets(patch: Patch) -> None:
    """Records that are delivered together are ordered by offset, instead of by their due time."""
    pack = PartitionDelivery._pack

    def unsorted(
        self: PartitionDelivery, target: DeliveryTarget, records: list[WaitingRecord], *rest: Any
    ) -> Any:
        return pack(self, target, sorted(records, key=attrgetter("offset")), *rest)

    patch.setattr(PartitionDelivery, "_pack", unsorted)
