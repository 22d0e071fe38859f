"""`quorate jepsen simulate` runs the suite's workloads on brokers with a virtual network and
disk."""

import itertools
import os
import random
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from cli.commands.jepsen.suite import CODES, choice, mutant_option, store_option, tell_untested
from cli.input.param_type import ParamType
from cli.input.values import Seconds
from cli.shared_options import output_option
from cli.terminal.output import emit_rows, note
from partitions.clients.tools.errors import Failed

if TYPE_CHECKING:
    from jepsen.simulated import RunOutcome

PROGRESS_S: Final = 5.0
KEPT_MAX: Final = 10
"""At most this many failed runs are stored. For later failures, only the command that repeats them
is printed."""
COLUMNS: Final = {
    "workload": "WORKLOAD",
    "faults": "FAULTS",
    "valid": "VALID",
    "invalid": "INVALID",
    "unknown": "UNKNOWN",
    "operations": "OPERATIONS",
    "simulated_s": "SIMULATED (S)",
    "injected": "INJECTED",
    "no_effect": "NO EFFECT",
}


class Numbers(ParamType[tuple[int, ...]]):
    """Parses the value of `--only`: comma-separated numbers of faults, or `none`."""

    name = "numbers"

    def convert(self, value: Any, param: Any, ctx: Any) -> tuple[int, ...]:
        try:
            return () if value == "none" else tuple(int(number) for number in value.split(","))
        except ValueError:
            self.fail(f"{value!r} is not a list of numbers", param, ctx)


class Faults(ParamType[tuple[str, ...]]):
    """Parses the value of `--nemesis`: comma-separated names of simulated faults, or `none`."""

    name = "faults"

    def convert(self, value: Any, param: Any, ctx: Any) -> tuple[str, ...]:
        from jepsen.simulated.faults import new_fault

        try:
            names = tuple(value.split(",")) if value != "none" else ()
            for name in names:
                new_fault(name, random.Random())
        except ValueError as error:
            self.fail(str(error), param, ctx)
        return names


@click.command(epilog="Example: quorate jepsen simulate --scenario storm --seeds 100")
@click.option(
    "--workload",
    type=choice("jepsen.simulated:WORKLOADS"),
    help="The workload of the clients. [default: those of each scenario; `queue` with --nemesis]",
)
@click.option(
    "--scenario",
    "scenarios",
    type=choice("jepsen.simulated:SCENARIOS"),
    multiple=True,
    help="A scripted sequence of faults. May be repeated. [default: all]",
)
@click.option(
    "--nemesis",
    type=Faults(),
    help="Instead of scenarios, inject a random selection of these faults in each run.",
)
@click.option(
    "--seeds", type=click.IntRange(1), default=1, show_default=True, help="Number of seeds."
)
@click.option(
    "--time-limit",
    "time_limit_s",
    type=Seconds(0, min_open=True),
    help="Instead of --seeds, try one seed after another for this long.",
)
@click.option("--seed", type=int, help="The first seed. [default: random, and printed]")
@click.option(
    "--only",
    type=Numbers(),
    help="Of the faults that a seed schedules, inject only those with these numbers, counted from "
    "0.",
)
@mutant_option
@click.option(
    "--processes",
    type=click.IntRange(1),
    help="Processes to run in parallel. [default: one per core]",
)
@store_option
@output_option
def simulate(
    workload: str | None,
    scenarios: tuple[str, ...],
    nemesis: tuple[str, ...] | None,
    seeds: int,
    time_limit_s: float | None,
    seed: int | None,
    only: tuple[int, ...] | None,
    mutants: tuple[str, ...],
    processes: int | None,
    store: Path,
    output: str,
) -> None:
    """Run a workload on simulated brokers. The same seed always gives the same run.

    The first failed runs are saved in the directory of --store. If there is only one run, it is
    saved even if it passes.
    """
    from jepsen.checkers.verdict import worst
    from jepsen.simulated import SCENARIOS, SimulationPlan, default_workloads
    from jepsen.simulated.sweep import sweep, sweep_for

    if scenarios and nemesis is not None:
        raise click.UsageError("Scenarios have their own faults: use --scenario or --nemesis.")
    if time_limit_s is not None and seeds > 1:
        raise click.UsageError("Use --seeds or --time-limit.")
    seed = random.getrandbits(32) if seed is None else seed
    faults = [nemesis] if nemesis is not None else scenarios or SCENARIOS
    plans = (
        SimulationPlan(each, name, number, only, mutants)
        for number in (range(seed, seed + seeds) if time_limit_s is None else itertools.count(seed))
        for name in faults
        for each in ([workload] if workload else default_workloads(name, number))
    )
    processes = processes or os.process_cpu_count() or 1
    count = None
    if time_limit_s is None:
        listed = list(plans)
        count = len(listed)
        note(f"runs: {count}, first seed: {seed}")
        outcomes = sweep(listed, processes)
    else:
        note(f"seconds: {time_limit_s:g}, first seed: {seed}")
        outcomes = sweep_for(plans, processes, time_limit_s)
    try:
        found = list(_watched(outcomes, count, store))
    except ChildProcessError as error:
        raise Failed(str(error)) from error
    emit_rows(output, _rows(found), COLUMNS)
    click.get_current_context().exit(CODES[worst(outcome.verdict for outcome in found)])


