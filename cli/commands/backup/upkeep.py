"""`quorate backup list`, `verify` and `prune` work on a backup alone, and need no cluster."""

from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING

import click

from cli.commands.backup.options import location_options, passphrase_option, rate_option
from cli.input.values import Duration
from cli.shared_options import output_option
from cli.terminal.output import emit_many_rows, emit_record, note
from partitions.clients.tools.errors import Differs, Failed, Invalid

if TYPE_CHECKING:
    from cli.copying.objects import BackupLocation

POINT_COLUMNS = {
    "time": "TIME",
    "topics": "TOPICS",
    "offsets": "OFFSETS",
    "groups": "GROUPS",
    "users": "USERS",
    "store": "STORE",
    "state": "STATE",
}
TOPIC_COLUMNS = {
    "topic": "TOPIC",
    "partitions": "PARTITIONS",
    "offsets": "OFFSETS",
    "time": "AS OF",
    "deleted": "DELETED",
    "id": "ID",
}


@click.command("list", epilog="Example: quorate backup list s3://backups/prod --topics")
@location_options
@click.option(
    "--topics",
    is_flag=True,
    help="List the topics, including deleted ones, instead of the recovery points.",
)
@click.option(
    "--limit",
    "-n",
    type=click.IntRange(min=0),
    default=50,
    show_default=True,
    help="List only this many of the newest recovery points; 0 lists all.",
)
@output_option
def list_(location: BackupLocation, topics: bool, limit: int, output: str) -> None:
    """List a backup's recovery points, or its topics."""
    from cli.copying import backups, running

    damage: list[str] = []
    rows: Iterable[backups.Document]
    if topics:
        rows = running.run(partial(backups.topics, location, damage.append))
        if output != "json":
            rows = [row | {"deleted": "left out"} if row["left_out"] else row for row in rows]
    else:
        rows = running.run(partial(backups.points, location, limit))
    emit_many_rows(output, rows, TOPIC_COLUMNS if topics else POINT_COLUMNS)
    if output != "json":
        for row in rows:
            for text in row["problems"]:
                note(f"quorate: {row['time']}: {text}")
    if damage:
        raise Failed(f"topics may be missing from this list: {damage[0]}")


@click.command(epilog="Example: quorate backup verify s3://backups/prod")
@location_options
@passphrase_option
@rate_option
@output_option
def verify(location: BackupLocation, passphrase: str | None, rate: int | None, output: str) -> None:
    """Read and check every object that the recovery points need.

    If you give a passphrase, it is checked too. Exits with 1 if an object is missing or damaged, if
    records between two recovery points were missed, or if the newest recovery point lacks something
    that the cluster had. Each problem is named.

    Exits with 7 if retention may have deleted records just before the newest recovery point, if
    ACLs hid something from that backup, or if an open transaction held back committed records.
    """
    from cli.copying import backups, running
    from partitions.clients.copy.backup.encryption import WRONG_PASSPHRASE
    from partitions.clients.copy.model import CopyFaultKind

    found = running.run(partial(backups.verify, location, passphrase, rate))
    problems = [*[each["message"] for each in found["faults"]], *found["damage"]]
    problems += found["differences"]
    lacking = [each for each in found["lacking"] if each not in problems]
    shown = {key: found[key] for key in ("points", "objects", "bytes")}
    shown["problems"] = len(lacking) + len(problems)
    emit_record(output, found if output == "json" else shown)
    for text in (*found["notices"], *lacking, *problems):
        note(f"quorate: {text}")
    has_only_gaps = all(each["kind"] == CopyFaultKind.OVERTAKEN for each in found["faults"])
    if not has_only_gaps or {*found["damage"]} - {WRONG_PASSPHRASE}:
        raise Failed(
            f"the backup has {len(problems)} problem(s)",
            "`quorate backup create --full` makes a whole recovery point, and `prune` removes "
            "the earlier ones",
        )
    if found["faults"]:
        raise Failed(
            "no object is damaged, but the source deleted records between two recovery points",
            "keep the recovery points, which can be restored, and back up more often",
        )
    if found["differences"]:
        raise Failed(
            "nothing is damaged, but the newest recovery point is not complete",
            "`quorate backup create` copies what is not copied yet, so wait for one that is "
            "catching up; any other problem has to be fixed first",
        )
    if problems:
        raise Failed("nothing is damaged, but the credentials cannot be read with this passphrase")
    if lacking:
        raise Differs(
            "nothing is damaged, but the backup lacks what is named above",
            "remove the cause, and run `quorate backup create` again",
        )


@click.command(epilog="Example: quorate backup prune s3://backups/prod --older-than 30d --dry-run")
@location_options
@click.option(
    "--older-than",
    "older_than_ms",
    type=Duration(),
    help="Keep everything that is needed to restore to any time in this past period, such as 30d.",
)
@click.option(
    "--keep",
    type=click.IntRange(min=1),
    help="Keep at least this many of the newest recovery points. [default: 1]",
)
@click.option(
    "--drop-left-out",
    is_flag=True,
    help="Also remove the last copy of what later backups have left out.",
)
@click.option("--dry-run", is_flag=True, help="Only show what would be removed.")
@output_option
def prune(
    location: BackupLocation,
    older_than_ms: int | None,
    keep: int | None,
    drop_left_out: bool,
    dry_run: bool,
    output: str,
) -> None:
    """Remove old recovery points, and the records that no other recovery point needs.

    A topic that was deleted from the cluster leaves the backup with the last recovery point that
    has it, and so does one that `backup create --exclude` names. Whatever else newer points leave
    out keeps its last recovery point: topics, users, ACLs and the key-value store.

    Pruning is safe while `quorate backup create` runs. Exits with 1 if the object store refused to
    remove some objects.
    """
    from cli.copying import backups, running

    if older_than_ms is None and keep is None:
        raise Invalid("give --older-than, --keep, or both")
    limits = partial(backups.prune, location, older_than_ms=older_than_ms, keep=keep or 1)
    done = running.run(partial(limits, drops_left_out=drop_left_out, dry_run=dry_run))
    for text in done["notices"]:
        note(f"quorate: {text}")
    verb = "would_remove" if dry_run else "removed"
    shown = {f"{verb}_{key}": done[key] for key in ("points", "objects", "bytes", "topics")}
    emit_record(output, done if output == "json" else shown | {"kept_points": done["kept_points"]})
    if done["refused_objects"]:
        raise Failed(
            f"{done['refused_objects']} object(s) could not be removed: {done['refusal']}",
            "all others are removed, and the next prune tries these again",
        )
