"""`quorate topic restore` recreates a tiered topic from the object store alone."""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import TYPE_CHECKING

import click

from cli.input.completion import complete_assignments
from cli.input.help_texts import examples
from cli.shared_options import Setting, Target, output_option, target_options, wait_option
from cli.terminal.output import emit_rows, note
from partitions.clients.tools.errors import Failed, Invalid

if TYPE_CHECKING:
    from partitions.clients.kafka import Client
    from partitions.clients.tools.admin.topics import TierState

LIST_COLUMNS = {
    "topic": "TOPIC",
    "partitions": "PARTITIONS",
    "newest": "NEWEST RECORD",
    "own": "THIS CLUSTER",
    "folder": "FOLDER",
}
COLUMNS = {
    "topic": "TOPIC",
    "partition": "PARTITION",
    "first_offset": "FIRST",
    "next_offset": "NEXT",
    "newest": "NEWEST RECORD",
    "state": "STATE",
}
_TIME_MS_MAX = 253_402_300_799_000


@click.command(
    epilog=examples(
        "quorate topic restore --list",
        "quorate topic restore orders",
    )
)
@click.argument("source", required=False)
@click.option(
    "--list",
    "lists",
    is_flag=True,
    help="Only list the topics in the object store, or those called SOURCE. Without SOURCE, "
    "NEWEST RECORD is taken from each topic's first partition only.",
)
@click.option("--as", "name", metavar="NAME", help="The new topic's name. [default: the source's]")
@click.option(
    "--replication-factor",
    "-r",
    type=click.IntRange(min=1, max=32767),
    help="Replicas of each partition. [default: 3, or the cluster's default if that is more]",
)
@click.option(
    "--config",
    "-c",
    "configs",
    type=Setting(),
    multiple=True,
    shell_complete=complete_assignments,
    help="Override a setting of the source topic, for example retention.ms=-1. May be repeated.",
)
@click.option("--dry-run", is_flag=True, help="Only show where each partition would end.")
@wait_option("How long to wait until the objects are copied.")
@output_option
@target_options
def restore(
    source: str | None,
    lists: bool,
    name: str | None,
    replication_factor: int | None,
    configs: tuple[tuple[str, str], ...],
    dry_run: bool,
    wait_s: float,
    output: str,
    target: Target,
) -> None:
    """Restore a tiered topic from the object store, with its offsets and settings.

    SOURCE is the topic's name, or its folder if the object store has several topics of that name.
    It may be another cluster's topic, below the same remote.log.storage.url. Its objects are copied
    inside the object store, and are never changed. Records that were not uploaded cannot be
    restored: NEXT is the offset at which each partition ends, and producers continue. You need the
    permission ALTER on the cluster.

    The topic keeps its retention, counted anew. Schemas are not restored. If the topic comes from
    another cluster, the schema ids in its records are reserved in _schemas, and the command exits
    with 1 if other schemas already use those ids.

    Exits with 0 when all partitions are restored. Exits with 1 if a partition cannot be restored,
    or starts empty because its manifest (the list of its objects) is missing. Exits with 4 if
    partitions are still being copied after --wait. The brokers then continue, and the same command
    waits again.
    """
    from partitions.clients.tools.admin.configs import TOPIC, plain_value, warn_of_effects
    from partitions.clients.tools.admin.connecting import run

    if lists:
        run(target, show_list, source, output)
    elif source is None:
        raise Invalid("give a SOURCE, or --list to see them")
    else:
        given = {key: plain_value(TOPIC, key, text) for key, text in configs}
        new = name, replication_factor or -1, given
        run(target, bring_back, source, *new, None if dry_run else wait_s, output)
        if given:
            run(target, warn_of_effects, TOPIC, given)


async def show_list(client: Client, name: str | None, output: str) -> None:
    """Print the tiered topics in the object store, or only those called `name`."""
    from partitions.broker.storage.remote.folders import cluster_prefix
    from partitions.clients.tools.admin.tiering.stored import listed

    own = cluster_prefix((await client.metadata([])).cluster_id or "")
    found = await listed(client, name)
    rows = [
        {
            "topic": each.name or None,
            "partitions": each.partition_count if each.name else None,
            "newest": _time(each.newest_ms),
            "own": each.folder.partition("/")[0] == own,
            "folder": each.folder,
        }
        for each in found
    ]
    emit_rows(output, rows, LIST_COLUMNS)
    for each in found:
        if each.problems:
            note(f"quorate: {each.problems[0]}")


async def bring_back(
    client: Client,
    source: str,
    name: str | None,
    replication_factor: int,
    given: Mapping[str, str],
    wait_s: float | None,
    output: str,
) -> None:
    """Restore a topic from the object store, or resume waiting for a restore that has begun.

    If `wait_s` is None, this is a dry run that changes nothing.
    """
    from partitions.broker.storage.remote.folders import cluster_prefix
    from partitions.clients.tools.admin.tiering import restoring, schema_ids, states, stored
    from partitions.clients.tools.admin.topic_partitions import require_not_hidden

    # Once a restore has begun, the object store has a second topic of this name, so the name alone
    # is ambiguous. A repeated command therefore takes the source's folder from the restore in
    # progress.
    begun = None if "/" in source and not name else await restoring.begun(client, name or source)
    is_by_name = begun is not None and name in (None, source)
    topic = await stored.chosen(client, begun[0] if begun and is_by_name else source)
    name = name or (source if is_by_name else topic.name)
    if wait_s is not None:  # The wait needs both, so fail before the topic is created.
        await require_not_hidden(client, [name])
        await states.require_readable(client, name)
    begun = await restoring.begun(client, name)
    if begun is not None and begun[0] == topic.folder:
        offsets = begun[1]
    else:
        offsets = restoring.offsets_of(topic)
        new = name, replication_factor, given
        await restoring.create(client, topic, *new, validate_only=wait_s is None)
    known: dict[int, TierState] = {}
    failure = None
    if wait_s is not None:
        known, failure = await restoring.wait(client, name, offsets, wait_s)
    rows = []
    for number, (start, end) in enumerate(offsets):
        part = topic.partitions.get(number)
        is_done = number in known and not known[number]["restoring"]
        state = "planned" if wait_s is None else "restored" if is_done else "copying"
        row = {"topic": name, "partition": number, "first_offset": start, "next_offset": end}
        newest = _time(part.newest_ms) if part is not None and part.end == end else None
        rows.append({**row, "newest": newest, "state": state if part else "empty: no manifest"})
    emit_rows(output, rows, COLUMNS)
    if failure is not None:
        raise failure
    own = cluster_prefix((await client.metadata([])).cluster_id or "")
    if wait_s is not None and topic.folder.partition("/")[0] != own:
        await schema_ids.reserve(client, name, topic.name, offsets)
    if empty := [number for number in range(len(offsets)) if number not in topic.partitions]:
        why = topic.problems[0] if topic.problems else "they are missing"
        raise Failed(
            f"{len(empty)} of {len(offsets)} partitions begin empty, whatever segments the store "
            f"has of them, for lack of their manifests: {why}. Keep {topic.folder}"
        )


def _time(ms: int | None) -> str | None:
    if ms is None or not 0 <= ms <= _TIME_MS_MAX:
        return None
    return datetime.fromtimestamp(ms // 1000, UTC).isoformat()
