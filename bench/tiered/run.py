"""Runs the rows one after the other, each in a temporary directory of its own."""

import os
import shutil
import signal
import sys
import tempfile
from typing import Any

import click

from bench.large.report import GB, Report
from bench.large.run import SPARE_BYTES, measure_row, size_option
from bench.tiered import replica, segments, traffic
from bench.tiered.setting import Sizes

ROWS = {
    "segments": segments.measure,
    "replay": traffic.replaying,
    "produce": traffic.producing,
    "replica": replica.measure,
}
"""Those that leave the disk busy come last."""


@click.command()
@click.argument("rows", nargs=-1, type=click.Choice(list(ROWS)), envvar="ROWS")
@size_option(Sizes, "gb", "The partition in `replica`. It is kept in memory.")
@size_option(Sizes, "replay_gb", "The topic in `replay`. It is kept in memory.")
@size_option(Sizes, "segments", "Remote segments in `segments`.")
@size_option(Sizes, "round_s", "The length of a measurement in `produce` and `replay`.")
@size_option(Sizes, "rounds", "Measurements for each median.")
def main(rows: tuple[str, ...], **given: Any) -> None:
    """Tiered storage: each figure beside the wanted one. Without ROWS, all of them.

    Data goes to TMPDIR. Exits with 1 if a row could not be measured. A small run:

    \b
        make bench PARTS=tiered GB=0.2 REPLAY_GB=0.2 SEGMENTS=5000 ROUND_S=2 ROUNDS=1
    """
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(128 + number))
    sizes, report, rows = Sizes(**given), Report(), rows or tuple(ROWS)
    needed = 2 * sizes.gb * GB * ("replica" in rows) + SPARE_BYTES
    if needed > shutil.disk_usage(tempfile.gettempdir()).free:
        raise click.ClickException(f"this needs {needed / GB:.0f} GB: set TMPDIR, or lower GB")
    click.echo(f"{os.process_cpu_count()} cores, load of the machine: {os.getloadavg()[0]:.1f}")
    measured = [measure_row(row, ROWS[row], sizes, report) for row in rows]
    click.echo("\n".join(["", f"{'':<58} {'measured':>8} {'':<5} wanted", *report.lines]))
    if not all(measured):
        sys.exit(1)


def bench_tiered() -> None:
    """As a part of `bench.run`: the environment has the sizes."""
    main.main([], "python -m bench.tiered", standalone_mode=False)
