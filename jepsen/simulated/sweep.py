"""Runs many simulations in parallel processes."""

import builtins
import gc
import signal
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, islice, takewhile
from multiprocessing import active_children
from multiprocessing.process import BaseProcess
from queue import Empty, SimpleQueue
from typing import Final

from jepsen.mutants.table import MUTANTS
from jepsen.simulated.plan import SimulationPlan
from jepsen.simulated.runner import RunOutcome, simulate
from raftlog import launcher

WATCH_S: Final = 0.5
RUNS_MAX: Final = 50
"""A worker process is replaced after this many runs, because each one leaves fragmented memory
behind."""
YOUNG_OBJECTS: Final = 100_000
"""The new objects between two garbage collections in a worker. Most live only for one event."""


def sweep(plans: Sequence[SimulationPlan], processes: int) -> Iterator[RunOutcome]:
    """Run a simulation for each plan, in up to `processes` processes, and yield the outcomes in any
    order.

    With several plans, valid outcomes come without their history and event log. All plans must have
    the same mutants (bugs planted on purpose). The mutants also stay applied in the calling
    process, so that it can rerun a failed plan.
    """
    mutants = plans[0].mutants
    _apply(mutants)
    if len(plans) == 1:
        yield simulate(plans[0])
        return
    yield from _in_workers(iter(plans), processes, mutants)


def sweep_for(
    plans: Iterator[SimulationPlan], processes: int, seconds: float
) -> Iterator[RunOutcome]:
    """Simulate plans from an endless iterator, and yield the results in any order. After `seconds`
    no run begins, except the first one.

    With `processes` 1 they run in the calling process, where a profiler or coverage.py sees them.
    """
    due_s, first = time.monotonic() + seconds, next(plans)
    in_time = chain([first], takewhile(lambda _: time.monotonic() < due_s, plans))
    _apply(first.mutants)
    if processes == 1:
        yield from map(_brief, in_time)
        return
    yield from _in_workers(in_time, processes, first.mutants)


def _in_workers(
    plans: Iterator[SimulationPlan], processes: int, mutants: Sequence[str]
) -> Iterator[RunOutcome]:
    """Simulate the plans in a pool, and raise ChildProcessError if one of its workers dies.

    The pool itself would replace the worker, and wait for its result for ever.
    """
    ended, running = SimpleQueue[RunOutcome | BaseException](), 0
    others, workers = set(active_children()), set[BaseProcess]()
    with launcher.pool(processes, partial(_begin, mutants), RUNS_MAX) as pool:
        while True:
            for plan in islice(plans, processes - running):
                pool.apply_async(_brief, (plan,), callback=ended.put, error_callback=ended.put)
                running += 1
            if not running:
                return
            workers = {each for each in workers if each.exitcode != 0}
            workers |= set(active_children()) - others
            for code in filter(None, [each.exitcode for each in workers]):
                raise ChildProcessError(f"a process of the simulation has ended with status {code}")
            try:
                outcome, running = ended.get(timeout=WATCH_S), running - 1
            except Empty:
                continue
            if isinstance(outcome, BaseException):
                raise outcome
            yield outcome


def _begin(mutants: Sequence[str]) -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C ends the parent, which ends the pool
    _apply(mutants)
    gc.freeze()  # the modules stay, and would be scanned before every run
    gc.set_threshold(YOUNG_OBJECTS)


def _apply(mutants: Sequence[str]) -> None:
    for name in mutants:
        MUTANTS[name].patch(builtins)


def _brief(plan: SimulationPlan) -> RunOutcome:
    gc.collect()  # automatic collections are too rare: they count objects, and some here are large
    outcome = simulate(plan)
    return replace(outcome, history=(), trace="") if outcome.verdict.valid else outcome
