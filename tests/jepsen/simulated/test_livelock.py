"""A simulation that would never end fails with its seed."""

import gc
import signal
from contextlib import suppress

import pytest

from jepsen.simulated.run import SimulatedRun
from jepsen.simulated.runner import run_seed
from raftlog.testing import __main__ as raft_command
from raftlog.testing import livelock
from raftlog.testing.reactor import VirtualReactor


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    monkeypatch.setattr(livelock, "PROCESSOR_S", 0.05)
    gc.disable()  # An interrupt in a finalizer would be a warning, and so an error.
    yield
    gc.enable()


def spin(*_):
    while True:
        with suppress(Exception):
            sum(range(1000))


async def endless_callback(run):
    spin()


async def endless_events(run):
    while True:
        await run.cluster.sleep(1)


@pytest.mark.parametrize("story", [endless_callback, endless_events])
def test_livelock_of_brokers_is_an_anomaly_with_the_seed(story, monkeypatch):
    monkeypatch.setattr(SimulatedRun, "_story", story)
    verdict = run_seed("queue", ["kill"], 77).verdict
    assert verdict.valid is False
    assert "seed 77 does not end" in verdict.anomalies["Livelock"][0]


def test_livelock_of_raft_is_reported_and_not_minimized(monkeypatch, capsys):
    monkeypatch.setattr(VirtualReactor, "_run_to", spin)
    assert raft_command.main(["--seed", "77"]) == 1
    said = capsys.readouterr().err
    assert "seed 77 does not end" in said and "shrinking" not in said


def test_progress_is_required_anew_in_each_period(monkeypatch):
    monkeypatch.setattr(livelock, "PROCESSOR_S", 1000)
    reactor = VirtualReactor(1)
    with pytest.raises(livelock.Livelock), livelock.requiring_progress(reactor, 1):
        for now_us in (1_000_000, 2_000_000, 2_500_000):
            reactor.run_until(now_us)
            signal.raise_signal(signal.SIGVTALRM)
    assert reactor.now_us() == 2_500_000
    assert signal.getitimer(signal.ITIMER_VIRTUAL) == (0, 0)
