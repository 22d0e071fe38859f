"""`quorate group delete` and `delete-offsets`."""

from __future__ import annotations

import click

from cli.commands.group.selection import groups_argument, selected
from cli.exits import CommandFailed, ExitCode
from cli.input.names import name_argument
from cli.kafka import clients
from cli.kafka.topic_partitions import PartitionSelection, PartitionSelectionType, Place
from cli.shared_options import Target, output_option, target_options
from cli.terminal.completion import complete_groups, complete_topics
from cli.terminal.output import emit_rows
from metadata.input.text import hint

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
    from confluent_kafka import KafkaError

    from cli.commands.topic import failed_of, settle

    names = selected(names, all_groups, target)
    client = clients.admin(target)
    limit_s = target.timeout_s
    futures = client.delete_consumer_groups([*names], request_timeout=limit_s) if names else {}
    ignored = KafkaError.GROUP_ID_NOT_FOUND if if_exists else None
    rows, failures = [], []
    for name in names:
        row: dict[str, str | None] = {"group": name, "outcome": "deleted", "error": None}
        try:
            if not settle(futures[name], target, f"deleting group {name!r}", ignored):
                row["outcome"] = "did not exist"
        except CommandFailed as failure:
            failures.append(failure)
            row |= {"outcome": "failed", "error": failure.message}
        rows.append(row)
    columns = (
        {"group": "GROUP"} | _OUTCOME | ({"error": "ERROR"} if failures and len(rows) > 1 else {})
    )
    emit_rows(output, rows, columns)
    if failures:
        raise failed_of(failures, len(names))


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
    from cli.kafka.error_codes import code_name
    from cli.kafka.group_lists import SHARE
    from cli.kafka.groups import find
    from partitions.errors import ErrorCode

    doing = f"deleting offsets of group {group!r}"
    about = find(group, target)
    if about is not None and about.type == SHARE:
        found = _forget_topics(group, wanted, target, doing)
    else:
        found = _delete_committed(group, wanted, target, doing)
    rows = [
        {
            "topic": topic,
            "partition": partition,
            "outcome": "failed" if error else "deleted",
            "error": code_name(error) if error else None,
        }
        for (topic, partition), error in sorted(found.items())
    ]
    failed = [row for row in rows if row["error"]]
    columns = {"topic": "TOPIC", "partition": "PARTITION"} | _OUTCOME
    emit_rows(output, rows, columns | ({"error": "ERROR"} if failed else {}))
    if failed:
        subscribed = any(row["error"] == ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC.name for row in failed)
        advice = "; stop the consumers of that topic first" if subscribed else ""
        raise CommandFailed(f"{doing}: {len(failed)} of {len(rows)} failed{advice}")


Outcomes = dict[tuple[str, int | None], int]
"""Error codes, or 0, by topic and partition; None for all partitions."""


def _delete_committed(
    group: str, wanted: tuple[PartitionSelection, ...], target: Target, doing: str
) -> Outcomes:
    from cli.kafka.group_coordinator import ask_coordinator
    from cli.kafka.offsets.deletion import delete

    places = _places(group, wanted, target)
    found = ask_coordinator(group, target, doing, lambda broker: delete(broker, group, places))
    return dict(found.items())


def _forget_topics(
    group: str, wanted: tuple[PartitionSelection, ...], target: Target, doing: str
) -> Outcomes:
    from cli.kafka.group_coordinator import ask_coordinator
    from cli.kafka.share_groups.offsets import delete

    if any(partitions for _, partitions in wanted):
        raise CommandFailed(
            f"{group} is a share group, which only forgets whole topics: give --topic TOPIC, or "
            f"set single partitions with {hint('quorate group reset-offsets', group)}",
            ExitCode.USAGE,
        )
    topics = [topic for topic, _ in wanted]
    found = ask_coordinator(group, target, doing, lambda broker: delete(broker, group, topics))
    return {(topic, None): error for topic, error in found.items()}


def _places(group: str, wanted: tuple[PartitionSelection, ...], target: Target) -> list[Place]:
    """The given partitions; for a whole topic, those with committed offsets. The topic itself is
    not looked up: it may be deleted already.
    """
    from cli.kafka.groups import committed

    whole = {topic for topic, partitions in wanted if not partitions}
    places = {(topic, number) for topic, partitions in wanted for number in partitions}
    if whole:
        known = committed(clients.admin(target), group, target)
        places |= {place for place in known if place[0] in whole}
        nothing = whole - {topic for topic, _ in places}
        if nothing:
            raise CommandFailed(
                f"group {group!r} has committed nothing for {', '.join(sorted(nothing))}; "
                f"{hint('quorate group describe', group)} shows its offsets"
            )
    return sorted(places)
