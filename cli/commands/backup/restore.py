"""`quorate backup restore` restores a cluster, or some of its topics, from a backup."""

from dataclasses import replace
from functools import partial
from threading import Event
from typing import TYPE_CHECKING

import click

from cli.commands.backup.options import (
    location_options,
    passphrase_option,
    rate_option,
    store_options,
    unprotected_option,
)
from cli.input.connection_options import same_cluster_options
from cli.input.values import MomentType
from cli.shared_options import Setting, output_option, target_options
from cli.terminal.output import echo, emit_json, emit_record, emit_rows, note
from partitions.clients.tools.errors import (
    ClusterUnavailable,
    Invalid,
    TimedOut,
    Unreachable,
)

if TYPE_CHECKING:
    from cli.copying.objects import BackupLocation
    from cli.copying.store import StoreAccess
    from partitions.clients.copy.backup.restore_result import RestoreResult
    from partitions.clients.tools.target import Target

COLUMNS = {
    "topic": "TOPIC",
    "source": "FROM",
    "partitions": "PARTITIONS",
    "replication_factor": "REPLICAS",
    "offsets": "OFFSETS",
    "bytes": "BYTES",
}


@click.command(
    epilog="Example: quorate backup restore s3://backups/prod --topic orders=orders-old --dry-run"
)
@location_options
@click.option(
    "--topic",
    "-t",
    "topics",
    metavar="NAME[=NEW]",
    multiple=True,
    help="Restore only this topic, with its schemas and its groups' offsets, under a new name if "
    "one is given. To choose among deleted topics of one name, give the topic's id. May be "
    "repeated. [default: everything]",
)
@click.option(
    "--time",
    "time_ms",
    type=MomentType(),
    help="Restore as of this time, such as 2026-03-01T12:00Z. The time of a recovery point gives "
    "exactly that point. [default: the newest]",
)
@click.option(
    "--all-records",
    is_flag=True,
    help="Also restore records that retention or a trim had deleted, if the backup still has them. "
    "A topic that became compacted is restored without compaction.",
)
@click.option(
    "--replication-factor",
    "-r",
    type=click.IntRange(min=1, max=32767),
    help="Replicas of each partition. [default: as they were]",
)
@click.option(
    "--config",
    "-c",
    "configs",
    type=Setting(),
    multiple=True,
    help="Override a setting of the restored topics, such as retention.ms=30d. May be repeated.",
)
@click.option(
    "--with-setting",
    "acting",
    metavar="NAME",
    multiple=True,
    help="Also restore a setting that is normally left out because it has side effects, such as "
    "remote.log.storage.url. May be repeated.",
)
@click.option(
    "--without-credentials",
    is_flag=True,
    help="Leave out everything that is encrypted, so that no passphrase is needed.",
)
@click.option(
    "--skip-damaged",
    is_flag=True,
    help="Skip damaged recovery points, and leave a gap in the offsets where records are lost.",
)
@click.option(
    "--redeliver",
    is_flag=True,
    help="If the backup does not say which records a delay topic has delivered, let it deliver "
    "all of them again.",
)
@click.option(
    "--bump-revision",
    type=click.IntRange(min=1, max=10**12),
    metavar="N",
    help="Let the key-value store continue N revisions above the saved one, such as 1000000000. "
    "Lua's clients need such short revisions, but fencing tokens can then repeat.",
)
@unprotected_option
@click.option("--dry-run", is_flag=True, help="Only show the plan.")
@passphrase_option
@store_options
@rate_option
@output_option
@target_options
def restore(
    location: BackupLocation,
    topics: tuple[str, ...],
    time_ms: int | None,
    all_records: bool,
    replication_factor: int | None,
    configs: tuple[tuple[str, str], ...],
    acting: tuple[str, ...],
    without_credentials: bool,
    skip_damaged: bool,
    redeliver: bool,
    bump_revision: int | None,
    allow_unprotected: bool,
    dry_run: bool,
    passphrase: str | None,
    store: StoreAccess,
    rate: int | None,
    output: str,
    target: Target,
) -> None:
    """Restore everything into a new cluster, or chosen topics into a running one.

    Records keep their offsets. Nothing is overwritten, and the backup is only read. The topics
    refuse producers until the restore is complete. After an interruption, run the same command to
    resume. First stop the consumers of groups that read the restored topics, or the restore is
    refused.

    Exits with 0 if everything that you asked for was restored unchanged, with 7 if something
    differs from the original, and with 1 if the restore was refused or records are missing. Keep
    the output, because a finished restore cannot be repeated.
    """
    from cli.copying import backups, documents, running
    from partitions.clients.copy.backup.planned_points import RestoreSelection
    from partitions.clients.copy.backup.restore import RestoreOptions
    from partitions.clients.copy.findings import report_lines
    from partitions.clients.tools.outcomes import require_whole
    from partitions.clients.tools.security.collector import warn_of_ignored_groups

    choice = RestoreSelection(
        topics=_names(topics), time_ms=time_ms, all_records=all_records, skips_damage=skip_damaged
    )
    options = RestoreOptions(
        settings=_settings(configs),
        replication_factor=replication_factor,
        acting=acting,
        passphrase=backups.passphrase_of(passphrase),
        without_credentials=without_credentials,
        bytes_per_second=rate,
        redelivers=redeliver,
        allows_unprotected=allow_unprotected,
        cluster_options=same_cluster_options(click.get_current_context(), target.servers),
    )
    store = replace(store, bump_revision=bump_revision)
    work = partial(backups.restore, location, target, choice=choice, options=options, store=store)
    interrupted = Event()
    try:
        done = running.run(partial(work, dry_run=dry_run, on_interrupted=interrupted.set))
    except ClusterUnavailable, TimedOut, Unreachable:
        if interrupted.is_set():
            note("quorate: repeat the command to resume the restore")
        raise
    if output == "json":
        emit_json(documents.of_restore(done))
    else:
        _show(done)
    for line in report_lines(done.findings):
        note(line)
    if dry_run:
        note("quorate: dry run: nothing was changed")
    elif done.acls:
        warn_of_ignored_groups(target)
    require_whole(done.findings, state="would be restored" if dry_run else "is restored")


