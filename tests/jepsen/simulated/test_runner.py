"""Runs are reproducible, and have a trace."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from jepsen.histories.operation import INVOKE, Op
from jepsen.simulated import run_seed
from jepsen.simulated.run import SimulatedRun
from tests.jepsen.reports.links import assert_linked
from tests.kits.soak import first

ROOT = Path(__file__).resolve().parents[3]
DIGEST = """
import sys
from jepsen.simulated import run_seed
print(run_seed(*sys.argv[1:3], int(sys.argv[3])).digest)
"""


@pytest.mark.soak
def test_a_seed_gives_the_same_run() -> None:
    one, again, other = (run_seed("queue", "leader", seed) for seed in (4, 4, 5))
    assert one == again
    assert one.digest != other.digest
    assert one.verdict.valid


@pytest.mark.sim
@pytest.mark.parametrize(
    "run",
    first(
        1,
        [
            "copy cut",
            "queue storm",
            "queue power",
            "subscribe restarts",
            "offsets groups",
            "admin topics",
        ],
    ),
)
def test_in_processes_with_different_hash_seeds(run: str) -> None:
    def digest(hash_seed: str) -> bytes:
        command = [sys.executable, "-c", DIGEST, *run.split(), "7"]
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        return subprocess.run(
            command, cwd=ROOT, env=environment, capture_output=True, check=True
        ).stdout

    assert digest("1") == digest("2")


@pytest.mark.soak
def test_the_trace_names_what_happened() -> None:
    words = {line.split()[2] for line in run_seed("queue", "rolling", 2).trace.splitlines()}
    assert {"start", "leader", "control", "bulk", "request", "response", "fault", "end"} <= words
    assert words & {"crash", "kill"}


def test_an_exception_has_the_moment_of_the_last_operation(monkeypatch) -> None:
    def run(self: SimulatedRun) -> None:
        self.context.history.append(Op(INVOKE, 3, "send", [["send", 0, 1]], 5000))
        raise AssertionError("two leaders")

    monkeypatch.setattr(SimulatedRun, "run", run)
    outcome = run_seed("queue", "quiet", 1)
    assert outcome.verdict.anomalies == {
        "AssertionError": ["two leaders\nafter process 3's send at 0.000005 s"]
    }
    assert_linked(outcome.verdict, outcome.history)


def test_an_exception_without_a_text_has_its_place(monkeypatch) -> None:
    def run(self: SimulatedRun) -> None:
        raise AssertionError

    monkeypatch.setattr(SimulatedRun, "run", run)
    (said,) = run_seed("queue", "quiet", 1).verdict.anomalies["AssertionError"]
    assert said.startswith(f"test_runner.py:{run.__code__.co_firstlineno + 1} in run\n")
