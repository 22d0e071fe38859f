"""Runs the rows one after the other, each in a temporary directory of its own."""

import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import click

from bench.large import growth, many_partitions, replay, terabytes, writes
from bench.large.report import GB, Report, Sizes, progress

ROWS = {
    "partitions": many_partitions,
    "terabytes": terabytes,
    "writes": writes,
    "replay": replay,
    "growth": growth,
}
"""Those that leave the disk busy come last."""
REMOVERS = 32
SPARE_BYTES = 2 * GB
"""For write-ahead logs, and the reserve below which brokers refuse records."""


def size_option(
    sizes: type[NamedTuple], name: str, meaning: str
) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """An option, and a variable, for a field of `sizes`."""
    default = sizes._field_defaults[name]
    kind = click.IntRange(1) if isinstance(default, int) else click.FloatRange(0, min_open=True)
    return click.option(
        f"--{name.replace('_', '-')}",
        type=kind,
        default=default,
        envvar=name.upper(),
        help=meaning,
        show_default=True,
        show_envvar=True,
    )


@click.command()
@click.argument("rows", nargs=-1, type=click.Choice(list(ROWS)), envvar="ROWS")
@size_option(Sizes, "replay_gb", "The topic that is replayed.")
@size_option(Sizes, "gb", "The larger size in `growth`.")
@size_option(Sizes, "tb", "The size in `terabytes`, in segments of 1 GB.")
@size_option(Sizes, "partitions", "Of three replicas each.")
@size_option(Sizes, "round_s", "The length of a measurement in `replay` and `writes`.")
@size_option(Sizes, "rounds", "Measurements for each median.")
def main(rows: tuple[str, ...], **sizes: Any) -> None:
    """Large data and many partitions: each figure beside the wanted one. Without ROWS, all of them.

    It needs Linux; `replay` needs Java and Maven, and root for its slow disk. Data goes to TMPDIR.
    Exits with 1 if a row could not be measured. A small run:

    \b
        make bench PARTS=large ROWS="growth partitions" GB=1 PARTITIONS=500 ROUNDS=1
    """
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(128 + number))
    os.environ["PYTHONDONTWRITEBYTECODE"] = ""  # starts are measured with compiled modules
    wanted, report = Sizes(**sizes), Report()
    _check_space(rows or tuple(ROWS), wanted)
    click.echo(f"{os.process_cpu_count()} cores, load of the machine: {os.getloadavg()[0]:.1f}")
    measured = [measure_row(row, ROWS[row].measure, wanted, report) for row in rows or ROWS]
    if not rows:
        report.note("everything else is to be no worse: make bench")
    click.echo("\n".join(["", f"{'':<58} {'measured':>8} {'':<5} wanted", *report.lines]))
    if not all(measured):
        sys.exit(1)


def _check_space(rows: tuple[str, ...], sizes: Sizes) -> None:
    free = shutil.disk_usage(tempfile.gettempdir()).free
    for row in rows:
        needed = ROWS[row].disk_bytes(sizes) + SPARE_BYTES
        if needed > free:
            raise click.ClickException(
                f"the row {row} needs {needed / GB:.0f} GB in {tempfile.gettempdir()}, which has "
                f"{free / GB:.0f} GB free: set TMPDIR, or see python -m bench.large --help"
            )


def measure_row[S](
    row: str, measure: Callable[[Path, S, Report], None], sizes: S, report: Report
) -> bool:
    """A row that fails does not cost the others."""
    begin = time.monotonic()
    try:
        with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
            measure(Path(directory), sizes, report)
            _remove_partitions(Path(directory))
    except Exception as error:
        traceback.print_exc()
        report.note(f"{row}: NOT MEASURED to its end: {error!r}")
        return False
    progress(f"the row {row} took", seconds=round(time.monotonic() - begin))
    return True


def _remove_partitions(directory: Path) -> None:
    """Many at a time: a file system that discards blocks waits for the disk at each file."""
    with ThreadPoolExecutor(REMOVERS) as threads:
        threads.map(shutil.rmtree, list(directory.glob("*/partitions/*-*")))


def bench_large() -> None:
    """As a part of `bench.run`: the environment has the sizes."""
    main.main([], "python -m bench.large", standalone_mode=False)
