"""Creates a log's directory, or opens it after a restart: finds the valid files, and the valid end
of each.

Each segment has a `.log` file of batches, and a *sidecar*: its `.raft` file, with Raft metadata and
the index. These files are known to be durable only up to the log's last checkpoint, or up to an
earlier entry if the log was truncated since (`trusted_index`). The *manifest* (`log.snapshot`) is
durable if it exists. The rest may be partly written. That decides whether a bad byte is corruption
or a torn write:

| What is found                                        | Meaning       | Result            |
|------------------------------------------------------|---------------|-------------------|
| a sidecar is invalid before its checkpointed size    | corruption    | CorruptLog        |
| an earlier segment does not reach the next one       | corruption    | CorruptLog        |
| any data after the checkpoint                        | not durable   | truncated         |
| files that the manifest has made obsolete            | left by crash | deleted           |
| a manifest of a snapshot newer than the checkpoint   | log replaced  | checkpoint unused |

The caller replays the truncated entries from the write-ahead log. Those parts of sidecars that
`log.catalog` summarizes are not read now; they are verified when they are first read.

After a failed sync, the page cache shows bytes that the disk lacks, and on ext4 it does not help to
overwrite them. So whatever is not known to be durable is truncated before it is written again.

After a kill, a file can look unchanged and yet not be durable. So the log's next sync job leaves
out only what the checkpoint proves, which needs a log that still has its files (`_is_proven`):

- The active segment's batches are durable. So is its sidecar, if it has no later records.
- The names of the log's files are durable. Names that a killed process has removed may come back,
  so these must do no harm: later segments are ignored (`_chain`), and summaries of a segment that
  was reopened are removed for good before its sidecar changes (`_load_files`).
"""

from collections.abc import Collection, Container, Mapping, Sequence
from dataclasses import dataclass, field

from partitions.broker.storage import sidecar
from partitions.broker.storage.arrivals import restore_arrivals
from partitions.broker.storage.compaction.files import CompactedFile, open_compacted
from partitions.broker.storage.compaction.names import generation_of
from partitions.broker.storage.extent import Terms, end_at, is_sealed, replay, restore, settle
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.leader_epochs import TermRun, TermRuns
from partitions.broker.storage.remote.reading import RESTORED_EPOCH
from partitions.broker.storage.remote.tier import NO_TIER, Tier
from partitions.broker.storage.segment import Segment
from partitions.broker.storage.sidecar import Start, salt_of
from partitions.broker.storage.snapshot_manifest import (
    FORMER_NAME,
    MANIFEST_NAME,
    RECENT_NAME,
    SnapshotManifest,
    decode_manifest,
    decode_recent,
    decode_states,
)
from partitions.broker.storage.states.log_states import LogStates, StatesSnapshot
from partitions.broker.storage.syncing import RECENT_BYTES, Detail, decode_detail
from partitions.broker.storage.tables.catalog import CATALOG_NAME, Catalog, CatalogRow
from partitions.protocol.log_config import LogConfig, segment_name
from raftlog.core import decode_configuration, encode_configuration
from raftlog.errors import CorruptLog
from raftlog.storage import Checkpoint
from raftlog.types import LogPosition, SnapshotMeta

START_BYTES = 4096, 64 * 1024
"""The first record of a segment's `.raft` file is looked for with a read of 4 KiB, which usually
suffices, and then of 64 KiB, which always does."""
_UNFINISHED = (f"{MANIFEST_NAME}.", f"{RECENT_NAME}.", f"{CATALOG_NAME}.")


