"""`quorate jepsen run` and `test-all`: runs with real processes."""

from __future__ import annotations

import random
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from cli.commands.jepsen.suite import (
    CODES,
    check_model,
    choice,
    emit_verdict,
    model_option,
    mutant_option,
    store_option,
)
from cli.input.values import Seconds
from cli.shared_options import Number, output_option
from cli.terminal.output import emit_rows, note

if TYPE_CHECKING:
    from jepsen.live.runner import Progress

WEEK_S: Final = 604_800
time_limit_option: Final = partial(
    click.option, "--time-limit", type=Seconds(1, WEEK_S), default=30.0, show_default=True
)


def _preset(ctx: click.Context, param: click.Parameter, name: str | None) -> None:
    """Make the preset's options the defaults of the other options."""
    from jepsen.presets import PRESETS

    if name is not None:
        preset = PRESETS[name]
        ctx.default_map = dict(preset.options)
        note(f"{preset.finding}: {preset.published}")


@click.command(epilog="Example: quorate jepsen run --nemesis kill,pause --time-limit 30")
@click.option(
    "--preset",
    type=choice("jepsen.presets:PRESETS"),
    callback=_preset,
    is_eager=True,
    expose_value=False,
    help="A set of options that reproduces a published finding, for example `pysyncobj`. Other "
    "options override it.",
)
@click.option(
    "--system",
    type=choice("jepsen.systems:SYSTEMS"),
    default="quorate",
    help="The system to test; your own as MODULE:CLASS.",
)
@click.option(
    "--workload",
    type=choice("jepsen.workloads:WORKLOADS"),
    help="The workload of the clients; your own as MODULE:CLASS. [default: the first that the "
    "system supports, `queue` for brokers]",
)
@model_option
@click.option(
    "--nemesis",
    "nemeses",
    default="kill,pause,partition,slow,loss",
    show_default=True,
    help="Faults to inject, separated by commas; a random selection each time. `none`: no "
    "faults. `partition:ring` is always this kind of partition.",
)
@click.option(
    "--links",
    type=choice("jepsen.links.kinds:KINDS"),
    help="How network links are broken: `namespaces` need root, `proxies` do not. [default: "
    "what can do most of the faults here, `namespaces` if both can]",
)
@click.option("--nodes", type=click.IntRange(1, 9), default=3, show_default=True)
@time_limit_option(help="Seconds of random faults.")
@click.option(
    "--each",
    "each_s",
    type=Seconds(1, WEEK_S),
    help="Instead of random faults: each fault in turn, for this many seconds. --time-limit has no "
    "effect then.",
)
@click.option(
    "--pace",
    type=Number(0.01, 100),
    default=1.0,
    show_default=True,
    help="Speed of the faults. With 5, they come five times as often and last a fifth of the time.",
)
@click.option("--seed", type=int, help="Seed of the random faults. [default: random, and printed]")
@click.option("--clients", type=click.IntRange(1, 100), default=5, show_default=True)
@click.option(
    "--rate",
    type=Number(0.1, 100_000),
    default=200.0,
    show_default=True,
    help="Operations per second.",
)
@click.option("--fail-fast", is_flag=True, help="Stop at the first anomaly.")
@mutant_option
@store_option
@output_option
def run(
    system: str,
    workload: str | None,
    model: str | None,
    nemeses: str,
    links: str | None,
    nodes: int,
    time_limit: float,
    each_s: float | None,
    pace: float,
    seed: int | None,
    clients: int,
    rate: float,
    fail_fast: bool,
    mutants: Sequence[str],
    store: Path,
    output: str,
) -> None:
    """Start a system, run clients under faults, heal all faults, and check the history."""
    from jepsen import runs
    from jepsen.clients.client import Unsuitable
    from jepsen.live.runner import Plan

    workload = workload or next(iter(runs.workloads_of(system)), None)
    if workload is None:
        raise click.UsageError(f"No workload is known to fit {system}: add --workload.")
    check_model(workload, model)
    seed = random.getrandbits(32) if seed is None else seed
    plan = Plan(_faults(nemeses), time_limit, seed, clients, rate, each_s, fail_fast, pace)
    options = runs.RunOptions(
        system, workload, plan, nodes, links, mutants, consistency_model=model
    )
    try:
        directory = runs.new_directory(store, options)
    except Unsuitable as error:
        raise click.UsageError(str(error)) from error
    note(f"{system}, {workload}, seed {seed}: {directory}")
    verdict = runs.make(options, directory, _show)
    emit_verdict(output, directory, verdict)


def _faults(names: str) -> Sequence[str]:
    from jepsen.faults import new_fault

    found = [name for name in names.split(",") if name != "none"]
    for name in found:
        try:
            new_fault(name, random.Random())
        except ValueError as error:
            raise click.BadParameter(f"{error}, none", param_hint="'--nemesis'") from error
    return found


def _show(progress: Progress) -> None:
    counts = ", ".join(f"{count} {kind}" for kind, count in sorted(progress.ended.items()))
    faults = "; ".join(progress.faults) or progress.phase
    found = f"  {_named(progress.anomalies)} SO FAR" if progress.anomalies else ""
    note(f"  {counts}  [{faults}]{found}")


def _named(anomalies: Mapping[str, int]) -> str:
    return ", ".join(f"{count} {name}" for name, count in anomalies.items())


@click.command("test-all", epilog="Example: quorate jepsen test-all --time-limit 60")
@click.option(
    "--system",
    "systems",
    type=choice("jepsen.systems:SYSTEMS"),
    multiple=True,
    default=("quorate", "store"),
    help="A system to test. May be repeated. [default: quorate and its store]",
)
@time_limit_option(help="Seconds for each run.")
@click.option(
    "--seed", type=int, help="Seed of the first run; the others count up from it. [default: random]"
)
@store_option
@output_option
def test_all(
    systems: Sequence[str], time_limit: float, seed: int | None, store: Path, output: str
) -> None:
    """Run every workload that a system supports, under all faults."""
    from jepsen import runs
    from jepsen.checkers.verdict import worst
    from jepsen.faults import FAULTS
    from jepsen.live.runner import Plan
    from jepsen.reports.outcomes import WORDS

    seed = random.getrandbits(32) if seed is None else seed
    rows, verdicts = [], []
    for system in systems:
        for workload in runs.workloads_of(system):
            options = runs.RunOptions(system, workload, Plan(list(FAULTS), time_limit, seed))
            directory = runs.new_directory(store, options)
            verdict = runs.make(options, directory, lambda progress: None)
            note(f"{system}, {workload}, seed {seed}: {WORDS[verdict.valid]}")
            verdicts.append(verdict)
            rows.append(
                {
                    "system": system,
                    "workload": workload,
                    "seed": seed,
                    "verdict": WORDS[verdict.valid],
                    "run": str(directory),
                }
            )
            seed += 1
    emit_rows(output, rows, {name: name.upper() for name in rows[0]})
    click.get_current_context().exit(CODES[worst(verdicts)])