def _names(given: tuple[str, ...]) -> dict[str, str | None]:
    names: dict[str, str | None] = {}
    for text in given:
        old, equals, new = text.partition("=")
        if not old or (equals and not new):
            raise Invalid(f"--topic {text!r} is not NAME or NAME=NEW")
        if old in names:
            raise Invalid(f"--topic {old} is given twice")
        names[old] = new or None
    return names


def _settings(given: tuple[tuple[str, str], ...]) -> dict[str, str]:
    from metadata.cluster.settings import topic_definition
    from metadata.cluster.settings.errors import InvalidConfig

    settings = {}
    for key, text in given:
        try:
            definition = topic_definition(key)
            if not definition.copied:
                raise Invalid(f"{key} cannot be given to a restored topic")
            settings[key] = definition.plain(text)
            definition.parse(settings[key])
        except InvalidConfig as error:
            raise Invalid(str(error)) from None
    return settings


def _show(done: RestoreResult) -> None:
    rows = [{key: getattr(topic, key) for key in COLUMNS} for topic in done.topics]
    emit_rows("table", rows, COLUMNS)
    echo()
    groups = str(len(done.groups))
    renamed = [topic for topic in done.topics if topic.topic != topic.source]
    if names := {name for topic in renamed for name in topic.groups}:
        groups += f" (with offsets under the new topic names: {', '.join(sorted(names))})"
    record = {
        "time": done.time,
        "ACLs": done.acls,
        "quotas": done.quotas,
        "users": done.users,
        "store": done.store,
        "groups": groups,
    }
    emit_record("table", record | ({"schemas": done.schemas} if done.schemas else {}))
