"""Large tables of producers are saved seldom and in the background, and are still always right."""

import json
from dataclasses import replace
from random import Random

import cbor2
import pytest

from partitions.broker.storage import PartitionLog, decode_manifest, snapshot_manifest
from partitions.broker.storage.log.saved_states import READ_BYTES
from partitions.broker.storage.log.segment_producers import SegmentProducers
from partitions.broker.storage.snapshot_manifest import MANIFEST_NAME
from partitions.broker.storage.states.controls import LeaderClock, encode_clock
from partitions.broker.storage.states.expiry import ClockSample
from partitions.broker.storage.states.log_states import LogStates
from partitions.broker.storage.syncing import SyncState
from partitions.protocol.log_config import LogConfig
from raftlog.errors import CorruptLog
from raftlog.testing.disk import PowerCut
from raftlog.types import EntryKind
from tests.kits.broker.producer_tables import (
    all_tables_are_large,
    commit,
    with_one_table,
    write,
)
from tests.kits.broker.recovery import content, read_from
from tests.kits.broker.storage import PATH, TINY, random_step, states_of, trim
from tests.partitions.broker.storage.logs import fresh
from tests.releases import unpack

PRODUCERS = 1000


def tables(model):
    return [name for name in model.disk.listdir(PATH) if name.endswith(".producers")]


def counted(patch, owner, name):
    calls, right = [], getattr(owner, name)
    patch.setattr(owner, name, lambda *arguments: calls.append(1) or right(*arguments))
    return calls


def check_manifest(model, data):
    manifest = decode_manifest(data, MANIFEST_NAME)
    index, _, offset = manifest.meta.position
    states, _ = states_of([each for each in model.entries if each.index <= index], model.config)
    assert manifest.states == states.snapshot(offset)


# --- the cost


def test_rolls_and_syncs_encode_a_few_producers_each_and_none_on_the_loop(monkeypatch):
    model = fresh(2, LogConfig(producers_save_bytes=1))
    write(model, range(PRODUCERS))
    encoded, rolls = counted(monkeypatch, snapshot_manifest, "_encode_producer"), 300
    for _ in range(rolls):
        before = len(encoded)
        write(model, [0], rolls=True)
        commit(model)
        job = model.log.sync_job()
        assert len(encoded) == before
        job()
    assert PRODUCERS <= len(encoded) <= 10 * rolls


@pytest.mark.parametrize("save_bytes", [1, 1 << 30])
def test_a_start_reads_few_batches_and_segments_however_often_it_happens(save_bytes, monkeypatch):
    producers, model = 100, fresh(2, LogConfig(producers_save_bytes=save_bytes))
    write(model, [*range(producers)] * 3)
    model.save()
    for _ in range(20):
        write(model, [0] * 5, rolls=True)
        commit(model)
        model.save()
        with monkeypatch.context() as patch:
            read = counted(patch, LogStates, "batch_appended")
            model.crash()
        assert len(read) <= producers // 8 + 5, "a crash may lose the table of the last roll"
    model.check()
    assert 5 <= len(tables(model)) <= 10


def test_the_loop_encodes_no_producer_of_a_snapshot_for_a_follower(monkeypatch):
    model = fresh(2, LogConfig())
    write(model, range(PRODUCERS))
    trim(model, model.last.offset)
    found = model.log._states_at(model.last.offset)  # as the background thread does
    encoded = counted(monkeypatch, snapshot_manifest, "_encode_producer")
    check_manifest(model, model.log.manifest())
    assert len(found.states.producers) == PRODUCERS
    assert not encoded


# --- what is saved


@pytest.mark.parametrize("batches_per_producer", [0, 20])
@pytest.mark.parametrize("seed", range(6))
def test_the_states_are_those_of_all_batches(seed, batches_per_producer, monkeypatch):
    all_tables_are_large(monkeypatch, batches_per_producer)
    model, random = fresh(seed, replace(TINY, producers_save_bytes=900 << seed)), Random(seed)
    for step in range(120):
        random_step(model, random)
        if random.random() < 0.2:
            commit(model)
        if step % 10 == 9:
            model.check()
            check_manifest(model, model.log.manifest())


def test_a_crash_at_any_call_of_the_job_leaves_only_true_tables(monkeypatch):
    all_tables_are_large(monkeypatch, 0)
    for call in range(1, 200):
        model = fresh(call)
        write(model, [1, 2], rolls=True)
        model.save()
        write(model, [3, 4], rolls=True)
        commit(model)
        trim(model, 3)
        model.disk.cut_at_call = model.disk.calls + call
        try:
            model.log.sync_job()()
        except PowerCut:
            model.crash()
            model.check()
            assert not [name for name in model.disk.listdir(PATH) if name.endswith(".new")]
        else:
            assert tables(model) == [f"{3:020}.producers"]
            return
    raise AssertionError("the job never ended")


