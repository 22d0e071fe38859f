"""Runs the Raft simulation for one random seed in detail, or for many seeds with a summary.

The report of a failure has the broken invariant, the last events before it, and the command that
reproduces it.
"""

import textwrap
import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from raftlog import launcher
from raftlog.testing.invariants.history import Violation, verdict
from raftlog.testing.simulation.cluster import RaftSimulation, SeedResult
from raftlog.testing.simulation.options import SimOptions
from raftlog.testing.simulation.overrides import arguments

TRACE_LINES = 60
TABLE_COLUMNS = 100
_NO_BREAK = "\x1f"


@dataclass(frozen=True, slots=True)
class FailedSeed:
    """The outcome of a seed whose simulation broke an invariant or raised an exception."""

    seed: int
    invariant: str
    """The invariant that broke, or the type of an exception from the code under test."""
    report: str
    """The error, the simulation's last events, and the command that reproduces the failure."""


@dataclass(slots=True)
class Summary:
    """The totals and the failures of a simulation over many seeds."""

    seeds: int = 0
    events: int = 0
    simulated_us: int = 0
    commits: int = 0
    terms: int = 0
    operations: Counter[str] = field(default_factory=Counter)
    probes: Counter[str] = field(default_factory=Counter)
    failures: list[FailedSeed] = field(default_factory=list)

    def add(self, outcome: SeedResult | FailedSeed) -> None:
        """Add the outcome of one seed's simulation to the totals, or to the list of failures."""
        self.seeds += 1
        if isinstance(outcome, FailedSeed):
            self.failures.append(outcome)
            return
        self.events += outcome.events
        self.simulated_us += outcome.simulated_us
        self.commits += outcome.commit
        self.terms += outcome.terms
        self.operations += outcome.operations
        self.probes += outcome.probes

    def lines(self) -> Iterator[str]:
        """Yield the lines of the final report: whether every invariant held, and the totals over
        all simulated seeds."""
        broken = [failed.seed for failed in self.failures]
        yield f"seed {broken[0]} broke an invariant" if broken else "every invariant held"
        yield f"{self.seeds} seeds, {self.simulated_us / 1e6:.0f} s simulated, {self.events} events"
        yield f"{self.commits} entries committed, {self.terms} terms led"
        yield _table("operations", self.operations)
        yield _table("paths", self.probes)


def replay_command(options: SimOptions) -> str:
    """Return the command line that repeats the simulation with exactly these `options`."""
    return f"python -m raftlog.testing {' '.join(arguments(options))} --trace"


def run_seed(options: SimOptions) -> SeedResult | FailedSeed:
    """Simulate a Raft cluster with `options`, to the end or until an invariant breaks or an
    exception is raised."""
    cluster = RaftSimulation(options)
    try:
        return cluster.run()
    except Exception as error:  # any exception of the code under test is a finding
        return failure(cluster, error)


def failure(cluster: RaftSimulation, error: Exception) -> FailedSeed:
    """Build the report on a simulation that `error` has ended, with its last events and the command
    that reproduces it."""
    options = cluster.options
    lines = [f"seed {options.seed} failed at {cluster.reactor.now_us()} us: {error!r}"]
    lines += [f"  {line}" for line in cluster.trace.lines(TRACE_LINES)]
    if not isinstance(error, Violation):
        lines += traceback.format_exception(error)
    lines += [f"  options: {options}", f"  again:   {replay_command(options)}"]
    return FailedSeed(options.seed, verdict(error), "\n".join(lines))


def run_many(
    seeds: Iterable[int],
    *,
    seconds: float = 10,
    processes: int = 1,
    on_progress: Callable[[Summary], None] | None = None,
    summary: Summary | None = None,
) -> Summary:
    """Simulate a Raft cluster for each of `seeds`, in order, in `processes` worker processes. Stop
    soon after the first failure.

    The results are added to `summary`, if given, which has the totals of earlier seeds.
    """
    summary = Summary() if summary is None else summary
    draws = (SimOptions.draw(seed, seconds=seconds) for seed in seeds)
    for outcome in _outcomes(draws, processes):
        summary.add(outcome)
        if on_progress is not None:
            on_progress(summary)
        if summary.failures:
            break
    return summary


def _outcomes(draws: Iterable[SimOptions], processes: int) -> Iterator[SeedResult | FailedSeed]:
    if processes == 1:
        yield from map(run_seed, draws)
        return
    with launcher.pool(processes) as pool:
        yield from pool.imap(run_seed, draws, chunksize=2)


def _table(title: str, counts: Counter[str]) -> str:
    """Format counts as a table, with as many per line as fit."""
    items = [f"{name} {count}".replace(" ", _NO_BREAK) for name, count in sorted(counts.items())]
    indent = " " * len("operations: ")
    text = f"{title + ':':<{len(indent)}}{', '.join(items)}"
    filled = textwrap.fill(text, TABLE_COLUMNS, subsequent_indent=indent, break_on_hyphens=False)
    return filled.replace(_NO_BREAK, " ")