@dataclass(slots=True)
class Loaded:
    """What creating or opening a log's directory yields, to build a `PartitionLog` from."""

    birth: tuple[int, int]
    meta: SnapshotMeta
    segments: list[Segment]
    runs: TermRuns
    log_start: int
    states: LogStates
    unsynced: list[Segment]
    """The next sync job must sync these segments, whose files were written or may not be
    durable."""
    superseded: bool = False
    compacted: list[CompactedFile] = field(default_factory=list)
    catalog: Catalog | None = None
    """None for a log that was just created."""
    tier: Tier = NO_TIER
    tabled: Sequence[Segment] = ()
    """The segments that have a `.producers` file."""
    has_durable_batches: bool = False
    """Whether a checkpoint proves the `.log` files of `unsynced` durable, so that only their
    sidecars need a sync."""
    has_durable_names: bool = False
    """Whether a checkpoint proves the names in the log's directory durable."""

    def restored_from(self, offset: int | None) -> Loaded:
        """Set the log start to `offset` for a log that is being restored from tiered storage, and
        return self.

        Such a log was created at the end of the restored records, so `offset` is below its first
        segment. Nothing changes if `offset` is None, or once the log has a `log.snapshot`, which
        then has the start.
        """
        end = self.meta.position.offset
        if offset is not None and offset < end and self.tier is NO_TIER:
            if not self.meta.position.index:
                self.log_start, self.tier = offset, Tier(restored_end=end)
                self.runs.restored(RESTORED_EPOCH, offset)
        return self


def _log_start(
    meta: SnapshotMeta, manifest: SnapshotManifest | None, compacted: Sequence[CompactedFile]
) -> int:
    """Return the log start offset. It is below the first local file only if tiered storage has the
    records in between."""
    lowest = compacted[0].base if compacted else meta.position.offset
    if manifest is None:
        return lowest
    return manifest.log_start if manifest.tier.reach >= lowest else max(lowest, manifest.log_start)


def create_log(files: FileCache, path: str, config: LogConfig, snapshot: SnapshotMeta) -> Loaded:
    """Create the files of an empty log, deleting any others; see `PartitionLog.create`."""
    fs = files.fs
    position = snapshot.position
    if not fs.exists(path):
        fs.mkdir(path)
    elif not _has_only_segment(files, path, position.offset):
        fs.rmtree(path)
        fs.mkdir(path)
    birth = (position.index, position.term)
    segment = _fresh(files, path, config, birth, snapshot)
    runs = TermRuns(position, ())
    return Loaded(birth, snapshot, [segment], runs, position.offset, LogStates(config), [segment])


def installed_log(
    files: FileCache, path: str, config: LogConfig, manifest: SnapshotManifest
) -> Loaded:
    """Create the empty log that follows a snapshot whose manifest was just written."""
    meta, states = manifest.meta, LogStates(config)
    segment = _fresh(files, path, config, manifest.birth, meta)
    states.restore(manifest.states._replace(offset=meta.position.offset))
    compacted = [CompactedFile(files, path, each) for each in manifest.segments]
    for each in compacted:
        each.unchecked_bytes = each.size
    restore_arrivals(manifest.arrivals, compacted, [segment])
    log_start, runs = _log_start(meta, manifest, compacted), _runs(meta, manifest, {})
    loaded = Loaded(manifest.birth, meta, [segment], runs, log_start, states, [segment])
    loaded.compacted, loaded.tier = compacted, manifest.tier
    return loaded


def _has_only_segment(files: FileCache, path: str, base: int) -> bool:
    """Return whether the directory has no files but those of the segment at `base`. Those are then
    reused, because every start recreates all logs that have no checkpoint yet."""
    stem = segment_name(base)
    return {f"{stem}.log", f"{stem}.raft"}.issuperset(files.fs.listdir(path))


def _fresh(
    files: FileCache, path: str, config: LogConfig, birth: tuple[int, int], meta: SnapshotMeta
) -> Segment:
    position = meta.position
    configuration = encode_configuration(meta.configuration)
    start = Start(birth, position.offset, position.index, position.term, configuration)
    segment = Segment(files, path, start)
    segment.next_point = config.index_interval_bytes
    frames = segment.opening()
    try:
        segment.sidecar.truncate(0)
        segment.sidecar.pwrite(frames, 0)
        if files.fs.exists(segment.log_path):
            segment.file.truncate(0)
    except OSError:
        for name in segment.all_paths():  # so that a retry begins with an empty directory
            files.forget(name)
        raise
    segment.side_size = sum(map(len, frames))
    return segment


