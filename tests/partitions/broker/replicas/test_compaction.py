"""Which partition is compacted, and what happens when that fails."""

from collections.abc import Callable
from contextlib import nullcontext
from types import SimpleNamespace
from typing import cast

import pytest

from metadata.cluster.settings import BrokerLayers, TopicConfig, topic_config
from partitions.broker.replicas.compaction import (
    RETRY_US,
    Compactions,
    CompactionSettings,
    is_wanted,
)
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.storage.compaction.adoption import Compactable
from partitions.broker.storage.compaction.job import (
    CompactedSegment,
    CompactionFailure,
    CompactionJob,
    CompactionResult,
    CompactionSource,
)
from tests.partitions.broker.api.fakes import ManualReactor

HOUR_MS = 3_600_000
NOW_MS = 100 * HOUR_MS


def config(**settings: str) -> TopicConfig:
    """A compacted topic's settings."""
    named = {name.replace("_", "."): value for name, value in settings.items()}
    return topic_config({"cleanup.policy": "compact", **named}, BrokerLayers())


def found(clean: int, dirty: int, oldest_ms: int = NOW_MS) -> Compactable:
    """A log with one compacted file and one segment."""
    sources = (CompactionSource("clean", 0, 50, clean), CompactionSource("dirty", 50, 100, dirty))
    return Compactable(sources, 50, clean, dirty, oldest_ms)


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


class FakeReplica:
    """A replica whose log has what a test says."""

    def __init__(self, group: int, dirty: int) -> None:
        self.topic, self.partition, self.group = "t", group, group
        self.config = config()
        self.found = found(100, dirty)
        self.offline: list[str] = []
        self.discarded: list[int] = []
        self.adopted: list[CompactionJob] = []
        self.group_handle = SimpleNamespace(take_offline=self.offline.append)
        compacted = SimpleNamespace(
            generation=0,
            hides_times=False,
            begin=lambda now_ms: now_ms,
            discard=self.discarded.append,
        )
        self.log = SimpleNamespace(
            path=f"p/{group}",
            compacted=compacted,
            end=120,
            log_start_offset=0,
            roll=self.roll,
            aborted_between=lambda low, high, count_max: (),
            config=SimpleNamespace(segment_ms=HOUR_MS),
            roll_after=lambda age_ms, now_ms: None,
        )
        self.newest_ms: list[int] = []

    def roll(self) -> None:
        """The active segment can be compacted, too."""
        self.found = self.found._replace(
            sources=(*self.found.sources, CompactionSource("active", 100, 120, 10))
        )

    nowait = nullcontext

    def compactable(self, newest_ms: int) -> Compactable:
        self.newest_ms.append(newest_ms)
        return self.found

    def adopt(self, job: CompactionJob, files: tuple[CompactedSegment, ...]) -> bool:
        self.adopted.append(job)
        source = CompactionSource("new", 0, job.sources[-1].end, files[0].size)
        self.found = Compactable((source,), source.end, source.size, 0, -1)
        return True


class Rig:
    """Compactions whose jobs end when a test says so."""

    def __init__(self, *dirty: int, jobs_max: int = 1) -> None:
        self.reactor = ManualReactor()
        self.replicas = {group: FakeReplica(group, size) for group, size in enumerate(dirty)}
        self.jobs: list[
            tuple[CompactionJob, Callable[[CompactionResult | CompactionFailure], None]]
        ] = []
        self.removed: list[FakeReplica] = []
        self.may_compact = True
        self.disk = SimpleNamespace(is_tight=False, has_space_to_roll=lambda: True)
        self.is_steady = lambda replica: True
        self.compactions = Compactions(
            self.reactor,
            self,
            cast("ReplicaManager", self),
            CompactionSettings(jobs_max, 1000, float("inf"), 77),
        )
        self.compactions.check()

    def running(self) -> list[FakeReplica]:
        """As the replica manager's."""
        return list(self.replicas.values())

    def checkpoint(self, replica: FakeReplica) -> None:
        """As the replica manager's."""

    def remove_again(self, replica: FakeReplica) -> None:
        """As the replica manager's."""
        self.removed.append(replica)

    def start(
        self, job: CompactionJob, done: Callable[[CompactionResult | CompactionFailure], None]
    ) -> None:
        """Implements Compactor."""
        self.jobs.append((job, done))

    def end(self, result: CompactionResult | CompactionFailure | None = None) -> None:
        """End the oldest job."""
        job, done = self.jobs.pop(0)
        end = job.sources[-1].end
        segment = CompactedSegment("new", 0, end, 5, -1)
        done(result or CompactionResult((segment,), 1000, 9, 1))

    @property
    def at_work(self) -> list[str]:
        """The directories of the running jobs."""
        return [job.directory for job, _ in self.jobs]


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
