"""`quorate group reset-offsets`: a dry run unless --execute is given."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from cli.exits import CommandFailed, ExitCode
from cli.input.values import Duration, Moment
from cli.kafka import clients
from cli.kafka.offsets.resets import Goal, ago
from cli.kafka.topic_partitions import PartitionSelection, PartitionSelectionType, Place
from cli.shared_options import Target, output_option, target_options
from cli.terminal.completion import complete_groups, complete_topics
from cli.terminal.output import emit_rows, note

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient

    from cli.kafka.offsets.resets import Move

_COLUMNS = {"topic": "TOPIC", "partition": "PARTITION", "old": "OFFSET", "new": "NEW OFFSET"}


@click.command(
    "reset-offsets",
    epilog="Example: quorate group reset-offsets billing --topic orders:0,1 --shift-by -100"
    "    then the same with --execute",
)
@click.argument("group", shell_complete=complete_groups)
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
@click.option("--to-datetime", type=Moment(), help="To the first record at or after this time.")
@click.option("--by-duration", type=Duration(), help="Like --to-datetime, this long before now.")
@click.option(
    "--execute/--dry-run", default=False, help="Apply the change. [default: only show it]"
)
@output_option
@target_options
def reset_offsets(
    group: str,
    wanted: tuple[PartitionSelection, ...],
    all_topics: bool,
    to_earliest: bool,
    to_latest: bool,
    to_current: bool,
    to_offset: int | None,
    shift_by: int | None,
    to_datetime: int | None,
    by_duration: int | None,
    execute: bool,
    output: str,
    target: Target,
) -> None:
    """Change the offsets of a group without members.

    Without --execute this only shows the change. Offsets outside of a partition's range are moved
    to its first or end offset. A time without a zone is UTC. A group that does not exist is
    created, with a note. A share group gets all records from the new offset on.

    For a streams group, --all-topics leaves out repartition topics. The application's state stays
    as it is.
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
    goal = _only([each for each in goals if each is not None])
    if bool(wanted) is all_topics:
        raise CommandFailed("give --topic, or --all-topics", ExitCode.USAGE)
    _reset(group, wanted, goal, execute, output, target)


def _only(goals: list[Goal]) -> Goal:
    if len(goals) != 1:
        raise CommandFailed(
            "give exactly one of --to-earliest, --to-latest, --to-current, --to-offset, "
            "--shift-by, --to-datetime and --by-duration",
            ExitCode.USAGE,
        )
    return goals[0]


def _reset(
    group: str,
    wanted: tuple[PartitionSelection, ...],
    goal: Goal,
    execute: bool,
    output: str,
    target: Target,
) -> None:
    from cli.kafka.group_lists import SHARE, STREAMS
    from cli.kafka.groups import committed, require_inactive
    from cli.kafka.offsets.resets import moves
    from cli.kafka.share_groups.progress import ask

    client = clients.admin(target)
    about = require_inactive(client, group, target)
    shares = about is not None and about.type == SHARE
    current = ask(group, target).starts if shares else committed(client, group, target)
    new = about is None and not current
    known = _of_sources(group, current, target) if about and about.type == STREAMS else current
    found = moves(client, goal, _places(client, group, wanted, known, target), current, target)
    carry_out = _alter if shares else _commit
    failures = carry_out(client, group, found, target) if execute else {}
    rows = [
        {
            "topic": topic,
            "partition": partition,
            "old": move.old,
            "new": move.new,
            "remark": move.remark,
            "error": failures.get((topic, partition)),
            "new_group": new,
        }
        for (topic, partition), move in sorted(found.items())
    ]
    more = {key: key.upper() for key in ("remark", "error") if any(row[key] for row in rows)}
    emit_rows(output, rows, _COLUMNS | more)
    if failures:
        raise CommandFailed(
            f"resetting offsets of group {group!r}: {len(failures)} of {len(rows)} failed"
        )
    if new:
        made = "did not exist: it was created" if execute else "does not exist: it would be created"
        note(f"group {group!r} {made}")
    if not execute:
        note("nothing was changed; repeat this with --execute to apply it")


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
