"""A partition's log on disk: Kafka's files, written by a Raft group.

A partition's directory has these files:

    <base>.log        record batches exactly as replicated, so a fetch is one slice of it
    <base>.raft       the segment's *sidecar*: its first Raft index, the entries without
                      offsets and their positions, terms, and a sparse index
    <base>.producers  the idempotent producers at the start of some of the segments
    log.producers     the producers at a recent sync; `log.producers.old` at the one before
    log.catalog       a summary of the sidecars, which a restart then need not read
    log.snapshot      the *manifest*, which describes the log before the first segment:
                      compacted files, segments in an object store, or nothing

The rules:

- A batch is one Raft entry, so the cost is per batch.
- Nothing is durable before `sync_job` has run. Until then the write-ahead log has it, and opening a
  log trusts only data up to its checkpoint.
- Synced bytes are never overwritten, except after a truncation; those of the sidecar not even then.
- An OSError of a write or a sync is not caught: the process must end.
- Wrong or unreadable bytes raise CorruptLog with the file and the position. A batch is checked
  against its CRC, its offset and its entry's term whenever a follower or a consumer reads it.
  Opening a log changes no file before all that it reads is verified.
- The log start moves by committed trims, and by retention on a disk that has no space for them.

Start reading at `log`, `sidecar` (the format) and `recovery` (after a crash). The folders:

    log         `PartitionLog`, which ties everything together
    states      producers, transactions and control entries; independent of the rest
    tables      the indexes in the sidecars, their cache, catalog and repair
    compaction  log compaction
    readers     disk reads for which the event loop does not wait
    remote      segments in an object store

The modules:

    formats     segment, sidecar, offset_index, snapshot_manifest, leader_epochs, histories
    writing     syncing, write_queue, early_writes, closed_writes, snapshot_install
    reading     reading, scrub, time_check
    opening     recovery, extent
    times       file_times, arrivals, offset_ages, record_times
    deleting    retention, removal
    shared      files, file_system, errors
"""

from typing import TYPE_CHECKING

from raftlog.lazy_exports import from_modules

if TYPE_CHECKING:
    from partitions.broker.storage.errors import (
        InvalidProducerEpoch,
        OffsetOutOfRange,
        OutOfOrderSequence,
    )
    from partitions.broker.storage.files import FileCache, FileLimits
    from partitions.broker.storage.log import PartitionLog
    from partitions.broker.storage.snapshot_install import SnapshotReceiver
    from partitions.broker.storage.snapshot_manifest import SnapshotManifest, decode_manifest
    from partitions.broker.storage.states.producers import (
        BatchAccepted,
        Duplicate,
        ProducerTable,
        TransactionEnd,
    )
    from partitions.broker.storage.states.transactions import AbortedTransaction

__all__ = [
    "AbortedTransaction",
    "BatchAccepted",
    "Duplicate",
    "FileCache",
    "FileLimits",
    "InvalidProducerEpoch",
    "OffsetOutOfRange",
    "OutOfOrderSequence",
    "PartitionLog",
    "ProducerTable",
    "SnapshotManifest",
    "SnapshotReceiver",
    "TransactionEnd",
    "decode_manifest",
]

if not TYPE_CHECKING:  # a compaction's process needs none of them
    _MODULES = "errors states.producers states.transactions files log"
    _MODULES += " snapshot_install snapshot_manifest"
    __getattr__ = from_modules(__name__, _MODULES, frozenset(__all__))
