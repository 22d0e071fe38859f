"""The benchmarks of groups and transactions do their work, at a small size."""

import signal

import pytest
import trio
from click.testing import CliRunner

from bench import markers
from bench.goals import brokers, compacting
from bench.goals.builds import PLAIN
from bench.goals.systems import Turn
from bench.isolation import run as isolation

pytestmark = pytest.mark.soak


def test_the_loads_of_applications(tmp_path, monkeypatch):
    monkeypatch.setattr(isolation, "SETTLE_S", 0)
    monkeypatch.setattr(brokers, "APPLICATIONS", 2)
    monkeypatch.setattr(brokers, "REQUESTS_PARTITIONS", 3)
    monkeypatch.setattr("os.sync", lambda: None)
    with brokers.start(PLAIN, tmp_path) as system:
        results = trio.run(isolation.measure, system, 0.01, 1, 1)
        assert [trial["longest_write_s"] > 0 for (trial,) in results.values()] == [True] * 3
        for load in (brokers.offset_commits, brokers.exactly_once, brokers.requests):
            found = load(Turn(system, 0.5, waits=False))
            assert found["count"] > 0 and found["cpu_us"] > 0


def test_the_loads_on_compacted_topics(tmp_path, monkeypatch):
    monkeypatch.setattr("os.sync", lambda: None)
    monkeypatch.setenv("QUORATE_LOG_CLEANER_BACKOFF_MS", "100")
    with brokers.start(PLAIN, tmp_path) as system:
        turn = Turn(system, 0.02, waits=False)
        assert compacting.produce(turn)["per_second"] > 0
        figures = compacting.compact(turn)
    assert 2 < figures["compacted_mib"] < 3 and figures["mib_per_second"] > 0


def test_the_failover_with_old_markers(monkeypatch):
    monkeypatch.setattr(markers, "SETTLE_S", 0)
    monkeypatch.setattr(signal, "signal", lambda number, handler: None)
    arguments = [PLAIN, "--markers", "1200", "--trials", "1"]
    result = CliRunner().invoke(markers.main, arguments, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    assert "1,200 old markers" in result.output
