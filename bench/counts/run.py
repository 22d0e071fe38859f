"""The command that prints the counts."""

from collections import Counter

import click

from bench.counts import live, simulated
from bench.counts.loads import LOADS
from bench.counts.tally import CALL, CALLS, COPIED_BYTES, EVENTS, SYSTEM_CALLS
from bench.table import say

FIGURES = (CALLS, *dict.fromkeys(EVENTS.values()), SYSTEM_CALLS, COPIED_BYTES)
SIMULATED, LIVE = "simulated", "live"


@click.command(epilog="Example: python -m bench.counts record --brokers live --top 30")
@click.argument("rows", nargs=-1, type=click.Choice(list(LOADS)), envvar="ROWS")
@click.option(
    "--brokers",
    type=click.Choice([SIMULATED, LIVE]),
    multiple=True,
    default=(SIMULATED, LIVE),
    show_default=True,
    help="Where to count.",
)
@click.option("--top", type=click.IntRange(0), default=0, help="Also list so many functions.")
def main(rows: tuple[str, ...], brokers: tuple[str, ...], top: int) -> None:
    """What three brokers together do for one batch, without what they do when idle."""
    names = rows or list(LOADS)
    for kind in brokers:
        results = live.count(names) if kind == LIVE else map(simulated.count, names)
        for name, counts in zip(names, results, strict=True):
            click.echo(f"{name}: {LOADS[name].title}")
            say(f"  {kind}", **{figure: counts[figure] for figure in FIGURES if figure in counts})
            calls = Counter({key: each for key, each in counts.items() if key.startswith(CALL)})
            for key, each in calls.most_common(top):
                click.echo(f"{each:9.1f}  {key.removeprefix(CALL)}")


def bench_counts() -> None:
    """As a part of `bench.run`: the environment may name ROWS."""
    main.main([], "python -m bench.counts", standalone_mode=False)
