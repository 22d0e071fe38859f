"""`quorate jepsen analyze`, `list` and `serve` check and show the runs that are stored on disk."""

import json
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from cli.commands.jepsen.junit import JUnitFile, junit_option
from cli.commands.jepsen.suite import check_model, choice, emit_verdict, model_option, store_option
from cli.input.paths import UserPath
from cli.shared_options import output_option
from cli.terminal.output import emit_rows, note

if TYPE_CHECKING:
    from jepsen.checkers.verdict import Verdict
    from jepsen.histories.foreign import Completed
    from jepsen.tools.analysis import AnalysisOptions

MODEL: Final = "consistency_model"
LONG_BYTES: Final = 50_000_000
"""A history of at least this many bytes takes so long to check that each step is announced."""


def _json(ctx: click.Context, param: click.Parameter, text: str | None) -> Any:
    try:
        value = None if text is None else json.loads(text)
    except ValueError, RecursionError:
        return text
    if isinstance(value, list | dict):
        raise click.BadParameter("the value must be a number or a string, not a list or an object")
    return value


@click.command(epilog="Example: quorate jepsen analyze history.edn --workload list-append")
@click.argument("path", type=UserPath(exists=True))
@click.option(
    "--workload",
    type=choice("jepsen.tools.analysis:NAMES"),
    help="The workload that a history file records: any workload of `run`, or list-append, "
    "cas-register, multi-register, mutex or set-full.",
)
@model_option
@click.option(
    "--initial-value",
    "initial",
    callback=_json,
    help="The value of each register before its first write. [default: null]",
)
@click.option(
    "--edn",
    type=UserPath(dir_okay=False),
    help="Also write the history to this file, for Jepsen's checkers.",
)
@junit_option
@store_option
@output_option
def analyze(
    path: Path,
    workload: str | None,
    model: str | None,
    initial: Any,
    edn: Path | None,
    junit: Path | None,
    store: Path,
    output: str,
) -> None:
    """Check a stored run again, or a history from Jepsen, Knossos or Elle.

    PATH is the directory of a run, or a history file: JSON, or EDN if its name ends with .edn. If
    you check a file, or check a run under another consistency model, a new report is saved in the
    directory of --store.
    """
    from jepsen.tools import analysis
    from jepsen.workloads import odd_values

    if junit is not None and junit.exists() and junit.samefile(path):
        raise click.BadParameter(
            "it names the history itself, which would be overwritten", param_hint="'--junit'"
        )
    results = JUnitFile(junit)
    stored = _stored(path, workload) if path.is_dir() else {}
    options = _options(stored.get("workload", workload), model or stored.get(MODEL), initial)
    properties = {"path": path, MODEL: options.model}
    with results.case(stored.get("system", analysis.SYSTEM), options.workload, properties) as case:
        found, verdict = _judge(path, stored, options, edn)
        case.outcome = verdict
    report = None
    if not stored or options.model != stored.get(MODEL):
        _progress("writing the report", path)
        try:
            report = analysis.save(store, path, found, options, verdict)
        except (OSError, *odd_values.ERRORS) as error:
            note(f"the report was not written: {error}")
    emit_verdict(output, path, verdict, report)


def _judge(
    path: Path, stored: dict[str, Any], options: AnalysisOptions, edn: Path | None
) -> tuple[Completed, Verdict]:
    from jepsen.clients.client import Unsuitable
    from jepsen.histories import files
    from jepsen.histories.edn import write
    from jepsen.histories.foreign import Completed, completed
    from jepsen.reports import run_directories
    from jepsen.tools import analysis

    if stored:
        from jepsen.live import runs  # takes a second, which a file does not wait for
    try:
        _progress("checking the history", path)
        history = run_directories.history_of(path) if stored else files.read(path)
        if edn is not None:
            write(edn, history)
        found = Completed(history) if stored else completed(history)
        verdict = analysis.judge(found, options)
    except (ValueError, OSError) as error:
        raise Unsuitable(str(error)) from error
    except (TypeError, LookupError, AttributeError, ArithmeticError, RecursionError) as error:
        cause = (
            f"{path} has no history of the workload {options.workload}: its operations have values "
            f"of another shape ({error}). Check --workload"
        )
        raise Unsuitable(cause) from error
    if stored:
        runs.add_stored(verdict, stored)
    if getattr(history, "truncated", False):
        verdict.doubt("the last line of the history is incomplete")
        note("the last line of the history is incomplete, and was ignored")
    return found, verdict


def _progress(step: str, path: Path) -> None:
    histories = path.glob("*.jsonl") if path.is_dir() else [path]
    if (size := sum(each.stat().st_size for each in histories)) >= LONG_BYTES:
        note(f"{step} ({size // 10**6:,} MB)")


def _stored(directory: Path, workload: str | None) -> dict[str, Any]:
    from jepsen.reports import run_directories

    results = run_directories.read_results(directory)
    if "file" in results:
        raise click.UsageError(f"{directory} has only a report; its history is {results['file']}.")
    if workload not in (None, recorded := results["workload"]):
        raise click.UsageError(f"{directory} is a run of the workload {recorded}: omit --workload.")
    return results


def _options(workload: str | None, model: str | None, initial: Any) -> AnalysisOptions:
    from jepsen.tools.analysis import WITH_INITIAL, AnalysisOptions

    if workload is None:
        raise click.UsageError("A history file does not name its workload: add --workload.")
    if initial is not None and workload not in WITH_INITIAL:
        raise click.UsageError(f"--initial-value is only for {', '.join(WITH_INITIAL)}.")
    check_model(workload, model)
    return AnalysisOptions(workload, model, initial)


def _listed(directory: Path) -> dict[str, Any]:
    from jepsen.clients.client import Unsuitable
    from jepsen.reports import run_directories
    from jepsen.reports.outcomes import word

    try:
        results = run_directories.read_results(directory)
    except Unsuitable:
        return {"run": str(directory), "verdict": "its results cannot be read"}
    return {
        "run": str(directory),
        "seed": results["seed"],
        "faults": ",".join(results["faults"]),
        "verdict": word(results),
    }


@click.command("list", epilog="Example: quorate jepsen list")
@store_option
@output_option
def list_(store: Path, output: str) -> None:
    """List the stored runs, the oldest first."""
    from jepsen.reports import run_directories

    rows = [_listed(directory) for directory in run_directories.runs(store)]
    columns = {"run": "RUN", "seed": "SEED", "faults": "FAULTS", "verdict": "VERDICT"}
    emit_rows(output, rows, columns)


@click.command(epilog="Example: quorate jepsen serve --port 8080")
@store_option
@click.option("--host", default="127.0.0.1", show_default=True, help="Address to listen on.")
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    default=8080,
    show_default=True,
    help="Port to listen on.",
)
def serve(store: Path, host: str, port: int) -> None:
    """Serve the stored runs and their reports over HTTP."""
    from jepsen.clients.client import Unsuitable
    from jepsen.tools.report_server import ReportServer

    try:
        server = ReportServer((host, port), store)
    except OSError as error:
        raise Unsuitable(f"cannot listen on {host}:{port}: {error.strerror}") from error
    with server:
        note(f"{store}: http://{host}:{server.server_port}/ (Ctrl-C ends it)")
        with suppress(KeyboardInterrupt):
            server.serve_forever()
