"""`quorate queue delete` deletes a queue's topics, its share group and that group's settings."""

import click

from cli.input.completion import complete_topics
from cli.shared_options import Target, dry_run_option, output_option, target_options
from cli.terminal.output import emit_rows, note
from partitions.clients.tools.admin.connecting import complete, connected, run
from partitions.clients.tools.admin.queues import deletion
from partitions.clients.tools.admin.queues.deletion import Part, PartKind
from partitions.clients.tools.errors import NotFound

COLUMNS = {"kind": "KIND", "name": "NAME", "outcome": "OUTCOME"}


@click.command(epilog="Example: quorate queue delete thumbnails")
@click.argument("name", shell_complete=complete_topics)
@click.option(
    "--topic",
    "named",
    multiple=True,
    metavar="TOPIC",
    shell_complete=complete_topics,
    help="Delete this topic of the queue even if other groups use it. May be repeated.",
)
@click.option("--if-exists", is_flag=True, help="Succeed if the queue does not exist.")
@dry_run_option("Only show what would be deleted, and what would be kept.")
@output_option
@target_options
def delete(
    name: str, named: tuple[str, ...], if_exists: bool, dry_run: bool, output: str, target: Target
) -> None:
    """Delete a queue with its messages, dead letters and delayed messages. This cannot be undone.

    Stop its workers first. A topic is kept if other groups use it, or if groups that you may not
    see could. An interrupted deletion can be repeated.
    """
    try:
        queue, parts = run(target, deletion.plan, name, named)
    except NotFound:
        if not if_exists:
            raise
        row = {"kind": "queue", "name": name, "outcome": "did not exist", "reason": None}
        emit_rows(output, [row], COLUMNS)
        return
    doomed = [part for part in parts if not part.kept_because]
    if not dry_run:
        note(f"quorate: deleting {', '.join([f'{part.kind} {part.name}' for part in doomed])}")
        with connected(target) as client:
            for part in doomed:
                complete(deletion.delete(client, queue, part))
    columns = COLUMNS if len(doomed) == len(parts) else COLUMNS | {"reason": "REASON"}
    emit_rows(output, [_row(part, dry_run) for part in parts], columns)
    if any(part.kind is PartKind.TOPIC and part.kept_because for part in parts):
        how = "--topic" if dry_run else "`quorate topic delete`"
        note(f"quorate: to delete a topic that is kept, name it with {how}")


def _row(part: Part, dry_run: bool) -> dict[str, str | None]:
    outcome = "kept" if part.kept_because else "deleted"
    return {
        "kind": part.kind.value,
        "name": part.name,
        "outcome": f"would be {outcome}" if dry_run else outcome,
        "reason": part.kept_because or None,
    }
