"""A follower that needs compacted entries gets the files."""

from collections.abc import Callable
from random import Random

import pytest

from partitions.broker.storage import decode_manifest
from partitions.broker.storage.snapshot_manifest import encode_manifest
from raftlog.errors import CorruptLog, PeerFault
from tests.kits.broker.storage import PATH
from tests.partitions.broker.storage.compaction.compacting_log import (
    CompactingLog,
    consume,
    receive,
    stream,
)
from tests.partitions.broker.storage.compaction.snapshot_checks import (
    a_changed_stream_is_the_peers_fault,
    a_crash_while_receiving_leaves_the_old_log_or_the_new,
    a_snapshot_does_not_change_while_it_is_sent,
    compacted,
    compacted_files,
    follower,
    reopened,
)


def test_a_follower_serves_the_same_records() -> None:
    source = compacted()
    for step in (1, 70, 300, 1 << 20):
        target = follower()
        receive(target.log, source.log, stream(source.log, step))
        for log in (target.log, reopened(target)):
            start = log.snapshot().position
            assert start == source.log.snapshot().position
            log.append([entry for entry in source.entries if entry.index > start.index])
            assert consume(log) == consume(source.log)
            assert log.epoch_cache == source.log.epoch_cache
            assert log.max_timestamp() == source.log.max_timestamp()
        listed = {segment.name for segment in log.compacted.segments}
        assert {name for name in compacted_files(target) if name.endswith(".log")} == listed


def test_compacted_batches_below_the_start_keep_their_epochs() -> None:
    source = CompactingLog(1)
    for _ in range(20):
        source.term += 1
        source.produce(1)
    log, job = source.log, source.begin()
    log.apply_trim(log.end - 1, 0)
    assert log.adopt(job, source.finish(job).segments)
    target = follower()
    receive(target.log, log, stream(log))
    assert target.log.files_start < target.log.log_start_offset


def test_a_snapshot_does_not_change_while_it_is_sent() -> None:
    a_snapshot_does_not_change_while_it_is_sent()


def test_a_newer_snapshot_replaces_the_one_that_is_sent() -> None:
    source = compacted()
    before, _, _ = source.log.read_snapshot(0, 100)
    source.compact()
    source.save()
    after, _, _ = source.log.read_snapshot(100, 100)
    assert after.position.index > before.position.index
    target = follower()
    receive(target.log, source.log, stream(source.log))
    assert consume(target.log) == consume(source.log)


def test_a_flipped_bit_is_neither_sent_nor_served() -> None:
    source = compacted()
    file = max(source.log.compacted.files, key=lambda each: each.size)
    for position in range(0, file.size, 3):
        source.disk.flip_bit(file.log_path, position)
        for use in (stream, consume):
            with pytest.raises(CorruptLog, match=file.segment.name):
                use(source.log)
        source.disk.flip_bit(file.log_path, position)
    consume(source.log)
    source.disk.flip_bit(file.index_path, file.index.last_checksum % 12)
    with pytest.raises(CorruptLog, match="index"):
        consume(reopened(source))


def test_a_changed_stream_is_the_peers_fault() -> None:
    a_changed_stream_is_the_peers_fault()


@pytest.mark.parametrize("change", [lambda data: data[:-1], lambda data: data + b"x"])
def test_a_stream_of_another_length_is_the_peers_fault(change: Callable[[bytes], bytes]) -> None:
    source, target = compacted(), follower()
    before = consume(target.log)
    with pytest.raises(PeerFault):
        receive(target.log, source.log, [change(b"".join(stream(source.log)))])
    assert consume(target.log) == before


def test_an_unfinished_snapshot_leaves_no_files() -> None:
    source, target = compacted(), follower()
    there = compacted_files(target)
    for _ in range(2):
        sink = target.log.receive_snapshot(source.log.snapshot())
        sink.write(0, b"".join(stream(source.log))[:-100])
    assert len(compacted_files(target)) > len(there)
    target.produce()
    target.save()
    assert compacted_files(target) == there


def test_a_log_that_is_out_of_reach_closes_the_files_of_an_unfinished_snapshot() -> None:
    source, target = compacted(), follower()
    sink = target.log.receive_snapshot(source.log.snapshot())
    sink.write(0, b"".join(stream(source.log))[:-100])
    target.save()
    target.disk.forbidden.add(PATH)
    target.log.close()
    assert target.disk.open_files == 0


def test_a_crash_while_receiving_leaves_the_old_log_or_the_new() -> None:
    a_crash_while_receiving_leaves_the_old_log_or_the_new()


def test_the_logs_syncs_cover_files_while_they_arrive() -> None:
    source = compacted()
    for seed in range(10):
        target, random = follower(), Random(seed)
        sink, cursor = target.log.receive_snapshot(source.log.snapshot()), 0
        for chunk in stream(source.log):
            cursor = sink.write(cursor, chunk)
            if random.random() < 0.3:
                target.save()
                assert not target.log.files.pinned
        sink.install()
        target.disk.crash()
        assert consume(reopened(target)) == [
            r for r in consume(source.log) if r.offset < source.log.snapshot().position.offset
        ]


def test_the_old_log_is_served_until_the_new_one_is_durable_and_in_use() -> None:
    source, target = compacted(), follower()
    old = consume(target.log)
    target.log.apply_trim(1, target.last.index)
    sink = target.log.receive_snapshot(source.log.snapshot())
    sink.write(0, b"".join(stream(source.log)))
    syncs = target.disk.syncs
    job = sink.install_job()
    assert target.disk.syncs == syncs
    job()
    assert consume(target.log) == [record for record in old if record.offset >= 1]
    syncs = target.disk.syncs
    sink.install()
    assert target.disk.syncs == syncs
    assert target.log.snapshot() == source.log.snapshot()


def test_a_manifest_names_only_compacted_files() -> None:
    source = compacted()
    manifest = decode_manifest(source.log.manifest(), "m")
    good = manifest.segments
    first, second, *rest = good
    for segments in (
        (first._replace(name="../" + first.name), second, *rest),
        (first._replace(name=second.name), second, *rest),
        (first._replace(size=-1), second, *rest),
        (first._replace(end=first.end + 1), second, *rest),
        (second, first, *rest),
        good[:-1],
    ):
        with pytest.raises(CorruptLog, match="not a compacted file"):
            decode_manifest(encode_manifest(manifest._replace(segments=segments)), "m")
