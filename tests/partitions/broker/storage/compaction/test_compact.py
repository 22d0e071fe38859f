"""Compaction keeps the latest value of every key, whatever was written before."""

import errno
from collections.abc import Callable
from typing import Any
from unittest.mock import patch

import lz4.frame
import pytest

from partitions.broker.storage.compaction import filtering
from partitions.broker.storage.compaction.compact import compact
from partitions.broker.storage.compaction.job import CompactionJob
from partitions.broker.storage.compaction.latest_positions import LatestPositions
from partitions.broker.storage.compaction.reading import CHUNK_BYTES
from partitions.broker.storage.compaction.transactions import AbortedTransactions, OpenTransactions
from partitions.broker.storage.compaction.writing import GAP_MAX
from partitions.protocol.records import (
    HEADER_BYTES,
    BatchHeader,
    Codec,
    ControlType,
    Record,
    build_batch,
    crc_matches,
    encode_batch,
    iter_records,
    parse_end_txn_marker,
    parse_header,
    set_create_time,
)
from partitions.protocol.records.compression import has_linked_blocks
from partitions.protocol.records.header import NO_TIMESTAMP
from partitions.protocol.records.record import encode_record
from raftlog.errors import CorruptLog
from raftlog.testing.disk import PowerCut
from tests.kits.broker.compaction import DIRECTORY, RETENTION_MS, Violation, World

TINY_MAP = 3_000
_lz4_linked = lz4.frame.compress


def play(seed: int, drops_markers_from: int = 5) -> None:
    """Write and compact a log a few times; every third one has little memory for keys."""
    world = World(seed, key_map_bytes=1 << 20 if seed % 3 else TINY_MAP)
    for number in range(5):
        world.drops_markers_at_once = number >= drops_markers_from
        world.write()
        world.compact()
        world.now_ms += world.random.choice((0, 400, 1_500))


@pytest.mark.parametrize("seed", range(30))
def test_a_history(seed: int) -> None:
    play(seed)


@pytest.mark.parametrize("seed", range(12))
def test_a_history_of_a_coordinator_whose_first_markers_may_have_horizons(seed: int) -> None:
    play(seed, drops_markers_from=seed % 4)


def test_a_marker_that_was_emptied_at_the_end_can_be_read_and_compacted_again() -> None:
    world = World(1)
    world.seal([world.produce([record(b"a")], 1), world.end_transaction(1, ControlType.ABORT)])
    world.compact()
    world.now_ms += RETENTION_MS
    (empty,) = world.batches_of(world.compact())
    assert parse_end_txn_marker(empty) is None
    world.seal([world.produce([record(b"a")])])
    assert len(world.batches_of(world.compact())) == 1


# --- deliberate mistakes

_add = LatestPositions._add
_with_horizon = filtering._with_horizon


def the_latest_value_is_dropped(self: LatestPositions, header: BatchHeader, batch: Any) -> None:
    _add(self, header._replace(base_offset=header.base_offset + 1), batch)


def tombstones_go_too_early(header: Any, columns: Any, kept: Any, horizon: int) -> Any:
    return _with_horizon(header, columns, kept, horizon - RETENTION_MS)


def aborted_records_are_kept(self: AbortedTransactions, header: BatchHeader) -> bool:
    return False


def markers_go_before_their_records(self: OpenTransactions, header: BatchHeader) -> bool:
    return False


def only_one_round(self: LatestPositions, batches: Any, bytes_max: int) -> bool:
    _read(self, batches, bytes_max)
    return True


def records_without_a_key_are_dropped(self: LatestPositions, header: BatchHeader) -> None:
    self._positions[None] = header.next_offset


_read = LatestPositions.read
MUTANTS: list[tuple[object, str, Callable[..., Any]]] = [
    (LatestPositions, "_add", the_latest_value_is_dropped),
    (filtering, "_with_horizon", tombstones_go_too_early),
    (AbortedTransactions, "contain", aborted_records_are_kept),
    (OpenTransactions, "end", markers_go_before_their_records),
    (LatestPositions, "read", only_one_round),
    (LatestPositions, "_keep", records_without_a_key_are_dropped),
]


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant[2].__name__)
def test_a_mistake_is_noticed(mutant: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*mutant)
    with pytest.raises(Violation):
        for seed in range(20):
            play(seed)


def test_a_coordinators_marker_that_goes_too_early_is_noticed(monkeypatch) -> None:
    monkeypatch.setattr(OpenTransactions, "end", markers_go_before_their_records)
    with pytest.raises(Violation, match="is missing, its records are there"):
        for seed in range(20):
            play(seed, drops_markers_from=0)


# --- single rules


def record(key: bytes | None, value: bytes | None = b"v") -> Record:
    """A record at a fixed time."""
    return Record(-1, 5_000, key, value)


def test_unchanged_batches_are_copied_byte_for_byte() -> None:
    world = World(1, segment_bytes=1 << 20)
    batches = [world.produce([record(b"%d" % n), record(b"x%d" % n)]) for n in range(5)]
    world.seal(batches)
    (segment,) = world.compact().segments
    file = world.disk.open(f"{DIRECTORY}/{segment.name}")
    assert file.pread(1 << 20, 0) == b"".join(batches)


