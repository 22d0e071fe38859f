"""`quorate topic`, with its commands that create, show, change and delete topics."""

import fnmatch
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import click

from cli.commands.reassign import reassign
from cli.commands.topic.compact import compact
from cli.commands.topic.restore import restore
from cli.commands.topic.resume import resume
from cli.input.completion import complete_assignments, complete_settings, complete_topics
from cli.input.names import name_argument
from cli.input.values import Int64
from cli.shared_options import (
    Setting,
    Target,
    check_only_option,
    dry_run_option,
    moved_keys_option,
    output_option,
    partitions_option,
    target_options,
)
from cli.terminal.output import echo, emit_json, emit_rows, note
from partitions.clients.tools.errors import Denied, Failed, Incomplete, Invalid, error_fields
from partitions.clients.tools.words import size

if TYPE_CHECKING:
    from partitions.clients.kafka import Client, ClientError, TopicPartition
    from partitions.clients.tools.admin.topic_partitions import PartitionSelection
    from partitions.clients.tools.admin.topics import PartitionRow
    from partitions.protocol.errors import ErrorCode

TIER_COLUMNS = {
    "local_start": "LOCAL FROM",
    "local_bytes": "LOCAL",
    "remote_end": "REMOTE UNTIL",
    "remote_bytes": "REMOTE",
    "lag_bytes": "UPLOAD LAG",
    "pending_bytes": "NOT UPLOADED",
    "pending_seconds": "SINCE",
}


@click.group()
def topic() -> None:
    """Create, list, describe, change and delete topics."""


topic.add_command(compact)
topic.add_command(reassign)
topic.add_command(restore)
topic.add_command(resume)


@topic.command(epilog="Example: quorate topic create orders --partitions 6 --replication-factor 3")
@name_argument("names", "--topic", nargs=-1, required=True, metavar="NAME...")
@click.option(
    "--partitions",
    "-p",
    type=click.IntRange(min=1, max=100_000),
    default=None,
    help="Number of partitions. [default: the cluster's num.partitions]",
)
@click.option(
    "--replication-factor",
    "-r",
    type=click.IntRange(min=1, max=32767),
    default=None,
    help="Replicas of each partition. [default: the cluster's default.replication.factor]",
)
@click.option(
    "--config",
    "-c",
    "configs",
    type=Setting(),
    multiple=True,
    shell_complete=complete_assignments,
    help="A setting of the topic, for example retention.ms=7d. May be repeated.",
)
@click.option("--if-not-exists", is_flag=True, help="Succeed if a topic already exists.")
@output_option
@target_options
def create(
    names: tuple[str, ...],
    partitions: int | None,
    replication_factor: int | None,
    configs: tuple[tuple[str, str], ...],
    if_not_exists: bool,
    output: str,
    target: Target,
) -> None:
    """Create topics, and return once the cluster has accepted them.

    Each topic's outcome is reported, even when others fail. Use one replica, or at least three. A
    write needs a majority of the replicas, so a topic with two tolerates no failure.
    """
    from partitions.clients.tools.admin import topics, two_replicas
    from partitions.clients.tools.admin.configs import TOPIC, plain_value, warn_of_effects
    from partitions.clients.tools.admin.connecting import failure, run
    from partitions.protocol.errors import ErrorCode

    config = {key: plain_value(TOPIC, key, text) for key, text in configs}
    sizes = partitions or -1, replication_factor or -1
    errors = run(target, topics.create, names, *sizes, config, exist_ok=if_not_exists)
    harmless = {ErrorCode.TOPIC_ALREADY_EXISTS: "exists already"} if if_not_exists else {}
    if len(errors) == 1 and (error := errors[names[0]]) and error.code not in harmless:
        raise failure(error, f"creating topic {names[0]!r}")
    created = [name for name in errors if errors[name] is None]

    async def warn(client: Client) -> None:
        await two_replicas.warn(client, created, sizes[1])
        await warn_of_effects(client, TOPIC, config)

    if created:
        run(target, warn)
    _report(output, errors, "creating", "created", harmless)


