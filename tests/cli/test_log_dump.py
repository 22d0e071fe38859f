"""`quorate log dump`: everything is shown, damage where it is, and nothing is changed."""

import shutil
from pathlib import Path
from random import Random

import pytest

from cli.exits import ExitCode
from cli.offline.dump.readonly import ReadOnlyFileSystem
from metadata.cluster.codec import encode_entry
from metadata.cluster.quorum.groups import METADATA_DIRECTORY
from metadata.cluster.records import FeatureLevelSet
from partitions.broker.replicas.creation import Creation
from partitions.broker.storage import FileCache
from partitions.protocol.internal_topics import TRANSACTION_STATE
from partitions.protocol.log_config import LogConfig
from partitions.protocol.records import (
    Codec,
    ControlType,
    EndTxnMarker,
    Record,
    build_batch,
    build_end_txn_marker,
    stamp,
)
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import LOCK_NAME, DirectoryLock, Properties, write_properties
from raftlog.engine.opening import open_log
from raftlog.types import METADATA_GROUP, Configuration, Entry, EntryKind, ReplicaId
from raftlog.wal.wal import Wal
from tests.cli.data_files import damaged, dump, files, flip
from tests.kits.broker import recovery
from tests.kits.broker.transactions import NAME, OPEN, PRODUCER, transaction_record
from tests.kits.cli.runner import Runner

ME = ReplicaId(1, bytes(range(16)))
CREATION = Creation(b"t" * 16, "words", 0, (ME,))
SEGMENTS = 3


def batch(number: int) -> bytes:
    records = [
        Record(key=b"key-%d" % number, value=b"v" * 40, headers=(("h", b"1"),)),
        Record(value=b"\xff"),
    ]
    made = build_batch(
        records,
        base_timestamp=1_700_000_000_000,
        codec=Codec.GZIP,
        producer_id=7,
        producer_epoch=1,
        base_sequence=2 * number,
        base_offset=2 * number,
        leader_epoch=1,
    )
    return bytes(made)


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """Of a broker with one partition: SEGMENTS segments with a batch each, all but one durable."""
    root = tmp_path / "data"
    fs = OsFileSystem(root, sync=False)
    write_properties(fs, Properties("cluster", 1, ME.directory))
    wal, _ = Wal.open(fs, "wal", part_bytes=1 << 20, random=Random(1))
    log = CREATION.open_log(fs, 1, None, LogConfig(segment_bytes=100), FileCache(fs))
    wal.stage_create(1, CREATION.encode())
    for number in range(SEGMENTS):
        entry = Entry(number + 1, 1, EntryKind.DATA, 2 * number, 2, batch(number))
        wal.stage_entries(1, [entry])
        log.append([entry])
        if number == SEGMENTS - 2:
            checkpoint = log.checkpoint()
            log.sync_job()()
            wal.stage_checkpoint(1, checkpoint)
        written = wal.write_round()
        wal.sync_job()()
        wal.synced(written)
    log.close()
    wal.close(clean=False)
    return root


def segment(data: Path, number: int, suffix: str = "log") -> Path:
    return data / f"partitions/1-words-0/{2 * number:020d}.{suffix}"


def test_every_kind_of_file_is_shown_and_none_is_changed(quorate: Runner, data: Path) -> None:
    before = files(data)
    code, lines = dump(quorate, str(data), "--records")
    assert (code, damaged(lines)) == (0, [])
    assert files(data) == before
    batches = [each for each in lines if each["what"] == "batch" and ".log" in each["file"]]
    assert [(each["first"], each["last"], each["epoch"]) for each in batches] == [
        (0, 1, 1),
        (2, 3, 1),
        (4, 5, 1),
    ]
    assert (batches[2]["producer"], batches[2]["producer_epoch"]) == (7, 1)
    assert (batches[2]["sequences"], batches[2]["compression"]) == ([4, 5], "gzip")
    records = [each for each in lines if each["what"] == "record"]
    assert [each["offset"] for each in records] == list(range(2 * SEGMENTS))
    assert (records[2]["key"], records[2]["headers"]) == ("key-1", [["h", "1"]])
    assert records[1]["value"] == {"base64": "/w=="}
    (properties,) = [each for each in lines if each["what"] == "properties"]
    assert (properties["cluster_id"], properties["node_id"]) == ("cluster", 1)
    (group,) = [each for each in lines if each["what"] == "group"]
    assert (group["name"], group["checkpoint"], group["last"]) == ("words:0", 2, 3)
    rounds = [each for each in lines if each["what"] == "round"]
    logged = [each["first"] for each in lines if each["what"] == "batch" and "wal/" in each["file"]]
    assert logged == [0, 2, 4]
    assert [each["kinds"] for each in rounds][:2] == [
        {"create": 1, "entry": 1},
        {"entry": 1, "checkpoint": 1},
    ]
    assert [each["what"] for each in lines if each["file"].endswith(".raft")].count("start") == 3