def load_log(
    files: FileCache,
    path: str,
    config: LogConfig,
    checkpoint: Checkpoint | None,
    trusted_index: int | None,
) -> Loaded:
    """Verify a log's files, and then truncate them to their durable end; see
    `PartitionLog.open`."""
    names = dict.fromkeys(files.fs.listdir(path))
    try:
        return _load_files(files, path, names, config, checkpoint, trusted_index)
    except Exception:
        # No log will close them. They would stay in the cache after the directory's removal.
        for name in names:
            files.close(f"{path}/{name}")
        raise


def _load_files(
    files: FileCache,
    path: str,
    names: dict[str, None],
    config: LogConfig,
    checkpoint: Checkpoint | None,
    trusted_index: int | None,
) -> Loaded:
    manifest = _read_manifest(files, path) if MANIFEST_NAME in names else None
    detail = decode_detail(checkpoint.detail) if checkpoint else None
    birth = _birth(manifest, detail) or _first_birth(files, path, names)
    catalog = Catalog(files, path, birth)
    lowest_base = manifest.meta.position.offset if manifest else 0
    rows = catalog.load(lowest_base) if CATALOG_NAME in names else {}
    trusted_rows = {} if trusted_index is None else rows
    starts = _read_starts(files, path, names, trusted_rows)
    # A snapshot was installed after the checkpoint, which therefore describes the old log. Of the
    # new log only the manifest is known to be durable.
    superseded = detail is not None and detail.birth != birth
    target = trusted_index
    if superseded:
        detail, target = None, 0
    elif checkpoint is not None and target is not None:
        target = min(checkpoint.position.index, target)
    starts = [start for start in starts if start.birth == birth]
    meta = manifest.meta if manifest else _meta_of(starts, path)
    if target is not None:
        target = max(target, meta.position.index)
    loader = _Loader(files, path, config, names, trusted_rows, detail, target)
    segments, terms, claims = loader.load(_chain(starts, meta, target, detail))
    is_proven = _is_proven(segments, checkpoint, detail, trusted_index)
    if not segments:
        if not manifest:
            raise CorruptLog(f"{path}: the first segment is missing")
        if target is not None and target > meta.position.index:  # A new segment would cut its file.
            first = f"{path}/{segment_name(meta.position.offset)}"
            raise _missing(first, meta.position.index, target)
        segments, claims = [_fresh(files, path, config, birth, meta)], True
    _check_range(path, segments, meta.position.index, target or 0)
    if detail is not None and checkpoint is not None:
        _compare(segments[-1], checkpoint.position, detail)
    runs = _runs(meta, manifest, terms)
    used, recent = _recent_table(files, path, names, segments, runs, meta.position)
    tabled = _with_tables(segments, names, manifest)
    saved = _nearest(files, tabled, recent) or _manifest_states(manifest, segments[-1])
    controls = [entry for segment in segments for entry in segment.controls()]
    states = LogStates(config)
    states.restore(_states_at_end(config, segments, saved), controls)
    compacted = open_compacted(files, path, manifest.segments if manifest else ())
    restore_arrivals(manifest.arrivals if manifest else (), compacted, segments)
    start, tier = _log_start(meta, manifest, compacted), manifest.tier if manifest else NO_TIER
    # Files are only changed now: all durable data is verified, the rest can be truncated.
    if is_proven and segments[-1] in loader.reopened:
        # A killed process may have replaced `log.catalog` without syncing the directory. The old
        # one would be false if the records that it summarizes were lost in `_write_again`.
        files.fs.sync_directory(path)
    _write_again(loader.unproven)
    is_cut = _trim_files(segments[-1], claims, _name(segments[-1].log_path) in names)
    if used == FORMER_NAME:  # the next job keeps it, and not the one that was too new
        files.fs.rename(f"{path}/{used}", f"{path}/{RECENT_NAME}")
        del names[used]
    has_removed = _remove_others(files, path, names, segments, tabled, compacted)
    _update(catalog, rows, segments)
    unsynced = segments if target is None else segments[-1:]
    if detail and not (claims or loader.unproven) and _is_as_recorded(segments[-1], detail):
        unsynced = []
    loaded = Loaded(
        birth, meta, segments, runs, start, states, unsynced, superseded, compacted, catalog, tier
    )
    loaded.tabled = tabled
    loaded.has_durable_batches = is_proven and not is_cut
    loaded.has_durable_names = is_proven and not has_removed and used != FORMER_NAME
    return loaded


