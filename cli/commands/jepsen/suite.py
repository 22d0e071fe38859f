"""The commands of `quorate jepsen` share these exit codes, options and output of verdicts."""

import signal
import threading
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from traceback import format_exc
from typing import TYPE_CHECKING, Any, Final

import click

from cli.input.param_type import ParamType
from cli.input.paths import UserPath
from cli.terminal.output import emit_record, emit_rows, note
from partitions.clients.tools.errors import Failed

if TYPE_CHECKING:
    from jepsen.checkers.verdict import Verdict
    from jepsen.reports.suspects import Suspects

VALID, INVALID, UNKNOWN, BAD_ARGUMENTS, CRASH = 0, 1, 2, 254, 255
CODES: Final = {True: VALID, False: INVALID, None: UNKNOWN}
METAVAR_MAX: Final = 200
"""`--help` lists an option's choices only if they take fewer characters than this. Longer lists
appear only in the documentation and in error messages."""
AVAILABILITY: Final = {
    "fault": "FAULT",
    "whom": "TARGETS",
    "without_writes_s": "UNAVAILABLE (S)",
    "writes_after_heal_s": "RECOVERY (S)",
}


class Suite(click.Group):
    """A command group with Jepsen's exit codes.

    They are 0 for valid, 1 for invalid, 2 for unknown, 254 for bad arguments, and 255 for a crash.
    """

    def invoke(self, ctx: click.Context) -> Any:
        """Run the subcommand. Threads that an adapter leaves behind do not keep it from exiting."""
        from jepsen.plugins import deadlines

        before = set(threading.enumerate())
        try:
            return self._invoke(ctx)
        except (click.exceptions.Exit, KeyboardInterrupt) as error:
            code = getattr(error, "exit_code", deadlines.INTERRUPTED)
            deadlines.limit_exit(code, set(threading.enumerate()) - before)
            raise

    def _invoke(self, ctx: click.Context) -> Any:
        """Run the subcommand, and map its exceptions to Jepsen's exit codes."""
        from jepsen.clients.client import Unsuitable

        # These signals heal the faults, and stop the nodes in order. trio only handles SIGINT,
        # which background jobs of a shell ignore.
        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
        if signal.getsignal(signal.SIGHUP) is signal.SIG_DFL:  # nohup ignores it
            signal.signal(signal.SIGHUP, signal.getsignal(signal.SIGTERM))
        try:
            return super().invoke(ctx)
        except click.UsageError as error:
            error.exit_code = BAD_ARGUMENTS  # type: ignore[misc]
            raise
        except Unsuitable as error:
            note(f"quorate: {error}")
            ctx.exit(CRASH)
        except KeyboardInterrupt:
            note(
                "quorate: interrupted; `quorate jepsen analyze DIRECTORY` checks the history of an "
                "unfinished run"
            )
            raise
        except Failed, click.ClickException, click.exceptions.Exit, click.Abort, BrokenPipeError:
            raise
        except Exception:  # Python's own exit code would say that the system is at fault
            note(*format_exc().splitlines())
            ctx.exit(CRASH)


def choice(table: str) -> ParamType[str]:
    """Return a parameter type that accepts the keys of `table`, given as `module:attribute`.

    The module is imported only when the names are needed.
    """

    class Name(ParamType[str]):
        name = "name"

        def get_metavar(self, param: click.Parameter, ctx: click.Context) -> str | None:
            """List the accepted names for `--help`, or return None if the list is too long."""
            names = "|".join(self._names())
            return f"[{names}]" if len(names) < METAVAR_MAX else None

        def _names(self) -> Any:
            from importlib import import_module

            package, attribute = table.split(":")
            return getattr(import_module(package), attribute)

        def convert(self, value: Any, param: Any, ctx: Any) -> str:
            """Return the option's value if it is one of the accepted names, and otherwise fail with
            a usage error.

            The accepted names are imported only now, and not when the option is defined, to keep
            startup fast.
            """
            names = self._names()
            if value not in names:
                self.fail(f"{value!r} is not one of {', '.join(names)}", param, ctx)
            return str(value)

    return Name()


mutant_option = click.option(
    "--mutant",
    "mutants",
    type=choice("jepsen.mutants:MUTANTS"),
    multiple=True,
    help="A deliberate bug to add to quorate, which the run should detect. `quorate jepsen "
    "mutants` runs each one with the faults that reveal it. May be repeated.",
)
model_option = click.option(
    "--consistency-model",
    "model",
    type=choice("jepsen.checkers.transactions.isolation:MODELS"),
    help="The isolation that the system promises for transactions, by Elle's names: "
    "read-uncommitted, read-committed, repeatable-read, snapshot-isolation, serializable... "
    "Anomalies that this model allows are counted, but do not fail the run. [default: "
    "strict-serializable]",
)
store_option = click.option(
    "--store",
    type=UserPath(file_okay=False),
    default=Path("store"),
    show_default=True,
    help="Directory where runs are stored.",
)


def check_model(workload: str, model: str | None) -> None:
    """Refuse a consistency model that the workload cannot check."""
    from jepsen.tools import analysis

    try:
        analysis.check_model(workload, model)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="'--consistency-model'") from error


def tell_untested(verdict: Verdict) -> None:
    """Print a note if the network could not be cut, and one for each fault without an effect."""
    if reason := verdict.figures.get("not injectable", {}).get("partition"):
        note(f"no partition was tested: {reason}")
    for sentence in verdict.figures.get("no effect", ()):
        note(f"no effect: {sentence}")


def suspects_of(path: Path, verdict: Verdict) -> Suspects | None:
    """Match the verdict's anomalies with the faults, if `path` is a live run that is not valid."""
    from jepsen.clients.client import Unsuitable
    from jepsen.reports import run_directories, suspects

    if path.is_dir() and not verdict.valid:
        with suppress(Unsuitable):
            results = run_directories.read_results(path)
            return suspects.of(results | {"verdict": asdict(verdict), "directory": str(path)})
    return None


def emit_verdict(output: str, path: Path, verdict: Verdict, report: Path | None = None) -> None:
    from jepsen.reports.anomalies import told
    from jepsen.reports.bug_report import FOLDER
    from jepsen.reports.outcomes import WORDS, availability, summary

    figures = verdict.figures
    if output != "json":
        if rows := figures.get("availability"):
            emit_rows(output, [availability(row) for row in rows], AVAILABILITY)
        tell_untested(verdict)
        figures = summary(figures)
    record = {
        "verdict": WORDS[verdict.valid],
        **figures,
        "anomalies": verdict.counts(),
        "directory" if path.is_dir() else "file": str(path),
        **({"report": str(report)} if report else {}),
        **({"bug report": str(path / FOLDER)} if (path / FOLDER).is_dir() else {}),
    }
    suspects = suspects_of(path, verdict)
    if suspects and output == "json":
        record |= suspects.document()
    emit_record(output, record)
    if output != "json" and verdict.anomalies:
        note(*told(verdict.anomalies))
    if suspects and output != "json":
        note(*suspects.lines())
    click.get_current_context().exit(CODES[verdict.valid])