def test_a_job_leaves_no_table_of_a_segment_that_is_cut_off_meanwhile(monkeypatch):
    all_tables_are_large(monkeypatch, 0)
    model = fresh(2)
    write(model, [1, 2], rolls=True)
    job = model.log.sync_job()
    model.truncate(2)
    job()
    assert not tables(model)
    model.term += 1
    write(model, [3, 4], rolls=True)
    model.save()
    model.crash()
    model.check()


def test_a_table_that_waits_goes_with_its_segment(monkeypatch):
    all_tables_are_large(monkeypatch, 0)
    model = fresh(2)
    write(model, [1, 2], rolls=True)
    model.truncate(2)
    model.term += 1
    write(model, [3, 4])
    commit(model)
    model.save()
    assert not tables(model)


def test_the_states_are_found_while_jobs_have_yet_to_write_their_manifests(monkeypatch):
    all_tables_are_large(monkeypatch, 1000)
    model, jobs = fresh(2), []
    write(model, range(6), rolls=True)
    for offset in (1, 2, 3, 4, 5):
        trim(model, offset)
        jobs.append(model.log.sync_job())
        while offset == 3 and jobs:
            jobs.pop(0)()
        check_manifest(model, model.log.manifest())


def expiring_the_first_of_two():
    model = fresh(2)
    write(model, [1, 2])
    model.append(model.make(EntryKind.CONTROL)._replace(payload=encode_clock(LeaderClock(77, 1))))
    return model


def check_expired_after_trims(model, *offsets):
    commit(model)
    for offset in offsets:
        trim(model, offset)
        model.save()
    model.crash()
    states = model.log.states.snapshot(4)
    assert (sorted(states.producers), states.samples) == ([2, 3, 4], (ClockSample(2, 77),))


def test_the_expiry_of_producers_outlasts_the_segment_of_its_entry(monkeypatch):
    """Here the table of the next segment is taken before the expiry is committed."""
    all_tables_are_large(monkeypatch, 0)
    model = expiring_the_first_of_two()
    model.log.roll()
    all_tables_are_large(monkeypatch, 1000)
    commit(model)
    write(model, [3, 4], rolls=True)
    check_expired_after_trims(model, 2, 4)


def test_the_expiry_of_producers_outlasts_a_table_that_was_never_written(monkeypatch):
    all_tables_are_large(monkeypatch, 1000)
    model = expiring_the_first_of_two()
    commit(model)
    write(model, [3], rolls=True)
    write(model, [4])
    model.save()
    model.crash()
    assert not tables(model)
    check_expired_after_trims(model, 3)


# --- damage, snapshots and earlier releases


@pytest.mark.parametrize("size", [1, 2 * READ_BYTES])
@pytest.mark.parametrize(
    "position", [8, 24, 50, 52, 56], ids=["length", "span", "producer", "epoch", "sequence"]
)
def test_no_damaged_batch_enters_a_manifest(position, size, monkeypatch):
    all_tables_are_large(monkeypatch, 1000)
    model = fresh(2, LogConfig())
    model.append(model.make(producer=(1, 0, 0), size=size))
    write(model, [2, 3], rolls=True)
    model.save()
    trim(model, 2)
    model.disk.flip_bit(f"{PATH}/{0:020}.log", position)
    for attempt in (model.log.manifest, model.save):
        with pytest.raises(CorruptLog, match=r"0\.log at byte 0"):
            attempt()
    assert MANIFEST_NAME not in model.disk.listdir(PATH)
    model.log.sync.also(lambda: pytest.fail("a later catalog relies on the missing manifest"))
    model.log.sync.job()()


@pytest.mark.parametrize("position", [8, 50, 62], ids=["length", "producer", "record"])
def test_a_damaged_segment_stays_until_a_trim_reaches_a_table(position, monkeypatch):
    all_tables_are_large(monkeypatch, 1000)
    model = fresh(2, LogConfig(retention_bytes=1 << 30))
    write(model, [1, 2, 3], rolls=True)
    write(model, [4])
    commit(model)
    model.save()
    model.disk.flip_bit(f"{PATH}/{0:020}.log", position)
    trim(model, 2)
    assert not model.log.compactable(model.last.index, 4, 1 << 62).sources
    assert model.log.retention_target(0, 4) is None
    write(model, [5])
    commit(model)
    model.save()
    model.crash()
    assert sorted(model.log.producers.written()) == [1, 2, 3, 4, 5]
    trim(model, 3)
    assert model.log.segments[0].base == 0
    assert model.log.read_batches(3, 1000, 5)
    trim(model, 4)
    model.save()
    assert model.log.segments[0].base == 4
    check_manifest(model, model.log.manifest())


