"""`quorate topic resume` restarts a topic's uploads to and deletions from tiered storage.

A leader stops both if the object store has records of its partition that its own log does not know.
"""

from typing import TYPE_CHECKING, Any

import click

from cli.input.completion import complete_topics
from cli.input.names import name_argument
from cli.shared_options import (
    Target,
    dry_run_option,
    output_option,
    partitions_option,
    target_options,
    wait_option,
)
from cli.terminal.output import emit_rows, note
from partitions.clients.tools.errors import ClusterUnavailable, Failed, Invalid, TimedOut

if TYPE_CHECKING:
    from partitions.clients.kafka import Client

COLUMNS = {
    "topic": "TOPIC",
    "partition": "PARTITION",
    "remote_end": "REMOTE UNTIL",
    "discard_from": "DISCARD FROM",
    "discard_until": "DISCARD UNTIL",
    "state": "STATE",
}


@click.command(epilog="Example: quorate topic resume orders --dry-run")
@name_argument("name", "--topic", shell_complete=complete_topics)
@partitions_option("A partition to resume.")
@dry_run_option("Only show what would be deleted.")
@click.option(
    "--discard",
    is_flag=True,
    help="Delete the objects that block the uploads. This cannot be undone.",
)
@wait_option("How long to wait until the leaders resume their uploads.")
@output_option
@target_options
def resume(
    name: str,
    partitions: tuple[int, ...],
    dry_run: bool,
    discard: bool,
    wait_s: float,
    output: str,
    target: Target,
) -> None:
    """Resume a tiered topic's stopped uploads, by deleting the objects that block them.

    A leader stops uploading if the object store has records of its partition that its own log does
    not know. That happens after a forced recovery, on a stale copy of the brokers' directories, and
    in a clone. Those objects may be the last copy of the records, so first save them with
    `quorate topic restore`. Never use this while another cluster still uses the objects. A cluster
    that does not own them refuses the command: see `quorate cluster take-over`. You need the
    permission DELETE on the topic.

    Exits with 0 when no partition is stopped any more, or --dry-run has listed the stopped ones.
    Exits with 1, even in a dry run, if a partition has no leader that responds, or the cluster is
    not the owner. Exits with 4 if a partition is still stopped after --wait.
    """
    from partitions.clients.tools.admin.connecting import run

    if not (dry_run or discard):
        raise Invalid(
            "give --dry-run to see what is deleted if tiering resumes, then --discard to resume it"
        )
    run(target, end_stops, name, partitions, None if dry_run else wait_s, output)


async def end_stops(
    client: Client, name: str, partitions: tuple[int, ...], wait_s: float | None, output: str
) -> None:
    """Restart the uploads to tiered storage of the partitions whose leaders have stopped them, and
    print those partitions.

    If `wait_s` is None, this is a dry run that only prints them.
    """
    from metadata.input.text import hint
    from partitions.clients.tools.admin.tiering import stops

    found, unknown = await stops.stopped(client, name, partitions)
    if refusals := [each.reason for each in found.values() if not each.id]:
        raise Failed(refusals[0])
    left = found if wait_s is None else await stops.end(client, name, found, wait_s)
    rows: list[dict[str, Any]] = []
    for number, each in found.items():
        start, end = (each.start, each.end) if each.start < each.end else (None, None)
        row = {"topic": name, "partition": number, "remote_end": each.remote_end}
        state = "stopped" if number in left else "resumed"
        row |= {"discard_from": start, "discard_until": end, "state": state}
        rows.append({**row, "reason": left.get(number, each).reason, "folder": each.folder})
    emit_rows(output, rows, COLUMNS)
    if found and wait_s is None:
        first = next(iter(found.values()))
        save = hint("quorate topic restore", first.folder, options="--as NAME -c retention.ms=-1")
        note(f"quorate: partition {min(found)} is stopped: {first.reason}")
        note(f"quorate: to keep the stored records, first run {save}")
        note(
            "quorate: in a clone, these records belong to the original cluster, which would "
            "lose them with --discard"
        )
    elif left:
        text = f"{len(left)} of {len(found)} partitions are still stopped: {left[min(left)].reason}"
        raise TimedOut(text)
    if unknown:
        raise ClusterUnavailable(f"partition {unknown[0]} has no leader that responds: try again")
    if not found:
        note("quorate: no partition is stopped")
