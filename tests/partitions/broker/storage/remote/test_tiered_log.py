"""A log with a remote tier: its entries, its start, restarts, snapshots, and what consumers see."""

import tracemalloc
from dataclasses import replace
from random import Random

import pytest

from partitions.broker.replicas.creation import Creation
from partitions.broker.storage import PartitionLog, decode_manifest
from partitions.broker.storage.compaction.compact import compact
from partitions.broker.storage.compaction.job import CompactionJob
from partitions.broker.storage.log import partition_log, uploads
from partitions.broker.storage.log.uploads import UploadPlanner
from partitions.broker.storage.remote import segments
from partitions.broker.storage.remote.segments import NO_SEGMENTS, PAGE_ROWS, parse_key
from partitions.broker.storage.remote.tier import DropRemote, LocalTrim, Uploaded
from partitions.broker.storage.scrub import LogScrub
from partitions.broker.storage.snapshot_manifest import check_manifest
from partitions.broker.storage.states.controls import encode_trim
from partitions.protocol.log_config import LogConfig
from partitions.protocol.records import ControlType, Record, build_batch, split_batches
from raftlog.errors import CorruptLog, PeerFault, ReadFailed
from raftlog.types import EntryKind
from tests.kits.broker.storage import CONFIGURATION, TINY, append_transaction, batch, marker
from tests.kits.broker.tiered import LARGE, Tiered, rows


def copy_snapshot(source, target, chunk_bytes=100):
    receiver, cursor, done = target.log.receive_snapshot(source.log.snapshot()), 0, False
    while not done:
        _, data, done = source.log.read_snapshot(cursor, chunk_bytes)
        cursor = receiver.write(cursor, data)
    receiver.install()
    return cursor


def facts(log):
    return log.log_start_offset, list(log.tier.segments), log.tier[1:]


def step(leader, replicas, random):
    """The leader writes something, and the others get it."""
    action, before, log = random.randrange(16), len(leader.entries), leader.log
    if action < 5:
        size, time = random.randrange(200), random.randrange(1000, 1600)
        leader.append(leader.make(span=random.randint(1, 3), size=size, timestamp=time))
    elif action < 9:
        append_transaction(leader, random)
    elif action < 13 and (segment := leader.upload(random.choice((7, 64, 5000)))):
        leader.propose(Uploaded(log.log_start_offset, (segment,)))
    elif action < 15:
        leader.propose(LocalTrim(random.randint(0, log.end)))
    elif random.random() < 0.2:
        leader.propose(DropRemote(log.local_start_offset))
    else:
        payload = encode_trim(min(log.end, log.log_start_offset + random.randrange(9)))
        leader.append(leader.make(EntryKind.CONTROL)._replace(payload=payload))
    for replica in replicas:
        if replica is not leader:
            replica.append(*leader.entries[before:])
        replica.commit()


@pytest.mark.parametrize(
    "seed", [1, *[pytest.param(n, marks=pytest.mark.soak) for n in range(2, 40)]]
)
def test_replicas_that_roll_elsewhere_agree_through_leader_changes_and_crashes(seed, monkeypatch):
    monkeypatch.setattr(partition_log, "UNSAVED_TIERING_MAX", 3)
    monkeypatch.setattr(uploads, "ABORTED_MAX", 1 + seed % 4)
    monkeypatch.setattr(segments, "PAGE_ROWS", 3)
    random, leader = Random(seed), Tiered(seed=seed)
    replicas = [leader, Tiered(replace(TINY, segment_bytes=1100), leader.bucket, seed)]
    remote_checks = 0
    for count in range(1, 301):
        step(leader, replicas, random)
        one = random.choice(replicas)
        if random.random() < 0.1:
            one.save()
        if random.random() < 0.05:
            one.crash(kill=random.random() < 0.5)
            one.commit()
        if random.random() < 0.05:
            for replica in replicas:
                replica.term += 1
            leader, noop = one, one.make(EntryKind.NOOP)
            for replica in replicas:
                replica.append(noop)
        assert facts(replicas[0].log) == facts(replicas[1].log)
        if not count % 50:
            one.commit()
            one.check_consumers(random)
            remote_checks += one.log.log_start_offset < one.log.local_start_offset
    assert remote_checks


def test_the_object_has_the_batches_byte_for_byte_and_its_key_the_term():
    model = Tiered(LARGE)
    model.term = 7
    model.fill(5)
    segment = model.upload()
    assert model.bucket.objects[segment.data_key] == model.written()
    assert parse_key(segment.index_key) == (segment.prefix, 0, 5, 7, 5, "index")


