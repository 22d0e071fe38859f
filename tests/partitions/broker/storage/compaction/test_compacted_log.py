"""A log that is compacted, against a list of its entries."""

from dataclasses import replace
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from partitions.broker.storage.compaction.job import CompactionFailure, CompactionResult
from partitions.broker.storage.compaction.names import generation_of
from raftlog.testing.disk import PowerCut
from tests.partitions.broker.storage.compaction.compacting_log import (
    ALL,
    NOW_MS,
    CompactingLog,
    random_compaction_step,
)
from tests.partitions.broker.storage.kit import PATH, TINY


def test_a_compaction_keeps_the_latest_value_of_each_key() -> None:
    model = CompactingLog()
    for _ in range(4):
        model.produce(20)
        model.compact()
        model.check()
        model.save()
        model.produce(3)
        model.crash()
        model.check()


@settings(max_examples=12)
@given(st.integers(0, 2**32))
def test_any_history_with_compactions_and_crashes(seed: int) -> None:
    model, random = CompactingLog(seed), Random(seed)
    for _ in range(40):
        random_compaction_step(model, random)
        model.check()
    model.crash()
    model.check()


def test_a_crash_at_any_call_leaves_the_old_files_or_the_new() -> None:
    def history(model: CompactingLog) -> None:
        model.produce(12)
        model.save()
        model.compact()
        model.save()
        model.produce(12)
        model.compact()
        model.save()

    whole = CompactingLog()
    before = whole.disk.calls
    history(whole)
    started = set()
    for call in range(1, whole.disk.calls - before + 1):
        model = CompactingLog()
        model.disk.cut_at_call = model.disk.calls + call
        with pytest.raises(PowerCut):
            history(model)
        model.crash()
        model.check()
        started.add(model.log.snapshot().position.offset)
        listed = {segment.name for segment in model.log.compacted.segments}
        found = [name for name in model.disk.listdir(PATH) if generation_of(name) is not None]
        assert {name for name in found if name.endswith(".log")} == listed
    assert len(started) == 3


def test_retention_and_trims_drop_whole_compacted_files() -> None:
    model = CompactingLog()
    model.produce(40)
    model.compact()
    model.produce(5)
    log, files = model.log, model.log.compacted.files
    size, last = log.size_bytes, model.last
    first = next(file for file in files if file.size)
    log.config = replace(TINY, retention_ms=-1, retention_bytes=size - first.size)
    target = log.retention_target(NOW_MS, last.offset)
    assert target == first.end_offset
    log.apply_trim(target, last.index)
    assert log.size_bytes == size - first.size
    model.check()
    log.apply_trim(target + 1, last.index)
    model.save()
    assert not model.disk.exists(first.log_path)
    model.crash()
    assert model.log.log_start_offset == target + 1
    model.check()


def test_the_result_of_a_compaction_is_dropped_if_the_log_has_changed() -> None:
    model = CompactingLog()
    model.produce(40)
    job = model.begin()
    assert job is not None
    result = model.finish(job)
    assert isinstance(result, CompactionResult)
    model.log.apply_trim(job.sources[1].base, model.last.index)
    assert not model.log.adopt(job, result.segments)
    model.save()
    assert not [name for name in model.disk.listdir(PATH) if generation_of(name) is not None]
    model.check()


def test_only_sealed_committed_old_segments_are_compacted() -> None:
    model = CompactingLog()
    model.produce(40)
    log, last = model.log, model.last
    found = log.compactable(last.index, ALL, ALL)
    (*_, before, final) = found.sources
    assert final.end < last.offset
    assert log.compactable(last.index, final.end - 1, ALL).sources[-1] == before
    assert log.compactable(last.index, ALL, NOW_MS - 1).sources == ()
    assert log.compactable(0, ALL, ALL).sources == ()
    assert found.dirty_bytes == sum(source.size for source in found.sources)
    log.roll()
    assert log.compactable(last.index, ALL, ALL).sources[-1].end == last.offset
    log.roll()
    assert log.compactable(last.index, ALL, ALL).sources[-1].end == last.offset


def test_an_idle_segment_is_sealed_when_it_is_old() -> None:
    model = CompactingLog()

    def sealed(age_ms: int, now_ms: int) -> int:
        before = len(model.log.compactable(model.last.index, ALL, ALL).sources)
        model.log.roll_after(age_ms, now_ms)
        return len(model.log.compactable(model.last.index, ALL, ALL).sources) - before

    hour = 3_600_000
    assert sealed(hour, 10 * hour) == 0, "it has no batches"
    model.produce()
    assert sealed(hour, hour) == 0
    assert sealed(hour, 10 * hour) == 1
    model.produce()
    assert sealed(hour, 10 * hour + 1) == 0, "an old timestamp makes no segment for each batch"
    assert sealed(hour, 11 * hour) == 1
    model.check()


def test_a_compaction_notices_a_changed_offset_in_a_gap() -> None:
    model = CompactingLog()
    model.produce(40)
    model.compact()
    places = []
    for file in model.log.compacted.files:
        due = file.base
        for position, header in file.headers(0, file.size):
            if header.base_offset - due > 1 and header.base_offset % 2:
                places.append((file.log_path, position + 7))
            due = header.next_offset
    model.disk.flip_bit(*places[0])  # one less: the batch still follows the one before
    model.produce()
    job = model.begin()
    assert job is not None
    result = model.finish(job)
    assert isinstance(result, CompactionFailure)
    assert result.is_corrupt
    assert "index" in result.reason
