"""Makes a new log from the intact records of a damaged partition, each at its offset.

Lost offsets get batches without records, which consumers pass as they do after a compaction. The
new log has its own Raft indexes, and this replica as its only voter, so it must never meet the old
one: the write-ahead log keeps the replica offline until one group commit has its checkpoint and new
term.

The damaged directory is renamed, never changed and never removed. Its new name has the former
term, so a repeated run finds it and begins again.
"""

from collections import deque
from collections.abc import Iterator
from contextlib import closing
from itertools import pairwise
from typing import Any, NamedTuple

from partitions.broker.recover.batches import IntactBatch, stamped
from partitions.broker.recover.copies import AHEAD_OF_ITS_LOG, LocalReplica
from partitions.broker.recover.damaged_log import OffsetGap, Remains
from partitions.broker.recover.markers import Abort, LostMarkers
from partitions.broker.recover.object_store import Bucket, FetchedRange, filled
from partitions.broker.replicas.creation import PARTITIONS_DIRECTORY, Creation
from partitions.broker.storage import PartitionLog
from partitions.broker.storage.compaction.index import IndexBuilder, index_name
from partitions.broker.storage.compaction.job import CompactedSegment
from partitions.broker.storage.reading import epoch_at
from partitions.broker.storage.snapshot_manifest import MANIFEST_NAME, encode_manifest
from partitions.protocol.log_config import LogConfig
from partitions.protocol.records import ControlType, EndTxnMarker, build_batch, build_end_txn_marker
from partitions.protocol.records.header import NO_TIMESTAMP
from partitions.protocol.records.imported import SPAN_MAX
from raftlog.core import encode_configuration
from raftlog.disk.access import DENIED, describe
from raftlog.engine.returning import check_access, is_final
from raftlog.errors import Misconfigured
from raftlog.seams import FileSystem
from raftlog.storage import Checkpoint
from raftlog.types import Configuration, Entry, EntryKind, LogPosition, ReplicaId, SnapshotMeta
from raftlog.wal.wal import RecoveredGroup, Wal

_CONFIG = LogConfig(segment_ms=-1)


class Salvage(NamedTuple):
    """The plan for rebuilding a damaged replica: what is lost, fetched and aborted."""

    copy: LocalReplica
    """The damaged replica, with the positions and voters that could still be read."""
    originals: str
    """The damaged files are moved to this directory, and kept there."""
    lost: tuple[OffsetGap, ...]
    fetched: tuple[FetchedRange, ...]
    aborts: tuple[Abort, ...]
    size_bytes: int
    """Rebuilding the damaged log needs this much additional disk space. It is 0 if an interrupted
    attempt has already moved the damaged files aside."""
    replaced: tuple[OffsetGap, ...] = ()
    """The repair of a damaged partition overwrites the intact batches in these offset ranges with
    abort markers, and also lists the ranges in `lost`.

    The repair must abort the transactions of those batches. Each abort marker needs an offset, and
    no other offset is free.
    """

    def facts(self) -> dict[str, Any]:
        """Describe the planned repair of a damaged partition as a dictionary for JSON output.
        Offset ranges in it include their last offset."""
        return {
            "name": self.copy.name,
            "damage": self.copy.offline,
            "originals": self.originals,
            "lost": [
                {
                    "first_offset": gap.base,
                    "last_offset": gap.end - 1 if gap.base < gap.end else None,
                    "places": [
                        {"file": each.path, "position": each.position, "bytes": each.size}
                        for each in gap.damages
                    ],
                }
                for gap in self.lost
            ],
            "from_object_store": [
                {"first_offset": each.base, "last_offset": each.end - 1, "key": each.key}
                for each in self.fetched
            ],
            "aborted_transactions": [each._asdict() for each in self.aborts],
        }


def remains_of(fs: FileSystem, wal: Wal, copy: LocalReplica, known: RecoveredGroup) -> Remains:
    """Open what is left of a damaged replica, which `wal` must have marked offline. Raises
    Misconfigured if the replica must not be salvaged."""
    if is_final(copy.offline) or copy.offline == AHEAD_OF_ITS_LOG:
        raise Misconfigured(f"this replica is offline and must not lead: {copy.offline}")
    group = copy.group
    creation, originals = Creation.decode(known.creation), _originals(group, known)
    try:
        path = originals if fs.exists(originals) else creation.path(group)
        if not fs.exists(path):
            raise Misconfigured(
                f"{path} is missing. Is its disk mounted? To give up all that it had, create it as "
                "an empty directory"
            )
        if path != originals:
            check_access(fs, path)
        return Remains(fs, path, creation, known, wal.tail(group, known))
    except OSError as error:
        if error.errno not in DENIED:
            raise
        raise Misconfigured(
            f"the replica's files are not damaged, but inaccessible. {describe(error)}"
        ) from error


