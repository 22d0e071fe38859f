"""The command line of a run."""

import os
import signal
import sys
import tempfile
import time
from pathlib import Path

import click
import msgspec

from bench.endurance import report
from bench.endurance.leak import LEAKS
from bench.endurance.plan import Plan
from bench.endurance.run import endure
from bench.goals import builds
from bench.goals.report import BUILDS
from bench.goals.run import option
from jepsen.clients.client import Unsuitable


@click.command(epilog="Example: make endurance MINUTES=2 PARTITIONS=20 LEAK=heap")
@option("minutes", "How long the load lasts.", type=click.FloatRange(1, 600), default=60.0)
@option("partitions", "Those with keyed records.", type=click.IntRange(4, 10_000), default=200)
@option("rate", "Keyed records a second.", type=click.IntRange(10, 10_000), default=50)
@option(
    "leak", "Plant a leak or a slowdown, which must fail the run.", type=click.Choice(list(LEAKS))
)
@click.option("--build", type=click.Choice(BUILDS), default=builds.COMPILED, show_default=True)
@option(
    "results",
    "Each run gets a folder here, with its page, logs and histories.",
    type=click.Path(file_okay=False, path_type=Path),
    default="build/endurance",
)
@click.option("-o", "--output", type=click.Choice(["table", "json"]), default="table")
def main(
    *,
    minutes: float,
    partitions: int,
    rate: int,
    leak: str | None,
    build: str,
    results: Path,
    output: str,
) -> None:
    """Use all features of three brokers at once, on disks whose syncs take 2 ms longer.

    It needs Linux and a C compiler. The exit code is 1 if a record is lost, a process ends, a
    periodic task never runs, something grows without cause, or the brokers become slower. It is 1
    too if the run is inconclusive, because the machine was saturated or changed its speed. The data
    is then kept.
    """
    plan = Plan(60 * minutes, partitions, rate, leak or "")
    if not plan.filling_s <= plan.seconds / 2:
        raise click.UsageError(
            f"the disks fill for {plan.filling_s:g} s, which is more than half of the run: "
            "give it more minutes, or fewer partitions"
        )
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        os.environ.update(builds.build(build, results).environment)
        results.mkdir(parents=True, exist_ok=True)
        folder = Path(tempfile.mkdtemp(prefix=time.strftime("%Y%m%dT%H%M%S-"), dir=results))
        result = endure(plan, folder.resolve())
    except (Unsuitable, OSError) as error:
        raise click.ClickException(str(error)) from error
    page, failures = folder / "report.html", result.failures()
    page.write_bytes(report.html(result))
    document = msgspec.json.encode(
        {
            "plan": plan._asdict(),
            "page": str(page),
            "outcome": result.outcome(),
            "failures": failures,
            "duties": result.periodic_tasks,
            "verdicts": result.verdicts,
            "series": {str(name): points for name, points in result.series.items()},
        }
    )
    (folder / "results.json").write_bytes(document)
    lines = [
        ", ".join(f"{count:,} {task}" for task, count in result.periodic_tasks.items()),
        *(f"{name}: {course}" for name, course in result.overview().items()),
        *(f"failure: {each}" for each in failures),
        f"{result.outcome()}: {page}",
    ]
    click.echo(document if output == "json" else "\n".join(lines))
    sys.exit(1 if failures else 0)