@topic.command("list", epilog="Example: quorate topic list 'orders.*' --output json")
@click.argument("patterns", nargs=-1, metavar="[PATTERN]...", shell_complete=complete_topics)
@click.option("--regex", "-r", is_flag=True, help="The patterns are regular expressions.")
@click.option(
    "--internal", is_flag=True, help="Include internal topics, whose names start with '__'."
)
@output_option
@target_options
def list_topics(
    patterns: tuple[str, ...], regex: bool, internal: bool, output: str, target: Target
) -> None:
    """List the topics that you may describe, with their number of partitions and replicas.

    With patterns, only those whose whole name matches one. `*` and `?` are as in a shell.
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.topics import described

    try:
        wanted = [re.compile(each if regex else fnmatch.translate(each)) for each in patterns]
    except (re.error, OverflowError, RecursionError) as error:
        raise Invalid(f"a pattern is not a regular expression: {error}") from None
    internal = internal or any(each.startswith("__") for each in patterns)
    rows = [
        {
            "name": name,
            "partitions": len(parts),
            "replication_factor": max((len(part.replica_nodes) for part in parts), default=0),
        }
        for name, parts in sorted(run(target, described).items())
        if internal or not name.startswith("__")
        if not wanted or any(each.fullmatch(name) for each in wanted)
    ]
    columns = {"name": "TOPIC", "partitions": "PARTITIONS", "replication_factor": "REPLICAS"}
    emit_rows(output, rows, columns)


@topic.command(epilog="Example: quorate topic describe orders --offsets")
@name_argument("names", "--topic", nargs=-1, metavar="[NAME]...", shell_complete=complete_topics)
@click.option("--offsets", is_flag=True, help="Include the first and the end offset.")
@click.option(
    "--under-replicated-partitions",
    "under_replicated",
    is_flag=True,
    help="Only the partitions that have fewer in-sync replicas than their replication factor.",
)
@output_option
@target_options
def describe(
    names: tuple[str, ...], offsets: bool, under_replicated: bool, output: str, target: Target
) -> None:
    """Show each partition's leader, replicas and size, and the topic's own settings.

    Without a name, it shows all topics that you may describe, including the internal ones.

    IN SYNC lists the in-sync replicas. SIZE is measured on the leader's disk, and needs the
    permission DESCRIBE on the cluster. `quorate config list --topic` also shows the settings that
    the topic inherits from the brokers.

    If something such as a queue keeps records beyond their retention, a further table has the
    limits, where they are set, and the HELD OFFSETS. --output json always has the limits.

    For a tiered topic, LOCAL FROM and LOCAL are the first offset and the size on the leader's disk.
    REMOTE UNTIL and REMOTE are the end offset and the size in the object store. UPLOAD LAG is the
    size of the closed segments that wait to be uploaded. NOT UPLOADED also counts the active
    segment, and SINCE is the age of the oldest data in NOT UPLOADED.

    With --offsets, it exits with 1 if a leader does not report its offsets, which are then shown as
    `-`.
    """
    from partitions.clients.tools.admin.configs import TOPIC, without_effect
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.tiering.states import rows_with_tiers
    from partitions.clients.tools.admin.topics import (
        add_offsets,
        add_retention,
        add_settings,
        add_sizes,
        only_under_replicated,
    )

    async def described(client: Client) -> tuple[list[PartitionRow], set[str]]:
        rows = await rows_with_tiers(client, names or None)
        if under_replicated:
            rows = await only_under_replicated(client, rows)
        await add_sizes(client, rows)
        await add_settings(client, rows)
        await add_retention(client, rows)
        own = {name for row in rows for name in row["settings"] or ()}
        return rows, await without_effect(client, TOPIC, own)

    failures: list[Failed] = []
    rows, ignored = run(target, described)
    columns = {
        "topic": "TOPIC",
        "partition": "PARTITION",
        "leader": "LEADER",
        "replicas": "REPLICAS",
        "in_sync": "IN SYNC",
    }
    if offsets:
        failures = run(target, add_offsets, rows)
        columns |= {"first_offset": "FIRST", "next_offset": "NEXT"}
    if output == "json":
        emit_json(rows)
    else:
        _emit_tables(rows, columns)
    if ignored:
        note(f"quorate: stored, but without effect in quorate: {', '.join(sorted(ignored))}")
    for text in _delays_of_uploads(rows):
        note(f"quorate: {text}")
    if failures:
        raise Incomplete(failures)


def _emit_tables(rows: list[PartitionRow], columns: dict[str, str]) -> None:
    shown = [{**row, "size": None if row["bytes"] is None else size(row["bytes"])} for row in rows]
    if not all("tiers" in row for row in rows):  # LOCAL is the size of the others
        columns = columns | {"size": "SIZE"}
    if any("tiers" in row for row in rows):
        shown, columns = [_with_tiers(row) for row in shown], columns | TIER_COLUMNS
    emit_rows("table", shown, columns)
    settings = [
        {"topic": topic, "name": name, "value": value}
        for topic, own in {row["topic"]: row["settings"] or {} for row in rows}.items()
        for name, value in own.items()
    ]
    if settings:
        echo()
        emit_rows("table", settings, {"topic": "TOPIC", "name": "SETTING", "value": "VALUE"})
    _emit_holds(rows)
    unknown = {each for row in rows for each in row.get("unknown", {}).items()}
    if ("bytes", Denied.kind) in unknown:
        note("quorate: sizes are not shown: that takes the permission DESCRIBE on the cluster")
    for kind in sorted(kind for field, kind in unknown if field == "settings"):
        why = (
            "that takes the permission DESCRIBE_CONFIGS on the topic"
            if kind == Denied.kind
            else "no broker has reported them"
        )
        note(f"quorate: settings are not shown: {why}")


def _emit_holds(rows: list[PartitionRow]) -> None:
    """List the partitions in which retention is held back, and say what ends that."""
    held, explanations = [], dict[str, None]()
    for row in rows:
        if not (state := row.get("retention")) or not (hold := state["hold"]):
            continue
        held.append(
            {
                "topic": row["topic"],
                "partition": row["partition"],
                "ms": f"{state['ms']} ({state['ms_source']})",
                "bytes": f"{state['bytes']} ({state['bytes_source']})",
                "offsets": f"{hold['first_offset']}-{hold['end_offset'] - 1}",
                "reason": hold["reason"],
            }
        )
        explanations[f"retention is held back in {row['topic']}: {hold['explanation']}"] = None
    if held:
        columns = {"topic": "TOPIC", "partition": "PARTITION", "ms": "RETENTION MS"}
        columns |= {"bytes": "RETENTION BYTES", "offsets": "HELD OFFSETS", "reason": "HELD BY"}
        echo()
        emit_rows("table", held, columns)
    for text in explanations:
        note(f"quorate: {text}")


def _delays_of_uploads(rows: list[PartitionRow]) -> list[str]:
    """Explain why tiered uploads are held up, with one sentence per cause for its first
    partition."""
    found: dict[str, str] = {}
    for row in rows:
        if not (tiers := row.get("tiers")):
            continue
        name = f"{row['topic']} {row['partition']}"
        if problem := tiers["problem"]:
            found.setdefault(problem, f"tiered storage fails for {name}: {problem}")
        if (offset := tiers["open_transaction"]) is not None:
            text = f"uploads of {name} wait for the transaction that is open since offset {offset}"
            found.setdefault("", f"{text}; see `quorate txn list`")
    return [*found.values()]


def _with_tiers(row: dict[str, Any]) -> dict[str, Any]:
    tiers = row.get("tiers") or {}
    row = row | {
        k: size(v) if k.endswith("_bytes") and v is not None else v for k, v in tiers.items()
    }
    return row | {
        "pending_seconds": f"{row['pending_seconds']} s"
        if row.get("pending_bytes") is not None
        else None
    }


@topic.command(epilog="Example: quorate topic delete orders")
@name_argument(
    "names", "--topic", nargs=-1, required=True, metavar="NAME...", shell_complete=complete_topics
)
@click.option("--if-exists", is_flag=True, help="Succeed if a topic does not exist.")
@dry_run_option("Only check that the topics exist, and that you may delete them.")
@output_option
@target_options
def delete(
    names: tuple[str, ...], if_exists: bool, dry_run: bool, output: str, target: Target
) -> None:
    """Delete topics and all their records. This cannot be undone.

    Each topic's outcome is reported, also when others fail.
    """
    from partitions.clients.tools.admin import topics
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.topic_partitions import advice_for
    from partitions.protocol.errors import ErrorCode

    if dry_run:
        errors = run(target, topics.preview_deletion, names)
    else:
        errors = run(target, topics.delete, names, missing_ok=if_exists)
    harmless = {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "did not exist"} if if_exists else {}
    wrong = {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION} - {*harmless}
    mistaken = [name for name, error in errors.items() if error and error.code in wrong]
    advice = run(target, advice_for, mistaken) if mistaken else {}
    done = "would be deleted" if dry_run else "deleted"
    _report(output, errors, "deleting", done, harmless, advice)


def _report(
    output: str,
    errors: Mapping[str, ClientError | None],
    doing: str,
    done: str,
    harmless: Mapping[ErrorCode, str],
    advice: Mapping[str, str] | None = None,
) -> None:
    """Print the outcome of each topic, and raise if any topic failed.

    `harmless` maps the error codes that mean there was nothing to do to the outcome to print.
    `advice` maps topic names to the advice for their errors.
    """
    from partitions.clients.tools.admin.connecting import failed_of, failure

    rows, failures = [], []
    for name, error in errors.items():
        outcome = done if error is None else harmless.get(error.code, "failed")
        failed = None
        if error is not None and error.code not in harmless:
            failures.append(failed := failure(error, f"{doing} topic {name!r}"))
            failed.advice = (advice or {}).get(name) or failed.advice
        rows.append({"topic": name, "outcome": outcome, **error_fields(failed)})
    columns = {"topic": "TOPIC", "outcome": "OUTCOME"}
    if len(rows) > 1 and failures:  # the error of a single topic is printed on stderr
        columns["error"] = "ERROR"
    emit_rows(output, rows, columns)
    if failures:
        raise failed_of(failures, len(rows))


@topic.command(epilog="Example: quorate topic alter orders --config retention.ms=7d")
@name_argument("name", "--topic", shell_complete=complete_topics)
@click.option(
    "--config",
    "-c",
    "configs",
    type=Setting(),
    multiple=True,
    shell_complete=complete_assignments,
    help="A setting to give the topic.",
)
@click.option(
    "--delete-config",
    "-d",
    "deleted",
    multiple=True,
    metavar="SETTING",
    shell_complete=complete_settings,
    help="A setting to remove, so that the broker's value or the default applies again.",
)
@check_only_option
@output_option
@target_options
def alter(
    name: str,
    configs: tuple[tuple[str, str], ...],
    deleted: tuple[str, ...],
    dry_run: bool,
    output: str,
    target: Target,
) -> None:
    """Change a topic's settings. Either all changes are applied, or none.

    `quorate config list --topic` shows the settings.
    """
    from cli.commands.config import alter_and_report
    from partitions.clients.tools.admin.configs import TOPIC, ConfigOwner, SettingChange

    changes = [SettingChange("set", key, value) for key, value in configs]
    changes += [SettingChange("unset", key) for key in deleted]
    alter_and_report(ConfigOwner(TOPIC, name), changes, target, output, dry_run)


@topic.command("add-partitions", epilog="Example: quorate topic add-partitions orders --total 12")
@name_argument("name", "--topic", shell_complete=complete_topics)
@click.option(
    "--total",
    required=True,
    type=click.IntRange(min=1, max=100_000),
    help="The new total number of partitions.",
)
@moved_keys_option
@output_option
@target_options
def add_partitions(
    name: str, total: int, accepts_moved_keys: bool, output: str, target: Target
) -> None:
    """Add partitions to a topic and its delay topics. They cannot be removed again.

    Records with the same key may go to another partition than before. Clients see new partitions
    when they next refresh their metadata (metadata.max.age.ms, five minutes by default).
    """
    from partitions.clients.tools.admin.connecting import run
    from partitions.clients.tools.admin.growth import grow

    grown = run(target, grow, name, total, accepts_moved_keys=accepts_moved_keys)
    rows = [{"topic": each, "partitions": total} for each in grown]
    emit_rows(output, rows, {"topic": "TOPIC", "partitions": "PARTITIONS"})


@topic.command(epilog="Example: quorate topic trim orders --partition 0 --before 1500")
@name_argument("name", "--topic", shell_complete=complete_topics)
@partitions_option("A partition to trim.")
@click.option("--before", type=Int64(0), help="Delete records below this offset.")
@click.option("--everything", is_flag=True, help="Delete all current records.")
@dry_run_option("Only show the first offsets that would be left.")
@output_option
@target_options
def trim(
    name: str,
    partitions: tuple[int, ...],
    before: int | None,
    everything: bool,
    dry_run: bool,
    output: str,
    target: Target,
) -> None:
    """Delete the oldest records of a topic's partitions. This cannot be undone.

    Each partition's outcome is reported, also when others fail.
    """
    from partitions.clients.tools.admin import topics
    from partitions.clients.tools.admin.connecting import failed_of, run
    from partitions.clients.tools.admin.topic_partitions import PartitionSelection, offsets_failure

    if (before is None) is not everything:
        raise Invalid("give --before OFFSET, or --everything")
    selection, kept_bytes = PartitionSelection(name, partitions), None
    if dry_run:
        found = run(target, topics.preview_trim, selection, before)
    else:
        found, kept_bytes = run(target, _trim, selection, before)
    rows, failures = [], []
    for topic_partition, first in sorted(found.items()):
        row = {"topic": name, "partition": topic_partition.partition, "first_offset": None}
        if isinstance(first, int):
            row |= {"first_offset": first, **error_fields(None)}
        else:
            failures.append(offsets_failure(topic_partition, first, "trimming"))
            row |= error_fields(failures[-1])
        rows.append(row)
    columns = {"topic": "TOPIC", "partition": "PARTITION", "first_offset": "FIRST"}
    if failures and len(rows) > 1:
        columns["error"] = "ERROR"
    emit_rows(output, rows, columns)
    if failures:
        raise failed_of(failures, len(rows))
    if kept_bytes:
        note(
            f"quorate: {name} still takes {size(kept_bytes)} on the brokers' disks: only segments "
            "that end before the first offset are deleted (see segment.bytes)"
        )


async def _trim(
    client: Client, selection: PartitionSelection, before: int | None
) -> tuple[dict[TopicPartition, int | ClientError], int | None]:
    """Trim, and also return the topic's size on disk if that has not fallen."""
    from partitions.clients.tools.admin import log_dirs, topics

    size_before = None if before is None else await log_dirs.size_of(client, selection.topic)
    found = await topics.trim(client, selection, before)
    size_after = size_before and await log_dirs.size_of(client, selection.topic)
    return found, size_after if size_before and size_after and size_after >= size_before else None
