"""Writes a backup as the target of a copy: one segment for each chunk, and one recovery point for
each cycle."""

from collections.abc import Collection, Mapping
from functools import partial

from msgspec.structs import replace

from partitions.clients.copy.backup import layout
from partitions.clients.copy.backup.commit_cuts import CutRecorder
from partitions.clients.copy.backup.cycles import BackupCycles
from partitions.clients.copy.backup.encryption import Passphrase
from partitions.clients.copy.backup.files import FileWriter, ReadStore, StoreBackup, no_store
from partitions.clients.copy.backup.gaps import GapFinder
from partitions.clients.copy.backup.layout import BackupFile
from partitions.clients.copy.backup.points import (
    make_point,
    with_first_ends,
)
from partitions.clients.copy.backup.repository import Repository
from partitions.clients.copy.backup.resuming import BackupResumer
from partitions.clients.copy.backup.tail import BackupTail
from partitions.clients.copy.model import (
    ClusterDescription,
    CopyChunk,
    CopyFault,
    CopyFaultCause,
    CopyFaultKind,
    CopyPosition,
    Read,
    SourcePartition,
)
from partitions.clients.copy.phases import Phase
from partitions.protocol.records import imported, split_batches


class BackupTarget:
    """Writes a cluster's records and metadata to a backup, as the copier's `CopyTarget`.

    For each backup cycle, the caller must call `self.cycles.announce` before it reads the source's
    topics and offsets.
    """

    keeps_generations = True

    def __init__(
        self,
        repository: Repository,
        *,
        passphrase: Passphrase | None = None,
        store: ReadStore = no_store,
        is_full: bool = False,
    ) -> None:
        self.phase = Phase()
        self.cycles = BackupCycles(repository)
        self.is_full = is_full
        """While this is True (`--full`), the partitions' existing copies in the backup are ignored,
        and every partition is copied again from its start. Only copies that this process has begun
        are continued."""
        self.store_failed = False
        """The last cycle could not read the key-value store."""
        self.gaps = GapFinder()
        self.cuts: CutRecorder | None = None
        """Set if the source is a cluster, whose transactions the points are to record."""
        self.repository = repository
        self._resumer = BackupResumer(repository, self.cycles)
        self._files = FileWriter(repository, passphrase)
        self._store = store
        self._published = 0
        """The number of this process's last cycle that has stored a recovery point."""

    @property
    def has_published(self) -> bool:
        """Return whether this backup process has stored at least one recovery point."""
        return bool(self._published)

    async def begin(
        self, description: ClusterDescription, positions: dict[SourcePartition, CopyPosition]
    ) -> dict[str, CopyFaultCause]:
        """Begin a backup cycle, and move `positions` to where `resuming` continues each partition.
        A backup refuses no topic."""
        cycles = self.cycles
        self.phase.begin("checking the last recovery point")
        await cycles.claim(description.cluster_id)
        if cycles.number != self._published + 1:
            self._resumer.forget_listings()
        own = {} if cycles.has_lost_objects else positions
        await self._resumer.begin(description, own, self.phase, is_full=self.is_full)
        cycles.has_lost_objects = False
        chosen = self._resumer.start.positions
        if self.cuts:
            await self.cuts.begin(description, own, chosen)
        for abandoned in positions.keys() - chosen.keys():
            del positions[abandoned]
        positions.update(chosen)
        self.gaps.begin(description)
        return {}

    async def held(self) -> Collection[str]:
        """Return the names of the topics that the backup already has, according to its previous
        recovery point."""
        base = self.cycles.point
        return [topic.name for topic in base.description.topics] if base else []

    def is_first_copy(self, partition: SourcePartition, offset: int) -> bool:
        """Return whether a copy at `offset` is below the end of the partition's first copy."""
        return offset < self._resumer.start.first_ends.get(partition, 0)

    def read_back(self, partition: SourcePartition, position: CopyPosition) -> Read:
        """Return a function that reads batches back from the partition's copy in the backup."""
        return BackupTail(self.repository, layout.folder_of(partition, position.generation)).read

    async def write(
        self,
        chunks: Mapping[SourcePartition, CopyChunk],
        positions: Mapping[SourcePartition, CopyPosition],
    ) -> dict[SourcePartition, CopyFaultCause]:
        """Store each partition's batches in the backup as one object. Return a fault for each
        partition that has a batch which is too large to restore."""

        async def put(partition: SourcePartition, chunk: CopyChunk) -> None:
            folder = layout.folder_of(partition, positions[partition].generation)
            await self.repository.put_segment(folder, chunk)
            if self.cuts:
                self.cuts.take(partition, chunk.parts)
            self.gaps.count_stored(partition, len(chunk.batches))

        refused = {
            partition: cause for partition, chunk in chunks.items() if (cause := _refusal(chunk))
        }
        await self.repository.each(
            partial(put, partition, chunk)
            for partition, chunk in chunks.items()
            if chunk.end > chunk.start and partition not in refused
        )
        return refused

    async def finish(
        self,
        description: ClusterDescription,
        positions: Mapping[SourcePartition, CopyPosition],
        faults: list[CopyFault],
    ) -> None:
        """Complete a backup cycle: store the SCRAM users and a snapshot of the key-value store, and
        then write the new recovery point."""
        cycles, start = self.cycles, self._resumer.start
        self.phase.begin("reading the key-value store")
        store = await self._store()
        self.store_failed = store.has_failed
        self.phase.begin(f"writing the recovery point of {len(description.topics):,} topics")
        description = store.noted_in(description)
        files = await self._write_files(description, store)
        base = cycles.key, cycles.point
        point = make_point(description, positions, faults, base, cycles.decided, start.other_bases)
        point = with_first_ends(point, start.first_ends)
        gaps = await self.gaps.between(cycles.point, point, self.repository.network.wall_ms())
        point = replace(
            point,
            faults=[*point.faults, *gaps],
            files=files,
            lacks_store=store.is_left_out or store.has_failed,
            audited=start.audited,
        )
        if self.cuts:
            point = await self.cuts.with_cut(point, cycles.number)
        await cycles.publish(point)
        self._published = cycles.number
        self.gaps.published(gaps)

    async def _write_files(
        self, description: ClusterDescription, store: StoreBackup
    ) -> dict[str, BackupFile]:
        cycles = self.cycles
        is_kept = cycles.key >= cycles.decided.oldest_point
        before = cycles.point.files if cycles.point and is_kept else {}
        files = await self._files.write(cycles.number, description.users, store, before)
        if description.is_doubted:  # Its users are the earlier ones, which are only in the file.
            return before | files
        return files


def _refusal(chunk: CopyChunk) -> CopyFaultCause | None:
    """Return a fault if the chunk has a batch that is too large for any cluster to import, and
    otherwise None."""
    limit = imported.BATCH_BYTES_MAX
    if len(chunk.batches) > limit:
        for header, _ in split_batches(chunk.batches):
            if header.size > limit:
                text = (
                    f"offsets from {chunk.start} on are not copied: the batch at offset "
                    f"{header.base_offset} has {header.size} bytes, and a restore takes up to "
                    f"{limit}"
                )
                return CopyFaultCause(CopyFaultKind.DAMAGED, chunk.start, -1, text)
    return None
