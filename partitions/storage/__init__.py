"""A partition's log on disk: Kafka's files, written by a Raft group.

Two kinds of files make a segment. `<base offset>.log` holds record batches only, byte for byte as
they were replicated, so that a fetch is one slice of it. `<base offset>.raft`, the sidecar, holds
the rest: the segment's first Raft index, the entries without offsets and their positions between
the batches, terms, and a sparse index. `<base>.producers` is the table of idempotent producers at
the segment's start, which not every segment has (`partitions.storage.log.segment_producers`);
`log.producers` and `log.producers.old` have it at two recent syncs.
`log.snapshot` describes the log before the first segment: what it has left is the latest value of
each key, in compacted files (`partitions.storage.compaction`), segments in an object store
(`partitions.storage.remote`), or nothing.

Rules. A batch is one entry: cost is per batch. Nothing is durable before `sync_job` has run; until
then the write-ahead log has it, and opening a log trusts only data up to its checkpoint. Synced
bytes are never overwritten, except after a truncation; those of the sidecar not even then. An
OSError of a write or a sync is not caught: the process must end. Wrong or unreadable bytes raise
CorruptLog with the file and the position: a batch is checked against its CRC, its place and its
entry's term whenever it is read, for a follower or for a consumer, and opening a log changes no
file before all that it reads is verified. The log start moves by committed trims, and by retention
on a disk that has no space for them.

Start reading at `log`, `sidecar` (the format) and `recovery` (after a crash). `states` are
independent of the rest.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftlog.lazy_exports import from_modules

if TYPE_CHECKING:
    from partitions.storage.config import LogConfig
    from partitions.storage.errors import (
        InvalidProducerEpoch,
        OffsetOutOfRange,
        OutOfOrderSequence,
    )
    from partitions.storage.files import FileCache, FileLimits
    from partitions.storage.log import PartitionLog
    from partitions.storage.snapshot_install import SnapshotReceiver
    from partitions.storage.snapshot_manifest import SnapshotManifest, decode_manifest
    from partitions.storage.states.producers import (
        BatchAccepted,
        Duplicate,
        ProducerTable,
        TransactionEnd,
    )
    from partitions.storage.states.transactions import AbortedTransaction

__all__ = [
    "AbortedTransaction",
    "BatchAccepted",
    "Duplicate",
    "FileCache",
    "FileLimits",
    "InvalidProducerEpoch",
    "LogConfig",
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
    _MODULES = "config errors states.producers states.transactions files log"
    _MODULES += " snapshot_install snapshot_manifest"
    __getattr__ = from_modules(__name__, _MODULES, frozenset(__all__))