def _is_proven(
    segments: Sequence[Segment],
    checkpoint: Checkpoint | None,
    detail: Detail | None,
    trusted_index: int | None,
) -> bool:
    """Return whether the log ends in the segment that was synced for its checkpoint, and has all
    batches of that time.

    Entries without offsets may have been truncated since, as is common for a leader's no-op. But
    the segment must have kept an entry, or it could be a later one with the same name.
    """
    if not segments or checkpoint is None or detail is None or trusted_index is None:
        return False
    active, kept = segments[-1], min(trusted_index, checkpoint.position.index)
    if (active.base, active.size, active.last_index) != (detail.base, detail.size, kept):
        return False
    return kept == checkpoint.position.index or kept >= active.first_index


def _check_range(path: str, segments: Sequence[Segment], begin: int, wanted: int) -> None:
    """Raise CorruptLog unless the segments have all entries after index `begin`, up to `wanted`."""
    first, reached = segments[0].start, segments[-1].last_index
    if first.previous_index > begin:
        raise CorruptLog(
            f"{path}: entries {begin + 1}..{first.previous_index} are missing: the "
            "sidecar of their segment is damaged or gone. This replica must not vote"
        )
    if reached < wanted:
        raise _missing(segments[-1].path, reached, wanted)


def _missing(segment: str, reached: int, wanted: int) -> CorruptLog:
    return CorruptLog(
        f"{segment}: entries {reached + 1}..{wanted} were durable and are missing "
        "from the segment or its sidecar. This replica must not vote"
    )


def _update(catalog: Catalog, rows: Mapping[int, CatalogRow], segments: Sequence[Segment]) -> None:
    """Bring `log.catalog` in line with the segments that were loaded: invalidate its summaries that
    no longer hold, and queue new ones for the sealed segments that lack them."""
    for segment in segments[:-1]:
        if segment.described < segment.side_size:
            catalog.describe_later(segment)
    active = segments[-1]
    used = {segment.base for segment in segments if segment.described}
    if active.base in rows and rows[active.base].seal is not None:
        used.discard(active.base)
    stale = [base for base in rows if base >= segments[0].base and base not in used]
    if stale:
        catalog.truncated(segments, min(stale))


def _name(path: str) -> str:
    return path.rpartition("/")[2]


def _compare(active: Segment, position: LogPosition, detail: Detail) -> None:
    """Check that a log that ends at its checkpoint has the offset and size recorded there."""
    if active.last_index != position.index or active.base != detail.base:
        return
    if (active.end_offset, active.size) != (position.offset, detail.size):
        raise CorruptLog(
            f"{active.log_path}: the file ends at offset {active.end_offset} and byte "
            f"{active.size}, but it ended at offset {position.offset} and byte {detail.size} "
            f"when entry {position.index} was made durable. This replica must not vote"
        )


def _is_as_recorded(active: Segment, detail: Detail) -> bool:
    return detail[1:] == (active.base, active.size, active.side_size)


def _read_manifest(files: FileCache, path: str) -> SnapshotManifest:
    name = f"{path}/{MANIFEST_NAME}"
    file = files.fs.open(name)
    try:
        return decode_manifest(file.pread(file.size(), 0), name)
    finally:
        file.close()


def _read_starts(
    files: FileCache, path: str, names: Collection[str], rows: Mapping[int, CatalogRow]
) -> list[Start]:
    found = []
    for name in names:
        stem = name.removesuffix(".raft")
        if stem != name and stem.isdigit():
            row = rows.get(int(stem))
            start = row.start if row else _read_start(files, f"{path}/{name}", int(stem))
            if start is not None:
                found.append(start)
    return sorted(found, key=lambda start: start.base)