def with_linked_blocks(world: World, records: list[Record]) -> bytes:
    """The next batch, with the LZ4 frame of earlier releases."""
    with patch.object(lz4.frame, "compress", lambda data, **_: _lz4_linked(data)):
        batch = build_batch(records, base_timestamp=5_000, codec=Codec.LZ4)
    assert has_linked_blocks(Codec.LZ4, batch[HEADER_BYTES:])
    return world.append(batch)


@pytest.mark.parametrize("dirty_from", [0, 2, 6], ids=["new", "partly new", "nothing new"])
@pytest.mark.parametrize("key_map_bytes", [1, 1 << 20])
def test_linked_lz4_blocks_are_made_independent(dirty_from: int, key_map_bytes: int) -> None:
    world = World(1, segment_bytes=1 << 20, key_map_bytes=key_map_bytes)
    pairs = [[record(b"%d" % n, bytes(70_000)), record(b"x%d" % n)] for n in range(3)]
    before = [with_linked_blocks(world, pair) for pair in pairs]
    world.seal(before)
    world.dirty_from = dirty_from
    after = world.batches_of(compact(world.disk, world.job(), lambda seconds: None))
    for old, new in zip(before, after, strict=True):
        assert not has_linked_blocks(Codec.LZ4, new[HEADER_BYTES:])
        assert list(iter_records(new)) == list(iter_records(old))
        assert parse_header(new)._replace(length=0, crc=0) == parse_header(old)._replace(
            length=0, crc=0
        )


def test_linked_lz4_blocks_that_are_broken_stay() -> None:
    world = World(1, segment_bytes=1 << 20)
    header = parse_header(with_linked_blocks(world, [record(b"a", bytes(70_000))]))
    world.end = 0
    with patch.object(lz4.frame, "compress", lambda data, **_: _lz4_linked(data)[:-9]):
        broken = world.append(encode_batch(header, bytes(70_000)))
    world.seal([broken])
    result = compact(world.disk, world.job(), lambda seconds: None)
    file = world.disk.open(f"{DIRECTORY}/{result.segments[0].name}")
    assert (result.unreadable_batches, file.pread(1 << 20, 0)) == (1, broken)


def test_the_longest_retention_keeps_tombstones_and_markers_with_their_times() -> None:
    world = World(1, segment_bytes=1 << 20)
    aborted = [world.produce([record(b"a")], 1), world.end_transaction(1, ControlType.ABORT)]
    world.seal([*aborted, world.produce([record(b"b", None)])])
    for _ in range(2):
        job = world.job()._replace(delete_retention_ms=2**63 - 1)
        result = compact(world.disk, job, lambda seconds: None)
        marker, tombstone = world.batches_of(result)
        assert list(iter_records(tombstone)) == [world.records[2].record]
        for batch in (marker, tombstone):
            assert parse_header(batch).base_timestamp * 1_000_000 < 2**63, "Sarama's nanoseconds"
        world.adopt(result)
        world.now_ms += 50 * 365 * 86_400_000


def test_a_key_is_never_taken_for_a_markers() -> None:
    """A marker's key is four bytes, which a client may use as well."""
    world = World(1)
    batches = [
        world.produce([record(b"\0\0\0\1")], 1),
        world.end_transaction(1, ControlType.COMMIT),
    ]
    world.seal(batches)
    assert world.compact().records_kept == 2


def test_a_batch_that_no_one_can_read_stays_and_later_tombstones_with_it() -> None:
    """It was produced before the topic was compacted. It may hide an older value of any key."""
    world = World(1, segment_bytes=1 << 20)
    header = parse_header(world.produce([record(b"a"), record(b"b")]))
    world.end = 0
    lying = world.append(encode_batch(header._replace(last_offset_delta=2, records_count=3), b"?"))
    world.seal([lying, world.produce([record(b"a", None)])])
    for _ in range(3):
        result = compact(world.disk, world.job(), lambda seconds: None)
        assert (result.unreadable_batches, result.records_kept) == (1, 4)
        world.adopt(result)
        world.now_ms += 2 * RETENTION_MS


@pytest.mark.parametrize("value", [None, b"v"])
@pytest.mark.parametrize("delta", [-(2**63), 2**63 - 1])
def test_the_timestamps_of_records_may_be_anything(delta: int, value: bytes | None) -> None:
    """Clients write them, and the broker only checks those in the header."""
    world = World(1, segment_bytes=1 << 20)
    header = parse_header(world.produce([record(b"a"), record(b"b")]))
    world.end, records = 0, bytearray()
    encode_record(records, record(b"a", value), 0, delta)
    encode_record(records, record(b"b"), 1, delta)
    plain = header._replace(attributes=0, base_timestamp=NO_TIMESTAMP)
    world.seal([world.append(encode_batch(plain, records)), world.produce([record(b"b")])])
    (segment,) = compact(world.disk, world.job(), lambda seconds: None).segments
    assert segment.max_timestamp == header.max_timestamp


