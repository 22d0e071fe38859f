"""Compaction adapts to the memory limit, unless the operator has set its buffer."""

import sys
from types import SimpleNamespace

import pytest

from cli.workers import worker
from partitions.broker.assembly.component_settings import compaction_settings
from partitions.broker.server.host.machine_limits import MemoryLimit
from partitions.broker.storage.compaction.memory import BUFFER_SETTING
from partitions.testing import SimCluster

MIB = 1024 * 1024
SET_TO_DEFAULT = {BUFFER_SETTING: str(128 * MIB)}


@pytest.mark.parametrize(
    ("limit", "given", "jobs", "buffer_mib"),
    [
        (sys.maxsize, {}, 4, 128),
        (400 * MIB, {}, 2, 100),
        (192 * MIB, {}, 1, 48),
        (100 * MIB, {}, 1, 8),
        (192 * MIB, SET_TO_DEFAULT, 4, 128),
    ],
)
def test_the_limit_lowers_the_buffer_and_the_processes(limit, given, jobs, buffer_mib):
    cluster = SimCluster(1, 1, settings={"log.cleaner.threads": "4", **given})
    cluster.start()
    broker = cluster.brokers[1].broker
    assert compaction_settings(broker._settings, broker.live, limit)[:2] == (jobs, buffer_mib * MIB)


@pytest.mark.parametrize(
    ("given", "threads", "share"),
    [
        ({}, 1, {BUFFER_SETTING: str(64 * MIB)}),
        ({}, 8, {BUFFER_SETTING: str(64 * MIB), "log.cleaner.threads": "1"}),
        (SET_TO_DEFAULT, 8, {}),
    ],
)
def test_workers_share_the_limit(given, threads, share, monkeypatch):
    monkeypatch.setattr(worker, "memory_limit", lambda: MemoryLimit(1024 * MIB))
    values = {"broker.workers": 4, BUFFER_SETTING: 128 * MIB, "log.cleaner.threads": threads}
    assert worker._compaction_share(SimpleNamespace(static=given, integer=values.get)) == share
