"""Checks of compacted logs, which the code must pass and its mutants must fail."""

import pytest

from partitions.broker.storage.compaction.job import CompactionResult
from partitions.broker.storage.compaction.names import generation_of
from raftlog.testing.disk import PowerCut
from tests.kits.broker.storage import PATH
from tests.partitions.broker.storage.compaction.compacting_log import ALL, NOW_MS, CompactingLog


def a_compaction_keeps_the_latest_value_of_each_key() -> None:
    model = CompactingLog()
    for _ in range(4):
        model.produce(20)
        model.compact()
        model.check()
        model.save()
        model.produce(3)
        model.crash()
        model.check()


def a_crash_at_any_call_leaves_the_old_files_or_the_new() -> None:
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


def the_result_of_a_compaction_is_dropped_if_the_log_has_changed() -> None:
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


def only_sealed_committed_old_segments_are_compacted() -> None:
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
