"""Deliberate bugs in storage: syncs, checksums, and the handling of full, slow and damaged
disks."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext, suppress
from typing import Any

from jepsen.mutants.table import Patch, mutant
from partitions.broker.watchdog import Watchdog
from partitions.replicas import compaction, manager, sweep
from partitions.replicas.full_disk import DiskGuard
from partitions.replicas.slow_disk import SlowDisk
from partitions.storage import reading, segment
from partitions.storage.readers.pool import ReadPool
from partitions.storage.syncing import PinnedSegment
from raftlog.engine.callbacks import GuardedReactor
from raftlog.engine.network.frames import has_data
from raftlog.engine.offline import OfflineGroups
from raftlog.engine.pacing.wal_space import WalSpace
from raftlog.wal import scan
from raftlog.wal.wal import Wal


@mutant(fault=1)
def never_sync(patch: Patch) -> None:
    """The write-ahead log reports data as durable without a sync."""

    def empty(self: Wal) -> Callable[[], None]:
        target = self._last_round
        return lambda: self._completed.append(target)

    patch.setattr(Wal, "sync_job", empty)


@mutant(fault=1)
def sync_only_the_reference(patch: Patch) -> None:
    """A large batch, which the write-ahead log only refers to, is acknowledged with its segment
    unsynced."""
    patch.setattr(PinnedSegment, "sync", lambda self: None)


@mutant(fault=16)
def recover_without_checksums(patch: Patch) -> None:
    """Recovery accepts a torn group commit of the write-ahead log."""
    patch.setattr(scan, "_body_is_valid", lambda wal_segment, found: True)


@mutant(fault=16)
def trust_the_disk(patch: Patch) -> None:
    """Batches are sent to consumers and followers without checking their CRC."""

    class Fits:
        def __ne__(self, other: object) -> bool:
            return False

    patch.setattr(reading, "crc32c", lambda data: Fits())
    patch.setattr(segment, "crc_matches", lambda batch, header: True)


@mutant()
def serve_reads_after_a_truncation(patch: Patch) -> None:
    """What was read from a file, or is being read, is served after the file was truncated."""
    patch.setattr(ReadPool, "drop", lambda self, path: None)


@mutant()
def go_on_with_a_bad_log(patch: Patch) -> None:
    """A replica that finds its log corrupt reports it, but stays in the group."""
    patch.setattr(OfflineGroups, "take", lambda self, group, reason: None)


@mutant()
def let_engines_stand(patch: Patch) -> None:
    """An error on a full disk aborts the engine's current pass, and is then ignored."""

    def swallow(self: GuardedReactor, callback: Callable[..., object], *args: object) -> None:
        with suppress(OSError):
            callback(*args)

    patch.setattr(GuardedReactor, "guard", swallow)
    patch.setattr(manager, "lacks_space", lambda error: False)
    patch.setattr(Watchdog, "start", lambda self: None)


@mutant()
def let_the_wal_grow(patch: Patch) -> None:
    """The write-ahead log applies no backpressure, and prepares no spare file while it has surplus
    segments."""
    prepare = Wal.prepare_spare_job

    def when_idle(self: Wal, **options: Any) -> Callable[[], None] | None:
        return None if self.surplus_parts() else prepare(self, **options)

    patch.setattr(Wal, "prepare_spare_job", when_idle)
    patch.setattr(WalSpace, "update", lambda self, *amounts: None)


@mutant()
def count_only_finished_syncs(patch: Patch) -> None:
    """A sync that never returns is not noticed."""
    patch.setattr(SlowDisk, "_waiting_us", lambda self, now_us: 0)


@mutant()
def ignore_the_disks_of_others(patch: Patch) -> None:
    """A broker with a slow disk transfers its leaderships to brokers whose disks are just as
    slow."""
    patch.setattr(SlowDisk, "_is_suspect", lambda self, node: False)


@mutant()
def check_followers_once_a_second(patch: Patch) -> None:
    """The writes of followers and new replicas do not count until the next check of the free
    space."""

    def takes_message(self: DiskGuard, message: Any, size: int, *, is_new: bool) -> bool:
        return not (self.full and has_data(message))

    patch.setattr(DiskGuard, "takes_message", takes_message)
    patch.setattr(DiskGuard, "takes_replicated", lambda self, size: not self.full)


@mutant()
def keep_the_reserve_from_compactions(patch: Patch) -> None:
    """Compaction may not use the disk's reserve, so a disk that a compacted topic has filled stays
    full."""
    patch.setattr(DiskGuard, "is_tight", False)


@mutant()
def end_the_broker_for_one_partition(patch: Patch) -> None:
    """A periodic task hits an error in one partition's files, and does not take the replica
    offline."""
    for module in compaction, sweep:
        patch.setattr(module, "offline_if_damaged", nullcontext)


@mutant()
def let_the_store_fill_the_disk(patch: Patch) -> None:
    """The key-value store's clients, leader and snapshots ignore the disk's reserve of free
    space."""
    patch.setattr(DiskGuard, "refusal", lambda self, size: "")
    patch.setattr(DiskGuard, "takes_command", lambda self, size: True)
    patch.setattr(DiskGuard, "upkeep_floor", lambda self: 0)
