"""`quorate group delete` and `delete-offsets`."""

from __future__ import annotations

import click

from cli.commands.group.selection import groups_argument, selected
from cli.errors import Failed, Invalid, TimedOut
from cli.input.completion import complete_groups, complete_topics
from cli.input.names import name_argument
from cli.input.partitions import PartitionSelectionType
from cli.kafka.connecting import doing, failed_of, failure, run
from cli.kafka.error_codes import code_name
from cli.kafka.topic_partitions import PartitionSelection
from cli.shared_options import Target, output_option, target_options
from cli.terminal.output import emit_rows
from metadata.input.text import hint
from partitions.client import Client, ClientError, TopicPartition
from partitions.client.groups import descriptions, resets
from partitions.client.groups.descriptions import Kind
from partitions.client.groups.progress import positions
from partitions.errors import ErrorCode

_OUTCOME = {"outcome": "OUTCOME"}


@click.command(epilog="Example: quorate group delete billing")
@groups_argument
@click.option("--if-exists", is_flag=True, help="Succeed if a group does not exist.")
@output_option
@target_options
def delete(
    names: tuple[str, ...], all_groups: bool, if_exists: bool, output: str, target: Target
) -> None:
    """Delete groups that have no members, with all their offsets. This cannot be undone.

    Each group's outcome is reported, also when others fail.
    """
    rows, failures = [], []
    for name, error in run(target, _delete, names, all_groups).items():
        row: dict[str, str | None] = {"group": name, "outcome": "deleted", "error": None}
        if error and if_exists and error.code is ErrorCode.GROUP_ID_NOT_FOUND:
            row["outcome"] = "did not exist"
        elif error:
            failures.append(failure(error, f"deleting group {name!r}", down=TimedOut))
            row |= {"outcome": "failed", "error": failures[-1].message}
        rows.append(row)
    columns = (
        {"group": "GROUP"} | _OUTCOME | ({"error": "ERROR"} if failures and len(rows) > 1 else {})
    )
    emit_rows(output, rows, columns)
    if failures:
        raise failed_of(failures, len(rows))


async def _delete(
    client: Client, names: tuple[str, ...], all_groups: bool
) -> dict[str, ClientError | None]:
    chosen = await selected(client, names, all_groups)
    with doing("deleting groups", "their coordinators"):
        found = await descriptions.delete(client, chosen)
    return {name: found[name] for name in chosen}


@click.command(
    "delete-offsets", epilog="Example: quorate group delete-offsets billing --topic orders:0,1"
)
@name_argument("group", "--group", shell_complete=complete_groups)
@click.option(
    "--topic",
    "wanted",
    type=PartitionSelectionType(),
    multiple=True,
    required=True,
    shell_complete=complete_topics,
    help="A topic, or some of its partitions. May be repeated.",
)
@output_option
@target_options
def delete_offsets(
    group: str, wanted: tuple[PartitionSelection, ...], output: str, target: Target
) -> None:
    """Delete a group's committed offsets of a topic. No member may be subscribed to the topic.

    The group's consumers start there as if for the first time. Each partition's outcome is
    reported, also when others fail. A share group must have no members, and forgets whole topics.
    """
    text = f"deleting offsets of group {group!r}"
    found = run(target, _delete_offsets, group, wanted, text)
    rows = [
        {
            "topic": topic,
            "partition": partition,
            "outcome": "failed" if error else "deleted",
            "error": code_name(error) if error else None,
        }
        for topic, partition, error in sorted(found)
    ]
    failed = [row for row in rows if row["error"]]
    columns = {"topic": "TOPIC", "partition": "PARTITION"} | _OUTCOME
    emit_rows(output, rows, columns | ({"error": "ERROR"} if failed else {}))
    if failed:
        subscribed = any(row["error"] == ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC.name for row in failed)
        advice = "; stop the consumers of that topic first" if subscribed else ""
        raise Failed(f"{text}: {len(failed)} of {len(rows)} failed{advice}")


async def _delete_offsets(
    client: Client, group: str, wanted: tuple[PartitionSelection, ...], text: str
) -> list[tuple[str, int | None, int]]:
    """Topics, partitions (None for all) and error codes."""
    with doing(text, "its coordinator"):
        if await descriptions.describe(client, group, [Kind.SHARE]) is None:
            found = await resets.delete_offsets(client, group, await _named(client, group, wanted))
            return [(*partition, code) for partition, code in found.items()]
        if any(partitions for _, partitions in wanted):
            raise Invalid(
                f"{group} is a share group, which only forgets whole topics: give --topic TOPIC, "
                f"or set single partitions with {hint('quorate group reset-offsets', group)}"
            )
        codes = await resets.forget_topics(client, group, [topic for topic, _ in wanted])
        return [(topic, None, code) for topic, code in codes.items()]


async def _named(
    client: Client, group: str, wanted: tuple[PartitionSelection, ...]
) -> list[TopicPartition]:
    """The given partitions; for a whole topic, those with committed offsets. The topic itself is
    not looked up: it may be deleted already.
    """
    whole = {topic for topic, partitions in wanted if not partitions}
    found = {TopicPartition(topic, number) for topic, partitions in wanted for number in partitions}
    if whole:
        found |= {each for each in await positions(client, group) if each.topic in whole}
        if nothing := whole - {topic for topic, _ in found}:
            raise Failed(
                f"group {group!r} has committed nothing for {', '.join(sorted(nothing))}; "
                f"{hint('quorate group describe', group)} shows its offsets"
            )
    return sorted(found)
