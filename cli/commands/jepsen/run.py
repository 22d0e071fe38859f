"""`quorate jepsen run` and `test-all` test real processes under faults."""

import random
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from cli.commands.jepsen.junit import JUnitFile, junit_option
from cli.commands.jepsen.machines import machine_options
from cli.commands.jepsen.option_groups import WithOptionGroups
from cli.commands.jepsen.replays import ReplayedRun, only_option, replay_option
from cli.commands.jepsen.seeds import run_seeds
from cli.commands.jepsen.suite import (
    CODES,
    check_model,
    choice,
    emit_verdict,
    model_option,
    mutant_option,
    store_option,
    tell_untested,
)
from cli.input.paths import InputFile
from cli.input.values import Seconds
from cli.shared_options import Number, output_option
from cli.terminal.output import emit_rows, note
from metadata.input.files import InvalidFile
from partitions.clients.tools.errors import Failed

if TYPE_CHECKING:
    from jepsen.checkers.verdict import Verdict
    from jepsen.live.runner import LivePlan, RunProgress, Watch
    from jepsen.live.runs import RunOptions
    from jepsen.remote.logins import Ssh
    from jepsen.systems.brokers import ClientSecurity

WEEK_S: Final = 604_800
AUTHENTICATION_S: Final = 10.0
OF_SECURITY: Final = ("security.", "ssl.", "sasl.", "enable.ssl.", "enable.sasl.", "https.")
time_limit_option: Final = click.option(
    "--time-limit",
    type=Seconds(1, WEEK_S),
    help="Seconds of faults in a run. Faults at the leader that do not fit are left out. A first "
    "partition, and faults that chance left out, add to it. [default: as long as the faults need, "
    "and at least 30]",
)


def _pairs(ctx: click.Context, param: click.Parameter, texts: Sequence[str]) -> dict[str, str]:
    pairs = [text.partition("=") for text in texts]
    if not all(name and equals for name, equals, _ in pairs):
        raise click.BadParameter("each value must have the form NAME=VALUE")
    return {name.replace("_", "-"): value for name, _, value in pairs}


system_option: Final = click.option(
    "--system-option",
    "-O",
    "system_options",
    metavar="NAME=VALUE",
    multiple=True,
    callback=_pairs,
    help="An option of the system's adapter, such as isolation=read-committed for postgres. An "
    "unknown name lists the options. May be repeated.",
)


start_timeout_option: Final = click.option(
    "--start-timeout",
    "start_timeout_s",
    type=Seconds(1, 3600),
    help="Seconds that a node may take to become ready, at its first start and after a fault. "
    "[default: 60]",
)
client_config_option: Final = click.option(
    "--client-config",
    type=InputFile(),
    help="With --system kafka-compatible: a Java or librdkafka client's settings file with TLS "
    "and credentials. The brokers' addresses are not taken from it.",
)


def _client_security(path: Path | None, systems: Sequence[str]) -> ClientSecurity | None:
    """Read the TLS and SASL settings of --client-config, or return None if it was not given.

    The file's other settings are ignored, because they could break the guarantees that a workload
    checks.
    """
    if path is None:
        return None
    from jepsen.systems.brokers import ClientSecurity
    from partitions.clients.tools.client_settings.client_files import read_client_file
    from partitions.clients.tools.client_settings.key_stores import with_contents
    from partitions.clients.tools.client_settings.security import parse

    if list(systems) != ["kafka-compatible"]:
        raise click.UsageError("--client-config is only for --system kafka-compatible.")
    try:
        found = with_contents(read_client_file(path).settings)
        settings = {name: value for name, value in found.items() if name.startswith(OF_SECURITY)}
        return ClientSecurity(settings, parse(settings, AUTHENTICATION_S))
    except (InvalidFile, Failed) as error:
        raise click.BadParameter(str(error), param_hint="'--client-config'") from error


