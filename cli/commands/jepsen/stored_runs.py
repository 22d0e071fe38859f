"""Stored runs: `quorate jepsen analyze`, `list` and `serve`."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Any

import click

from cli.commands.jepsen.suite import choice, emit_verdict, store_option
from cli.input.paths import UserPath
from cli.shared_options import output_option
from cli.terminal.output import emit_rows, note


@click.command(epilog="Example: quorate jepsen analyze store/latest")
@click.argument("path", type=UserPath(exists=True))
@click.option(
    "--workload",
    type=choice("jepsen.workloads:WORKLOADS"),
    help="The workload of a history file: JSON lines, or Jepsen's format if it ends with .edn.",
)
@click.option(
    "--edn",
    type=UserPath(dir_okay=False),
    help="Also write the history to this file, for Jepsen's checkers.",
)
@output_option
def analyze(path: Path, workload: str | None, edn: Path | None, output: str) -> None:
    """Check the history of a stored run again, or one of Jepsen's."""
    from jepsen.clients.client import Unsuitable
    from jepsen.histories import files
    from jepsen.histories.edn import write

    if path.is_dir():
        from jepsen import runs

        recorded = runs.read_results(path)["workload"]
        if workload not in (None, recorded):
            raise click.UsageError(f"{path} is a run of the workload {recorded}: omit --workload.")
        workload = recorded
    if workload is None:
        raise click.UsageError("A history file does not name its workload: add --workload.")
    try:
        history = runs.history_of(path) if path.is_dir() else files.read(path)
        from jepsen.runs import judge  # takes a second, which a wrong file does not wait for

        if edn is not None:
            write(edn, history)
        verdict = judge(history, workload)
    except (ValueError, OSError) as error:
        raise Unsuitable(str(error)) from error
    except (TypeError, LookupError, AttributeError, RecursionError) as error:
        raise Unsuitable(f"{path} has no history of the workload {workload}: {error!r}") from error
    if path.is_dir():
        runs.add_stored(verdict, runs.read_results(path))
    if getattr(history, "truncated", False):
        verdict.doubt("the last line of the history is incomplete")
        note("the last line of the history is incomplete, and was ignored")
    emit_verdict(output, path, verdict)


def _listed(directory: Path) -> dict[str, Any]:
    from jepsen import runs
    from jepsen.clients.client import Unsuitable
    from jepsen.reports.outcomes import word

    try:
        results = runs.read_results(directory)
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
    from jepsen import runs

    rows = [_listed(directory) for directory in runs.runs(store)]
    columns = {"run": "RUN", "seed": "SEED", "faults": "FAULTS", "verdict": "VERDICT"}
    emit_rows(output, rows, columns)


@click.command(epilog="Example: quorate jepsen serve --port 8080")
@store_option
@click.option("--host", default="127.0.0.1", show_default=True, help="Address to listen on.")
@click.option("--port", type=click.IntRange(0, 65535), default=8080, show_default=True)
def serve(store: Path, host: str, port: int) -> None:
    """Serve the stored runs and their reports over HTTP."""
    from jepsen.clients.client import Unsuitable
    from jepsen.reports.server import Server

    try:
        server = Server((host, port), store)
    except OSError as error:
        raise Unsuitable(f"cannot listen on {host}:{port}: {error.strerror}") from error
    with server:
        note(f"{store}: http://{host}:{server.server_port}/ (Ctrl-C ends it)")
        with suppress(KeyboardInterrupt):
            server.serve_forever()
