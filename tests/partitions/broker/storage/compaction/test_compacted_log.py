"""A log that is compacted, against a list of its entries."""

from dataclasses import replace
from random import Random

from hypothesis import given, settings
from hypothesis import strategies as st

from partitions.broker.storage.compaction.job import CompactionFailure
from tests.kits.broker.storage import TINY
from tests.partitions.broker.storage.compaction.compacting_log import (
    ALL,
    NOW_MS,
    CompactingLog,
    random_compaction_step,
)
from tests.partitions.broker.storage.compaction.log_checks import (
    a_compaction_keeps_the_latest_value_of_each_key,
    a_crash_at_any_call_leaves_the_old_files_or_the_new,
    only_sealed_committed_old_segments_are_compacted,
    the_result_of_a_compaction_is_dropped_if_the_log_has_changed,
)


def test_a_compaction_keeps_the_latest_value_of_each_key() -> None:
    a_compaction_keeps_the_latest_value_of_each_key()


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
    a_crash_at_any_call_leaves_the_old_files_or_the_new()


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
    the_result_of_a_compaction_is_dropped_if_the_log_has_changed()


def test_only_sealed_committed_old_segments_are_compacted() -> None:
    only_sealed_committed_old_segments_are_compacted()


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
