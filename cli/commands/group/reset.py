"""`quorate group reset-offsets`: a dry run unless --execute is given."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from cli.commands.group.selection import groups_argument, require_one_choice, selected
from cli.exits import CommandFailed, ExitCode
from cli.input.paths import InputFile
from cli.input.values import Duration, Moment
from cli.kafka import clients
from cli.kafka.offsets.files import read_csv, to_csv
from cli.kafka.offsets.resets import Goal, ago
from cli.kafka.topic_partitions import PartitionSelection, PartitionSelectionType, Place
from cli.shared_options import Target, output_option, target_options
from cli.terminal.completion import complete_topics
from cli.terminal.output import emit_bytes, emit_rows, note
from metadata.input.files import InvalidFile

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient

    from cli.kafka.offsets.resets import Move

_COLUMNS = {"topic": "TOPIC", "partition": "PARTITION", "old": "OFFSET", "new": "NEW OFFSET"}


@click.command(
    "reset-offsets",
    epilog="Example: quorate group reset-offsets billing --topic orders:0,1 --shift-by -100"
    "    then the same with --execute",
)
@groups_argument
@click.option(
    "--topic",
    "wanted",
    type=PartitionSelectionType(),
    multiple=True,
    shell_complete=complete_topics,
    help="A topic, or some of its partitions. May be repeated.",
)
@click.option("--all-topics", is_flag=True, help="All partitions with committed offsets.")
@click.option("--to-earliest", is_flag=True, help="To the first record.")
@click.option("--to-latest", is_flag=True, help="To the end.")
@click.option(
    "--to-current", is_flag=True, help="Keep the committed offset; to the end if there is none."
)
@click.option("--to-offset", type=click.IntRange(0, 2**63 - 1), help="To this offset.")
@click.option("--shift-by", type=int, help="By this many offsets; backwards if negative.")
@click.option(
    "--to-datetime",
    type=Moment(),
    help="To the first record at or after this time: 2026-11-28T13:30 (UTC), the same with "
    "+02:00, or milliseconds since 1970.",
)
@click.option("--by-duration", type=Duration(), help="Like --to-datetime, this long ago: 1h, PT1H.")
@click.option(
    "--from-file",
    type=InputFile(stdin=True),
    help="To the offsets in a CSV of --export or of Kafka's tool. --all-groups are those in it.",
)
@click.option(
    "--export",
    is_flag=True,
    help="Print the new offsets as CSV: topic,partition,offset, after the group if there are "
    "several.",
)
@click.option(
    "--execute/--dry-run", default=False, help="Apply the change. [default: only show it]"
)
@output_option
@target_options
def reset_offsets(
    names: tuple[str, ...],
    all_groups: bool,
    wanted: tuple[PartitionSelection, ...],
    all_topics: bool,
    to_earliest: bool,
    to_latest: bool,
    to_current: bool,
    to_offset: int | None,
    shift_by: int | None,
    to_datetime: int | None,
    by_duration: int | None,
    from_file: Path | None,
    export: bool,
    execute: bool,
    output: str,
    target: Target,
) -> None:
    """Change the offsets of groups without members.

    Without --execute this only shows the change. Offsets outside of a partition's range are moved
    to its first or end offset. A time without a zone is UTC. A group that does not exist is
    created, with a note. A share group gets all records from the new offset on.

    For a streams group, --all-topics leaves out repartition topics. The application's state stays
    as it is. Of several groups, the others are changed also when one fails.
    """
    goals = [
        Goal("earliest") if to_earliest else None,
        Goal("latest") if to_latest else None,
        Goal("current") if to_current else None,
        None if to_offset is None else Goal("offset", to_offset),
        None if shift_by is None else Goal("shift", shift_by),
        None if to_datetime is None else Goal("time", to_datetime),
        None if by_duration is None else ago(by_duration),
    ]
    goal = _only([each for each in goals if each is not None], from_file)
    if bool(wanted) is all_topics and (wanted or from_file is None):
        raise CommandFailed("give --topic, or --all-topics", ExitCode.USAGE)
    plans: Mapping[str, Goal | Mapping[Place, int]]
    if isinstance(goal, Goal):
        plans = dict.fromkeys(selected(names, all_groups, target), goal)
    else:
        plans = _from_file(goal, names, all_groups, wanted)
    several = all_groups or len(plans) > 1
    _reset_all(plans, wanted, execute, "csv" if export else output, several, target)


def _only(goals: list[Goal], file: Path | None) -> Goal | Path:
    if len(goals) + (file is not None) != 1:
        raise CommandFailed(
            "give exactly one of --to-earliest, --to-latest, --to-current, --to-offset, "
            "--shift-by, --to-datetime, --by-duration and --from-file",
            ExitCode.USAGE,
        )
    return file or goals[0]


def _from_file(
    file: Path, names: tuple[str, ...], all_groups: bool, wanted: tuple[PartitionSelection, ...]
) -> dict[str, dict[Place, int]]:
    """The file's offsets of the chosen groups and partitions."""
    require_one_choice(names, all_groups)
    rows = read_csv(file)
    if None in rows and len(names) != 1:
        raise InvalidFile(file, "it has no column of groups: give one GROUP")
    plans = {}
    for group in names or map(str, rows):
        offsets = {
            (topic, number): offset
            for (topic, number), offset in rows.get(None, rows.get(group, {})).items()
            if not wanted or any(t == topic and number in (ns or [number]) for t, ns in wanted)
        }
        if offsets:
            plans[group] = offsets
        elif names:
            raise InvalidFile(file, f"it has no such offsets for group {group!r}")
    if not plans:
        raise InvalidFile(file, "it has no offsets of these topics")
    return plans


