"""`quorate topic alter`, `add-partitions` and `trim`: changing a topic that exists."""

from __future__ import annotations

import click

from cli.errors import Invalid, error_fields
from cli.input.completion import complete_assignments, complete_settings, complete_topics
from cli.input.names import name_argument
from cli.shared_options import (
    Setting,
    Target,
    check_only_option,
    dry_run_option,
    output_option,
    partitions_option,
    target_options,
)
from cli.terminal.output import emit_rows


@click.command(epilog="Example: quorate topic alter orders --config retention.ms=7d")
@name_argument("name", "--topic", shell_complete=complete_topics)
@click.option(
    "--config",
    "-c",
    "configs",
    type=Setting(),
    multiple=True,
    shell_complete=complete_assignments,
    help="A setting to give the topic.",
)
@click.option(
    "--delete-config",
    "-d",
    "deleted",
    multiple=True,
    metavar="SETTING",
    shell_complete=complete_settings,
    help="A setting to remove, so that the broker's value or the default applies again.",
)
@check_only_option
@output_option
@target_options
def alter(
    name: str,
    configs: tuple[tuple[str, str], ...],
    deleted: tuple[str, ...],
    dry_run: bool,
    output: str,
    target: Target,
) -> None:
    """Change a topic's settings, all of them or none. `quorate config list --topic` shows them."""
    from cli.commands.config import alter_and_report
    from cli.kafka.configs import TOPIC, Change, Owner

    changes = [Change("set", key, value) for key, value in configs]
    changes += [Change("unset", key) for key in deleted]
    alter_and_report(Owner(TOPIC, name), changes, target, output, dry_run)


@click.command("add-partitions", epilog="Example: quorate topic add-partitions orders --total 12")
@name_argument("name", "--topic", shell_complete=complete_topics)
@click.option(
    "--total",
    required=True,
    type=click.IntRange(min=1, max=100_000),
    help="The new total number of partitions.",
)
@output_option
@target_options
def add_partitions(name: str, total: int, output: str, target: Target) -> None:
    """Add partitions to a topic. They cannot be removed again.

    Records with the same key may go to another partition than before. Clients see new partitions
    when they next refresh their metadata (metadata.max.age.ms, five minutes by default).
    """
    from cli.kafka.connecting import run
    from cli.kafka.topics import grow

    run(target, grow, name, total)
    rows = [{"topic": name, "partitions": total}]
    emit_rows(output, rows, {"topic": "TOPIC", "partitions": "PARTITIONS"})


@click.command(epilog="Example: quorate topic trim orders --partition 0 --before 1500")
@name_argument("name", "--topic", shell_complete=complete_topics)
@partitions_option("A partition to trim.")
@click.option(
    "--before", type=click.IntRange(0, 2**63 - 1), help="Delete records below this offset."
)
@click.option("--everything", is_flag=True, help="Delete all current records.")
@dry_run_option("Only show the first offsets that would be left.")
@output_option
@target_options
def trim(
    name: str,
    partitions: tuple[int, ...],
    before: int | None,
    everything: bool,
    dry_run: bool,
    output: str,
    target: Target,
) -> None:
    """Delete the oldest records of a topic's partitions. This cannot be undone.

    Each partition's outcome is reported, also when others fail.
    """
    from cli.kafka import topics
    from cli.kafka.connecting import failed_of, run
    from cli.kafka.topic_partitions import PartitionSelection, offsets_failure

    if (before is None) is not everything:
        raise Invalid("give --before OFFSET, or --everything")
    found = run(
        target,
        topics.preview_trim if dry_run else topics.trim,
        PartitionSelection(name, partitions),
        before,
    )
    rows, failures = [], []
    for place, first in sorted(found.items()):
        row = {"topic": name, "partition": place.partition, "first_offset": None}
        if isinstance(first, int):
            row |= {"first_offset": first, **error_fields(None)}
        else:
            failures.append(offsets_failure(place, first, "trimming"))
            row |= error_fields(failures[-1])
        rows.append(row)
    columns = {"topic": "TOPIC", "partition": "PARTITION", "first_offset": "FIRST"}
    if failures and len(rows) > 1:
        columns["error"] = "ERROR"
    emit_rows(output, rows, columns)
    if failures:
        raise failed_of(failures, len(rows))