def test_a_copy_stays_until_the_entry_that_names_its_object_is_committed():
    model = Tiered(LARGE)
    model.fill(5)
    model.propose(LocalTrim(5))
    model.commit()
    model.propose(Uploaded(0, (model.upload(),)))
    model.log.apply_local_trim(5, model.committed)
    assert (model.log.local_start_offset, model.log.tier.end) == (0, 0)
    model.commit()
    assert (model.log.local_start_offset, model.log.tier.end) == (0, 5)
    model.log.apply_local_trim(5, model.committed)
    assert (model.log.log_start_offset, model.log.local_start_offset) == (0, 5)


def test_a_segment_is_not_removed_with_an_entry_that_was_not_applied():
    model = Tiered(LARGE)
    model.fill(2)
    model.propose(Uploaded(0, (model.upload(),)))
    model.append(model.make())
    model.log.apply_trim(3, model.last.index)
    assert model.log.snapshot().position.index == 2


@pytest.mark.parametrize("first", [0, 2])
def test_segments_that_do_not_continue_the_list_are_ignored(first):
    model = Tiered(LARGE)
    model.fill(1, span=40)
    for each in (rows(1), rows(2, first)):
        model.propose(Uploaded(0, tuple(each)))
    model.commit()
    assert list(model.log.tier.segments) == rows(1)


def test_an_open_transaction_holds_back_the_upload():
    model = Tiered(LARGE)
    payload = batch(0, 1, producer=(4, 0, 0), transactional=True)
    model.append(model.make()._replace(payload=payload))
    model.fill(1)
    assert model.upload() is None
    model.append(model.make()._replace(payload=marker(2, 1, 4, ControlType.ABORT)))
    model.commit()
    model.move_all()
    assert [each[:3] for each in model.log.aborted_transactions(0, model.read(0))] == [(4, 0, 2)]


@pytest.mark.parametrize("position", [7, 11, 15, 16, 65, -1])
def test_damage_on_the_disk_is_not_uploaded(position):
    model = Tiered(LARGE)
    model.fill(3)
    file = model.disk.open(model.log.batch_files()[0].log_path)
    position %= file.size()
    file.pwrite([bytes([file.pread(1, position)[0] ^ 1])], position)
    with pytest.raises(CorruptLog, match="must not vote"):
        model.upload(50)


def test_retention_counts_what_is_in_both_tiers_once():
    model = Tiered(LARGE)
    for time in (1000, 2000, 3000, 4000):
        model.fill(1, timestamp=time)
        if time == 2000:
            model.move_all()
    model.propose(Uploaded(0, (model.upload(),)))
    model.commit()
    log, size = model.log, len(model.entries[0].payload)
    for kept in range(5):
        log.config = LogConfig(retention_ms=-1, retention_bytes=kept * size)
        assert log.retention_target(9000, 4) == (4 - kept or None)
        log.config = LogConfig(retention_ms=kept * 1000)
        assert log.retention_target(4500, 4) == (4 - kept or None)
    assert UploadPlanner(log).upload_lag() == (1, size)
    assert UploadPlanner(log).local_retention_target(9000, -1, 2 * size) is None
    assert (
        UploadPlanner(log).local_retention_target(9000, 0, -1)
        == UploadPlanner(log).local_retention_target(0, -1, 0)
        == 3
    )


def test_a_new_replica_copies_only_the_local_part():
    leader = Tiered()
    leader.fill(40, size=200)
    leader.move_all()
    leader.fill(3)
    follower = Tiered(bucket=leader.bucket)
    assert copy_snapshot(leader, follower) < len(leader.written()) // 5
    first = leader.log.snapshot().position.index
    follower.log.append(leader.entries[first:])
    follower.entries = list(leader.entries)
    follower.commit()
    follower.save()
    follower.crash()
    assert facts(follower.log) == facts(leader.log)
    assert follower.replay() == leader.written()
    assert follower.log.epoch_cache == ((1, 0),)
    scrub = LogScrub(follower.log)
    while not scrub.is_over:
        scrub.step(1000)


def test_a_damaged_list_is_noticed_in_the_file_and_in_the_stream():
    model = Tiered()
    model.fill(9, size=200)
    model.move_all()
    data = model.log.manifest()
    assert list(decode_manifest(data, "m").tier.segments) == list(model.log.tier.segments)
    for damaged in (data[:-1], data[:-1] + bytes([data[-1] ^ 1]), data + b"x"):
        with pytest.raises(CorruptLog, match=r"^m: "):
            check_manifest(damaged, "m")
        receiver = Tiered().log.receive_snapshot(model.log.snapshot())
        with pytest.raises(PeerFault):
            receiver.write(0, damaged)
            receiver.install()