def _read_start(files: FileCache, path: str, base: int) -> Start | None:
    """Return the first record (START) of a segment's `.raft` file, or None if there is no valid
    one, as when the file was never synced."""
    for size in START_BYTES:
        data = files.read(path, size, 0)
        if not data.startswith(sidecar.MAGIC):
            return None
        for _, first in sidecar.decode(data, salt_of(base), len(sidecar.MAGIC)):
            return first if isinstance(first, Start) and first.base == base else None
    return None


def _birth(manifest: SnapshotManifest | None, detail: Detail | None) -> tuple[int, int] | None:
    if manifest is not None:
        return manifest.birth
    return None if detail is None else detail.birth


def _first_birth(files: FileCache, path: str, names: Collection[str]) -> tuple[int, int]:
    for start in _read_starts(files, path, names, {}):
        return start.birth
    raise CorruptLog(f"{path}: there is no segment and no snapshot in this directory")


def _meta_of(starts: Sequence[Start], path: str) -> SnapshotMeta:
    """Return the position and Raft configuration at which a log without a `log.snapshot` was
    created. They come from `starts`, the first records of its segments' `.raft` files. Raises
    CorruptLog if the log's first segment is missing."""
    if not starts:
        raise CorruptLog(f"{path}: the first segment's sidecar is missing or unreadable")
    first = starts[0]
    if (first.previous_index, first.previous_term) != first.birth:
        raise CorruptLog(f"{path}: the segments below {segment_name(first.base)} are missing")
    position = LogPosition(first.previous_index, first.previous_term, first.base)
    try:
        return SnapshotMeta(position, decode_configuration(first.configuration))
    except ValueError as error:
        raise CorruptLog(
            f"{path}: the first segment's configuration of Raft members cannot be decoded: {error}"
        ) from None


def _chain(
    starts: Sequence[Start], meta: SnapshotMeta, target: int | None, detail: Detail | None
) -> list[Start]:
    """Select the segments that begin at or above the snapshot, and not after entry `target`.

    A segment after the checkpoint's active one has none of these entries, whatever its first record
    says: it may have been removed before the checkpoint, and brought back by a power loss.
    """
    position = meta.position
    if target is not None and detail is not None:
        starts = [start for start in starts if start.base <= max(detail.base, position.offset)]
    return [
        start
        for start in starts
        if start.previous_index >= position.index
        and start.base >= position.offset
        and (start.base == position.offset or target is None or start.previous_index < target)
    ]


@dataclass(frozen=True, slots=True)
class _Loader:
    """Loads segments up to entry `target`. No files are changed: damaged ones are kept for
    inspection."""

    files: FileCache
    path: str
    config: LogConfig
    names: Collection[str]
    rows: Mapping[int, CatalogRow]
    detail: Detail | None
    target: int | None
    unproven: list[tuple[Segment, int]] = field(default_factory=list)
    """The loaded segments whose sidecars may not be durable from this byte on."""
    reopened: list[Segment] = field(default_factory=list)
    """The loaded segments that were sealed and then truncated since the checkpoint."""

    def load(self, starts: Sequence[Start]) -> tuple[list[Segment], Terms, bool]:
        """Load the consecutive segments that `starts` describe. Return them, the entries at which
        Raft terms begin, and whether the last `.raft` file has records about entries beyond the
        log's end."""
        segments: list[Segment] = []
        terms: Terms = {}
        claims = False
        for number, start in enumerate(starts):
            if segments and not _continues(segments[-1], start):
                break
            if segments:
                segments[-1].tables.close_page(segments[-1].side_size)
            is_last = number + 1 == len(starts)
            upto = None if is_last else starts[number + 1].previous_index
            if upto is None or (self.target is not None and self.target < upto):
                upto = self.target
            segments.append(Segment(self.files, self.path, start))
            claims = self._load(segments[-1], upto, terms, is_last=is_last)
            if upto is not None and segments[-1].last_index < upto:
                break
        for active in segments[-1:]:
            interval = self.config.index_interval_bytes
            active.next_point = active.tables.last_point().position + interval
        return segments, terms, claims

    def _load(self, segment: Segment, upto: int | None, terms: Terms, *, is_last: bool) -> bool:
        row, has_batches = self.rows.get(segment.base), _name(segment.log_path) in self.names
        if row and row.seal and row.is_final and not is_last:
            if has_batches and row.seal.last_index == upto:
                terms.update(restore(segment, row).terms)
                end_at(segment, row.seal)
                return True
        # A segment without needed entries may be a later one with the same name.
        detail, target = self.detail, self.target
        needed = target is None or segment.first_index <= target
        strict = detail.side_size if detail and needed and detail.base == segment.base else 0
        # After a snapshot, not even the first record is durable until there is a checkpoint.
        trusted = target if target is not None and (detail or needed) else -1
        said = replay(segment, strict, row, trusted)
        if target is not None and said.durable < segment.side_size:
            self.unproven.append((segment, said.durable))
        if said.reopened_at > strict:
            self.reopened.append(segment)
        size = segment.file.size() if has_batches else 0
        if target is not None and not is_last and not is_sealed(said, upto, size):
            raise CorruptLog(f"{self._why_unsealed(segment)}. This replica must not vote")
        claims = settle(segment, said, upto, self.config.index_interval_bytes, size)
        terms.update(said.terms)
        return claims

    def _why_unsealed(self, segment: Segment) -> str:
        """Return the error message for a segment that is not marked as complete, although a later
        one follows. Either its own files are damaged, or the `.raft` file of a segment between the
        two is missing."""
        own = _name(segment.log_path)
        later = min(
            (name for name in self.names if name.endswith(".log") and name > own), default=""
        )
        sidecar = f"{later.removesuffix('.log')}.raft"
        if later and sidecar not in self.names:
            return f"{self.path}/{sidecar} is missing"
        return (
            f"{segment.raft_path} at byte {segment.side_size}: damaged, or the segment is cut "
            "short: it does not mark the segment as complete, although another one follows"
        )