def _reset_all(
    plans: Mapping[str, Goal | Mapping[Place, int]],
    wanted: tuple[PartitionSelection, ...],
    execute: bool,
    output: str,
    several: bool,
    target: Target,
) -> None:
    client = clients.admin(target)
    rows: list[dict[str, Any]] = []
    failed = 0
    for group, goal in plans.items():
        try:
            if output == "csv" and several:
                to_csv(group, {})  # refuses its name before anything is changed
            rows += _reset(client, group, wanted, goal, execute, target)
        except CommandFailed as failure:
            if not several:
                raise
            failed += 1
            note(f"quorate: {failure.message}")
    _emit(rows, output, several)
    for group in dict.fromkeys(
        row["group"] for row in rows if row["new_group"] and not row["error"]
    ):
        made = "did not exist: it was created" if execute else "does not exist: it would be created"
        note(f"group {group!r} {made}")
    refused = [row["group"] for row in rows if row["error"]]
    if refused and not several:
        raise CommandFailed(
            f"resetting offsets of group {refused[0]!r}: {len(refused)} of {len(rows)} failed"
        )
    if not execute:
        note("nothing was changed; repeat this with --execute to apply it")
    if failed or refused:
        raise CommandFailed(f"{failed + len(set(refused))} of {len(plans)} groups failed")


def _emit(rows: list[dict[str, Any]], output: str, several: bool) -> None:
    if output != "csv":
        more = {key: key.upper() for key in ("remark", "error") if any(row[key] for row in rows)}
        emit_rows(output, rows, ({"group": "GROUP"} if several else {}) | _COLUMNS | more)
        return
    for row in rows:
        place, problem = (row["topic"], row["partition"]), row["error"] or row["remark"]
        if problem:
            note(f"quorate: group {row['group']!r}, {place[0]} {place[1]}: {problem}")
        if not row["error"]:
            text = to_csv(row["group"] if several else None, {place: row["new"]})
            emit_bytes(text.encode())


def _reset(
    client: AdminClient,
    group: str,
    wanted: tuple[PartitionSelection, ...],
    goal: Goal | Mapping[Place, int],
    execute: bool,
    target: Target,
) -> list[dict[str, Any]]:
    """A row for each partition of one group. `goal` is for all of them, or has their offsets."""
    from cli.kafka.group_lists import SHARE, STREAMS
    from cli.kafka.groups import committed, require_inactive
    from cli.kafka.offsets.resets import moves
    from cli.kafka.share_groups.progress import ask

    about = require_inactive(client, group, target)
    shares = about is not None and about.type == SHARE
    current = ask(group, target).starts if shares else committed(client, group, target)
    new = about is None and not current
    known = _of_sources(group, current, target) if about and about.type == STREAMS else current
    if not isinstance(goal, Goal):
        wanted = tuple([PartitionSelection(topic, (number,)) for topic, number in goal])
    found = moves(client, goal, _places(client, group, wanted, known, target), current, target)
    carry_out = _alter if shares else _commit
    failures = carry_out(client, group, found, target) if execute else {}
    return [
        {
            "topic": topic,
            "partition": partition,
            "old": move.old,
            "new": move.new,
            "remark": move.remark,
            "error": failures.get((topic, partition)),
            "new_group": new,
            "group": group,
        }
        for (topic, partition), move in sorted(found.items())
    ]


def _of_sources(group: str, current: dict[Place, int], target: Target) -> dict[Place, int]:
    """Without repartition topics: what they have was made from the old offsets."""
    from cli.kafka.streams_groups.description import ask, source_topics

    sources = source_topics(ask(group, target))
    return {place: offset for place, offset in current.items() if place[0] in sources}


def _places(
    client: AdminClient,
    group: str,
    wanted: tuple[PartitionSelection, ...],
    current: dict[Place, int],
    target: Target,
) -> list[Place]:
    from cli.kafka.topic_partitions import existing

    if wanted:
        return existing(client, wanted, target)
    if not current:
        raise CommandFailed(
            f"group {group!r} has committed nothing: name a topic with --topic, or see "
            "`quorate group list`"
        )
    return sorted(current)


def _alter(
    client: AdminClient, group: str, found: dict[Place, Move], target: Target
) -> dict[Place, str]:
    """Like `_commit`, for share groups."""
    from cli.kafka.group_coordinator import ask_coordinator
    from cli.kafka.share_groups.offsets import alter

    offsets = {place: move.new for place, move in found.items()}
    doing = f"resetting offsets of group {group!r}"
    return ask_coordinator(group, target, doing, lambda broker: alter(broker, group, offsets))


def _commit(
    client: AdminClient, group: str, found: dict[Place, Move], target: Target
) -> dict[Place, str]:
    """Commit the offsets; returns the refused partitions, with the reasons."""
    from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition

    offsets = [TopicPartition(*place, move.new) for place, move in found.items()]
    future = client.alter_consumer_group_offsets(
        [ConsumerGroupTopicPartitions(group, offsets)], request_timeout=target.timeout_s
    )[group]
    answer = clients.result_of(future, target, f"resetting offsets of group {group!r}")
    return {
        (each.topic, each.partition): clients.told(each.error)
        for each in answer.topic_partitions
        if each.error is not None
    }