def _originals(group: int, known: RecoveredGroup) -> str:
    name = Creation.decode(known.creation).path(group).rpartition("/")[2]
    return f"{PARTITIONS_DIRECTORY}/damaged-{name}-term{known.hard_state.term}"


def assess(remains: Remains, copy: LocalReplica, known: RecoveredGroup, bucket: Bucket) -> Salvage:
    """Read all that remains of a damaged replica, and return a plan for rebuilding its log from the
    intact records. Nothing is changed. Raises Misconfigured if the replica must not be rebuilt."""
    start, markers = remains.manifest.meta.position, LostMarkers(remains)
    term, end = start.term, start.offset
    non_batches: list[OffsetGap | FetchedRange] = []
    for segment in remains.manifest.segments:
        items = filled(remains.compacted(segment), remains, bucket)
        non_batches += [item for item in items if not isinstance(item, IntactBatch)]
    for item in filled(remains.batches(), remains, bucket):
        if isinstance(item, IntactBatch):
            markers.batch(item)
            term, end = max(term, item.header.leader_epoch), item.header.next_offset
            continue
        if isinstance(item, OffsetGap):
            markers.gap(item)
        non_batches.append(item)
        end = item.end
    if remains.manifest.tier.end > end:
        raise Misconfigured(AHEAD_OF_ITS_LOG)
    last = LogPosition(remains.last_index, term, end)
    originals = _originals(copy.group, known)
    aborts = markers.aborts(end)
    lost = [*[each for each in non_batches if isinstance(each, OffsetGap)], *markers.replaced]
    return Salvage(
        copy._replace(settled=start, last=last, configuration=remains.configuration),
        originals,
        tuple(sorted(lost, key=lambda gap: gap[:2])),
        tuple([each for each in non_batches if isinstance(each, FetchedRange)]),
        tuple(aborts),
        0 if remains.path == originals else remains.size_bytes,
        tuple(markers.replaced),
    )


def set_aside(fs: FileSystem, salvage: Salvage, path: str) -> None:
    """Durably move the damaged partition directory `path` out of the way, by renaming it to the
    path `salvage.originals`. If an interrupted repair has done so already, remove its half-built
    new log at `path` instead."""
    if not fs.exists(salvage.originals):
        fs.rename(path, salvage.originals)
    elif fs.exists(path):
        fs.rmtree(path)
    fs.sync_directory(PARTITIONS_DIRECTORY)


