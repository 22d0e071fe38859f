"""`quorate group reset-offsets` moves groups' offsets. It is a dry run without --execute."""

import time
from collections.abc import Mapping
from pathlib import Path

import click

from cli.commands.group.files import read_csv, to_csv
from cli.commands.group.selection import groups_argument, require_one_choice, selected
from cli.input.completion import complete_topics
from cli.input.help_texts import examples
from cli.input.partitions import PartitionSelectionType
from cli.input.paths import InputFile
from cli.input.values import Duration, Int64, MomentType
from cli.shared_options import Target, output_option, target_options
from cli.terminal.output import emit_bytes, emit_rows, note
from metadata.input.files import InvalidFile
from metadata.input.partition_names import some_of
from partitions.clients.kafka import Client, ClientError, TopicPartition, visibility
from partitions.clients.kafka.groups.resets import Goal
from partitions.clients.tools.admin.connecting import run, waiting_for
from partitions.clients.tools.admin.group_resets import Plan, reset_all
from partitions.clients.tools.admin.group_rows import ResetRow
from partitions.clients.tools.admin.groups import COORDINATOR, failure_of, named
from partitions.clients.tools.admin.topic_partitions import PartitionSelection
from partitions.clients.tools.errors import Denied, Failed, Incomplete, Invalid, common_type

_COLUMNS = {"topic": "TOPIC", "partition": "PARTITION", "old": "OFFSET", "new": "NEW OFFSET"}


