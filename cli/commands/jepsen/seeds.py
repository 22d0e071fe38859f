"""`quorate jepsen run --seeds N` makes several runs, with one summary and one exit code."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from cli.commands.jepsen.suite import CODES, CRASH, INVALID, UNKNOWN, VALID, suspects_of
from cli.terminal.output import emit_rows, note

if TYPE_CHECKING:
    from jepsen.checkers.verdict import Verdict
    from jepsen.live.runs import RunOptions

WORST_FIRST: Final = (INVALID, CRASH, UNKNOWN, VALID)
COLUMNS: Final = {"seed": "SEED", "verdict": "VERDICT", "found": "FOUND", "run": "RUN"}


def run_seeds(
    first: RunOptions,
    count: int,
    directory: Path,
    make: Callable[[RunOptions, Path], Verdict],
    output: str,
) -> None:
    """Run `count` seeds from that of `first`, print a row for each, and exit with the worst code.

    `directory` is for the first run. Those of valid runs are removed.
    """
    from jepsen.live import runs

    store = directory.parents[1]
    rows: list[dict[str, Any]] = []
    codes = []
    try:
        for seed in range(first.plan.seed, first.plan.seed + count):
            options = first._replace(plan=replace(first.plan, seed=seed))
            if rows:
                directory = runs.new_directory(store, options)
            code, row = _run(options, directory, make, is_first=not rows)
            codes.append(code)
            rows.append(row)
            if code == INVALID and options.plan.fail_fast:
                break
    finally:  # After Ctrl-C, the finished runs are still of use.
        if rows:
            emit_rows(output, rows, COLUMNS)
            note(f"{codes.count(VALID)} of {len(codes)} runs were valid")
    click.get_current_context().exit(min(codes, key=WORST_FIRST.index))


def _run(
    options: RunOptions,
    directory: Path,
    make: Callable[[RunOptions, Path], Verdict],
    *,
    is_first: bool,
) -> tuple[int, dict[str, Any]]:
    """Return the exit code of one run, and its row. A failure of the first run ends the job, since
    it is usually a mistake that all seeds would repeat."""
    from jepsen.live import runs
    from jepsen.live.not_tried import NOT_TRIED
    from jepsen.reports import run_directories
    from jepsen.reports.outcomes import WORDS

    seed = options.plan.seed
    row = {"seed": seed, "verdict": "failed", "found": None, "run": str(directory), "replay": None}
    try:
        verdict = make(options, directory)
    except Exception as error:
        if is_first:
            raise
        reason = str(error) or type(error).__name__
        note(f"seed {seed}: failed: {reason}")
        return CRASH, row | {"found": reason}
    counts = ", ".join(f"{count} {name}" for name, count in verdict.counts().items())
    found = counts if verdict.valid is False else "; ".join(verdict.doubts())
    row |= {"verdict": WORDS[verdict.valid], "found": found or None}
    note(f"seed {seed}: {row['verdict']}")
    if is_first:
        for name in (NOT_TRIED, "not injectable"):
            if name in verdict.figures:
                note(f"{name}: {verdict.figures[name]}")
    if suspects := suspects_of(directory, verdict):
        note(*suspects.lines())
        row["replay"] = suspects.command
    if runs.is_disposable(verdict):
        run_directories.remove(directory)
        row["run"] = None
    return CODES[verdict.valid], row
