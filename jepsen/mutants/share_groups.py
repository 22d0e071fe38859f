"""Deliberate bugs in how partition leaders serve share groups and write dead letters."""

from typing import Any

from jepsen.mutants.table import Patch, mutant
from partitions.broker.api.consumer_groups.queue_reports import QueueReports
from partitions.broker.api.data import committed_sequence
from partitions.broker.api.share_groups.dead_letters import DeadLetterAccess
from partitions.broker.assembly import group_settings
from partitions.broker.coordinators.groups.queue_retention import QueueRetention
from partitions.broker.coordinators.groups.share import isolation
from partitions.broker.coordinators.groups.share.leader import GroupRules, LedSharePartition
from partitions.broker.coordinators.groups.share.reading import ShareReader
from partitions.broker.coordinators.groups.share.share_partition import (
    DurableState,
    IfIsolated,
    ShareLimits,
    SharePartition,
)
from partitions.broker.coordinators.groups.share.state_records import EPOCH_RESTART, ShareSnapshot
from partitions.broker.replicas.partition_retention import Hold, HoldReason, Limits, LimitSource
from partitions.protocol.errors import ErrorCode
from partitions.protocol.redelivery_backoff import RedeliveryBackoff


@mutant()
def answer_workers_before_it_is_stored(patch: Patch) -> None:
    """Plant a bug: a partition's leader confirms a share consumer's acknowledgements before the
    records' new state is durable."""
    save = LedSharePartition._save

    def hasty(self: LedSharePartition, done: Any, *state: DurableState) -> None:
        is_begun = self.partition is not None
        save(self, None if is_begun else done, *state)
        if is_begun and done is not None:
            done(ErrorCode.NONE)

    patch.setattr(LedSharePartition, "_save", hasty)


@mutant()
def forget_single_records_on_failover(patch: Patch) -> None:
    """Plant a bug: a new leader only loads a share group's start offset, and forgets which later
    records are done."""
    begin = LedSharePartition._begin

    def forget(self: LedSharePartition, state: DurableState) -> None:
        begin(self, DurableState(state.start))

    patch.setattr(LedSharePartition, "_begin", forget)


@mutant()
def count_deliveries_anew_on_failover(patch: Patch) -> None:
    """Plant a bug: delivery counts are not stored, so a new leader counts each record's deliveries
    from 1 again."""
    durable = SharePartition.durable

    def uncounted(self: SharePartition) -> DurableState:
        state = durable(self)
        batches = tuple([each._replace(deliveries=0) for each in state.batches])
        return state._replace(batches=batches)

    patch.setattr(SharePartition, "durable", uncounted)


@mutant()
def take_acknowledgements_without_a_lock(patch: Patch) -> None:
    """Plant a bug: a consumer can acknowledge records whose acquisition lock has expired and passed
    to another."""
    patch.setattr(SharePartition, "_check_lock", lambda self, member, first, last: None)


@mutant()
def lose_dead_letters(patch: Patch) -> None:
    """Plant a bug: a share group archives a failed record, never to deliver it again, before its
    copy in the dead-letter topic is durable."""
    write = DeadLetterAccess.write

    def hasty(self: DeadLetterAccess, place: Any, batch: bytes, done: Any) -> None:
        write(self, place, batch, lambda error: None)
        done(None)

    patch.setattr(DeadLetterAccess, "write", hasty)


@mutant()
def take_offsets_for_records(patch: Patch) -> None:
    """Plant a bug: a share group's consumers acquire every offset of a batch, even the offsets
    whose records compaction has removed."""

    def every_offset(self: ShareReader, head: Any, batch: Any) -> range:
        return range(head.base_offset, head.next_offset)

    patch.setattr(ShareReader, "_offsets_of", every_offset)


@mutant()
def forget_backoff_on_failover(patch: Patch) -> None:
    """Plant a bug: after a failover, a partition's new leader ignores the retry backoff of records
    that a share group's consumers have released, and redelivers them immediately."""
    patch.setattr(SharePartition, "_loaded", lambda self, now_us, records: records)


@mutant()
def blame_every_record_of_a_lost_worker(patch: Patch) -> None:
    """Plant a bug: when a share consumer crashes, all records that it held count as failed. One
    record that keeps crashing consumers then drags harmless records into the dead-letter topic."""
    patch.setattr(SharePartition, "_lost", SharePartition._returned)


@mutant()
def isolate_within_one_partition_only(patch: Patch) -> None:
    """Plant a bug: a share consumer that gets a record's last delivery attempt also gets records of
    other partitions. That attempt should be delivered alone, so that a crash of the consumer can be
    blamed on the one record."""
    patch.setattr(isolation, "admitted", lambda member, windows: IfIsolated.TAKE)


