"""`quorate backup list`, `verify` and `prune` work on a backup alone, and need no cluster."""

from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING

import click

from cli.commands.backup.options import location_options, passphrase_option, rate_option
from cli.input.values import Duration
from cli.shared_options import output_option
from cli.terminal.output import emit_many_rows, emit_record, note
from partitions.clients.tools.errors import Invalid

if TYPE_CHECKING:
    from cli.copying.objects import BackupLocation
    from partitions.clients.copy.backup.summaries import PointSummary, TopicSummary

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
    from msgspec.structs import asdict

    from cli.copying import backups, documents, running
    from partitions.clients.copy.findings import CopyOutcome, sentences
    from partitions.clients.tools.outcomes import require_whole

    damage: list[str] = []
    summaries: Iterable[PointSummary | TopicSummary]
    if topics:
        summaries = saved = running.run(partial(backups.topics, location, damage.append))
        rows = [asdict(topic) for topic in saved]
        if output != "json":
            rows = [row | {"deleted": "left out"} if row["left_out"] else row for row in rows]
        emit_many_rows(output, rows, TOPIC_COLUMNS)
    else:
        summaries = points = running.run(partial(backups.points, location, limit))
        emit_many_rows(output, documents.PointRows(points), POINT_COLUMNS)
    if output != "json":
        for summary in summaries:
            for text in summary.problems:
                note(f"quorate: {summary.time}: {text}")
    require_whole(sentences(CopyOutcome.LIST_INCOMPLETE, damage))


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
    from cli.copying import backups, documents, running
    from partitions.clients.tools.outcomes import require_whole

    verified = running.run(partial(backups.verify, location, passphrase, rate))
    findings, document = verified.findings(), documents.of_verified(verified)
    shown = {key: document[key] for key in ("points", "objects", "bytes")}
    shown["problems"] = sum(finding.is_difference for finding in findings)
    emit_record(output, document if output == "json" else shown)
    for finding in findings:
        note(f"quorate: {finding}")
    require_whole(findings)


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
    from partitions.clients.tools.outcomes import require_whole

    if older_than_ms is None and keep is None:
        raise Invalid("give --older-than, --keep, or both")
    limits = partial(backups.prune, location, older_than_ms=older_than_ms, keep=keep or 1)
    done = running.run(partial(limits, drops_left_out=drop_left_out, dry_run=dry_run))
    for text in done.notices:
        note(f"quorate: {text}")
    document = done._asdict() | {"dry_run": dry_run}
    verb = "would_remove" if dry_run else "removed"
    shown = {f"{verb}_{key}": document[key] for key in ("points", "objects", "bytes", "topics")}
    emit_record(output, document if output == "json" else shown | {"kept_points": done.kept_points})
    require_whole(done.findings())
