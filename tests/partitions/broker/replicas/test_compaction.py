"""Which partition is compacted, and what happens when that fails."""

import pytest

from partitions.broker.replicas.compaction import RETRY_US, is_wanted
from partitions.broker.storage.compaction.adoption import Compactable
from partitions.broker.storage.compaction.job import (
    CompactedSegment,
    CompactionFailure,
    CompactionResult,
    CompactionSource,
)
from tests.partitions.broker.replicas.compactions import HOUR_MS, NOW_MS, Rig, config, found


@pytest.mark.parametrize(
    ("clean", "dirty", "age_ms", "settings", "due"),
    [
        (0, 1, 0, {}, True),
        (50, 50, 0, {}, False),
        (49, 51, 0, {}, True),
        (90, 11, 0, {"min_cleanable_dirty_ratio": "0.1"}, True),
        (90, 1, HOUR_MS, {}, False),
        (90, 1, HOUR_MS, {"max_compaction_lag_ms": str(HOUR_MS - 1)}, True),
        (90, 1, HOUR_MS, {"max_compaction_lag_ms": str(HOUR_MS)}, False),
        (90, 0, HOUR_MS, {"max_compaction_lag_ms": "1", "min_cleanable_dirty_ratio": "0"}, False),
    ],
)
def test_what_the_settings_want(
    clean: int, dirty: int, age_ms: int, settings: dict[str, str], due: bool
) -> None:
    what = found(clean, dirty, NOW_MS - age_ms)
    ratio = dirty / (clean + dirty)
    assert is_wanted(what, ratio, config(**settings), NOW_MS) is due


def test_the_dirtiest_comes_first_and_the_next_one_after_it() -> None:
    rig = Rig(150, 900, 50, 300)
    assert rig.at_work == ["p/1"]
    rig.compactions.check()
    assert rig.at_work == ["p/1"]
    rig.end()
    assert rig.at_work == ["p/3"]
    rig.end()
    assert rig.at_work == ["p/0"]
    rig.end()
    assert rig.at_work == []
    assert rig.compactions.statistics.bytes_saved == 3 * 95 + 150 + 900 + 300


def test_several_at_once_share_the_memory_and_the_rate() -> None:
    rig = Rig(150, 900, 300, jobs_max=2)
    assert rig.at_work == ["p/1", "p/2"]
    assert {job.key_map_bytes for job, _ in rig.jobs} == {500}
    assert {job.free_bytes_min for job, _ in rig.jobs} == {77}
    rig.compactions.settings = rig.compactions.settings._replace(jobs_max=0)
    rig.end()
    assert rig.at_work == ["p/2"], "compactions are switched off now"


def test_a_failure_is_remembered_until_it_is_tried_again() -> None:
    rig = Rig(900)
    rig.end(CompactionFailure("the disk is full", False))
    (state,) = rig.compactions.partitions.values()
    assert (state.failure, rig.replicas[0].offline) == ("the disk is full", [])
    assert rig.replicas[0].discarded
    rig.compactions.check()
    assert rig.at_work == []
    rig.reactor.advance(RETRY_US)
    rig.compactions.check()
    rig.end()
    assert state.failure == ""


def test_a_request_is_carried_out_at_once_also_after_a_failure() -> None:
    rig = Rig(900)
    rig.end(CompactionFailure("the disk is full", False))
    replica, now_ms = rig.replicas[0], rig.reactor.wall_ms()
    replica.config = config(compaction_requested_ms=str(now_ms))
    rig.compactions.check()
    rig.compactions.check()
    ((job, _),) = rig.jobs
    assert job.sources[-1].end == 120, "with the active segment, which was closed once"
    rig.end()
    (state,) = rig.compactions.partitions.values()
    assert (state.completed_ms, state.dirty_ratio) == (now_ms, 0)
    rig.compactions.check()
    assert rig.at_work == []


