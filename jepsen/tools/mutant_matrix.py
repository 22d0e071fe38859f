"""Measures how fast the Jepsen tests detect each mutant (a deliberate bug in quorate): how many
random seeds a simulation needs, or how many seconds a test with real processes needs."""

import builtins
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import groupby
from math import inf
from pathlib import Path
from statistics import median_low
from typing import Final, NamedTuple

from jepsen.live import runs
from jepsen.live.runner import LivePlan
from jepsen.mutants.table import MUTANTS
from jepsen.mutants.trials import Trial
from jepsen.simulated import run_seed
from raftlog import launcher

SEEDS_MAX: Final = 50
TIME_LIMIT_S: Final = 60.0


class Attempt(NamedTuple):
    """One attempt to detect a deliberate bug. `trial` names the bug and the workload and faults
    that should expose it, and `seed` is the first random seed to try."""

    trial: Trial
    seed: int
    store: Path
    """An attempt with real processes, unlike a simulation, saves its history and report below this
    directory."""


class Caught(NamedTuple):
    """The result of one attempt to detect a deliberate bug: how soon the tests found it, and the
    names of the anomalies that exposed it."""

    after: float
    """How long the tests took to detect the deliberate bug: the number of random seeds tried in
    a simulation, or the seconds of a test with real processes. It is infinite if the bug was
    missed."""
    by: Sequence[str] = ()


class MatrixRow(NamedTuple):
    """The summary of all attempts to detect one deliberate bug with one workload and set of faults.
    `median` is the median number of seeds (simulated) or seconds (live) until detection."""

    trial: Trial
    median: float
    by: Sequence[str]
    """The names of the anomalies that exposed the mutant, the most frequent first."""


def matrix(trials: Sequence[Trial], times: int, store: Path) -> Iterator[MatrixRow]:
    """Measure how fast deliberate bugs are detected. Each of the `trials` names a bug, with a
    workload and faults that should expose it. Run each one `times` times, and yield a summary of
    its attempts.

    The attempts run one at a time, because tests with real processes would disturb each other.
    """
    attempts = [Attempt(each, 1 + n * SEEDS_MAX, store) for each in trials for n in range(times)]
    # a mutant cannot be removed from its process
    with launcher.pool(1, tasks_max=1) as pool:
        found = zip(attempts, pool.imap(make, attempts), strict=True)
        for trial, ended in groupby(found, key=lambda pair: pair[0].trial):
            yield row(trial, [caught for _, caught in ended])


def row(trial: Trial, found: Sequence[Caught]) -> MatrixRow:
    """Summarize the attempts to detect one deliberate bug: the median number of seeds or seconds
    that they needed, and the anomalies that exposed the bug."""
    names = Counter(name for caught in found for name in caught.by)
    return MatrixRow(
        trial, median_low([c.after for c in found]), [n for n, _ in names.most_common()]
    )


def make(attempt: Attempt) -> Caught:
    """Run quorate with a deliberate bug, and return how soon the suite detected it.

    A simulated attempt patches the bug into the calling process, and never removes it.
    """
    return _run(attempt) if attempt.trial.level == "live" else _simulate(attempt)


def _simulate(attempt: Attempt) -> Caught:
    trial = attempt.trial
    MUTANTS[trial.mutant].patch(builtins)
    for number in range(SEEDS_MAX):
        verdict = run_seed(trial.workload, trial.faults, attempt.seed + number).verdict
        if found := trial.caught_by(verdict.anomalies):
            return Caught(number + 1, found)
    return Caught(inf)


def _run(attempt: Attempt) -> Caught:
    trial = attempt.trial
    plan = LivePlan(trial.faults.split(","), TIME_LIMIT_S, attempt.seed, fail_fast=True)
    options = runs.RunOptions(trial.system, trial.workload, plan, mutants=[trial.mutant])
    began = time.monotonic()
    verdict = runs.make(options, runs.new_directory(attempt.store, options), lambda _: None)
    took_s = time.monotonic() - began
    found = trial.caught_by(verdict.anomalies)
    return Caught(took_s, found) if found else Caught(inf)