def _watched(
    outcomes: Iterable[RunOutcome], count: int | None, store: Path
) -> Iterator[RunOutcome]:
    failed, said = 0, time.monotonic()
    for number, outcome in enumerate(outcomes, start=1):
        if outcome.history and failed < KEPT_MAX:
            _keep(outcome, store)
        if count == 1:
            tell_untested(outcome.verdict)
        if not outcome.verdict.valid:
            failed += 1
            _explain(outcome, shrink_it=failed == 1)
        if time.monotonic() - said > PROGRESS_S:
            said = time.monotonic()
            note(f"  {number}{f' of {count}' if count else ''} runs, {failed} failed")
        yield replace(outcome, history=(), trace="")


def _keep(outcome: RunOutcome, store: Path) -> None:
    from jepsen.simulated.stored_runs import save

    plan = outcome.plan
    note(f"{plan.workload}, {plan.name}, seed {plan.seed}: {save(store, outcome)}")


def _explain(outcome: RunOutcome, *, shrink_it: bool) -> None:
    """Print a failed run's anomalies, and the command that repeats it.

    With `shrink_it`, also search for a smaller set of faults that still makes the run fail.
    """
    from jepsen.reports.anomalies import told
    from jepsen.simulated.shrinking import describe_faults, shrink
    from raftlog.testing.livelock import Livelock

    for line in told(outcome.verdict.anomalies, examples_max=1):
        note(f"  {line}")
    if outcome.verdict.valid is None:
        note(f"  unknown: {'; '.join(outcome.verdict.doubts())}")
    note(f"  again: {outcome.plan.command()}")
    shrink_it &= Livelock.__name__ not in outcome.verdict.anomalies  # each try would take minutes
    if shrink_it and outcome.verdict.anomalies and outcome.plan.only is None:
        shorter = shrink(outcome)
        faults = describe_faults(shorter)
        note(f"  {len(faults)} of {len(describe_faults(outcome))} faults are enough:")
        for fault in faults:
            note(f"    {fault}")
        note(f"  again: {shorter.plan.command()}")


def _rows(found: Sequence[RunOutcome]) -> list[dict[str, Any]]:
    """Summarize the outcomes in one row for each combination of workload and faults."""
    rows: dict[tuple[str, str], list[RunOutcome]] = {}
    for outcome in sorted(found, key=lambda outcome: (outcome.plan.name, outcome.plan.workload)):
        rows.setdefault((outcome.plan.workload, outcome.plan.name), []).append(outcome)
    return [_row(*names, outcomes) for names, outcomes in rows.items()]


def _row(workload: str, faults: str, outcomes: Sequence[RunOutcome]) -> dict[str, Any]:
    valid = [outcome.verdict.valid for outcome in outcomes]
    effects = [row for each in outcomes for row in each.verdict.figures.get("effects", ())]
    return {
        "workload": workload,
        "faults": faults,
        "valid": valid.count(True),
        "invalid": valid.count(False),
        "unknown": valid.count(None),
        "failed": sorted(outcome.plan.seed for outcome in outcomes if not outcome.verdict.valid),
        "operations": sum(outcome.operations for outcome in outcomes),
        "simulated_s": round(sum(outcome.simulated_us for outcome in outcomes) / 1e6),
        "injected": len(effects),
        "no_effect": sum(row["had_effect"] is False for row in effects),
    }