def test_transactions_are_shown_and_records_of_internal_topics_decoded(
    quorate: Runner, tmp_path: Path
) -> None:
    """A transaction that was aborted, in a log of transactions' states itself: one log for both."""
    fs = OsFileSystem(tmp_path, sync=False)
    log = CREATION._replace(topic=TRANSACTION_STATE).open_log(
        fs, 1, None, LogConfig(), FileCache(fs)
    )
    marker = build_end_txn_marker(
        EndTxnMarker(ControlType.ABORT, 9), producer_id=PRODUCER, producer_epoch=3, timestamp=1
    )
    state = build_batch(
        [transaction_record(OPEN)],
        base_timestamp=1,
        producer_id=PRODUCER,
        producer_epoch=3,
        base_sequence=0,
        transactional=True,
    )
    for offset, written in enumerate((state, marker)):
        stamp(written, offset, 1)
        log.append([Entry(offset + 1, 1, EntryKind.DATA, offset, 1, bytes(written))])
    log.close()
    code, lines = dump(quorate, str(tmp_path), "--records")
    assert (code, damaged(lines)) == (0, [])
    (record,) = [each for each in lines if each["what"] == "record"]
    assert record["key"] == {"transactional_id": NAME}
    assert (record["value"]["status"], record["value"]["producer_id"]) == ("ONGOING", PRODUCER)
    assert ["t", 0] in record["value"]["partitions"]
    (found,) = [each for each in lines if each["what"] == "marker"]
    assert (found["type"], found["offset"], found["producer"]) == ("abort", 1, PRODUCER)
    assert (found["producer_epoch"], found["coordinator_epoch"]) == (3, 9)
    (aborted,) = [each for each in lines if each["what"] == "aborted"]
    assert [aborted[key] for key in ("producer_id", "first_offset", "last_offset")] == [
        PRODUCER,
        0,
        1,
    ]


def test_metadata_records_are_decoded(quorate: Runner, tmp_path: Path) -> None:
    data = recovery.write_to(recovery.disks()[recovery.BEHIND], tmp_path / "data")
    before = files(data)
    # A crash left them in the write-ahead log only.
    code, lines = dump(quorate, str(data), "--only", "wal", "--records")
    assert code == 0
    types = [each["type"] for each in lines if each["what"] == "record"]
    assert types[0] == "ClusterCreated"
    assert {"BrokerRegistered", "TopicCreated", "PartitionAssigned"} <= set(types)
    (topic,) = [each for each in lines if each.get("type") == "TopicCreated"]
    assert topic["name"] == recovery.TOPIC
    assert files(data) == before


def test_damage_in_what_was_durable_is_shown_where_it_is(quorate: Runner, data: Path) -> None:
    flip(segment(data, 0), 80)
    before = files(data)
    code, lines = dump(quorate, str(data))
    assert code == ExitCode.PRECONDITION
    assert damaged(lines) == [(segment(data, 0).name, 0)]
    assert files(data) == before
    result = quorate("log", "dump", str(data), "--damage")
    assert "at byte 0: wrong checksum" in result.err
    assert len(result.out.splitlines()) == 2


def test_a_length_that_cannot_be_is_damage_too(quorate: Runner, data: Path) -> None:
    flip(segment(data, 0), 8)
    code, lines = dump(quorate, str(data))
    assert (code, damaged(lines)) == (ExitCode.PRECONDITION, [(segment(data, 0).name, 0)])


