"""ParallelJobs: jobs run at the same time, and nothing returns before all have ended."""

import threading

import pytest

from raftlog.host.parallel import ParallelJobs


def test_jobs_run_at_the_same_time() -> None:
    barrier = threading.Barrier(4, timeout=60)
    ParallelJobs(3, "test").run_all([barrier.wait] * 4)
    assert not barrier.broken


def test_an_error_is_raised_after_all_jobs_have_ended() -> None:
    ended = []

    def fail() -> None:
        raise OSError("lost")

    with pytest.raises(OSError, match="lost"):
        ParallelJobs(2, "test").run_all([fail, *[lambda: ended.append(1)] * 9])
    assert len(ended) == 9


def test_without_threads_the_caller_runs_each_job_once(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(self: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    ended = []
    ParallelJobs(2, "test").run_all([lambda: ended.append(1)] * 5)
    assert len(ended) == 5
