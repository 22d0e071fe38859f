"""`quorate group delete` and `delete-offsets`."""

from __future__ import annotations

import click

from cli.commands.group.selection import groups_argument, selected
from cli.errors import Denied, Invalid, NotFound, TimedOut, common_type, error_fields
from cli.input.completion import complete_groups, complete_topics
from cli.input.names import name_argument
from cli.input.partitions import PartitionSelectionType
from cli.kafka.connecting import doing, failed_of, failure, run
from cli.kafka.error_codes import code_name, type_of
from cli.kafka.topic_partitions import PartitionSelection, why_unlisted
from cli.shared_options import Target, dry_run_option, output_option, target_options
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
@dry_run_option("Only check that they exist, and have no members.")
@output_option
@target_options
def delete(
    names: tuple[str, ...],
    all_groups: bool,
    if_exists: bool,
    dry_run: bool,
    output: str,
    target: Target,
) -> None:
    """Delete groups that have no members, with all their offsets. This cannot be undone.

    Each group's outcome is reported, also when others fail.
    """
    rows, failures = [], []
    for name, error in run(target, _delete, names, all_groups, dry_run).items():
        row = {"group": name, "outcome": _done(dry_run), **error_fields(None)}
        if error and if_exists and error.code is ErrorCode.GROUP_ID_NOT_FOUND:
            row["outcome"] = "did not exist"
        elif error:
            failures.append(failure(error, f"deleting group {name!r}", down=TimedOut))
            row |= {"outcome": "failed", **error_fields(failures[-1])}
        rows.append(row)
    columns = (
        {"group": "GROUP"} | _OUTCOME | ({"error": "ERROR"} if failures and len(rows) > 1 else {})
    )
    emit_rows(output, rows, columns)
    if failures:
        raise failed_of(failures, len(rows))


async def _delete(
    client: Client, names: tuple[str, ...], all_groups: bool, dry_run: bool
) -> dict[str, ClientError | None]:
    chosen = await selected(client, names, all_groups)
    with doing("deleting groups", "their coordinators"):
        if dry_run:
            found = await client.gather({name: _check_deletion(client, name) for name in chosen})
        else:
            found = await descriptions.delete(client, chosen)
    return {name: found[name] for name in chosen}


async def _check_deletion(client: Client, name: str) -> None:
    """Raise the error that the coordinator would answer."""
    group = await descriptions.describe(client, name)
    if group is None:
        raise ClientError.of(ErrorCode.GROUP_ID_NOT_FOUND)
    if group.members:
        raise ClientError.of(ErrorCode.NON_EMPTY_GROUP)


def _done(dry_run: bool) -> str:
    return "would be deleted" if dry_run else "deleted"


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
@dry_run_option("Only show the offsets.")
@output_option
@target_options
def delete_offsets(
    group: str, wanted: tuple[PartitionSelection, ...], dry_run: bool, output: str, target: Target
) -> None:
    """Delete a group's committed offsets of a topic. No member may be subscribed to the topic.

    The group's consumers start there as if for the first time. Each partition's outcome is
    reported, also when others fail. A share group must have no members, and forgets whole topics.
    """
    text = f"deleting offsets of group {group!r}"
    found = run(target, _delete_offsets, group, wanted, text, dry_run)
    rows = [
        {
            "topic": topic,
            "partition": partition,
            "outcome": "failed" if error else _done(dry_run),
            "error": code_name(error) if error else None,
            "error_kind": type_of(error).kind if error else None,
        }
        for topic, partition, error in sorted(found)
    ]
    failed = [row for row in rows if row["error"]]
    columns = {"topic": "TOPIC", "partition": "PARTITION"} | _OUTCOME
    emit_rows(output, rows, columns | ({"error": "ERROR"} if failed else {}))
    if failed:
        subscribed = any(row["error"] == ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC.name for row in failed)
        advice = "; stop the consumers of that topic first" if subscribed else ""
        kind = common_type([type_of(error)("") for _, _, error in found if error])
        raise kind(f"{text}: {len(failed)} of {len(rows)} failed{advice}")


async def _delete_offsets(
    client: Client, group: str, wanted: tuple[PartitionSelection, ...], text: str, dry_run: bool
) -> list[tuple[str, int | None, int]]:
    """Topics, partitions (None for all) and error codes."""
    with doing(text, "its coordinator"):
        if await descriptions.describe(client, group, [Kind.SHARE]) is None:
            named = await _named(client, group, wanted)
            if dry_run:
                found = await _check_offsets(client, group, named)
            else:
                found = await resets.delete_offsets(client, group, named)
            return [(*partition, code) for partition, code in found.items()]
        if any(partitions for _, partitions in wanted):
            raise Invalid(
                f"{group} is a share group, which only forgets whole topics: give --topic TOPIC, "
                f"or set single partitions with {hint('quorate group reset-offsets', group)}"
            )
        if dry_run:
            await _check_deletion(client, group)
            return [(topic, None, ErrorCode.NONE) for topic, _ in wanted]
        codes = await resets.forget_topics(client, group, [topic for topic, _ in wanted])
        return [(topic, None, code) for topic, code in codes.items()]


async def _check_offsets(
    client: Client, name: str, partitions: list[TopicPartition]
) -> dict[TopicPartition, int]:
    """The codes that the coordinator would answer, as far as the members' assignments tell them."""
    group = await descriptions.describe(client, name)
    if group is None:
        raise ClientError.of(ErrorCode.GROUP_ID_NOT_FOUND)
    read = {each.topic for member in group.members for each in member.assignment}
    return {
        each: ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC if each.topic in read else ErrorCode.NONE
        for each in partitions
    }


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
            if isinstance(why := await why_unlisted(client, *sorted(nothing)), Denied):
                raise why
            raise NotFound(
                f"group {group!r} has committed nothing for {', '.join(sorted(nothing))}; "
                f"{hint('quorate group describe', group)} shows its offsets"
            )
    return sorted(found)
