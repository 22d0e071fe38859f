"""`quorate sql` runs a DuckDB query on this machine, with topics as its tables."""

import sys
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Any

import click

from cli.input.help_texts import examples
from cli.input.paths import UserPath
from cli.input.values import Int64, MomentType
from cli.shared_options import (
    Setting,
    Target,
    is_given,
    lateness_option,
    output_option,
    partitions_option,
    registry_option,
    target_options,
)
from cli.sql.startup import import_libraries
from cli.terminal.interrupts import Interrupts
from partitions.clients.tools import extras
from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.tables.options import FORMATS, ON_ERRORS, SAMPLE, TableOptions

_OF_FILES = ("json", "csv", "parquet")
_OFFSET = Int64(0)


@click.command(
    epilog=examples(
        'quorate sql "select city, sum(total) from orders group by 1"',
        "quorate sql 'from \"shop.orders\"' --since yesterday --until today --file day.parquet",
    )
)
@click.argument("query")
@click.option(
    "--since",
    "since_ms",
    type=MomentType(),
    help="Only records from this time on: 1h (ago), or 2026-11-28T13:30 (UTC).",
)
@click.option("--until", "until_ms", type=MomentType(), help="Only records before this time.")
@lateness_option
@partitions_option("Read only this partition.")
@click.option("--start-offset", type=_OFFSET, help="Read each partition from this offset on.")
@click.option("--end-offset", type=_OFFSET, help="Stop in each partition before this offset.")
@click.option(
    "--latest",
    is_flag=True,
    help="Keep only the latest value of each key, and leave out deleted keys.",
)
@click.option("--key-format", type=click.Choice(FORMATS), default="auto", help="How keys are read.")
@click.option(
    "--value-format", type=click.Choice(FORMATS), default="auto", help="How values are read."
)
@click.option(
    "--schema",
    "schemas",
    type=Setting(),
    multiple=True,
    metavar="TOPIC=COLUMNS",
    help="Set the types of a topic's columns, as in 'orders=total decimal(9,2), paid "
    "timestamptz'. May be repeated.",
)
@click.option(
    "--sample",
    type=click.IntRange(min=0),
    default=SAMPLE,
    show_default=True,
    help="How many records of a topic are sampled to infer its columns; 0 samples all. If the "
    "sample proves too small before anything is printed, the query runs again with all.",
)
@click.option(
    "--errors",
    type=click.Choice(ON_ERRORS),
    default="fail",
    show_default=True,
    help="What to do with a record that does not fit the columns. With keep, it becomes a row "
    "with _error, _raw_key and _raw_value.",
)
@click.option(
    "--file",
    type=UserPath(dir_okay=False),
    help="Write the result to this file, which appears only once it is complete. Its suffix or "
    "--output chooses the format.",
)
@click.option(
    "--spreadsheet",
    is_flag=True,
    help="Put an apostrophe before CSV cells such as =1+1, which a spreadsheet would otherwise "
    "run as formulas.",
)
@partial(output_option, further=("csv", "parquet"))
@registry_option
@target_options
def sql(
    query: str,
    schemas: tuple[tuple[str, str], ...],
    file: Path | None,
    spreadsheet: bool,
    output: str,
    target: Target,
    **reading: Any,
) -> None:
    """Run a query in DuckDB's SQL, on this machine, with topics as tables.

    Each field of the records' values is a column, besides _partition, _offset, _timestamp, _key and
    _headers. Committed records are read up to the current end, without a consumer group. The
    options apply to all topics of the query. Use them to fetch less data: a WHERE clause filters
    only after the records were fetched.

    If an open transaction holds back other producers' records, the query waits for --timeout, or
    30 s without it. Then it exits with 7, and does not write --file.

    The Python package's extra `tables` must be installed.
    """
    options = TableOptions(**reading)
    if file is not None and not is_given("output"):
        output = file.suffix.lower().removeprefix(".")
    if file is not None and output not in _OF_FILES:
        raise Invalid(
            "--file needs the suffix .parquet, .csv or .json, or --output parquet, csv or json"
        )
    if file is None and output == "parquet":
        raise Invalid("--output parquet needs --file")
    if spreadsheet and output != "csv":
        raise Invalid("--spreadsheet needs --output csv, or a --file with the suffix .csv")
    extras.require("quorate sql", "tables", extras.TABLES)
    if query in sys.argv:  # Otherwise, a program has called `cli.main.main`.
        import_libraries()
    from cli.sql import results
    from partitions.clients.tools.tables.query import run_query

    with nullcontext() if file is None else results.when_whole(file) as draft:
        write = partial(results.write, output=output, file=draft, for_spreadsheet=spreadsheet)
        with Interrupts() as interrupts:
            run_query(query, target, options, dict(schemas), write, interrupts.check)