def _preset(ctx: click.Context, param: click.Parameter, name: str | None) -> None:
    """Apply the named preset (a stored set of options that reproduces a published finding), by
    making its values the defaults of the command's other options."""
    from jepsen.tools.presets import PRESETS

    if name is not None:
        preset = PRESETS[name]
        ctx.default_map = dict(preset.options)
        note(f"{preset.finding}: {preset.published}")


@click.command(cls=WithOptionGroups, epilog="Example: quorate jepsen run --nemesis kill,pause")
@click.option(
    "--preset",
    type=choice("jepsen.tools.presets:PRESETS"),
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
@system_option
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
    help="Faults to inject, separated by commas. They are picked at random, and each one that you "
    "name occurs at least once. `none` injects no faults, and `all` picks from all faults as "
    "`test-all` does. `partition:ring` always injects that kind of partition.",
)
@click.option(
    "--links",
    type=choice("jepsen.links.kinds:KINDS"),
    help="How network links are broken: `namespaces` need root, `proxies` do not. [default: "
    "whichever can inject more of the faults here; `namespaces` in a tie]",
)
@machine_options
@client_config_option
@start_timeout_option
@time_limit_option
@click.option(
    "--each",
    "each_s",
    type=Seconds(1, WEEK_S),
    help="Instead of random faults, inject each fault in turn, for this many seconds. "
    "--time-limit then has no effect.",
)
@click.option(
    "--pace",
    type=Number(0.01, 100),
    default=1.0,
    show_default=True,
    help="Speed of the faults. With 5, they come five times as often and last a fifth of the time.",
)
@click.option("--seed", type=int, help="Seed of the random faults. [default: random, and printed]")
@click.option(
    "--seeds",
    type=click.IntRange(1, 100_000),
    help="Make this many runs, with seeds that count up from --seed. Print one summary, exit with "
    "the worst code, and keep only the runs that are not valid.",
)
@replay_option
@only_option
@click.option(
    "--clients",
    type=click.IntRange(1, 100),
    default=5,
    show_default=True,
    help="Number of concurrent clients. Without this option, workloads of databases also get a "
    "reader at each node, and spare writers during partitions.",
)
@click.option(
    "--rate",
    type=Number(0.1, 100_000),
    default=200.0,
    show_default=True,
    help="Operations per second, of all clients together.",
)
@click.option("--fail-fast", is_flag=True, help="Stop at the first anomaly.")
@mutant_option
@junit_option
@store_option
@output_option
def run(
    system: str,
    system_options: Mapping[str, str],
    workload: str | None,
    model: str | None,
    nemeses: str,
    links: str | None,
    nodes: int | None,
    ssh: Ssh | None,
    client_config: Path | None,
    start_timeout_s: float | None,
    time_limit: float | None,
    each_s: float | None,
    pace: float,
    seed: int | None,
    seeds: int | None,
    replay: ReplayedRun | None,
    only: str | None,
    clients: int,
    rate: float,
    fail_fast: bool,
    mutants: Sequence[str],
    junit: Path | None,
    store: Path,
    output: str,
) -> None:
    """Start a system, run clients under faults, heal all faults, and check the history."""
    from jepsen.clients.client import Unsuitable
    from jepsen.live import runs
    from jepsen.live.runner import LivePlan

    if replay is not None:
        replay.require_classes()
    workload = workload or next(iter(runs.workloads_of(system)), None)
    if workload is None:
        raise click.UsageError(
            f"No workload is known to fit {system}: add --workload, or compare its `kinds` with "
            "those in docs/jepsen/adapters.md#results."
        )
    seed = random.getrandbits(32) if seed is None else seed
    plan = LivePlan(
        _faults(nemeses), time_limit, seed, clients, rate, each_s, fail_fast, pace, start_timeout_s
    )
    if _is_default("nemeses") or nemeses == "all":
        plan = replace(plan, are_named=False)
    if _is_default("clients"):
        plan = replace(plan, clients=None)
    if replay is not None:
        schedule = replay.faults(only)
        names = list(dict.fromkeys(each.fault for each in schedule.faults))
        plan = replace(plan, faults=names, are_named=True, replay=schedule)
        system_options = replay.system_options(system, system_options)
    elif only is not None:
        raise click.UsageError("--only selects among the faults of a stored run: add --replay.")
    options = _options(system, system_options, workload, plan, nodes)
    if model is None and (reason := _too_strict(options)):
        raise click.UsageError(f"{reason}. To run it anyway, add --consistency-model serializable.")
    check_model(workload, model)
    model = model or options.consistency_model
    options = options._replace(links=links, mutants=mutants, consistency_model=model, ssh=ssh)
    options = options._replace(client_security=_client_security(client_config, [system]))
    if replay is not None:
        replay.check(options)
    results = JUnitFile(junit)
    try:
        directory = runs.new_directory(store, options)
    except Unsuitable as error:
        raise click.UsageError(str(error)) from error
    if seeds is None:
        note(f"{system}, {workload}, seed {seed}: {directory}")
        emit_verdict(output, directory, _make(options, directory, _show, results))
    else:
        note(f"{system}, {workload}, seeds {seed} to {seed + seeds - 1}")
        make = partial(_make, watch=lambda progress: None, results=results, is_one_of_seeds=True)
        run_seeds(options, seeds, directory, make, output)


