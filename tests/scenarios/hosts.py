"""Mistakes around the core: disks, engines, partitions."""

from contextlib import suppress
from typing import Any

from pytest import MonkeyPatch

from partitions.broker.replicas.replica import PartitionReplica
from partitions.broker.storage import leader_epochs
from partitions.broker.storage.log import PartitionLog
from partitions.broker.storage.states.producers import ProducerTable
from partitions.protocol.records import parse_header
from raftlog.core import following
from raftlog.disk.segment_log import SegmentLog
from raftlog.engine import Engine
from raftlog.engine.network.links import PeerLinks
from raftlog.engine.network.peer import Peer
from raftlog.ready import SoftState
from raftlog.testing.disk import VirtualFile
from raftlog.types import Role
from raftlog.wal import Wal, opening, recovery
from raftlog.wal.state import GroupFact


def takes_a_failed_sync_for_done(patch: MonkeyPatch) -> None:
    """The error is ignored, and the broker continues to lead."""
    right = VirtualFile.sync

    def sync(self: VirtualFile) -> None:
        with suppress(OSError):
            right(self)

    patch.setattr(VirtualFile, "sync", sync)


def keeps_configurations_that_were_cut_on_disk(patch: MonkeyPatch) -> None:
    """The log's files drop a truncated entry, but keep its configuration."""
    right = SegmentLog.truncate

    def truncate(self: SegmentLog, first: int) -> None:
        known = list(self._configurations)
        right(self, first)
        self._configurations = known

    patch.setattr(SegmentLog, "truncate", truncate)


def syncs_again_after_a_failure(patch: MonkeyPatch) -> None:
    """After a failed sync, the next job syncs the log's files again."""
    forgetful = property(lambda self: None, lambda self, error: None)
    patch.setattr(SegmentLog, "_failed", forgetful, raising=False)


def believes_the_page_cache(patch: MonkeyPatch) -> None:
    """Recovery treats all data that it can read as durable, and does not write it again."""
    patch.setattr(
        opening,
        "_replace_tail",
        lambda fs, directory, listing, result, payloads, random: result.segments,
    )


def lets_checkpoints_vouch_for_what_was_cut(patch: MonkeyPatch) -> None:
    """A pending checkpoint stays valid, even if its entries are truncated in the meantime."""
    right = Wal.stage_truncate

    def stage(self: Wal, group: int, first_index: int) -> None:
        changes = [
            (change, change.value)
            for change in (*self._contents.pending, *self._changes)
            if change.fact is GroupFact.CHECKPOINT
        ]
        right(self, group, first_index)
        for change, value in changes:
            change.value = value

    patch.setattr(Wal, "stage_truncate", stage)


def cuts_at_any_damage(patch: MonkeyPatch) -> None:
    """Corrupt data ends the log like a torn write, even if it was durable."""
    patch.setattr(recovery, "_refuse_proof", lambda rest, position, number, directory: None)
    patch.setattr(opening, "_refuse_lost", lambda fs, directory, synced, result: None)


def starts_as_new_without_its_log(patch: MonkeyPatch) -> None:
    """Nothing records that a write-ahead log existed."""
    patch.setattr(opening, "_refuse_lost", lambda fs, directory, synced, result: None)


def reports_rounds_before_they_are_durable(patch: MonkeyPatch) -> None:
    """The host reports a round as stored when it is written, not when it is synced."""
    right = Engine._write_group_commit

    def write_round(self: Engine, decided: Any) -> None:
        right(self, decided)
        for group, ready in decided:
            if ready.must_store:
                group.node.stored(ready.number)

    patch.setattr(Engine, "_write_group_commit", write_round)


def vouches_for_ever(patch: MonkeyPatch) -> None:
    """A group that was covered by a peer's heartbeat stays covered, even if the peer is silent."""
    patch.setattr(Peer, "check", lambda self, now, patience_us, groups, touched: None)
    patch.setattr(Peer, "disconnected", lambda self, now, groups, touched: None)
    patch.setattr(PeerLinks, "_succeed", lambda self, lost: None)


def takes_entries_at_any_offset(patch: MonkeyPatch) -> None:
    """Followers do not check offsets, so their offset map differs from the leader's."""
    patch.setattr(following, "check_offset", lambda log, entry: None)


def believes_entries_about_their_offsets(patch: MonkeyPatch) -> None:
    """The offset in the entry is stored without comparing it with the batch."""
    patch.setattr(PartitionLog, "_checked_header", lambda self, entry: parse_header(entry.payload))


def keeps_producers_of_what_was_cut(patch: MonkeyPatch) -> None:
    """Sequence numbers are stored separately from the log, and not rolled back with it."""
    patch.setattr(ProducerTable, "truncate", lambda self, offset: True)


def keeps_proposals_that_were_never_written(patch: MonkeyPatch) -> None:
    """Proposals of a deposed leader still count as appended."""
    patch.setattr(ProducerTable, "forget_unwritten", lambda self: None)


def shows_a_term_before_it_is_confirmed(patch: MonkeyPatch) -> None:
    """A new leader serves clients, and reports its term as the epoch, before its no-op is
    committed."""
    right = PartitionReplica.leadership

    def leadership(self: PartitionReplica, state: SoftState) -> None:
        right(self, state._replace(confirmed=state.role is Role.LEADER))

    patch.setattr(PartitionReplica, "leadership", leadership)


def knows_epochs_by_their_number_alone(patch: MonkeyPatch) -> None:
    """Epochs are assumed to be consecutive, so an epoch without writes has no end offset."""

    def end_of_epoch(epochs: Any, asked: int, end_offset: int) -> tuple[int, int]:
        known = dict(epochs)
        if asked not in known:
            return leader_epochs.UNDEFINED
        return asked, known.get(asked + 1, end_offset)

    patch.setattr("partitions.broker.storage.log.partition_log.end_of_epoch", end_of_epoch)