def _continues(before: Segment, start: Start) -> bool:
    return start.previous_index == before.last_index and start.base == before.end_offset


def _write_again(unproven: Sequence[tuple[Segment, int]]) -> None:
    """Write each sidecar's records from a position on into new blocks. A crash may lose them."""
    for segment, position in unproven:
        side = segment.sidecar
        records = side.pread(segment.side_size - position, position)
        side.truncate(position)
        side.pwrite([records], position)
        if 2 * len(records) > RECENT_BYTES:  # too many to verify if the file is closed unsynced
            side.sync()


def _trim_files(active: Segment, claims: bool, has_batches: bool) -> bool:
    """Truncate the active segment's files to the log's end, and return whether its `.log` file was
    longer. `claims` says that its `.raft` file still has records about later entries; a TRUNCATE
    record is then appended to cancel them."""
    is_longer = has_batches and active.file.size() > active.size
    if is_longer:
        active.file.truncate(active.size)
    side = active.sidecar
    if side.size() > active.side_size:
        side.truncate(active.side_size)
    if claims:
        first = active.last_index + 1
        (frame,) = active.frames([sidecar.Truncate(first, active.end_offset, active.size)])
        side.pwrite([frame], active.side_size)
        active.side_size += len(frame)
    return is_longer


def _remove_others(
    files: FileCache,
    path: str,
    names: Collection[str],
    segments: Sequence[Segment],
    tabled: Sequence[Segment],
    compacted: Sequence[CompactedFile],
) -> bool:
    """Delete the files that a crash has left in the log's directory; return whether there were any.

    Those are the files of segments that are not in `segments`, the `.producers` files of segments
    that are not in `tabled`, compacted files that are not in `compacted`, and temporary files.
    """
    bases = {segment.base for segment in segments}
    keep = {".log": bases, ".raft": bases, ".producers": {segment.base for segment in tabled}}
    listed = {path for each in compacted for path in each.all_paths()}
    has_removed = False
    for name in names:
        stem, dot, suffix = name.rpartition(".")
        stale = stem.isdigit() and dot + suffix in keep and int(stem) not in keep[dot + suffix]
        stale |= generation_of(name) is not None and f"{path}/{name}" not in listed
        if stale or name.startswith(_UNFINISHED):
            files.forget(f"{path}/{name}")
            files.fs.unlink(f"{path}/{name}")
            has_removed = True
    return has_removed


