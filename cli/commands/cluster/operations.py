"""`quorate cluster operations`: lists and cancels the controller's pending operations."""

import click

from cli.input.completion import complete_brokers, complete_topics
from cli.shared_options import Target, dry_run_option, output_option, target_options
from cli.terminal.output import emit_rows, note
from partitions.clients.tools.errors import Invalid

_SUBJECT = {key: key.upper() for key in ("kind", "broker", "topic", "partition", "brokers")}
_STATE = {"state": "STATE", "partitions_left": "PARTITIONS LEFT", "problem": "PROBLEM"}


@click.group()
def operations() -> None:
    """List and cancel pending operations: `broker decommission`, `replace` and `re-replicate`."""


@operations.command("list", epilog="Example: quorate cluster operations list")
@output_option
@target_options
def list_operations(output: str, target: Target) -> None:
    """Show the controller's pending operations, and what blocks them.

    KIND is one of the following.

    decommission, replace: the `quorate broker` command of that name is in progress.

    refill: `quorate broker re-replicate` is in progress.

    replicas: a damaged replica was deleted, and the partition is to be assigned to BROKERS again.

    move: a partition cannot move.

    space: a disk is filling up, and cannot be relieved.

    stop: `quorate container can-stop` has reserved the stop of this broker. No other broker may
    stop until this one has restarted, or two minutes have passed.

    A topic that you may not describe is shown as (hidden).
    """
    from metadata.input.partition_names import HIDDEN, not_described
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments.pending_operations import rows

    found = run(target, rows)
    emit_rows(output, found, _SUBJECT | _STATE)
    if hidden := sum(row["topic"] == HIDDEN for row in found):
        note(f"quorate: {HIDDEN} stands for {not_described(hidden, 'partition')}")


@operations.command(epilog="Example: quorate cluster operations cancel 4")
@click.argument(
    "broker",
    type=click.IntRange(0),
    metavar="[ID]",
    required=False,
    shell_complete=complete_brokers,
)
@click.option("--topic", help="The topic of --partition.", shell_complete=complete_topics)
@click.option(
    "--partition",
    "-p",
    type=click.IntRange(0),
    help="Cancel the operations for this partition, instead of a broker's.",
)
@dry_run_option("Only show the operations that would be cancelled.")
@output_option
@target_options
def cancel(
    broker: int | None,
    topic: str | None,
    partition: int | None,
    dry_run: bool,
    output: str,
    target: Target,
) -> None:
    """Cancel the pending operations for a broker, or for a partition.

    A broker that was being decommissioned or replaced is no longer drained, and keeps the replicas
    that it still has. A re-replication deletes no further replicas, and those that it has already
    deleted are recreated. A partition keeps its current assignment, even if that has fewer
    replicas.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.reassignments.pending_operations import (
        cancel as cancel_operations,
    )

    subject: int | tuple[str, int]
    if broker is not None and topic is None and partition is None:
        subject = broker
    elif broker is None and topic is not None and partition is not None:
        subject = topic, partition
    else:
        raise Invalid("give either the id of a broker, or --topic and --partition")
    found = run(target, cancel_operations, subject, dry_run=dry_run)
    rows = [row | {"cancelled": not dry_run} for row in found]
    emit_rows(output, rows, _SUBJECT | {"cancelled": "CANCELLED"})