def test_entries_leave_memory_once_a_manifest_has_them():
    model, count = Tiered(LARGE), partition_log.UNSAVED_TIERING_MAX
    model.fill(1, span=10 * count)
    for segment in rows(count):
        assert not model.log.has_garbage
        model.propose(Uploaded(0, (segment,)))
        model.commit()
    model.save()
    assert model.log.controls() == []
    model.crash()
    assert list(model.log.tier.segments) == rows(count)


@pytest.mark.soak
def test_a_start_with_100_000_segments_decodes_few_and_needs_little_memory(monkeypatch):
    model = Tiered(LARGE)
    model.fill(1)
    model.move_all()
    listed = NO_SEGMENTS.extended(rows(100_000))
    model.log.tier = model.log.tier._replace(segments=listed, end=listed.end)
    model.save()
    decoded, row = [], segments.RemoteIndexPage.row
    monkeypatch.setattr(
        segments.RemoteIndexPage, "row", lambda *each: decoded.append(1) or row(*each)
    )
    tracemalloc.start()
    try:
        model.crash()
        assert tracemalloc.get_traced_memory()[1] < 50 * 1024 * 1024
    finally:
        tracemalloc.stop()
    found = model.log.tier.segments
    assert (len(found), found.size_bytes) == (100_000, 10**8)
    assert len(decoded) < PAGE_ROWS
    model.log.config = LogConfig(retention_ms=1000)
    assert model.log.retention_target(501_000, 0) == 500_000
    assert found.trimmed(500_000).extended(rows(1, 100_000)).at(777_777).base == 777_770
    assert next(found.since(0, 900_001)).base == 900_010
    assert found.latest(10, 600_000).base == 599_990
    assert len(decoded) < 10 * PAGE_ROWS


def test_a_restored_log_has_its_offsets_but_no_epoch_or_producer_of_the_old_cluster():
    old = Tiered()
    old.term = 57
    for sequence in range(9):
        old.fill(1, size=100, producer=(4, 0, sequence))
    old.move_all()
    creation = Creation(b"t" * 16, "orders", 3, CONFIGURATION.voters, restored=(2, 9))
    assert Creation.decode(creation.encode()) == creation
    new = Tiered(bucket=old.bucket)
    new.disk.mkdir("partitions")
    new.disk.sync_directory("")
    new.log = creation.open_log(new.disk, 7, None, TINY, new._files())
    new.floor = new.log.last()
    new.fill(1, producer=(5, 0, 0))
    new.save()

    def reopen():
        new.disk.crash()
        new.log = PartitionLog.open(
            *(new.disk, creation.path(7), TINY, new.checkpoint, new.trusted),
            files=new._files(),
            restored_start=2,
        )

    reopen()
    assert (new.log.log_start_offset, new.log.local_start_offset, new.log.end) == (2, 9, 10)
    assert new.log.is_restoring
    assert new.upload() is new.log.retention_target(10**15, 10) is None
    assert isinstance(new.read(2), ReadFailed)
    new.propose(Uploaded(2, tuple(old.log.tier.segments.since(2))))
    new.log.roll()
    new.commit()
    new.move_all()
    new.save()
    reopen()
    found = [header for header, _ in split_batches(new.replay())]
    assert [each.base_offset for each in found] == list(range(2, 10))
    assert [each.leader_epoch for each in found] == [0] * 7 + [1]
    assert new.log.end_of_epoch(0) == (0, 9)
    assert new.log.producers.state(4) is None


def test_the_compacted_files_of_a_topic_that_was_compacted_are_uploaded_with_their_gaps():
    model, forever = Tiered(), 1 << 62
    for key in b"abbcddde":
        entry = model.make()
        record = Record(key=bytes([key]), value=b"v", timestamp=1000)
        made = build_batch([record], base_timestamp=1000, base_offset=entry.base, leader_epoch=1)
        model.append(entry._replace(payload=bytes(made)))
    model.fill(0)
    log = model.log
    found, generation = log.compactable(model.last.index, 8, forever), log.compacted.begin(1)
    limits = 1, forever, 2000, forever, 1e9
    job = CompactionJob(log.path, found.sources, found.dirty_from, (), generation, *limits)
    assert log.adopt(job, compact(model.disk, job, lambda seconds: None).segments)
    model.fill(1)
    local = model.replay(1)
    assert len(local) < len(model.written())
    model.move_all()
    assert (log.local_start_offset, log.size_bytes) == (9, 0)
    assert model.replay(1) == local


def test_remote_records_keep_their_epochs():
    model = Tiered()
    for term in range(1, 5):
        model.term = term
        model.append(model.make(span=2))
    model.log.roll()
    model.commit()
    while segment := model.upload():
        model.propose(Uploaded(0, (segment,)))
        model.commit()
    model.propose(LocalTrim(8))
    model.commit()
    assert model.log.files_start == 8
    assert model.log.epoch_cache == ((1, 0), (2, 2), (3, 4), (4, 6))
