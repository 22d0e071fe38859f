"""`quorate log dump` on the files of a compacted topic."""

from pathlib import Path

from partitions.broker.storage import PartitionLog
from partitions.broker.storage.compaction.compact import compact
from partitions.broker.storage.compaction.index import index_name
from partitions.broker.storage.compaction.job import CompactionJob
from partitions.broker.storage.compaction.names import compacted_name
from partitions.protocol.log_config import LogConfig
from partitions.protocol.records import Record, build_batch
from raftlog.disk.fs import OsFileSystem
from raftlog.types import Entry, EntryKind
from tests.cli.data_files import damaged, dump, flip
from tests.kits.broker.storage import CREATION
from tests.kits.cli.runner import Runner

PARTITION = "1-words-0"
ALL = 1 << 62


def compacted(root: Path) -> Path:
    """A partition's directory with one compacted file: offsets 3 and 5 of 0 to 5 are left."""
    fs = OsFileSystem(root, sync=False)
    log = PartitionLog.create(fs, PARTITION, LogConfig(), CREATION)
    for number, key in enumerate((b"a", b"a", b"b", b"b", b"a", b"a")):
        batch = build_batch(
            [Record(key=key, value=b"v")], base_timestamp=1, base_offset=number, leader_epoch=1
        )
        log.append([Entry(number + 1, 1, EntryKind.DATA, number, 1, bytes(batch))])
    log.roll()
    found = log.compactable(6, ALL, ALL)
    generation = log.compacted.begin(17)
    job = CompactionJob(
        PARTITION, found.sources, 0, (), generation, 17, ALL, 1 << 20, 1 << 20, float("inf")
    )
    assert log.adopt(job, compact(fs, job, lambda seconds: None).segments)
    log.sync_job()()
    log.close()
    return root / PARTITION / compacted_name(0, 17)


def test_compacted_files_are_shown_as_such(quorate: Runner, tmp_path: Path) -> None:
    file = compacted(tmp_path)
    code, lines = dump(quorate, str(tmp_path))
    assert (code, damaged(lines)) == (0, [])
    (shown,) = [each for each in lines if each["what"] == "compacted"]
    assert (shown["first"], shown["last"], shown["compaction"], shown["used"]) == (0, 5, 17, True)
    assert [each["first"] for each in lines if each["what"] == "batch"] == [3, 5]
    (manifest,) = [each for each in lines if each["what"] == "snapshot"]
    assert manifest["compacted"] == [file.name]
    assert [each["points"] for each in lines if each["what"] == "index"] == [0]


def test_damage_counts_in_files_that_are_used(quorate: Runner, tmp_path: Path) -> None:
    file = compacted(tmp_path)
    index = file.with_name(index_name(file.name))
    flip(file, 70)
    flip(index, 9)
    file.with_name(compacted_name(0, 18)).write_bytes(b"unfinished")
    _, lines = dump(quorate, str(tmp_path))
    assert damaged(lines) == [(index.name, None), (file.name, 70)]