class Rebuild:
    """Writes a new log at `path` from what can be saved of one damaged partition."""

    def __init__(
        self, fs: FileSystem, path: str, remains: Remains, salvage: Salvage, bucket: Bucket
    ) -> None:
        self._fs = fs
        self._path = path
        self._remains = remains
        self._bucket = bucket
        self._salvage = salvage
        self._controls = deque(remains.controls)
        self._bases = set(remains.bases)
        self._markers = {
            each.marker_offset: each.producer_id
            for each in salvage.aborts
            if each.marker_offset is not None
        }
        self._epochs = list(remains.manifest.epochs)
        self._timestamp = NO_TIMESTAMP
        self._log: PartitionLog

    def run(self, me: ReplicaId, term: int) -> Checkpoint:
        """Write and sync the new log, and return its checkpoint.

        The log ends with an entry of `term` that makes `me` the only voter. Raises Misconfigured if
        more is lost than `assess` has reported.
        """
        fs, manifest, alone = self._fs, self._remains.manifest, Configuration((me,))
        fs.mkdir(self._path)
        segments = tuple([self._compacted(each) for each in manifest.segments])
        position = manifest.meta.position._replace(index=self._salvage.copy.last.index + 1)
        manifest = manifest._replace(
            birth=position[:2],
            meta=SnapshotMeta(position, alone),
            segments=segments,
            epochs=tuple(self._epochs),
        )
        self._write(MANIFEST_NAME, iter([encode_manifest(manifest)]))
        self._log = PartitionLog.open(fs, self._path, _CONFIG, None, position.index)
        with closing(self._log) as log:
            for item in self._checked(self._remains.batches()):
                self._add(item)
            self._add_controls(log.end)
            while log.end in self._markers:
                self._add(OffsetGap(log.end, log.end + 1, ()))
            self._append(EntryKind.CONFIG, 0, encode_configuration(alone), term)
            checkpoint = log.checkpoint()
            log.sync_job()()
        return checkpoint

    def _checked(
        self, items: Iterator[IntactBatch | OffsetGap]
    ) -> Iterator[IntactBatch | OffsetGap]:
        named = {gap[:2] for gap in self._salvage.lost}
        for item in filled(items, self._remains, self._bucket):
            if isinstance(item, OffsetGap) and item[:2] not in named:
                raise Misconfigured(
                    f"{self._salvage.copy.name}: offsets {item.base} to {item.end - 1} were read a "
                    "moment ago, and now cannot be. Repeat the command"
                )
            if not isinstance(item, FetchedRange):
                yield item

    def _write(self, name: str, parts: Iterator[bytes]) -> None:
        with closing(self._fs.open(f"{self._path}/{name}", create=True)) as file:
            position = 0
            for part in parts:
                file.pwrite([part], position)
                position += len(part)
            file.sync()

    def _compacted(self, segment: CompactedSegment) -> CompactedSegment:
        index = IndexBuilder(segment.base)

        def parts() -> Iterator[bytes]:
            for item in self._checked(self._remains.compacted(segment)):
                batch = item if isinstance(item, IntactBatch) else _empty(item.end - 1, item.end)
                offset = batch.header.base_offset
                batch = stamped(batch.data, offset, self._epoch_of(batch))
                index.add(batch.header)
                yield batch.data

        self._write(segment.name, parts())
        self._write(index_name(segment.name), iter([index.encode()]))
        return segment._replace(size=index.size, max_timestamp=index.max_timestamp)

    def _epoch_of(self, batch: IntactBatch) -> int:
        """Return the leader epoch of a compacted batch. If the log's snapshot, which lists the
        epochs, is lost, they are collected from the batches' own headers."""
        offset, epochs = batch.header.base_offset, self._epochs
        own = max(0, min(batch.header.leader_epoch, self._remains.manifest.meta.position.term))
        if not self._remains.has_manifest and (not epochs or own > epochs[-1][0]):
            epochs.append((own, offset))
        return epoch_at(epochs, offset)[0]

    def _add(self, item: IntactBatch | OffsetGap) -> None:
        if isinstance(item, IntactBatch):
            if self._log.end < item.header.base_offset:  # the object is from a compacted file
                self._add(OffsetGap(self._log.end, item.header.base_offset, ()))
            if item.header.base_offset in self._markers:
                self._add(OffsetGap(item.header.base_offset, item.header.next_offset, ()))
                return
            self._timestamp = item.header.max_timestamp
            self._add_batch(item.data, item.header.leader_epoch)
            return
        while self._log.end < item.end and self._log.end in self._markers:
            self._add_batch(self._marker(self._markers[self._log.end]), 0)
        # The last offset has a batch of its own: Sarama goes on after an empty one's first offset.
        cuts = [*range(self._log.end, item.end - 1, SPAN_MAX), item.end - 1, item.end]
        if self._log.end < item.end:
            for base, end in pairwise(cuts):
                self._add_batch(_empty(base, end).data, 0)

    def _marker(self, producer: int) -> bytes:
        state = self._log.producers.state(producer)
        marker = EndTxnMarker(ControlType.ABORT, state.coordinator_epoch if state else 0)
        epoch = state.epoch if state else 0
        return bytes(
            build_end_txn_marker(
                marker, producer_id=producer, producer_epoch=epoch, timestamp=self._timestamp
            )
        )

    def _add_batch(self, data: bytes, epoch: int) -> None:
        log = self._log
        self._add_controls(log.end)
        if log.end in self._bases:
            log.roll()
            log.sync_job()()
        header, data = stamped(data, log.end, max(epoch, log.last().term))
        self._append(EntryKind.DATA, header.span, data, header.leader_epoch)
        log.transactions.committed(log.end)
        log.producers.settled(log.end)

    def _add_controls(self, offset: int) -> None:
        while self._controls and self._controls[0].base <= offset:
            payload = self._controls.popleft().payload
            self._append(EntryKind.CONTROL, 0, payload, self._log.last().term)

    def _append(self, kind: EntryKind, span: int, payload: bytes, term: int) -> None:
        last = self._log.last()
        self._log.append([Entry(last.index + 1, term, kind, last.offset, span, payload)])


def _empty(base: int, end: int) -> IntactBatch:
    data = build_batch([], base_timestamp=NO_TIMESTAMP, last_offset_delta=end - base - 1)
    return stamped(bytes(data), base, 0)