def test_a_request_does_not_wait_for_records_that_are_young_or_in_open_transactions() -> None:
    rig = Rig(50)
    replica, now_ms = rig.replicas[0], rig.reactor.wall_ms()
    replica.log.roll = lambda: None
    replica.found = replica.found._replace(is_blocked=True)
    replica.config = config(compaction_requested_ms=str(now_ms))
    rig.compactions.check()
    rig.end()
    replica.found = replica.found._replace(is_blocked=True)
    rig.compactions.check()
    (state,) = rig.compactions.partitions.values()
    assert (state.completed_ms, rig.at_work) == (now_ms, [])


@pytest.mark.parametrize("is_blocked", [False, True])
def test_a_request_rewrites_compacted_files_once_if_there_is_nothing_new(is_blocked: bool) -> None:
    rig = Rig(0)
    replica, now_ms = rig.replicas[0], rig.reactor.wall_ms()
    replica.log.roll, replica.log.end = lambda: None, 120 if is_blocked else 100
    clean = Compactable((CompactionSource("clean", 0, 100, 70),), 100, 70, 0, -1, is_blocked)
    replica.found, replica.config = clean, config(compaction_requested_ms=str(now_ms))
    rig.compactions.check()
    (state,) = rig.compactions.partitions.values()
    assert (state.completed_ms, rig.at_work) == (0, ["p/0"])
    rig.end()
    replica.found = clean
    rig.compactions.check()
    assert (state.completed_ms, rig.at_work) == (now_ms, [])


def test_a_request_erases_the_wal_even_if_nothing_is_left_to_compact() -> None:
    rig = Rig(0)
    replica = rig.replicas[0]
    assert rig.erasures == 0
    replica.log.log_start_offset = replica.log.end
    replica.config = config(compaction_requested_ms=str(rig.reactor.wall_ms()))
    for _ in range(2):
        rig.compactions.check()
        assert (rig.erasures, rig.at_work) == (1, [])


def test_without_a_lag_no_timestamp_is_too_young() -> None:
    assert Rig(10).replicas[0].newest_ms[-1] == 2**63 - 1


def test_corrupt_files_take_the_replica_offline() -> None:
    rig = Rig(900)
    rig.end(CompactionFailure("a bit has flipped", True))
    assert rig.replicas[0].offline == ["a bit has flipped"]


def test_files_that_retention_has_removed_are_not_corrupt() -> None:
    rig = Rig(900)
    replica = rig.replicas[0]
    replica.found = replica.found._replace(sources=replica.found.sources[1:])
    rig.end(CompactionFailure("a file is missing", True))
    assert replica.offline == []


def test_a_deleted_partition_gets_no_result() -> None:
    rig = Rig(900)
    replica = rig.replicas[0]
    rig.replicas.clear()
    rig.end()
    assert replica.adopted == []
    assert rig.removed == [replica]


def test_young_records_are_left_out() -> None:
    rig = Rig(10)
    rig.replicas[0].config = config(min_compaction_lag_ms="5000")
    rig.compactions.check()
    assert rig.replicas[0].newest_ms[-1] == rig.reactor.wall_ms() - 5000


@pytest.mark.parametrize(
    ("topic", "size", "is_due"),
    [
        ("__consumer_offsets", 80 << 20, True),
        ("__consumer_offsets", 9, False),
        ("t", 80 << 20, False),
    ],
)
def test_files_that_may_be_full_of_old_markers_are_compacted_once(topic, size, is_due) -> None:
    rig = Rig(0)
    rig.replicas[0].topic = topic
    rig.replicas[0].found = found(size, 0)
    rig.compactions.check()
    assert bool(rig.jobs) == is_due
    if is_due:
        assert rig.jobs[0][0].drops_markers_at_once
        rig.end(CompactionResult((CompactedSegment("new", 0, 100, size, -1),), size, 9, 9))
        rig.compactions.check()
        assert not rig.jobs


def test_the_markers_of_a_users_topic_keep_their_horizon() -> None:
    assert not Rig(900).jobs[0][0].drops_markers_at_once