@click.command(
    "reset-offsets",
    epilog=examples(
        "quorate group reset-offsets billing --topic orders:0,1 --shift-by -100",
        "# Apply what that has shown:",
        "quorate group reset-offsets billing --topic orders:0,1 --shift-by -100 --execute",
    ),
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
@click.option("--all-topics", is_flag=True, help="Select all partitions with committed offsets.")
@click.option("--to-earliest", is_flag=True, help="Move to the first record.")
@click.option("--to-latest", is_flag=True, help="Move to the end.")
@click.option(
    "--to-current",
    is_flag=True,
    help="Keep the committed offset, or move to the end if there is none.",
)
@click.option("--to-offset", type=Int64(0), help="Move to this offset.")
@click.option("--shift-by", type=int, help="Move by this many offsets; backwards if negative.")
@click.option(
    "--to-datetime",
    type=MomentType(),
    help="Move to the first record at or after this time: 2026-11-28T13:30 (UTC), "
    "2026-11-28T13:30+02:00, or milliseconds since 1970.",
)
@click.option(
    "--by-duration",
    type=Duration(),
    help="Move to the first record at or after this long ago, such as 1h or PT1H.",
)
@click.option(
    "--from-file",
    type=InputFile(stdin=True),
    help="Move to the offsets in a CSV file from --export or from kafka-consumer-groups. "
    "--all-groups then means all groups in the file.",
)
@click.option(
    "--export",
    is_flag=True,
    help="Print the new offsets as CSV: topic,partition,offset. With several groups, each row "
    "begins with the group.",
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
    """Change the committed offsets of groups that have no members.

    Without --execute, this only shows the change. An offset outside a partition's range is clamped
    to the first or the end offset. A time without a zone is UTC. A group that does not exist is
    created, and a note says so. A share group receives all records from the new offset on.

    For a streams group, --all-topics leaves out repartition topics, and the application's state is
    not reset. If one of several groups fails, the others are still changed.
    """
    goals = [
        Goal("earliest") if to_earliest else None,
        Goal("latest") if to_latest else None,
        Goal("current") if to_current else None,
        None if to_offset is None else Goal("offset", to_offset),
        None if shift_by is None else Goal("shift", shift_by),
        None if to_datetime is None else Goal("time", to_datetime),
        None if by_duration is None else _ago(by_duration),
    ]
    goal = _only([each for each in goals if each is not None], from_file)
    if bool(wanted) is all_topics and (wanted or from_file is None):
        raise Invalid("give --topic, or --all-topics")
    plans: Mapping[str, Plan]
    if isinstance(goal, Goal):
        plans = dict.fromkeys(run(target, selected, names, all_groups), goal)
    else:
        plans = _from_file(goal, names, all_groups, wanted)
    several = all_groups or len(plans) > 1
    run(target, _reset_all, plans, wanted, execute, "csv" if export else output, several)


def _ago(duration_ms: int) -> Goal:
    """Return the target for resetting offsets to the timestamp `duration_ms` ago, but not earlier
    than 1970."""
    return Goal("time", max(0, time.time_ns() // 1_000_000 - duration_ms))


def _only(goals: list[Goal], file: Path | None) -> Goal | Path:
    if len(goals) + (file is not None) != 1:
        raise Invalid(
            "give exactly one of --to-earliest, --to-latest, --to-current, --to-offset, "
            "--shift-by, --to-datetime, --by-duration and --from-file"
        )
    return file or goals[0]


def _from_file(
    file: Path, names: tuple[str, ...], all_groups: bool, wanted: tuple[PartitionSelection, ...]
) -> dict[str, Plan]:
    """Read the CSV file, and return the reset plan of each chosen group for the chosen
    partitions."""
    require_one_choice(names, all_groups)
    rows = read_csv(file)
    if None in rows and len(names) != 1:
        raise InvalidFile(file, "the file has no column of groups: give one GROUP")
    plans: dict[str, Plan] = {}
    for group in names or map(str, rows):
        offsets = {
            TopicPartition(topic, number): Goal("offset", offset)
            for (topic, number), offset in rows.get(None, rows.get(group, {})).items()
            if not wanted or any(t == topic and number in (ns or [number]) for t, ns in wanted)
        }
        if offsets:
            plans[group] = offsets
        elif names:
            raise InvalidFile(file, f"the file has no such offsets for group {group!r}")
    if not plans:
        raise InvalidFile(file, "the file has no offsets of these topics")
    return plans


async def _reset_all(
    client: Client,
    plans: Mapping[str, Plan],
    wanted: tuple[PartitionSelection, ...],
    execute: bool,
    output: str,
    several: bool,
) -> None:
    rows: list[ResetRow] = []
    failures: list[Failed] = []
    found: dict[str, list[ResetRow] | Failed | ClientError] = {}
    for group in plans if output == "csv" and several else ():
        try:
            to_csv(group, {})  # refuses its name before anything is changed
        except Failed as failure:
            found[group] = failure
    chosen = {group: plan for group, plan in plans.items() if group not in found}
    with waiting_for(f"resetting offsets of {named(chosen)}", COORDINATOR):
        found |= await reset_all(client, chosen, wanted, execute)
    for group in plans:
        if isinstance(result := found[group], list):
            rows += result
        elif isinstance(result, ClientError):
            failures.append(failure_of(result, f"resetting offsets of group {group!r}"))
        else:
            failures.append(result)
    if failures and not several:
        raise failures[0]
    _emit(rows, output, several)
    for group in dict.fromkeys(
        row["group"] for row in rows if row["new_group"] and not row["error"]
    ):
        made = "did not exist: it was created" if execute else "does not exist: it would be created"
        note(f"group {group!r} {made}")
    if not wanted and output != "csv":
        by_goal = [row for row in rows if isinstance(plans[row["group"]], Goal)]
        await _note_uncommitted(client, by_goal)
    refused = [row["group"] for row in rows if row["error"]]
    if any(row["error_kind"] == Denied.kind for row in rows):
        note("quorate: a reset takes the permission READ on the group and on its topics")
    if refused and not several:
        kind = Denied if {row["error_kind"] for row in rows} <= {None, Denied.kind} else Failed
        raise kind(
            f"resetting offsets of group {refused[0]!r}: {len(refused)} of {len(rows)} failed"
        )
    if not execute:
        note("nothing was changed; repeat this with --execute to apply it")
    if failures or refused:
        count = len(failures) + len(set(refused))
        kind = Failed if refused else common_type(failures)
        raise Incomplete([*failures, kind(f"{count} of {len(plans)} groups failed")])


async def _note_uncommitted(client: Client, rows: list[ResetRow]) -> None:
    """Tell what --all-topics has left out: hidden topics, and partitions without an offset.

    Kafka's tool leaves them out too. Their lag stays, which would otherwise surprise the user.
    """
    moved: dict[str, set[tuple[str, int]]] = {}
    for row in rows:
        moved.setdefault(row["group"], set()).add((row["topic"], row["partition"]))
    try:
        topics = (await client.metadata()).topics if moved else ()
        if moved and await visibility.hidden_topics(client) != 0:
            note("--all-topics has only the topics on which you have the permission DESCRIBE")
    except ClientError:
        return  # The offsets may have changed, so the command must not fail for a remark.
    counts = {topic.name: len(topic.partitions) for topic in topics}
    for group, partitions in moved.items():
        names = {topic for topic, _ in partitions}
        every = {(name, number) for name in names for number in range(counts.get(name, 0))}
        if left := [f"{topic}-{number}" for topic, number in every - partitions]:
            note(
                f"group {group!r} has no committed offset in {some_of(left)}, which --all-topics "
                "leaves out; --topic includes all partitions"
            )


def _emit(rows: list[ResetRow], output: str, several: bool) -> None:
    if output != "csv":
        more = {key: key.upper() for key in ("remark", "error") if any(x.get(key) for x in rows)}
        emit_rows(output, rows, ({"group": "GROUP"} if several else {}) | _COLUMNS | more)
        return
    for row in rows:
        partition = TopicPartition(row["topic"], row["partition"])
        problem = row["error"] or row["remark"]
        if problem:
            note(f"quorate: group {row['group']!r}, {partition[0]} {partition[1]}: {problem}")
        if not row["error"]:
            text = to_csv(row["group"] if several else None, {partition: row["new"]})
            emit_bytes(text.encode())
