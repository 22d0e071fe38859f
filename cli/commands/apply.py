"""`quorate apply` creates the topics, queues, delay topics and schemas that a file declares."""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from cli.input.paths import InputFile
from cli.shared_options import (
    Target,
    dry_run_option,
    moved_keys_option,
    output_option,
    registry_option,
    target_options,
    wait_option,
)
from cli.terminal.output import echo, emit_rows

if TYPE_CHECKING:
    from partitions.clients.tools.apply.declarations import Difference


@click.command(epilog="Example: quorate apply topics.toml --dry-run")
@click.argument("file", type=InputFile(stdin=True))
@dry_run_option("Only show what would change.")
@click.option(
    "--max-replicas",
    type=click.IntRange(1),
    help="Lower the file's replication factors to this, for a small cluster.",
)
@moved_keys_option
@wait_option("How long to wait for the leaders of new partitions.", 60.0)
@output_option
@registry_option
@target_options
def apply(
    file: Path,
    dry_run: bool,
    max_replicas: int | None,
    accepts_moved_keys: bool,
    wait_s: float,
    output: str,
    target: Target,
) -> None:
    """Create the topics, queues, delay topics and schemas that a TOML file declares.

    It also adds partitions to existing topics, and applies the settings that the file names. It
    deletes nothing, and a second run changes nothing. The whole file is checked before the first
    change. It exits with 7 if a topic has fewer replicas than the file says, and is not gaining
    them. In the file, `rooms` are delay topics:

    \b
    [topics.orders]
    partitions = 6
    config.retention.ms = "30d"
    [queues.mails]
    backoff = "10s"
    [rooms."delay.orders"]
    target = "orders"
    [schemas.orders-value]
    file = "order.avsc"
    """
    from partitions.clients.tools.apply.applying import apply_declarations
    from partitions.clients.tools.apply.file import read_declarations

    declared = read_declarations(file)._replace(accepts_moved_keys=accepts_moved_keys)
    if max_replicas is not None:
        declared = declared.with_at_most(max_replicas)
    changes: list[Difference] = []
    try:
        apply_declarations(target, declared, changes.append, dry_run=dry_run, wait_s=wait_s)
    except BaseException:
        # Changes that were made before the failure stay in effect, so the user must see them.
        if changes:
            show_changes(output, changes)
        raise
    show_changes(output, changes)


def show_changes(output: str, changes: list[Difference]) -> None:
    """Print one row for each change that `apply` made or would make, or "nothing to change"."""
    if changes or output == "json":
        rows = [each._asdict() for each in changes]
        emit_rows(output, rows, {key: key.upper() for row in rows[:1] for key in row})
    else:
        echo("nothing to change")
