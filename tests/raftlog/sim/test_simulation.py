"""The group survives whatever a seed can think of, and every run can be had again."""

import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest

from raftlog.engine.pacing.log_reads import CoreReader
from raftlog.errors import ReadFailed, WouldBlock
from raftlog.testing.__main__ import main
from raftlog.testing.shrinking.player import Player
from raftlog.testing.shrinking.schedule import parse
from raftlog.testing.simulation.cluster import RaftSimulation
from raftlog.testing.simulation.options import SimOptions
from raftlog.testing.simulation.probes import missing
from raftlog.testing.simulation.runner import FailedSeed, Summary, run_many, run_seed
from tests.kits.soak import first
from tests.raftlog.sim.mutants import MUTANTS
from tests.raftlog.sim.mutants.table import SCHEDULES

ROOT = Path(__file__).resolve().parents[3]
FOLLOWS_A_LEASE, FILLS_A_DISK = 145, 184
"""With these seeds, a leader is elected right after a lease, and a disk is full when the log needs
a new part. If a change ends this, `missing` names the path, and `make sim` finds another seed."""


def rare_paths():
    """A script rolls a configuration back, and slow followers get snapshots that they have."""
    schedule = parse((SCHEDULES / "keeps_configurations_that_were_cut.txt").read_text())
    player = Player(schedule.options)
    assert not player.play(schedule.events).invariant
    probes = player.probes.copy()
    for seed in range(1, 5):
        outcome = run_seed(MUTANTS["installs_a_snapshot_over_newer_entries"].options(seed))
        assert not isinstance(outcome, FailedSeed), outcome.report
        probes += outcome.probes
    return probes


def show(summary: Summary) -> None:
    if summary.seeds % 25 == 0:
        print(f"{summary.seeds} seeds, {summary.commits} entries committed", flush=True)


@pytest.mark.sim
@pytest.mark.guard
def test_a_hundred_seeds_hold_every_invariant_and_reach_every_path() -> None:
    processes = os.process_cpu_count() or 1
    seeds = [*range(1, 100), FOLLOWS_A_LEASE]
    summary = run_many(seeds, seconds=5, processes=processes, on_progress=show)
    summary = run_many([FILLS_A_DISK], seconds=10, summary=summary)
    print("\n".join(summary.lines()))
    for failure in summary.failures:
        pytest.fail(failure.report, pytrace=False)
    assert missing(summary.probes + rare_paths()) == []


def test_a_few_seeds_hold_every_invariant() -> None:
    for seed in range(5001, 5011):
        outcome = run_seed(SimOptions.draw(seed, seconds=3))
        assert not isinstance(outcome, FailedSeed), outcome.report
        assert outcome.operations["write ok"] > 0


def test_a_seed_gives_the_same_trace_twice() -> None:
    def digest(seed: int) -> str:
        cluster = RaftSimulation(SimOptions.draw(seed, seconds=2), whole_trace=True)
        cluster.run()
        return cluster.trace.digest()

    assert digest(11) == digest(11)
    assert digest(11) != digest(12)


@pytest.mark.sim
def test_the_trace_does_not_depend_on_hash_seeds() -> None:
    """Two processes with different PYTHONHASHSEED print the same bytes."""

    def trace(hash_seed: str) -> bytes:
        command = [sys.executable, "-m", "raftlog.testing", "--seed", "9", "--seconds", "2"]
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        done = subprocess.run(
            [*command, "--trace"],
            cwd=ROOT,
            env=environment,
            capture_output=True,
            check=True,
        )
        return done.stdout

    first = trace("1")
    assert len(first) > 10_000
    assert first == trace("2")


def test_without_faults_nothing_is_lost_and_nothing_repeats() -> None:
    result = RaftSimulation(SimOptions(seed=1, fault_phase_us=2_000_000)).run()
    assert result.terms == 1
    assert result.operations["write ok"] > 50
    assert set(result.operations) <= {"write ok", "read ok", "read fail"}


def test_the_command_line_runs_a_seed(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--seed", "3", "--seconds", "1"]) == 0
    assert "entries committed" in capsys.readouterr().out
    assert main(["--seeds", "2", "--seconds", "1", "--processes", "1"]) == 0
    said = capsys.readouterr().out
    assert said.startswith("every invariant held\n2 seeds, ")
    assert max(map(len, said.splitlines())) <= 100
    totals = said[said.index("operations:") :].splitlines()
    assert all(re.search(r" \d+,?$", line) for line in totals), "a count is broken over two lines"


def test_a_sweep_goes_on_where_it_was_interrupted(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    short = ["--seconds", "0.5", "--processes", "1"]
    kept = ["--state", str(tmp_path / "state.json")]
    assert main(["--seeds", "6", *short]) == 0
    at_once = capsys.readouterr().out.splitlines()
    assert main(["--seeds", "4", *short, *kept]) == 0
    assert main(["--seeds", "6", *short, *kept]) == 0
    assert capsys.readouterr().out.splitlines()[-4:] == at_once[-4:]
    with pytest.raises(SystemExit) as refused:
        main(["--seeds", "6", "--seconds", "1", *kept])
    assert refused.value.code == 2
    assert "another sweep" in capsys.readouterr().err


@pytest.mark.parametrize("seed", first(2, range(6001, 6041)))
def test_every_invariant_holds_while_reads_of_the_log_are_paused(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    random = Random(seed)

    def slow(right: Callable[..., object]) -> Callable[..., object]:
        def read(self: CoreReader, *arguments: int) -> object:
            if random.random() < 0.5:
                return right(self, *arguments)
            reactor, error = self._reads._reactor, random.choice([None, None, ReadFailed()])
            end_us = reactor.now_us() + random.choice([100, 5_000, 200_000])
            raise WouldBlock(lambda done, urgent: reactor.call_at(end_us, lambda: done(error)))

        return read

    for name in ("read", "end_offset", "prepare_truncate"):
        monkeypatch.setattr(CoreReader, name, slow(getattr(CoreReader, name)))
    outcome = run_seed(SimOptions.draw(seed, seconds=3))
    assert not isinstance(outcome, FailedSeed), outcome.report
    assert outcome.operations["write ok"] > 0