def test_a_segment_that_was_cut_short_is_damage(quorate: Runner, data: Path) -> None:
    durable = segment(data, SEGMENTS - 2)
    durable.write_bytes(b"")
    code, lines = dump(quorate, str(data), "--topic", "words")
    assert (code, damaged(lines)) == (ExitCode.PRECONDITION, [(durable.name, 0)])


@pytest.mark.parametrize("suffix", ["log", "raft"])
def test_behind_the_last_checkpoint_wrong_bytes_are_not_damage(
    quorate: Runner, data: Path, suffix: str
) -> None:
    newest = segment(data, SEGMENTS - 1, suffix)
    flip(newest, newest.stat().st_size - 1)
    code, lines = dump(quorate, str(data), "--topic", "words:0")
    assert (code, damaged(lines)) == (0, [])
    assert [each["file"] for each in lines if each["what"] == "unsettled"] == [
        str(newest.relative_to(data))
    ]


def test_without_a_broker_s_directory_all_that_is_wrong_is_damage(
    quorate: Runner, data: Path, tmp_path: Path
) -> None:
    copy = tmp_path / segment(data, SEGMENTS - 1).name
    shutil.copy(segment(data, SEGMENTS - 1), copy)
    assert quorate("log", "dump", str(copy)).code == 0
    flip(copy, 70)
    result = quorate("log", "dump", str(copy))
    assert result.code == ExitCode.PRECONDITION
    assert "not in a broker's directory" in result.err


def test_a_damaged_round_and_the_refusal_of_the_whole_log(quorate: Runner, data: Path) -> None:
    (wal_segment,) = (data / "wal").glob("*1.wal")
    _, lines = dump(quorate, str(data), "--only", "wal")
    second = [each["at"] for each in lines if each["what"] == "round"][1]
    flip(wal_segment, second + 70)
    code, lines = dump(quorate, str(data), "--only", "wal")
    assert code == ExitCode.PRECONDITION
    assert damaged(lines) == [("wal", None), (wal_segment.name, second)]
    assert "refuses to start" in lines[0]["damage"]


def test_a_sidecar_and_the_properties_that_are_damaged(quorate: Runner, data: Path) -> None:
    flip(segment(data, 0, "raft"), 12)
    properties = data / "meta.properties"
    properties.write_text(properties.read_text().replace("node.id", "no.id"))
    code, lines = dump(quorate, str(data))
    assert code == ExitCode.PRECONDITION
    assert set(damaged(lines)) == {(segment(data, 0, "raft").name, 8), ("meta.properties", None)}


def test_a_topic_is_all_that_is_shown(quorate: Runner, data: Path) -> None:
    _, lines = dump(quorate, str(data), "--topic", "words")
    assert {each["file"].split("/")[0] for each in lines} == {"partitions"}
    assert dump(quorate, str(data), "--topic", "words:1") == (0, [])
    assert dump(quorate, str(data), "--topic", "other") == (0, [])
    assert "no files here belong" in quorate("log", "dump", str(data), "--topic", "other").err
    assert "no files here" not in quorate("log", "dump", str(data), "--topic", "words").err


def test_a_broker_that_runs_is_said_and_not_disturbed(quorate: Runner, data: Path) -> None:
    with DirectoryLock(data):
        result = quorate("log", "dump", str(data))
        assert result.code == 0
        assert "a broker is running on" in result.err
    assert (data / LOCK_NAME).exists()
    assert "is running" not in quorate("log", "dump", str(data)).err


def test_the_file_system_cannot_write(data: Path) -> None:
    fs = ReadOnlyFileSystem(data)
    file = fs.open("meta.properties")
    for change in (
        lambda: file.pwrite([b"x"], 0),
        lambda: file.truncate(0),
        file.sync,
        lambda: fs.open("new", create=True),
        lambda: fs.mkdir("new"),
        lambda: fs.unlink("meta.properties"),
        lambda: fs.rename("meta.properties", "x"),
        lambda: fs.rmtree("wal"),
        lambda: fs.sync_directory(""),
    ):
        with pytest.raises(OSError):
            change()
    file.close()


