"""Compactions in a simulated broker: they take virtual time, and happen at its end."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from partitions.storage.compaction.compact import attempt
from partitions.storage.compaction.job import Compacted, CompactionJob, Failure
from raftlog.seams import FileSystem
from raftlog.testing.reactor import VirtualProcess

BYTES_PER_SECOND = 50_000_000
START_US = 20_000


class SimCompactor:
    """Implements `partitions.replicas.compaction.Compactor`."""

    def __init__(self, fs: FileSystem, reactor: VirtualProcess) -> None:
        self._fs = fs
        self._reactor = reactor

    def start(self, job: CompactionJob, done: Callable[[Compacted | Failure], None]) -> None:
        """Run the job later."""
        size = sum([source.size for source in job.sources])
        when_us = self._reactor.now_us() + START_US + size * 1_000_000 // BYTES_PER_SECOND
        self._reactor.call_at(when_us, partial(self._run, job, done))

    def _run(self, job: CompactionJob, done: Callable[[Compacted | Failure], None]) -> None:
        self._reactor.in_job = True
        result = attempt(self._fs, job, lambda seconds: None)
        self._reactor.in_job = False
        done(result)
