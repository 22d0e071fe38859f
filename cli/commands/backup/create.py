"""`quorate backup create`: copy a running cluster to an object store."""

from functools import partial
from typing import TYPE_CHECKING

import click

from cli.commands.backup.options import (
    location_options,
    passphrase_option,
    rate_option,
    store_options,
)
from cli.input.addresses import AddressText
from cli.input.values import Seconds
from cli.shared_options import is_given, output_option, target_options
from cli.terminal.output import echo, emit_json, emit_record, note
from partitions.clients.tools.errors import Invalid

if TYPE_CHECKING:
    from cli.copying.objects import BackupLocation
    from cli.copying.store import StoreAccess
    from partitions.clients.copy.backup.cycle_result import BackupResult
    from partitions.clients.tools.target import Target
    from raftlog.addresses import Address

SHOWN = ("time", "topics", "partitions", "offsets", "groups", "users", "store", "bytes")


@click.command(epilog="Example: quorate backup create s3://backups/prod --follow")
@location_options
@click.option(
    "--topic",
    "-t",
    "topics",
    metavar="PATTERN",
    multiple=True,
    help="Back up only the topics that match, such as 'orders*', and the schemas. May be "
    "repeated. [default: all]",
)
@click.option(
    "--exclude",
    "excluded",
    metavar="PATTERN",
    multiple=True,
    help="Leave out the topics that match. May be repeated.",
)
@click.option("--follow", "-f", is_flag=True, help="Keep making recovery points, until Ctrl-C.")
@click.option(
    "--max-lag",
    "lag_s",
    type=Seconds(min=1, max=86_400),
    default=60.0,
    show_default=True,
    help="With --follow: how far the backup may lag behind the cluster. A warning is printed when "
    "it lags more.",
)
@click.option(
    "--metrics",
    type=AddressText(port=9645),
    help="With --follow: serve /metrics at this address, without TLS.",
)
@click.option(
    "--full",
    is_flag=True,
    help="Copy all records again, not only new ones. Use it after damage, or so that `prune` can "
    "drop the history of compacted topics.",
)
@passphrase_option
@store_options
@rate_option
@output_option
@target_options
def create(
    location: BackupLocation,
    topics: tuple[str, ...],
    excluded: tuple[str, ...],
    follow: bool,
    lag_s: float,
    metrics: Address | None,
    full: bool,
    passphrase: str | None,
    store: StoreAccess,
    rate: int | None,
    output: str,
    target: Target,
) -> None:
    """Back up a quorate or Kafka cluster while its clients keep running.

    URL is a folder, or begins with s3://, gs://, az:// or file://. Each run adds a recovery point
    (a state to which you can restore), and reads only the records that are new. An interrupted run
    resumes where it stopped. Users' credentials are saved only if you give a passphrase and
    authenticate as a super user.

    Without --follow, it waits for open transactions that hold back other producers' records: for
    --timeout, or 30 s without it. Then it saves the rest, and exits with 7.

    At the end, the recovery point is compared with the cluster. Exits with 1 if it lacks something
    that you asked for, or if the backup was damaged, and names each problem. Everything else is
    still saved. If the schemas cannot be copied, it exits with 1 and makes no recovery point.

    Exits with 7 if this user may not see all that you asked for, or if retention may have deleted
    records since the last backup.
    """
    from cli.copying import backups, documents, running
    from partitions.clients.copy.model import TopicSelection
    from partitions.clients.tools.outcomes import require_whole

    if not follow and (metrics is not None or is_given("lag_s")):
        raise Invalid("--max-lag and --metrics need --follow")
    backup = backups.Backup(
        location=location,
        cluster=target,
        store=store,
        passphrase=passphrase,
        selection=TopicSelection(topics, excluded),
        is_full=full,
        bytes_per_second=rate,
    )
    if follow:
        running.run(
            partial(
                backups.follow,
                backup,
                lag_s=lag_s,
                metrics=metrics,
                on_point=partial(_show_cycle, output, []),
                on_trouble=lambda text: note(f"quorate: {text}"),
            )
        )
        return
    made = running.run(partial(backups.create, backup))
    document = documents.of_backup(made)
    emit_record(output, document if output == "json" else {key: document[key] for key in SHOWN})
    findings = made.findings()
    for text in dict.fromkeys(map(str, findings)):
        note(f"quorate: {text}")
    require_whole(findings)


def _show_cycle(output: str, told: list[str], made: BackupResult) -> None:
    """Print a cycle of `--follow`. `told` holds the previous cycle's messages about lasting states,
    which are not repeated. It is updated in place."""
    from cli.copying import documents
    from partitions.clients.copy.findings import CopyOutcome

    if output == "json":
        emit_json(documents.of_backup(made))
    elif made.time is not None:
        echo(f"{made.time}  {made.contents.topics} topics, {made.bytes:,} new bytes")
    # A later cycle saves what a transaction holds back.
    findings = [each for each in made.findings() if each.outcome is not CopyOutcome.POINT_HELD_BACK]
    for text in dict.fromkeys(map(str, findings)):
        if text not in told:
            note(f"quorate: {text}")
    lasting = (
        CopyOutcome.WHOLE,
        CopyOutcome.POINT_UNAUTHORIZED,
        CopyOutcome.ALL_HIDDEN,
        CopyOutcome.NO_POINT,
    )
    told[:] = [str(finding) for finding in findings if finding.outcome in lasting]