def _runs(meta: SnapshotMeta, manifest: SnapshotManifest | None, terms: Terms) -> TermRuns:
    runs = TermRuns(meta.position, manifest.epochs if manifest else ())
    for index, (term, offset) in sorted(terms.items()):
        if term != runs.last_term:
            runs.append(TermRun(index, term, offset))
    return runs


def _states_at_end(
    config: LogConfig, segments: Sequence[Segment], saved: StatesSnapshot | None
) -> StatesSnapshot:
    """Return the state of the idempotent producers and transactions at the log's end, computed from
    the state `saved` and the batches after it."""
    states, offset = LogStates(config), segments[-1].end_offset
    if saved is not None:
        states.restore(saved)
    begin = saved.offset if saved else -1
    for segment in segments:
        if segment.end_offset <= begin or segment.base >= offset:
            continue
        for position, header in segment.headers(segment.position_of(begin), segment.size):
            if header.base_offset >= offset:
                break
            batch = segment.check_batch(position, header) if header.control else b""
            states.batch_appended(header, batch)
    return states.snapshot(offset)


def _with_tables(
    segments: Sequence[Segment], names: Container[str], manifest: SnapshotManifest | None
) -> list[Segment]:
    """Return the segments that have a usable `.producers` file, with the producers' state at their
    start.

    The segment that follows an installed snapshot never gets one. A file of that name is left from
    the replaced log, which may have had other batches below that offset.
    """
    installed_at = manifest.birth[0] if manifest else None
    return [
        each
        for each in segments
        if _name(f"{each.path}.producers") in names and each.start.previous_index != installed_at
    ]


def _nearest(
    files: FileCache, tabled: Sequence[Segment], recent: StatesSnapshot | None
) -> StatesSnapshot | None:
    """Return the newest saved state of the producers: either `recent` (from `log.producers`), or
    the `.producers` file of one of the segments `tabled`. An unreadable file is skipped, because an
    earlier one and the batches since have the same data."""
    for segment in reversed(tabled):
        if recent is not None and recent.offset >= segment.base:
            break
        saved = _saved_table(files, segment)
        if saved is not None:
            return saved
    return recent


def _manifest_states(manifest: SnapshotManifest | None, active: Segment) -> StatesSnapshot | None:
    if manifest is not None and manifest.states.offset <= active.end_offset:
        return manifest.states
    return None


def _recent_table(
    files: FileCache,
    path: str,
    names: Container[str],
    segments: Sequence[Segment],
    runs: TermRuns,
    start: LogPosition,
) -> tuple[str, StatesSnapshot | None]:
    """Return the producers' state that was saved in `log.producers`, or else in
    `log.producers.old`, together with that file's name. Return ("", None) if neither is valid for
    this log."""
    for name in (RECENT_NAME, FORMER_NAME):
        if name in names:
            table = _read_recent(files, f"{path}/{name}", segments, runs, start)
            if table is not None:
                return name, table
    return "", None


def _read_recent(
    files: FileCache,
    name: str,
    segments: Sequence[Segment],
    runs: TermRuns,
    start: LogPosition,
) -> StatesSnapshot | None:
    """Return the producers' state that the file `name` has saved, or None unless the log still has
    the Raft entry at which it was saved."""
    file = files.fs.open(name)
    try:
        position, table = decode_recent(file.pread(file.size(), 0), name)
    except CorruptLog:
        return None
    finally:
        file.close()
    if not start.index < position.index <= segments[-1].last_index:
        return None
    owner = next(s for s in reversed(segments) if s.first_index <= position.index)
    end = owner.locate(position.index + 1).offset
    if runs.term(position.index) != position.term or end != position.offset:
        return None
    return table


def _saved_table(files: FileCache, segment: Segment) -> StatesSnapshot | None:
    name = f"{segment.path}.producers"
    if not files.fs.exists(name):  # a link to nothing
        return None
    file = files.fs.open(name)
    try:
        saved = decode_states(file.pread(file.size(), 0), name)
    except CorruptLog:
        return None
    finally:
        file.close()
    return saved if saved.offset == segment.base else None
