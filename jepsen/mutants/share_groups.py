"""Deliberate bugs in how partition leaders serve share groups and write dead letters."""

from __future__ import annotations

from typing import Any

from jepsen.mutants.table import Patch, mutant
from partitions.api.data import committed_sequence
from partitions.api.share_groups.dead_letters import DeadLetterAccess
from partitions.coordinators.groups.share import isolation
from partitions.coordinators.groups.share.leader import LedSharePartition
from partitions.coordinators.groups.share.reading import ShareReader
from partitions.coordinators.groups.share.share_partition import (
    DurableState,
    IfIsolated,
    SharePartition,
)
from partitions.errors import ErrorCode


@mutant()
def answer_workers_before_it_is_stored(patch: Patch) -> None:
    """Acknowledgements are answered before the new state is durable."""
    save = LedSharePartition._save

    def hasty(self: LedSharePartition, done: Any, *state: DurableState) -> None:
        is_begun = self.partition is not None
        save(self, None if is_begun else done, *state)
        if is_begun and done is not None:
            done(ErrorCode.NONE)

    patch.setattr(LedSharePartition, "_save", hasty)


@mutant()
def forget_single_records_on_failover(patch: Patch) -> None:
    """A new leader only loads a share group's start offset, and forgets which later records are
    done."""
    begin = LedSharePartition._begin

    def forget(self: LedSharePartition, state: DurableState) -> None:
        begin(self, DurableState(state.start))

    patch.setattr(LedSharePartition, "_begin", forget)


@mutant()
def count_deliveries_anew_on_failover(patch: Patch) -> None:
    """Delivery counts are not stored, so a new leader counts each record's deliveries from 1
    again."""
    durable = SharePartition.durable

    def uncounted(self: SharePartition) -> DurableState:
        state = durable(self)
        batches = tuple([each._replace(deliveries=0) for each in state.batches])
        return state._replace(batches=batches)

    patch.setattr(SharePartition, "durable", uncounted)


@mutant()
def take_acknowledgements_without_a_lock(patch: Patch) -> None:
    """A consumer can acknowledge records whose acquisition lock has expired and passed to
    another."""
    patch.setattr(SharePartition, "_check_lock", lambda self, member, first, last: None)


@mutant()
def lose_dead_letters(patch: Patch) -> None:
    """Records are archived before their dead letters are durable."""
    write = DeadLetterAccess.write

    def hasty(self: DeadLetterAccess, place: Any, batch: bytes, done: Any) -> None:
        write(self, place, batch, lambda error: None)
        done(None)

    patch.setattr(DeadLetterAccess, "write", hasty)


@mutant()
def take_offsets_for_records(patch: Patch) -> None:
    """Workers get all offsets of a batch, also those that compaction has left without a record."""

    def every_offset(self: ShareReader, head: Any, batch: Any) -> range:
        return range(head.base_offset, head.next_offset)

    patch.setattr(ShareReader, "_offsets_of", every_offset)


@mutant()
def forget_backoff_on_failover(patch: Patch) -> None:
    """A new leader delivers released records at once, before their backoff is over."""
    patch.setattr(SharePartition, "_loaded", lambda self, now_us, records: records)


@mutant()
def blame_every_record_of_a_lost_worker(patch: Patch) -> None:
    """A record that crashes its consumers drags their other records into the dead-letter topic
    too."""
    patch.setattr(SharePartition, "_lost", SharePartition._returned)


@mutant()
def isolate_within_one_partition_only(patch: Patch) -> None:
    """During the isolated last delivery of a record, its consumer also gets other partitions'
    records."""
    patch.setattr(isolation, "admitted", lambda member, windows: IfIsolated.TAKE)


@mutant()
def leave_large_records_out_of_dead_letters(patch: Patch) -> None:
    """A dead letter has no copy of a record that exceeds its topic's max.message.bytes."""
    demands = DeadLetterAccess._demands

    def narrow(self: DeadLetterAccess, topic: str) -> Any:
        found = demands(self, topic)
        return found._replace(dead_letter_bytes_max=found.bytes_max)

    patch.setattr(DeadLetterAccess, "_demands", narrow)


@mutant()
def count_deleted_records_as_done(patch: Patch) -> None:
    """A share group does not store how many of its records retention deleted before they were
    done."""
    trim = SharePartition.trim
    patch.setattr(SharePartition, "trim", lambda self, log_start: 0 * trim(self, log_start))


@mutant()
def report_uncommitted_sequences(patch: Patch) -> None:
    """A replay of dead letters learns that its batch has arrived, before that batch is
    committed."""

    def hasty(replica: Any, producer_id: int, *, leads: bool) -> int:
        known = {each.producer_id: each.last_sequence for each in replica.active_producers()}
        return int(known.get(producer_id, -1))

    patch.setattr(committed_sequence, "_last_sequence", hasty)
