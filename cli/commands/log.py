"""`quorate log`: replicas and files on the brokers' disks."""

from __future__ import annotations

from typing import Any

import click

from cli.commands.log_dump import dump
from cli.exits import ExitCode
from cli.kafka.completion import complete_topics
from cli.shared_options import Target, output_option, target_options
from cli.terminal.output import echo, emit_json, emit_rows, note

_BROKERS = {
    "id": "BROKER",
    "directory": "DIRECTORY",
    "replicas": "REPLICAS",
    "offline": "OFFLINE",
    "bytes": "BYTES",
    "free_bytes": "FREE BYTES",
    "total_bytes": "TOTAL BYTES",
}
_COPIES = {
    "id": "BROKER",
    "topic": "TOPIC",
    "partition": "PARTITION",
    "bytes": "BYTES",
    "offline": "OFFLINE",
}


@click.group()
def log() -> None:
    """Inspect replicas and files on the brokers' disks."""


log.add_command(dump)


@log.command(epilog="Example: quorate log dirs --topic orders --partitions")
@click.option(
    "--topic",
    "topics",
    multiple=True,
    shell_complete=complete_topics,
    help="Count this topic only. May be repeated.",
)
@click.option("--partitions", is_flag=True, help="List every replica.")
@output_option
@target_options
@click.pass_context
def dirs(
    ctx: click.Context, topics: tuple[str, ...], partitions: bool, output: str, target: Target
) -> None:
    """Show every broker's data directory: replicas, their size, and the free space.

    OFFLINE counts replicas that are out of service; their files are kept, so the size includes
    them. JSON always lists every replica. Exits with 1 unless all brokers respond and no replica is
    offline.
    """
    from cli.kafka.connecting import run
    from cli.kafka.log_dirs import collect, without_copies
    from cli.kafka.topic_partitions import no_topic

    rows = run(target, collect, topics)
    if output == "json":
        emit_json(rows)
    else:
        _emit_tables(rows, partitions)
    for name in without_copies(rows, topics):
        raise no_topic(name)
    if any(row["reason"] or row["offline"] for row in rows):
        ctx.exit(ExitCode.FAILED)


def _emit_tables(rows: list[dict[str, Any]], partitions: bool) -> None:
    emit_rows("table", rows, _BROKERS)
    if partitions:
        echo()
        copies = [{"id": row["id"], **copy} for row in rows for copy in row["partitions"]]
        emit_rows("table", copies, _COPIES)
    for row in rows:
        if row["reason"]:
            note(f"broker {row['id']} ({row['address']}): {row['reason']}")
