"""Walk a broker's data directory for `quorate log dump`, and choose the parser for each file."""

import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from cli.offline.dump import compacted, metadata_log, segments, wal_segments
from cli.offline.dump.lines import DumpLine, plain
from cli.offline.dump.readonly import ReadOnlyFile, ReadOnlyFileSystem
from cli.offline.dump.records import SCHEMAS
from cli.offline.dump.trust import EVERYTHING, RecoveredState, Root
from metadata.cluster.quorum.groups import STATE_DIRECTORIES, STORE_GROUP
from partitions.broker.coordinators.runtime.state import RecordCodec
from partitions.broker.storage.compaction.names import generation_of
from partitions.broker.storage.remote.tier import NO_TIER, Tier
from partitions.broker.storage.snapshot_manifest import (
    FORMER_NAME,
    MANIFEST_BYTES_MAX,
    MANIFEST_NAME,
    RECENT_NAME,
    decode_manifest,
    decode_recent,
    decode_states,
)
from partitions.broker.storage.states.log_states import StatesSnapshot
from partitions.broker.storage.tables.catalog import CATALOG_NAME
from partitions.clients.tools.admin.topic_partitions import PartitionSelection
from raftlog.disk.overlay import OverlayFileSystem
from raftlog.disk.properties import FILE_NAME, read_properties
from raftlog.disk.segments import SUFFIX as ENTRIES
from raftlog.errors import CorruptLog, Misconfigured
from raftlog.types import METADATA_GROUP
from raftlog.wal.recovery import SUFFIX as WAL_SUFFIX
from raftlog.wal.witness import NAME as WITNESS
from raftlog.wal.witness import Witness

SIDECAR_BYTES_MAX = 1 << 30
_PARTITION = re.compile(r"(\d+)-(.+)-(\d+)")
AREAS = ("properties", "wal", *STATE_DIRECTORIES.values(), "partitions")
SEGMENT, SIDE, PRODUCERS = ".log", ".raft", ".producers"


class DumpSelection(NamedTuple):
    """The files and the details that a dump shows."""

    records: bool = False
    areas: Sequence[str] = AREAS
    partitions: Sequence[PartitionSelection] = ()
    """Only these partitions are dumped. If empty, all are."""


NO_ROOT = RecoveredState(None, None)


def dump(path: Path, root: Root | None, question: DumpSelection) -> Iterator[DumpLine]:
    """Yield the dump of all files at or below `path`, by name. Only `path` itself raises
    OSError."""
    top = path if path.is_dir() else path.parent
    base = root.path if root is not None else top
    fs = ReadOnlyFileSystem(base)
    trust = root.trust if root is not None else NO_ROOT
    if root is not None and path.resolve() == root.path and "wal" in question.areas:
        yield from trust.lines()
    for each in sorted(_files(path), key=_order):
        name = str(each.resolve().relative_to(base.resolve()))
        if _wanted(name, question):
            yield from file_lines(fs, name, trust, question)


def _order(path: Path) -> list[tuple[int, str]]:
    """Return a key that sorts paths by name, and numbers within names by value."""
    parts = re.split(r"(\d+)", str(path))
    return [(int(part) if part.isdigit() else -1, part) for part in parts]


def _files(path: Path) -> Iterator[Path]:
    if not path.is_dir():
        yield path
        return
    for each in path.rglob("*"):
        if each.is_file() and not each.is_symlink():
            yield each


def _wanted(name: str, question: DumpSelection) -> bool:
    parts = name.split("/")
    area = parts[0] if len(parts) > 1 and parts[0] in AREAS else "properties"
    if _PARTITION.fullmatch(parts[-2] if len(parts) > 1 else ""):
        area = "partitions"
    if area not in question.areas:
        return False
    if not question.partitions:
        return True
    found = _PARTITION.fullmatch(parts[-2]) if area == "partitions" else None
    return found is not None and any(
        found[2] == topic and (not numbers or int(found[3]) in numbers)
        for topic, numbers in question.partitions
    )


def file_lines(
    fs: ReadOnlyFileSystem, name: str, trust: RecoveredState, question: DumpSelection
) -> Iterator[DumpLine]:
    """Yield a line for one file, followed by its content. Unreadable content is reported as
    damage."""
    try:
        file = fs.open(name)
    except OSError as error:
        yield DumpLine(name, None, "file", {}, f"cannot be opened: {error.strerror or error}")
        return
    try:
        yield DumpLine(name, None, "file", {"bytes": file.size()})
        yield from _content(fs, name, file, trust, question)
    except OSError as error:
        yield DumpLine(name, None, "file", {}, f"cannot be read: {error.strerror or error}")
    finally:
        file.close()


