"""Measures how fast each mutant is detected: in seeds of simulations, or seconds of live runs."""

from __future__ import annotations

import builtins
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import groupby
from math import inf
from pathlib import Path
from statistics import median_low
from typing import Final, NamedTuple

from jepsen import runs
from jepsen.live.runner import LivePlan
from jepsen.mutants.table import MUTANTS
from jepsen.mutants.trials import Trial
from jepsen.simulated import run_seed
from raftlog import launcher

SEEDS_MAX: Final = 50
TIME_LIMIT_S: Final = 60.0


class Attempt(NamedTuple):
    """One of several attempts at a trial."""

    trial: Trial
    seed: int
    store: Path
    """Directory for live runs."""


class Caught(NamedTuple):
    """The result of an attempt."""

    after: float
    """Seeds or seconds until the detection; infinite if the mutant survived."""
    by: Sequence[str] = ()


class MatrixRow(NamedTuple):
    """A row of the matrix."""

    trial: Trial
    median: float
    by: Sequence[str]
    """Anomalies, the most frequent ones first."""


def matrix(trials: Sequence[Trial], times: int, store: Path) -> Iterator[MatrixRow]:
    """Run all attempts one by one, because live runs would disturb each other."""
    attempts = [Attempt(each, 1 + n * SEEDS_MAX, store) for each in trials for n in range(times)]
    # a mutant cannot be removed from its process
    with launcher.pool(1, tasks_max=1) as pool:
        found = zip(attempts, pool.imap(make, attempts), strict=True)
        for trial, ended in groupby(found, key=lambda pair: pair[0].trial):
            yield row(trial, [caught for _, caught in ended])


def row(trial: Trial, found: Sequence[Caught]) -> MatrixRow:
    """Summarize all attempts at a trial."""
    names = Counter(name for caught in found for name in caught.by)
    return MatrixRow(
        trial, median_low([c.after for c in found]), [n for n, _ in names.most_common()]
    )


def make(attempt: Attempt) -> Caught:
    """Make an attempt. This changes quorate in the current process."""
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