def test_entries_of_the_metadata_log_and_its_torn_end(quorate: Runner, tmp_path: Path) -> None:
    root = tmp_path / "data"
    fs = OsFileSystem(root, sync=False)
    write_properties(fs, Properties("cluster", 1, ME.directory))
    wal, _ = Wal.open(fs, "wal", part_bytes=1 << 20, random=Random(1))
    log = open_log(fs, METADATA_DIRECTORY, None, Configuration((ME,)))
    wal.stage_create(METADATA_GROUP, b"")
    for index, level in enumerate((1, 2, 3), 1):
        payload = encode_entry([FeatureLevelSet(level)])
        entry = Entry(index, 1, EntryKind.DATA, index - 1, 1, payload)
        wal.stage_entries(METADATA_GROUP, [entry])
        log.append([entry])
        if index == 2:
            checkpoint = log.checkpoint()
            log.sync_job()()
            wal.stage_checkpoint(METADATA_GROUP, checkpoint)
        wal.write_round()
        wal.sync_job()()
    log.close()
    wal.close(clean=False)
    only = (str(root), "--only", "metadata", "--records")
    code, lines = dump(quorate, *only)
    assert code == 0
    assert [each["feature_level"] for each in lines if each["what"] == "record"] == [1, 2, 3]
    (path,) = (root / "metadata").glob("*.seg")
    starts = [each["at"] for each in lines if each["what"] == "entry"]
    flip(path, path.stat().st_size - 1)
    code, lines = dump(quorate, *only)
    assert (code, [each["at"] for each in lines if each["what"] == "unsettled"]) == (0, starts[2:])
    flip(path, starts[1] + 45)
    code, lines = dump(quorate, *only)
    assert (code, damaged(lines)) == (ExitCode.PRECONDITION, [(path.name, starts[1])])


def test_a_catalog_is_listed_and_its_damage_is_harmless(quorate: Runner, tmp_path: Path) -> None:
    fs = OsFileSystem(tmp_path, sync=False)
    cache = FileCache(fs)
    cache.tables.has_catalogs = lambda: True
    log = CREATION.open_log(fs, 1, None, LogConfig(segment_bytes=100), cache)
    log.append([Entry(n + 1, 1, EntryKind.DATA, 2 * n, 2, batch(n)) for n in range(SEGMENTS)])
    log.sync_job()()
    log.close()
    path = tmp_path / log.path / "log.catalog"
    code, lines = dump(quorate, str(path))
    assert (code, [each["what"] for each in lines]) == (0, ["file", "segment", "segment"])
    path.write_bytes(b"x" + path.read_bytes()[1:])
    code, lines = dump(quorate, str(path))
    assert (code, [each["what"] for each in lines]) == (0, ["file", "unsettled", "segment"])


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_referenced_batch_is_shown_and_checked(
    quorate: Runner, data: Path, is_damaged: bool
) -> None:
    fs = OsFileSystem(data, sync=False)
    wal, recovered = Wal.open(fs, "wal", part_bytes=1 << 20, random=Random(2))
    log = CREATION.open_log(fs, 1, recovered.groups[1], LogConfig(segment_bytes=100), FileCache(fs))
    recovered.replay({1: log.last()}, lambda group, entries: log.append(entries))
    entry = Entry(SEGMENTS + 1, 1, EntryKind.DATA, 2 * SEGMENTS, 2, batch(SEGMENTS))
    log.append([entry])
    wal.stage_references(1, [entry], log.pin_end().file, {entry.index: 0})
    wal.close()
    log.close()
    if is_damaged:
        segment(data, SEGMENTS).write_bytes(entry.payload[:-1] + b"?")
    code, lines = dump(quorate, str(data), "--records")
    (found,) = [each for each in lines if each["what"] == "payload"]
    assert (data / found["path"], found["position"]) == (segment(data, SEGMENTS), 0)
    (group,) = [each for each in lines if each["what"] == "group"]
    assert bool(code) == ("had been durable" in (group["damage"] or "")) == is_damaged
