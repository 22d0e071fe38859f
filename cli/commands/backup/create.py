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
from partitions.clients.tools.errors import Denied, Differs, Failed, Invalid

if TYPE_CHECKING:
    from cli.copying.backups import Document
    from cli.copying.objects import BackupLocation
    from cli.copying.store import StoreAccess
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
    from cli.copying import backups, running
    from partitions.clients.copy.cluster.describing import HIDDEN_TOPICS
    from partitions.clients.copy.model import TopicSelection
    from partitions.clients.tools.admin.open_transactions import held_back_failure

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
    emit_record(output, made if output == "json" else {key: made[key] for key in SHOWN})
    problems = _tell(made, [])
    if made["time"] is None:
        raise Failed("no recovery point was made, because the schemas could not be copied")
    if not made["topics"] and HIDDEN_TOPICS in made["omitted"]:
        raise Denied(
            "no topic was saved, because this user may not describe any",
            "it needs READ and DESCRIBE_CONFIGS on the topics",
        )
    if ends := {(x["topic"], x["partition"]): x["offset"] for x in made["held_back"]}:
        if not problems:
            raise held_back_failure(ends)
        note(f"quorate: {held_back_failure(ends)}")
    if problems:
        is_denied = [each["kind"] for each in made["faults"]].count("hidden") == problems
        kind = Denied if is_denied else Failed
        raise kind(f"the recovery point was made, with {problems} problem(s)")
    if made["gaps"]:
        raise Differs(
            "the recovery point was made, but records since the last one are in no backup",
            "back up more often, or raise the topics' retention",
        )
    if made["unauthorized"]:
        raise Differs(
            "the recovery point was made, but this user may not see all that was asked for",
            "give it the permissions that are named above, or name the topics with --topic",
        )


def _tell(made: Document, told: list[str]) -> int:
    """Print the problems and new notices of a backup cycle, and return the number of problems.

    `told` holds the notices of the previous cycle, which are not repeated. It is updated in place.
    """
    faults = [each["message"] for each in made["faults"]]
    problems = [*[each for each in faults if each not in made["notices"]], *made["damage"]]
    named = {text.partition(": ")[0] for text in problems}
    problems += [each for each in made["differences"] if each.partition(": ")[0] not in named]
    said = dict.fromkeys([*made["omitted"], *made["notices"], *made["unauthorized"]])
    notices = [each for each in said if each not in problems]
    gaps = [each["message"] for each in made["gaps"]]
    for text in [*[each for each in notices if each not in told], *gaps, *problems]:
        note(f"quorate: {text}")
    told[:] = notices
    return len(problems)


def _show_cycle(output: str, told: list[str], made: Document) -> None:
    if output == "json":
        emit_json(made)
    elif made["time"] is not None:
        echo(f"{made['time']}  {made['topics']} topics, {made['bytes']:,} new bytes")
    _tell(made, told)
