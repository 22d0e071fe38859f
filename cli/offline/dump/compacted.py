"""Dump a partition's compacted segments and their indexes."""

from collections.abc import Iterator

from cli.offline.dump import segments
from cli.offline.dump.lines import DumpLine
from cli.offline.dump.readonly import ReadOnlyFile, ReadOnlyFileSystem
from partitions.broker.coordinators.runtime.state import RecordCodec
from partitions.broker.storage.compaction.index import decode_index, index_name
from partitions.broker.storage.compaction.job import CompactedSegment
from partitions.broker.storage.compaction.names import generation_of
from partitions.broker.storage.snapshot_manifest import MANIFEST_NAME, decode_manifest
from raftlog.errors import CorruptLog


def lines(
    fs: ReadOnlyFileSystem,
    name: str,
    file: ReadOnlyFile,
    *,
    records: bool,
    schema: RecordCodec | None,
) -> Iterator[DumpLine]:
    """Yield the dump of a segment that log compaction wrote, with its batches, or the dump of its
    index file.

    The partition's manifest file lists the compacted segments that are in use. Any other file, such
    as one left by an interrupted compaction, need not be valid and is not read.
    """
    directory, _, last = name.rpartition("/")
    used = _used(fs, directory).get(last)
    compaction = generation_of(last)
    if used is None:
        yield DumpLine(name, None, "compacted", {"compaction": compaction, "used": False})
        return
    facts = {"first": used.base, "last": used.end - 1, "compaction": compaction, "used": True}
    if last == used.name:
        yield DumpLine(name, None, "compacted", facts)
        yield from segments.batches(
            name,
            file,
            used.base,
            used.size,
            records=records,
            schema=schema,
            gaps_end=used.end,
        )
        return
    try:
        index = decode_index(file.pread(file.size(), 0), name)
        yield DumpLine(name, None, "index", {"points": len(index.points)})
    except CorruptLog as error:
        yield DumpLine(name, None, "index", {}, str(error))


def _used(fs: ReadOnlyFileSystem, directory: str) -> dict[str, CompactedSegment]:
    """Return the compacted segments that a partition's manifest file lists as in use, keyed both by
    the segment's file name and by that of its index.

    The result is empty if the manifest is missing or corrupt.
    """
    try:
        file = fs.open(f"{directory}/{MANIFEST_NAME}")
    except OSError:
        return {}
    try:
        found = decode_manifest(file.pread(file.size(), 0), MANIFEST_NAME).segments
    except CorruptLog:  # shown with the manifest
        return {}
    finally:
        file.close()
    return {name: each for each in found for name in (each.name, index_name(each.name))}