def _is_default(parameter: str) -> bool:
    source = click.get_current_context().get_parameter_source(parameter)
    return source is click.core.ParameterSource.DEFAULT


def _make(
    options: RunOptions,
    directory: Path,
    watch: Watch,
    results: JUnitFile,
    *,
    is_one_of_seeds: bool = False,
) -> Verdict:
    from jepsen.live import runs
    from jepsen.plugins.options import recorded
    from jepsen.systems import SYSTEMS

    values = recorded(SYSTEMS[options.system], options.system_options)
    properties = {
        "seed": options.plan.seed,
        "nemesis": ",".join(options.plan.faults) or "none",
        "consistency_model": options.consistency_model,
        **{f"option.{name}": value for name, value in values.items()},
        "directory": directory,
    }
    name = options.workload + f" seed {options.plan.seed}" * is_one_of_seeds
    with results.case(options.system, name, properties) as case:
        case.outcome = verdict = runs.make(options, directory, watch)
        if is_one_of_seeds and runs.is_disposable(verdict):
            del properties["directory"]
    return verdict


def _options(
    system: str, given: Mapping[str, str], workload: str, plan: LivePlan, nodes: int | None = None
) -> RunOptions:
    """Build the options of a run, taking the default node count and model from the system."""
    from jepsen.clients.client import Unsuitable
    from jepsen.live import runs

    try:
        adapter = runs.adapter_of(system, given)
        count, model = runs.node_count(adapter, nodes), runs.promised_model(adapter, workload)
    except Unsuitable as error:
        raise click.UsageError(str(error)) from error
    return runs.RunOptions(
        system, workload, plan, count, consistency_model=model, system_options=given
    )


def _too_strict(options: RunOptions) -> str:
    """Return a message if the workload would check stronger guarantees than the consistency model
    of the system under test, and otherwise an empty string."""
    model = options.consistency_model
    try:
        check_model(options.workload, model)
    except click.BadParameter:
        return f"{options.workload} checks more than {model}, which {options.system} promises here"
    return ""


def _faults(names: str) -> Sequence[str]:
    from jepsen.faults import FAULTS, new_fault

    if names == "all":
        return list(FAULTS)
    found = [name for name in names.split(",") if name != "none"]
    for name in found:
        try:
            new_fault(name, random.Random())
        except ValueError as error:
            raise click.BadParameter(f"{error}, none", param_hint="'--nemesis'") from error
    return found


def _show(progress: RunProgress) -> None:
    counts = ", ".join(f"{count} {kind}" for kind, count in sorted(progress.ended.items()))
    faults = "; ".join(progress.faults) or progress.phase
    found = f"  {_named(progress.anomalies)} SO FAR" if progress.anomalies else ""
    note(f"  {counts}  [{faults}]{found}")