def test_gaps_of_billions_of_offsets_have_batches_in_between() -> None:
    """The offsets in a file are limited, those of a consumer's fetches are not."""
    world = World(1)
    batches = []
    for _ in range(40):
        batches.append(world.produce([record(b"often")]))
        world.end += GAP_MAX // 2
    batches.append(world.produce([record(b"often")]))
    world.seal(batches)
    segments = world.compact().segments
    assert len(segments) > 1
    assert max([segment.end - segment.base for segment in segments]) < 2**31


def test_an_empty_batch_has_one_offset() -> None:
    world = World(1)
    world.seal([world.produce([record(b"a", None), record(b"b", None), record(b"c", None)])])
    world.compact()
    world.now_ms += RETENTION_MS
    (header,) = map(parse_header, world.batches_of(world.compact()))
    assert (header.base_offset, header.last_offset, header.records_count) == (2, 2, 0)


def test_a_batch_may_be_larger_than_what_is_read_at_once() -> None:
    world = World(1)
    small, large = record(b"a"), record(b"a", bytes(CHUNK_BYTES + 1))
    world.seal([world.produce([each]) for each in (small, large, small, large)])
    assert world.compact().records_kept == 1


@pytest.mark.parametrize("position", [3, 70, HEADER_BYTES + 9])
def test_a_flipped_bit_is_an_error_with_its_place(position: int) -> None:
    world = World(1)
    world.seal([world.produce([record(b"a"), record(b"b")])])
    world.disk.flip_bit(world.sources[0].path, position)
    with pytest.raises(CorruptLog, match=f"{world.sources[0].path} at byte 0"):
        world.compact()


def test_a_missing_file_is_an_error() -> None:
    world = World(1)
    world.write()
    world.disk.unlink(world.sources[0].path)
    with pytest.raises(CorruptLog, match="cannot be opened"):
        world.compact()


def test_the_rate_is_limited() -> None:
    world = World(1, segment_bytes=1 << 20)
    world.seal([world.produce([record(b"a"), record(b"b")])])
    slept: list[float] = []
    job = world.job()._replace(bytes_per_second=100)
    compact(world.disk, job, slept.append)
    assert sum(slept) == pytest.approx(3 * world.sources[0].size / 100)  # read twice, written once


# --- crashes and full disks


def files(world: World) -> dict[str, bytes]:
    """The content of the sources."""
    return {s.path: world.disk.open(s.path).pread(1 << 20, 0) for s in world.sources}


def prepared() -> tuple[World, CompactionJob]:
    """A log that needs several rounds."""
    world = World(7, key_map_bytes=TINY_MAP, segment_bytes=3_000)
    for number in range(0, 45, 15):
        keys = [b"%d" % (key % 25) for key in range(number, number + 15)]
        world.seal([world.produce([record(key, bytes(100))]) for key in keys])
    world.disk.sync_directory(DIRECTORY)
    return world, world.job()


def test_a_crash_at_any_step_changes_no_source() -> None:
    world, job = prepared()
    first = world.disk.calls
    compact(world.disk, job, lambda seconds: None)
    calls = world.disk.calls - first
    assert calls > 20
    for call in range(1, calls + 1):
        world, job = prepared()
        before = files(world)
        world.disk.cut_at_call = world.disk.calls + call
        with pytest.raises(PowerCut):
            compact(world.disk, job, lambda seconds: None)
        world.disk.crash()
        assert files(world) == before
        world.compact()  # with the same names as before


def test_the_result_is_durable() -> None:
    for seed in range(10):
        world = World(seed)
        world.write()
        result = compact(world.disk, world.job(), lambda seconds: None)
        world.disk.crash()
        world.check(result)


def test_the_brokers_reserve_of_disk_space_is_left_alone() -> None:
    world, job = prepared()
    before = world.disk.listdir(DIRECTORY)
    world.disk.capacity_bytes = world.disk.root.used_bytes() + 5_000
    with pytest.raises(OSError, match=r"log\.dirs\.free\.bytes\.min") as failed:
        compact(world.disk, job._replace(free_bytes_min=3_000), lambda seconds: None)
    assert failed.value.errno == errno.ENOSPC
    assert world.disk.listdir(DIRECTORY) == before


@pytest.mark.parametrize("updated", [[], [b"a"]])
def test_a_compaction_writes_the_max_timestamp_that_a_header_hid(updated):
    records = [
        Record(key=b"a", timestamp=900, value=b""),
        Record(key=b"b", timestamp=800, value=b""),
    ]
    batch = build_batch(records, base_timestamp=700)
    set_create_time(batch, NO_TIMESTAMP)
    places = LatestPositions(0)
    later = [build_batch([Record(key=key)], base_timestamp=1, base_offset=2) for key in updated]
    places.read([(parse_header(each), each) for each in (batch, *later)], 1 << 20)
    rules = filtering.CompactionFilter(places, AbortedTransactions(()), filtering.Horizon(0, 0))
    remains = rules.remains(parse_header(batch), batch)
    assert parse_header(remains).max_timestamp == (800 if updated else 900)
    assert crc_matches(remains, parse_header(remains))