@mutant()
def leave_large_records_out_of_dead_letters(patch: Patch) -> None:
    """Plant a bug: if a share group's failed record is larger than its topic's `max.message.bytes`,
    the entry in the dead-letter topic lacks the copy of the record."""
    demands = DeadLetterAccess._demands

    def narrow(self: DeadLetterAccess, topic: str) -> Any:
        found = demands(self, topic)
        return found._replace(dead_letter_bytes_max=found.bytes_max)

    patch.setattr(DeadLetterAccess, "_demands", narrow)


@mutant()
def count_deleted_records_as_done(patch: Patch) -> None:
    """Plant a bug: a share group does not count the records that retention deleted before its
    consumers had finished them, so their loss goes unreported."""
    trim = SharePartition.trim
    patch.setattr(SharePartition, "trim", lambda self, log_start: 0 * trim(self, log_start))


@mutant()
def report_uncommitted_sequences(patch: Patch) -> None:
    """Plant a bug: a leader includes uncommitted batches when it reports a producer's last sequence
    number. quorate's tool for producing dead-lettered records again relies on that number, and so
    believes that its batch has arrived, although a failover can still lose it."""

    def hasty(replica: Any, producer_id: int, *, leads: bool) -> int:
        known = {each.producer_id: each.last_sequence for each in replica.active_producers()}
        return int(known.get(producer_id, -1))

    patch.setattr(committed_sequence, "_last_sequence", hasty)


@mutant()
def use_up_the_snapshot_epoch(patch: Patch) -> None:
    """Plant a bug: the snapshot epoch of a share partition's state never restarts, so it outgrows
    its 32 bits."""
    patch.setattr(ShareSnapshot, "restarted_if_due", lambda self: self)


@mutant()
def wrap_the_snapshot_epoch(patch: Patch) -> None:
    """Plant a bug: the snapshot epoch restarts within the same state epoch, so a delayed write
    replaces newer ones."""

    def wrapped(self: ShareSnapshot) -> ShareSnapshot:
        return self if self.snapshot_epoch < EPOCH_RESTART else self._replace(snapshot_epoch=0)

    patch.setattr(ShareSnapshot, "restarted_if_due", wrapped)


@mutant()
def wrap_the_state_epoch(patch: Patch) -> None:
    """Plant a bug: the last state epoch counts as newer than the 0 that follows it, so a delayed
    write undoes an administrator's reset."""
    patch.setattr(ShareSnapshot, "fences", lambda self, epoch: epoch < self.state_epoch)


@mutant()
def archive_exhausted_records(patch: Patch) -> None:
    """Plant a bug: a share group without a dead-letter topic drops a record that has used up its
    deliveries."""
    patch.setattr(ShareLimits, "retries_for_ever", property(lambda self: False))


@mutant()
def give_share_groups_kafkas_defaults(patch: Patch) -> None:
    """Plant a bug: a new share group starts at the end, gets aborted records, and retries without
    a pause."""
    rules = group_settings._share_rules

    def as_in_kafka(keeps_unfinished: bool, value: Any) -> GroupRules:
        return GroupRules(
            rules(keeps_unfinished, value).limits._replace(backoff=RedeliveryBackoff())
        )

    patch.setattr(group_settings, "_share_rules", as_in_kafka)


@mutant()
def expire_unfinished_messages(patch: Patch) -> None:
    """Plant a bug: the default retention deletes a queue's messages before they are done."""
    patch.setattr(QueueRetention, "may_keep", lambda self, replica: False)


@mutant()
def take_silence_for_no_queue(patch: Patch) -> None:
    """Plant a bug: retention goes on if a queue's coordinator does not answer."""
    ask = QueueRetention.ask

    def hasty(self: QueueRetention, replica: Any, done: Any) -> None:
        def answered(hold: Hold | None) -> None:
            done(None if hold and hold.reason is HoldReason.COORDINATOR else hold)

        ask(self, replica, answered)

    patch.setattr(QueueRetention, "ask", hasty)


@mutant()
def let_default_retention_expire_messages(patch: Patch) -> None:
    """Plant a bug: any `retention.ms` but the built-in default deletes unfinished messages."""
    is_default = property(lambda self: self.age.source is LimitSource.DEFAULT)
    patch.setattr(Limits, "spares_queues", is_default)


@mutant()
def overlook_the_topics_of_queues(patch: Patch) -> None:
    """Plant a bug: coordinators do not report the topics that a queue begins to read."""
    patch.setattr(QueueReports, "_has_news", lambda self, group: False)


@mutant()
def keep_deleted_queues(patch: Patch) -> None:
    """Plant a bug: a queue holds back retention after its group or its offsets are deleted."""

    async def unreported(self: QueueReports, group: str, ids: Any = None) -> ErrorCode:
        return ErrorCode.NONE

    patch.setattr(QueueReports, "end", unreported)