def _named(anomalies: Mapping[str, int]) -> str:
    return ", ".join(f"{count} {name}" for name, count in anomalies.items())


@click.command(
    "test-all", cls=WithOptionGroups, epilog="Example: quorate jepsen test-all --time-limit 60"
)
@click.option(
    "--system",
    "systems",
    type=choice("jepsen.systems:SYSTEMS"),
    multiple=True,
    default=("quorate", "store"),
    help="A system to test. May be repeated. [default: quorate and its store]",
)
@system_option
@machine_options
@client_config_option
@start_timeout_option
@time_limit_option
@click.option(
    "--seed", type=int, help="Seed of the first run; the others count up from it. [default: random]"
)
@junit_option
@store_option
@output_option
def test_all(
    systems: Sequence[str],
    system_options: Mapping[str, str],
    nodes: int | None,
    ssh: Ssh | None,
    client_config: Path | None,
    start_timeout_s: float | None,
    time_limit: float | None,
    seed: int | None,
    junit: Path | None,
    store: Path,
    output: str,
) -> None:
    """Run every workload that a system supports, under all faults."""
    from jepsen.checkers.verdict import worst
    from jepsen.live import runs
    from jepsen.live.not_tried import NOT_TRIED
    from jepsen.reports.outcomes import WORDS

    seed = random.getrandbits(32) if seed is None else seed
    rows, verdicts, results = [], [], JUnitFile(junit)
    client_security = _client_security(client_config, systems)
    for planned in _all_runs(systems, system_options, nodes, time_limit, seed):
        plan = replace(planned.plan, start_timeout_s=start_timeout_s)
        options = planned._replace(plan=plan, ssh=ssh, client_security=client_security)
        directory = runs.new_directory(store, options)
        verdict = _make(options, directory, lambda progress: None, results)
        row = {"system": options.system, "workload": options.workload, "seed": options.plan.seed}
        note(f"{row['system']}, {row['workload']}, seed {row['seed']}: {WORDS[verdict.valid]}")
        tell_untested(verdict)
        if NOT_TRIED in verdict.figures:
            note(f"{NOT_TRIED}: {verdict.figures[NOT_TRIED]}")
        verdicts.append(verdict)
        effects = [each["had_effect"] for each in verdict.figures.get("effects", ())]
        counts = {"injected": len(effects), "no_effect": effects.count(False)}
        rows.append(row | {"verdict": WORDS[verdict.valid], **counts, "run": str(directory)})
    emit_rows(output, rows, {name: name.upper().replace("_", " ") for name in rows[0]})
    click.get_current_context().exit(CODES[worst(verdicts)])


def _all_runs(
    systems: Sequence[str],
    given: Mapping[str, str],
    nodes: int | None,
    time_limit: float | None,
    seed: int,
) -> list[RunOptions]:
    """Plan one run for each workload that each system supports.

    A system gets only those of the `given` options that it declares. An option that no system
    declares is passed to all of them, so that it is reported as unknown.
    """
    from jepsen.live import runs
    from jepsen.live.runner import LivePlan
    from jepsen.plugins.options import declared
    from jepsen.systems import SYSTEMS

    known = {system: declared(SYSTEMS[system]) for system in systems}
    unknown = set(given).difference(*known.values())
    found: list[RunOptions] = []
    for system in systems:
        own = {name: text for name, text in given.items() if name in {*known[system], *unknown}}
        for workload in runs.workloads_of(system):
            plan = LivePlan(_faults("all"), time_limit, seed + len(found), are_named=False)
            options = _options(system, own, workload, plan, nodes)
            if reason := _too_strict(options):
                note(f"left out: {reason}")
            else:
                found.append(options)
    if not found:
        raise click.UsageError(f"No workload is known to fit {', '.join(systems)}: use `run`.")
    return found
