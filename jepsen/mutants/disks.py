"""Deliberate bugs in storage: syncs, checksums, and the handling of full, slow and damaged
disks."""

from collections.abc import Callable
from contextlib import nullcontext, suppress
from typing import Any

from jepsen.mutants.table import Patch, mutant
from partitions.broker.assembly.watchdog import Watchdog
from partitions.broker.replicas import compaction, manager, startup, sweep
from partitions.broker.replicas.draining.conditions import BrokerConditions
from partitions.broker.replicas.draining.slow_disk import SlowDisk
from partitions.broker.replicas.full_disk import DiskGuard
from partitions.broker.storage import reading, recovery, segment
from partitions.broker.storage.readers.pool import ReadPool
from partitions.broker.storage.syncing import PinnedSegment
from raftlog.engine.callbacks import GuardedReactor
from raftlog.engine.network.frames import has_data
from raftlog.engine.offline import OfflineGroups
from raftlog.engine.pacing.wal_space import WalSpace
from raftlog.wal import scan
from raftlog.wal.wal import Wal


@mutant(fault=1)
def never_sync(patch: Patch) -> None:
    """Plant a bug: the write-ahead log reports data as durable without a sync."""

    def empty(self: Wal) -> Callable[[], None]:
        target = self._last_round
        return lambda: self._completed.append(target)

    patch.setattr(Wal, "sync_job", empty)


@mutant(fault=1)
def sync_only_the_reference(patch: Patch) -> None:
    """Plant a bug: a large batch is acknowledged without a sync of its segment file. The
    write-ahead log holds only a pointer to such a batch, so a power loss can destroy it."""
    patch.setattr(PinnedSegment, "sync", lambda self: None)


@mutant(fault=1)
def rewrite_in_place(patch: Patch) -> None:
    """Plant a bug: a start replays batches over the end of a segment without truncating it first.
    Blocks whose sync had failed then never reach the disk."""
    trim = recovery._trim_files
    patch.setattr(recovery, "_trim_files", lambda active, claims, _: trim(active, claims, False))


@mutant(fault=16)
def recover_without_checksums(patch: Patch) -> None:
    """Plant a bug: crash recovery does not verify the checksums of the write-ahead log's data, and
    so accepts a write that reached the disk only in part."""
    patch.setattr(scan, "_body_is_valid", lambda wal_segment, found: True)


@mutant(fault=16)
def trust_the_disk(patch: Patch) -> None:
    """Plant a bug: batches are sent to consumers and followers without checking their CRC."""

    class Fits:
        def __ne__(self, other: object) -> bool:
            return False

    patch.setattr(reading, "crc32c", lambda data: Fits())
    patch.setattr(segment, "crc_matches", lambda batch, header: True)


@mutant()
def serve_reads_after_a_truncation(patch: Patch) -> None:
    """Plant a bug: truncating a file does not invalidate the cached and pending reads of that file,
    so the broker serves bytes that have been removed."""
    patch.setattr(ReadPool, "drop", lambda self, path: None)


@mutant()
def go_on_with_a_bad_log(patch: Patch) -> None:
    """Plant a bug: a replica that finds its log corrupt reports that, but goes on taking part in
    its Raft group instead of going offline."""
    patch.setattr(OfflineGroups, "take", lambda self, group, reason: None)


@mutant()
def let_engines_stand(patch: Patch) -> None:
    """Plant a bug: when a full disk raises an OSError during Raft's processing, the broker's event
    loop swallows the error. The processing is left half done, and the broker neither recovers nor
    exits."""

    def swallow(self: GuardedReactor, callback: Callable[..., object], *args: object) -> None:
        with suppress(OSError):
            callback(*args)

    patch.setattr(GuardedReactor, "guard", swallow)
    for module in (manager, startup):
        patch.setattr(module, "lacks_space", lambda error: False)
    patch.setattr(Watchdog, "start", lambda self: None)


@mutant()
def let_the_wal_grow(patch: Patch) -> None:
    """Plant a bug: the write-ahead log can grow without limit. It does not slow writers down, and
    as long as it has surplus old files, it stops recycling and deleting them."""
    prepare = Wal.prepare_spare_job

    def when_idle(self: Wal, **options: Any) -> Callable[[], None] | None:
        return None if self.surplus_parts() else prepare(self, **options)

    patch.setattr(Wal, "prepare_spare_job", when_idle)
    patch.setattr(WalSpace, "update", lambda self, *amounts: None)


@mutant()
def count_only_finished_syncs(patch: Patch) -> None:
    """Plant a bug: a broker detects a slow disk only from syncs that have finished, so it never
    notices a sync that hangs."""
    patch.setattr(SlowDisk, "_waiting_us", lambda self, now_us: 0)


@mutant()
def ignore_the_disks_of_others(patch: Patch) -> None:
    """Plant a bug: a broker with a slow disk transfers its leaderships to brokers whose disks are
    just as slow."""
    patch.setattr(BrokerConditions, "_heard_slow_disk", lambda self, sender, stalls: None)


@mutant()
def check_followers_once_a_second(patch: Patch) -> None:
    """Plant a bug: a broker does not subtract replicated writes (to followers and new replicas)
    from its estimate of the free disk space. They can fill the disk before the next periodic
    measurement."""

    def takes_message(self: DiskGuard, message: Any, size: int, **kind: bool) -> bool:
        return not (self.full and has_data(message))

    patch.setattr(DiskGuard, "takes_message", takes_message)
    patch.setattr(DiskGuard, "takes_replicated", lambda self, size: not self.full)


@mutant()
def keep_the_reserve_from_coordinators(patch: Patch) -> None:
    """Plant a bug: a coordinator's write is refused like a producer's, so a full disk stops all
    consumer groups."""
    patch.setattr(DiskGuard, "_admits_coordinator", DiskGuard._admits)


@mutant()
def let_coordinators_take_the_reserve(patch: Patch) -> None:
    """Plant a bug: coordinators write into the space that compactions and a start need."""
    patch.setattr(
        DiskGuard, "takes_internal", lambda self, size: self._allows(size, self.minimum() // 8, 0)
    )


@mutant()
def keep_the_reserve_from_compactions(patch: Patch) -> None:
    """Plant a bug: compaction may not use the free space that the broker keeps in reserve. A disk
    that a compacted topic has filled then stays full, since compaction needs space before it frees
    any."""
    patch.setattr(DiskGuard, "is_tight", False)


@mutant()
def end_the_broker_for_one_partition(patch: Patch) -> None:
    """Plant a bug: when compaction or another periodic task finds one partition's files corrupt,
    the error escapes from the task instead of taking only that replica offline."""
    for module in compaction, sweep:
        patch.setattr(module, "offline_if_damaged", nullcontext)


@mutant()
def let_the_store_fill_the_disk(patch: Patch) -> None:
    """Plant a bug: the brokers' embedded key-value store ignores the minimum of free disk space.
    Its clients' writes, its replication and its snapshots can then fill the disk completely."""
    patch.setattr(DiskGuard, "refusal", lambda self, size: "")
    patch.setattr(DiskGuard, "takes_command", lambda self, size: True)
    patch.setattr(DiskGuard, "upkeep_floor", lambda self: 0)
