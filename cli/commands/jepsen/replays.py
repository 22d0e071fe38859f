"""The options `--replay` and `--only` of `quorate jepsen run` repeat the faults of a stored run."""

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click
from click.core import ParameterSource

from cli.input.paths import UserPath
from cli.terminal.output import note

if TYPE_CHECKING:
    from jepsen.histories.injections import RecordedSchedule
    from jepsen.live.runs import RunOptions

OF_NEW_FAULTS: Final = ("preset", "nemeses", "time_limit", "each_s", "pace")
"""The parameters that a replay has no use for."""


@dataclass(frozen=True, slots=True)
class RecordedOptions:
    """The fields of a run's results that a replay takes over."""

    system: str
    system_options: dict[str, str | int | float | bool]
    workload: str
    consistency_model: str | None
    nodes: int
    links: str | None
    ssh: list[str] | None
    mutants: list[str]
    seed: int
    clients: int
    clients_given: bool
    rate: float
    start_timeout_s: float | None
    has_client_config: bool


@dataclass(frozen=True, slots=True)
class ReplayedRun:
    options: RecordedOptions
    schedule: RecordedSchedule
    is_original: bool
    """If not, the run may be a stranger's, and what can run code counts only if it is typed."""

    def defaults(self) -> dict[str, Any]:
        """Return the recorded options, by the names of the command's parameters."""
        options = self.options
        values = {
            "system": options.system,
            "workload": options.workload,
            "model": options.consistency_model,
            "nodes": str(options.nodes),
            "links": None if options.ssh else options.links,
            "mutants": options.mutants,
            "seed": options.seed,
            "clients": options.clients if options.clients_given else None,
            "rate": options.rate,
            "start_timeout_s": options.start_timeout_s,
        }
        withheld = self._withheld_classes()
        return {name: it for name, it in values.items() if it is not None and name not in withheld}

    def _withheld_classes(self) -> dict[str, str]:
        """Return the options that are not taken over, because they would import a module."""
        from jepsen.reports.suspects import classes_named

        return {} if self.is_original else classes_named(self.options.system, self.options.workload)

    def require_classes(self) -> None:
        """Refuse to go on without a system or workload that was not taken over."""
        classes = self._withheld_classes().items()
        _require([(f"--{name}", value) for name, value in classes if not _is_typed(name)])

    def system_options(self, system: str, given: Mapping[str, str]) -> dict[str, str]:
        """Add the recorded options of the adapter to the given ones, and show the former."""
        from jepsen.plugins.options import declared
        from jepsen.reports.secrets import is_masked
        from jepsen.systems import SYSTEMS

        taken, known = {}, declared(SYSTEMS[system])
        for name, value in self.options.system_options.items():
            if name in given or name not in known or value == known[name].default:
                continue
            if is_masked(value):
                raise click.UsageError(f"The run's secrets were not recorded: add -O {name}=VALUE.")
            taken[name] = str(value)
        if not self.is_original:
            _require([("-O", f"{name}={taken[name]}") for name in taken if known[name].is_any_text])
        for name, value in taken.items():
            note(f"as in the recorded run: -O {name}={value}")
        return {**taken, **given}

    def faults(self, only: str | None) -> RecordedSchedule:
        """Return the faults that `--only` selects, and show them."""
        from jepsen.faults import replays
        from jepsen.histories.injections import healed_together
        from jepsen.reports.suspects import listed

        ctx, schedule = click.get_current_context(), self.schedule
        for param in ctx.command.params:
            if param.name in OF_NEW_FAULTS and _is_typed(param.name):
                raise click.UsageError(
                    f"--replay takes its faults from the run: omit {param.opts[0]}."
                )
        if only is not None:
            try:
                schedule = replays.only(schedule, {*only.split(",")} - {"none"})
            except ValueError as error:
                raise click.BadParameter(str(error), param_hint="'--only'") from error
        for group in healed_together(schedule.faults):
            note(f"to repeat: {listed(group)}")
        return schedule

    def check(self, options: RunOptions) -> None:
        """Refuse a run that lacks something that the recorded one had."""
        recorded = self.options
        if options.nodes != recorded.nodes:
            raise click.UsageError(
                f"The faults are for {recorded.nodes} nodes, not {options.nodes}."
            )
        if recorded.ssh and options.ssh is None and not _is_typed("nodes"):
            raise click.UsageError(
                f"The run was on other machines: add {_to_paste(recorded.ssh)}, or --nodes "
                f"{recorded.nodes} for this machine."
            )
        is_same_system = options.system == recorded.system
        if recorded.has_client_config and is_same_system and options.client_security is None:
            raise click.UsageError("The run's credentials were not recorded: add --client-config.")


def _require(options: Sequence[tuple[str, str]]) -> None:
    """Refuse the replay of a copied run that has these options, and say how to accept them."""
    if words := [word for option in options for word in option]:
        raise click.UsageError(
            "The run is a copy or a bug report, so options that can run code or name a server are "
            f"not taken over. If you trust them, add: {_to_paste(words)}"
        )


def _to_paste(words: Sequence[str]) -> str:
    """Quote words from a file for a shell, and escape what a terminal would not show."""
    text = shlex.join(words)
    return text if text.isprintable() else ascii(text)


def _is_typed(parameter: str) -> bool:
    source = click.get_current_context().get_parameter_source(parameter)
    return source is ParameterSource.COMMANDLINE


def _read(ctx: click.Context, param: click.Parameter, directory: Path | None) -> ReplayedRun | None:
    """Read a stored run, and make its options the defaults of the command's other options."""
    if directory is None:
        return None
    import msgspec

    from cli.commands.jepsen.machines import NODES_MAX
    from jepsen.clients.client import Unsuitable
    from jepsen.faults import replays
    from jepsen.histories.injections import SCHEDULE, RecordedSchedule
    from jepsen.reports.run_directories import is_original, read_results

    try:
        results = read_results(directory)
        if results.get(SCHEDULE) is None:
            raise click.BadParameter(
                f"{directory} has no record of its faults: it is not a live run with a verdict, or "
                "an earlier release made it. Its report has a command with the same seed"
            )
        options = msgspec.convert(results, RecordedOptions)
        schedule = msgspec.convert(results[SCHEDULE], RecordedSchedule)
        replay = ReplayedRun(options, schedule, is_original(directory, results))
        replays.check(replay.schedule, range(1, min(options.nodes, NODES_MAX) + 1))
    except Unsuitable as error:
        raise click.BadParameter(str(error)) from error
    except (msgspec.ValidationError, ValueError) as error:
        raise click.BadParameter(f"the results in {directory} are damaged: {error}") from error
    ctx.default_map = replay.defaults()
    return replay


replay_option: Final = click.option(
    "--replay",
    type=UserPath(exists=True, file_okay=False),
    metavar="DIRECTORY",
    callback=_read,
    is_eager=True,
    help="Repeat the faults of this run or bug report: at their times, and at the nodes with the "
    "same roles. The run's other options are the defaults. For a copy or a bug report, give again "
    "those that can run code.",
)
only_option: Final = click.option(
    "--only",
    metavar="FAULTS",
    help="With --replay: repeat only the faults with these numbers or names, separated by commas, "
    "or `none`.",
)
