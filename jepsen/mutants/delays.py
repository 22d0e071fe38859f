"""Deliberate bugs in delay topics, which hold records until they are due and then deliver them to a
target topic, and in how the target detects repeated deliveries."""

from operator import attrgetter
from typing import Any

from jepsen.mutants.table import Patch, mutant
from partitions.broker.api.data.deliveries import DelayedDeliveries
from partitions.broker.api.discovery import metadata
from partitions.broker.delays.delivery import PartitionDelivery
from partitions.broker.delays.index import Due, DueIndex, WaitingRecord, log_reader
from partitions.broker.delays.replicas import DelayPartition
from partitions.broker.delays.state import LeaderState
from partitions.broker.delays.targets import DeliveryTarget
from partitions.broker.delays.waiting import WaitingRecords
from partitions.broker.storage.states import producers
from partitions.broker.storage.states.producers import ProducerTable


@mutant()
def deliver_what_is_almost_due(patch: Patch) -> None:
    """Plant a bug: a delay topic (which holds records until they are due) delivers records up to 10
    ms early."""
    due = DueIndex.due

    def early(self: DueIndex, now_ms: int, max_records: int, max_bytes: int) -> Due | None:
        return due(self, now_ms + 10, max_records, max_bytes)

    patch.setattr(DueIndex, "due", early)


@mutant()
def let_retention_pass_waiting_records(patch: Patch) -> None:
    """Plant a bug: retention deletes records of a delay topic (which holds records until they are
    due) that have not been delivered yet."""
    patch.setattr(DelayPartition, "kept_from", lambda self: self.replica.high_watermark)


@mutant()
def go_on_before_the_target_commits(patch: Patch) -> None:
    """Plant a bug: a delay topic (which forwards records to a target topic when they are due)
    considers a batch delivered as soon as it is sent, before the target topic has committed it."""
    send = DelayedDeliveries.send

    def hasty(self: DelayedDeliveries, group: int, delay_topic_id: bytes, *rest: Any) -> None:
        batches, time_ms, done = rest
        send(self, group, delay_topic_id, batches, time_ms, lambda last_sequence: None)
        done(max(batches, default=0))

    patch.setattr(DelayedDeliveries, "send", hasty)


@mutant()
def ignore_the_mark_of_a_room(patch: Patch) -> None:
    """Plant a bug: a topic that receives due records from a delay topic ignores the last sequence
    number that it got from there, and so appends a retried delivery twice."""
    patch.setattr(ProducerTable, "delivered", lambda self, producer_id: 0)


@mutant()
def let_the_mark_of_a_room_expire(patch: Patch) -> None:
    """Plant a bug: a topic that receives due records from a delay topic lets that sender's last
    sequence number expire, like an idempotent producer's. It can then no longer recognize a late
    retry as a duplicate."""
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
    """Plant a bug: a delay topic (which holds records until they are due) also delivers the records
    of aborted transactions."""
    with_visibility = vars(log_reader)["with_visibility"]
    patch.setattr(log_reader, "with_visibility", lambda data, aborted: with_visibility(data, []))


@mutant()
def forget_cancellations_on_failover(patch: Patch) -> None:
    """Plant a bug: a new leader of a delay topic (which holds records until they are due) forgets
    which records clients have cancelled, and delivers them."""
    begin = LeaderState.__init__

    def forgetful(self: LeaderState, *, waiting: WaitingRecords, **rest: Any) -> None:
        waiting.cancellations.due_by_offset.clear()
        waiting.cancellations._keys.clear()
        begin(self, waiting=waiting, **rest)

    patch.setattr(LeaderState, "__init__", forgetful)


@mutant()
def deliver_in_the_order_of_offsets(patch: Patch) -> None:
    """Plant a bug: when a delay topic (which holds records until they are due) delivers several
    records together, it orders them by offset instead of by due time."""
    pack = PartitionDelivery._pack

    def unsorted(
        self: PartitionDelivery, target: DeliveryTarget, records: list[WaitingRecord], *rest: Any
    ) -> Any:
        return pack(self, target, sorted(records, key=attrgetter("offset")), *rest)

    patch.setattr(PartitionDelivery, "_pack", unsorted)


@mutant()
def create_ordinary_topics_for_delays(patch: Patch) -> None:
    """Plant a bug: a request for the missing topic `delay.X` creates an ordinary topic, which never
    delivers its records to X."""
    patch.setattr(metadata, "_awaits_delay_topic", lambda services, name: False)