def _content(
    fs: ReadOnlyFileSystem,
    name: str,
    file: ReadOnlyFile,
    trust: RecoveredState,
    question: DumpSelection,
) -> Iterator[DumpLine]:
    directory, _, last = name.rpartition("/")
    stem, dot, suffix = last.rpartition(".")
    records = question.records
    if stem.isdigit() and dot + suffix in (SEGMENT, SIDE):
        group = _group(directory)
        sizes = (EVERYTHING, EVERYTHING) if group is None else trust.sizes(group, int(stem))
        if dot + suffix == SEGMENT:
            schema = _schema(directory)
            yield from segments.batches(
                name, file, int(stem), sizes[0], records=records, schema=schema
            )
        else:
            data = file.pread(min(file.size(), SIDECAR_BYTES_MAX), 0)
            yield from segments.sidecar_lines(name, data, int(stem), sizes[1])
    elif generation_of(last) is not None:
        yield from compacted.lines(fs, name, file, records=records, schema=_schema(directory))
    elif stem.isdigit() and dot + suffix == ENTRIES:
        group = _state_group(directory)
        yield from metadata_log.entries(name, file, int(stem), trust.index(group), group, records)
    elif stem.isdigit() and dot + suffix == WAL_SUFFIX:
        yield from wal_segments.segment(name, file, records=records)
    elif last == CATALOG_NAME:
        yield from segments.catalog_lines(name, file.pread(min(file.size(), SIDECAR_BYTES_MAX), 0))
    elif last == "snapshot":
        yield from metadata_log.snapshot(fs, directory, _state_group(directory), records)
    else:
        yield from _small(fs, name, file, last)


def _state_group(directory: str) -> int:
    """Return the id of the Raft group whose log is in `directory`, which must belong either to the
    key-value store or to the cluster metadata."""
    of_store = directory.rpartition("/")[2] == STATE_DIRECTORIES[STORE_GROUP]
    return STORE_GROUP if of_store else METADATA_GROUP


def _group(directory: str) -> int | None:
    found = _PARTITION.fullmatch(directory.rpartition("/")[2])
    return int(found[1]) if found else None


def _schema(directory: str) -> RecordCodec | None:
    """Return the record codec if the directory belongs to an internal topic, and otherwise None."""
    found = _PARTITION.fullmatch(directory.rpartition("/")[2])
    return None if found is None else SCHEMAS.get(found[2])


def _small(fs: ReadOnlyFileSystem, name: str, file: ReadOnlyFile, last: str) -> Iterator[DumpLine]:
    """Dump a small file that is read as a whole. Files of unknown kinds yield nothing."""
    reader = _READERS.get(last) or (_producers if last.endswith(PRODUCERS) else None)
    if reader is None:
        return
    try:
        yield DumpLine(name, None, *reader(fs, name, file))
    except (CorruptLog, Misconfigured) as error:
        yield DumpLine(name, None, last, {}, str(error))


def _read(file: ReadOnlyFile) -> bytes:
    if file.size() > MANIFEST_BYTES_MAX + 1024:
        raise CorruptLog(f"{file.size()} bytes are too many for this kind of file")
    return file.pread(file.size(), 0)


def _properties(fs: ReadOnlyFileSystem, name: str, file: ReadOnlyFile) -> tuple[str, Any]:
    below = name.rpartition("/")[0]
    found = read_properties(ReadOnlyFileSystem(fs.root / below))
    facts = {**plain(found), "voters": [str(voter) for voter in found.voters]}
    return "properties", facts


def _witness(fs: ReadOnlyFileSystem, name: str, file: ReadOnlyFile) -> tuple[str, Any]:
    claim = Witness(OverlayFileSystem(fs), name.rpartition("/")[0])
    return "witness", {"durable": claim.round}


def _manifest(fs: ReadOnlyFileSystem, name: str, file: ReadOnlyFile) -> tuple[str, Any]:
    found = decode_manifest(_read(file), name)
    return "snapshot", {
        **plain(found.meta.position),
        "birth": list(found.birth),
        "log_start": found.log_start,
        "epochs": plain(found.epochs),
        "compacted": [segment.name for segment in found.segments],
        "producers": len(found.states.producers),
        **({} if found.tier is NO_TIER else {"remote": _tier(found.tier)}),
    }


def _tier(tier: Tier) -> dict[str, Any]:
    segments = tier.segments
    facts = {"segments": len(segments), "start": segments.start, "bytes": segments.size_bytes}
    return {**tier._asdict(), **facts}


def _producers(fs: ReadOnlyFileSystem, name: str, file: ReadOnlyFile) -> tuple[str, Any]:
    return "producers", _states(decode_states(_read(file), name))


def _recent(fs: ReadOnlyFileSystem, name: str, file: ReadOnlyFile) -> tuple[str, Any]:
    position, found = decode_recent(_read(file), name)
    return "producers", {**plain(position), **_states(found)}


def _states(found: StatesSnapshot) -> dict[str, Any]:
    producers = {
        str(producer): {
            "epoch": state.epoch,
            "last_sequence": state.batches[-1].last_sequence if state.batches else None,
            "offset": state.offset,
        }
        for producer, state in sorted(found.producers.items())
    }
    transactions = {str(producer): first for producer, first in sorted(found.transactions.items())}
    return {"offset": found.offset, "producers": producers, "open_transactions": transactions}


_READERS: dict[str, Callable[[ReadOnlyFileSystem, str, ReadOnlyFile], tuple[str, Any]]] = {
    FILE_NAME: _properties,
    WITNESS: _witness,
    MANIFEST_NAME: _manifest,
    RECENT_NAME: _recent,
    FORMER_NAME: _recent,
}
