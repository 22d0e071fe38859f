"""Compactions of fake replicas."""

from collections.abc import Callable
from contextlib import nullcontext
from types import SimpleNamespace
from typing import cast

from metadata.cluster.settings import BrokerLayers, TopicConfig, topic_config
from partitions.broker.replicas.compaction import Compactions, CompactionSettings
from partitions.broker.replicas.manager import ReplicaManager
from partitions.broker.storage.compaction.adoption import Compactable
from partitions.broker.storage.compaction.job import (
    CompactedSegment,
    CompactionFailure,
    CompactionJob,
    CompactionResult,
    CompactionSource,
)
from tests.kits.broker.fakes import ManualReactor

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
            config=SimpleNamespace(segment_ms=HOUR_MS, retention_ms=-1),
            files_between=lambda low, high: [],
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
        self.erasures = 0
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

    def erase_wal(self) -> None:
        """As the replica manager's."""
        self.erasures += 1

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
