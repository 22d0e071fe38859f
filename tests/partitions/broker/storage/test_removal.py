"""Removal gets its share of a busy background thread, and no more."""

from collections import deque

import pytest

from partitions.broker.storage.removal import STEP_US, Remover, UnusedFiles

UNLINK_US = 1000


class Thread:
    """A reactor and a file system, whose time only passes with their work."""

    def __init__(self):
        self.time_us, self.jobs = 0, deque()

    def now_us(self):
        return self.time_us

    def call_soon(self, callback):
        callback()

    def offload(self, job, done, *, background):
        self.jobs.append((job, done))

    def exists(self, path):
        return True

    def unlink(self, path):
        self.time_us += UNLINK_US


@pytest.mark.parametrize(
    ("others_us", "own_us"), [(0, STEP_US), (500_000, 500_000), (60_000_000, 2_000_000)]
)
def test_a_job_removes_files_for_as_long_as_it_has_waited(others_us, own_us):
    thread, garbage, took_us = Thread(), UnusedFiles(["file"] * 10_000), []
    garbage.may_go = True
    Remover(thread, thread, lambda: None).add(garbage)
    for _ in range(4):
        began_us = thread.time_us = thread.time_us + others_us
        job, done = thread.jobs.popleft()
        job()
        done(None)
        took_us.append(thread.time_us - began_us)
    assert took_us == [0] + [own_us] * 3
