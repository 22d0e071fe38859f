"""`quorate jepsen mutants`: does the suite detect bugs that are planted in quorate?"""

from collections.abc import Sequence
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from cli.commands.jepsen.suite import INVALID, VALID, choice, store_option
from cli.shared_options import output_option
from cli.terminal.output import emit_rows, note
from partitions.clients.tools.errors import Invalid

if TYPE_CHECKING:
    from jepsen.tools.mutant_matrix import MatrixRow

COLUMNS: Final = {
    "mutant": "MUTANT",
    "level": "LEVEL",
    "workload": "WORKLOAD",
    "faults": "FAULTS",
    "median": "MEDIAN",
    "by": "CAUGHT BY",
}


@click.command(epilog="Example: quorate jepsen mutants ack-before-sync --times 5")
@click.argument("names", nargs=-1, type=choice("jepsen.mutants:MUTANTS"), metavar="[MUTANT]...")
@click.option(
    "--level",
    type=click.Choice(["simulated", "live"]),
    help="Run only the simulated trials, or only those with real processes. [default: both]",
)
@click.option(
    "--times",
    type=click.IntRange(1),
    default=3,
    show_default=True,
    help="How many times to repeat each trial.",
)
@store_option
@output_option
def mutants(names: Sequence[str], level: str | None, times: int, store: Path, output: str) -> None:
    """Plant one bug after the other in quorate, and measure how soon the suite detects it.

    MEDIAN counts the seeds of a simulation, or the seconds of a live run, until the bug was
    detected. Exits with 1 if a mutant (a planted bug) that should be detected was not.
    """
    from jepsen.mutants.trials import TRIALS
    from jepsen.tools.mutant_matrix import matrix

    trials = [each for each in TRIALS if not names or each.mutant in names]
    trials = [each for each in trials if level in (None, each.level)]
    if untried := sorted(set(names) - {each.mutant for each in trials}):
        raise Invalid(
            f"there is no {f'{level} ' if level else ''}trial for {', '.join(untried)}: "
            "plant it with `quorate jepsen simulate --mutant`"
        )
    rows = []
    for row in matrix(trials, times, store):
        rows.append(_columns(row))
        note(f"  {', '.join(map(str, rows[-1].values()))}")
    emit_rows(output, rows, COLUMNS)
    survived = any(row["median"] is None for row in rows)
    click.get_current_context().exit(INVALID if survived else VALID)


def _columns(row: MatrixRow) -> dict[str, Any]:
    trial = row.trial
    return {
        "mutant": trial.mutant,
        "level": trial.level,
        "workload": trial.workload,
        "faults": trial.faults,
        "median": None if row.median == inf else round(row.median),
        "by": ", ".join(row.by) or "NOTHING",
    }
