"""A failing seed becomes a short schedule that breaks the same invariant, the same every time."""

import os
import subprocess
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from jepsen.mutants.replication import ack_before_sync
from jepsen.mutants.table import unasserted
from raftlog.core import snapshots
from raftlog.messages import SnapshotReply
from raftlog.testing.__main__ import main
from raftlog.testing.shrinking.minimize import Minimizer
from raftlog.testing.shrinking.player import play
from raftlog.testing.shrinking.recording import RecordedCluster
from raftlog.testing.shrinking.schedule import EventSchedule, parse
from raftlog.testing.shrinking.shrink import RUNS_MAX, Shrunk, shrink
from raftlog.testing.simulation.options import SimOptions
from raftlog.testing.simulation.runner import FailedSeed, run_seed
from tests.kits.soak import first
from tests.raftlog.sim.mutants import MUTANTS
from tests.raftlog.sim.mutants.table import under

pytestmark = pytest.mark.sim

ROOT = Path(__file__).resolve().parents[3]
EVENTS_MAX = 100
"""What a person reads in one sitting."""


def acks_a_snapshot_that_is_not_stored(patch: pytest.MonkeyPatch) -> None:
    """The last chunk is answered as soon as it is here."""
    right = snapshots.on_chunk

    def on_chunk(replica: Any, state: Any, sender: Any, chunk: Any) -> None:
        right(replica, state, sender, chunk)
        if chunk.done:
            index = chunk.meta.position.index
            replica.send(sender, SnapshotReply(replica.term, index, 0, True))

    patch.setattr(snapshots, "on_chunk", on_chunk)


@dataclass(frozen=True)
class Case:
    """A mistake, and circumstances that show it soon."""

    patch: Callable[[pytest.MonkeyPatch], None]
    circumstances: Mapping[str, Any]

    def fail(self) -> tuple[SimOptions, FailedSeed]:
        """The first seed that shows it."""
        for seed in range(1, 100):
            options = under(self.circumstances, SimOptions.draw(seed, seconds=2))
            outcome = run_seed(options)
            if isinstance(outcome, FailedSeed):
                return options, outcome
        pytest.fail("no seed shows it")


def of_table(name: str) -> Case:
    mutant = MUTANTS[name]
    return Case(mutant.patch, mutant.circumstances)


BEHIND = {"faults": ("isolate_leader", "crash"), "snapshot_every": 7, "fault_every_us": 400_000}

CASES = {
    "vote": of_table("votes_twice"),
    "ack": of_table("ack_before_sync"),
    "truncation": of_table("cuts_matching_suffixes"),
    "members": of_table("keeps_configurations_that_were_cut"),
    "snapshot": Case(acks_a_snapshot_that_is_not_stored, BEHIND),
    "client": of_table("answers_clients_before_commit"),
}
"""Kinds of mistakes whose schedules are short within seconds of processor time."""


@cache
def shrunk_of(name: str) -> tuple[FailedSeed, Shrunk]:
    """A case's first failure, and what it shrinks to; to be asked for while it is patched."""
    options, failure = CASES[name].fail()
    return failure, shrink(options, failure)


@pytest.mark.parametrize("name", first(1, CASES))
def test_a_failure_shrinks_to_a_short_schedule(
    name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.MonkeyPatch.context() as patch:
        CASES[name].patch(patch)
        failure, shrunk = shrunk_of(name)
        assert shrunk.schedule is not None, shrunk.text
        assert shrunk.events == len(shrunk.schedule.events) <= EVENTS_MAX, shrunk.text
        assert shrunk.events < shrunk.recorded
        assert shrunk.runs <= RUNS_MAX
        assert play(parse(shrunk.text)).invariant == failure.invariant
        assert f"broken: {failure.invariant}" in shrunk.text
        again = shrunk.text.split("# again: python -m raftlog.testing ")[1].splitlines()[0]
        assert main([*again.split(), "--no-shrink"]) == 1
        assert f"{failure.invariant}: " in capsys.readouterr().err.splitlines()[0]
    assert play(parse(shrunk.text)).invariant == "", "the right code breaks"


def test_nothing_in_a_shrunk_schedule_can_go() -> None:
    with pytest.MonkeyPatch.context() as patch:
        CASES["truncation"].patch(patch)
        failure, shrunk = shrunk_of("truncation")
        schedule = shrunk.schedule
        assert schedule is not None
        for place in range(len(schedule.events)):
            fewer = schedule.events[:place] + schedule.events[place + 1 :]
            assert play(schedule._replace(events=fewer)).invariant != failure.invariant


@pytest.mark.soak
def test_the_search_ends_when_it_has_played_enough() -> None:
    with pytest.MonkeyPatch.context() as patch:
        CASES["truncation"].patch(patch)
        failure, shrunk = shrunk_of("truncation")
        cluster = RecordedCluster(shrunk.options)
        with pytest.raises(AssertionError):
            cluster.run()
        events = cluster.events()
        search = Minimizer(
            EventSchedule(cluster.options, events), failure.invariant, 3 * len(events)
        )
        assert search.run()
        assert search.replays <= 10
        assert play(search.schedule).invariant == failure.invariant


@pytest.mark.soak
def test_of_a_verdict_about_progress_only_the_options_shrink() -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("raftlog.testing.shrinking.shrink.RUNS_MAX", 15)
        case = of_table("never_asks_again")
        case.patch(patch)
        options, failure = case.fail()
        shrunk = shrink(options, failure)
        assert shrunk.schedule is None
        assert set(shrunk.options.faults) < set(options.faults) or not options.faults
        assert "no schedule: the verdict is about what did not happen" in shrunk.text
        outcome = run_seed(shrunk.options)
        assert isinstance(outcome, FailedSeed)
        assert outcome.invariant == failure.invariant


@pytest.mark.soak
def test_a_failing_run_shows_its_schedule_and_keeps_it(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    kept = tmp_path / "kept.txt"
    with monkeypatch.context() as patch:
        unasserted(ack_before_sync)(patch)
        few = ["--seeds", "3", "--seconds", "1", "--processes", "1"]
        assert main([*few, "--save", str(kept)]) == 1
        assert kept.read_text() in capsys.readouterr().out
        assert main(["--replay", str(kept)]) == 1
        assert "broken: nothing is acknowledged before it is" in capsys.readouterr().err
        assert main([*few, "--no-shrink"]) == 1
        assert "group nodes" not in capsys.readouterr().out
    assert main(["--replay", str(kept)]) == 0
    assert "holds" in capsys.readouterr().out
    assert main(["--replay", str(tmp_path / "missing.txt")]) == 2


@pytest.mark.soak
def test_shrinking_does_not_depend_on_hash_seeds() -> None:
    program = (
        "from pytest import MonkeyPatch\n"
        "from raftlog.testing.simulation.options import SimOptions\n"
        "from raftlog.testing.simulation.runner import run_seed\n"
        "from raftlog.testing.shrinking.shrink import shrink\n"
        "from tests.raftlog.sim.mutants import MUTANTS\n"
        "MUTANTS['cuts_matching_suffixes'].patch(MonkeyPatch())\n"
        "options = SimOptions.draw(1)\n"
        "print(shrink(options, run_seed(options)).text)\n"
    )

    def text(hash_seed: str) -> bytes:
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        command = [sys.executable, "-c", program]
        done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, check=True)
        return done.stdout

    first = text("1")
    assert b"broken: a matching suffix is never cut" in first
    assert first == text("2")


def test_an_endless_file_is_no_schedule(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--replay", "/dev/zero"]) == 2
    assert "the limit for a schedule" in capsys.readouterr().err