def leader_and_diverged_follower():
    """Both have a segment at offset 2, but other producers before it."""
    leader, follower = fresh(2), fresh(4)
    leader.term = 2
    for model, producers in ((leader, [1, 2]), (follower, [8, 9])):
        write(model, producers, rolls=True)
        write(model, [3])
        model.save()
    trim(leader, 2)
    return leader, follower, follower.log.receive_snapshot(leader.log.snapshot())


def test_a_table_of_the_log_that_a_snapshot_has_replaced_is_not_used():
    leader, follower, sink = leader_and_diverged_follower()
    sink.write(0, leader.log.manifest())
    sink.install_job()()
    follower.entries = leader.entries
    follower.crash()
    follower.check()
    check_manifest(follower, follower.log.manifest())
    assert not tables(follower)


def test_the_loop_builds_no_producer_of_a_received_snapshot(monkeypatch):
    leader, follower, sink = leader_and_diverged_follower()
    data, built = leader.log.manifest(), counted(monkeypatch, snapshot_manifest, "ProducerState")
    sink.write(0, data)
    job = sink.install_job()
    assert not built
    job()
    assert len(built) == 2
    sink.install()
    assert len(built) == 2
    assert sorted(follower.log.producers.written()) == [1, 2]


def test_a_snapshot_with_invalid_producers_replaces_nothing():
    leader, follower, sink = leader_and_diverged_follower()
    manifest = decode_manifest(leader.log.manifest(), MANIFEST_NAME)
    sink.write(0, b"".join(snapshot_manifest.manifest_parts(manifest, cbor2.dumps([["text"]]))))
    job = sink.install_job()
    with pytest.raises(CorruptLog, match="snapshot received"):
        job()
    follower.crash()
    follower.check()


def test_release_0_5_opens_truncates_and_trims_segments_without_tables(tmp_path):
    """It is the last that trims without a check. Its results hold while we write the same bytes.
    If those change, `python -m tests.releases.write_cases segments-without-tables` asks it again.
    """
    written, model = unpack("segments-without-tables", tmp_path, "cases"), with_one_table()
    assert tables(model) == [f"{6:020}.producers"]
    assert content(model.disk) == content(read_from(tmp_path / "given"))
    position, detail = model.checkpoint.position, model.checkpoint.detail
    assert written["checkpoint"] == [list(position), detail.hex()]
    wanted = [states_of(model.entries[:end], model.config)[0].producers for end in (10, 8, 4)]
    assert json.dumps(written["producers"]) == json.dumps(
        [sorted(each.written().items()) for each in wanted]
    )


# --- mutants


def save_tables_of_uncommitted_segments(patch):
    right = SegmentProducers.take
    patch.setattr(SegmentProducers, "take", lambda self, _, first: right(self, 1 << 62, first))


def keep_tables_of_removed_segments(patch):
    patch.setattr(SegmentProducers, "truncated", lambda self, active: None)


def forget_segments_before_the_manifest_is_written(patch):
    patch.setattr(SyncState, "owes_manifest", False)


def scan_without_leaving_segments(patch):
    right = PartitionLog._new_scan

    def short(self, segments, offset):
        self._leaving = []
        return right(self, segments, offset)

    patch.setattr(PartitionLog, "_new_scan", short)


def save_no_table_for_an_expiry(patch):
    right = SegmentProducers.rolled

    def unaware(self, old, new, states, sync):
        self._samples = tuple(states.expiry.samples)
        right(self, old, new, states, sync)

    patch.setattr(SegmentProducers, "rolled", unaware)


@pytest.mark.parametrize(
    ("broken", "test"),
    [
        (
            save_tables_of_uncommitted_segments,
            test_a_job_leaves_no_table_of_a_segment_that_is_cut_off_meanwhile,
        ),
        (keep_tables_of_removed_segments, test_a_table_that_waits_goes_with_its_segment),
        (
            forget_segments_before_the_manifest_is_written,
            test_the_states_are_found_while_jobs_have_yet_to_write_their_manifests,
        ),
        (
            scan_without_leaving_segments,
            test_the_states_are_found_while_jobs_have_yet_to_write_their_manifests,
        ),
        (
            save_no_table_for_an_expiry,
            test_the_expiry_of_producers_outlasts_the_segment_of_its_entry,
        ),
    ],
)
def test_mutant_is_noticed(broken, test, monkeypatch):
    broken(monkeypatch)
    with pytest.raises(AssertionError):
        test(monkeypatch)
