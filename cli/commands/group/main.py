"""`quorate group`, with its commands that list, describe and delete groups."""

from typing import Any

import click

from cli.commands.group.reset import reset_offsets
from cli.commands.group.selection import groups_argument, selected
from cli.exits import ExitCode
from cli.input.completion import complete_groups, complete_topics
from cli.input.names import name_argument
from cli.input.partitions import PartitionSelectionType
from cli.shared_options import Target, dry_run_option, output_option, target_options
from cli.terminal.ages import with_age
from cli.terminal.output import echo, emit_json, emit_record, emit_rows, note
from metadata.input.partition_names import not_described
from metadata.input.text import hint
from partitions.clients.kafka import Client, ClientError, TopicPartition, offsets, queues
from partitions.clients.kafka.groups import descriptions, resets
from partitions.clients.kafka.groups.descriptions import DescribedGroup, GroupProtocol
from partitions.clients.kafka.groups.progress import positions
from partitions.clients.tools.admin import groups
from partitions.clients.tools.admin.connecting import doing, failed_of, failure, retold, run
from partitions.clients.tools.admin.error_codes import code_name, type_of
from partitions.clients.tools.admin.group_rows import (
    GroupDescription,
    MemberRow,
    RebalancesRow,
    SubtopologyRow,
)
from partitions.clients.tools.admin.topic_partitions import PartitionSelection, why_unlisted
from partitions.clients.tools.errors import (
    Denied,
    Failed,
    Incomplete,
    Invalid,
    NotFound,
    TimedOut,
    common_type,
    error_fields,
)
from partitions.clients.tools.words import duration
from partitions.protocol.errors import ErrorCode

STATES = (
    "Stable",
    "Empty",
    "Dead",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "NotReady",
)
TYPES = sorted(kind.value for kind in GroupProtocol)
_PROGRESS = {
    "topic": "TOPIC",
    "partition": "PARTITION",
    "offset": "OFFSET",
    "end": "END",
    "lag": "LAG",
}
_AGE = {"age": "AGE"}
_OWNERS = {"member": "MEMBER", "host": "HOST", "client_id": "CLIENT"}
_LOCKS = {"locked": "LOCKED", "redelivered": "REDELIVERED"}
_MEMBERS = {
    "member": "MEMBER",
    "host": "HOST",
    "client_id": "CLIENT",
    "instance_id": "INSTANCE",
    "partitions": "PARTITIONS",
    "assignment": "ASSIGNMENT",
}
_WORKERS = {
    "member": "MEMBER",
    "host": "HOST",
    "client_id": "CLIENT",
    "instance_id": "INSTANCE",
    "process": "PROCESS",
    "epoch": "EPOCH",
    "active": "ACTIVE",
    "standby": "STANDBY",
    "warmup": "WARMUP",
}
_TRANSACTIONS = {
    "topic": "TOPIC",
    "partition": "PARTITION",
    "holds": "HOLDS",
    "from_offset": "FROM OFFSET",
    "transactional_id": "TRANSACTION",
    "producer_id": "PRODUCER",
    "open_s": "OPEN S",
}
_WITHOUT_COMMIT = {"topic": "TOPIC", "partition": "PARTITION", "starts_at": "STARTS AT"}
_BELOW_START = {
    "topic": "TOPIC",
    "partition": "PARTITION",
    "offset": "OFFSET",
    "start": "LOG START",
    "missed": "MISSED",
}
_OUTCOME = {"outcome": "OUTCOME"}
_TOPOLOGY = {"subtopology": "SUBTOPOLOGY", "sources": "SOURCES", "stores": "CHANGELOGS"}


@click.group()
def group() -> None:
    """List, describe and delete groups; move their offsets.

    The commands work on consumer groups of both protocols, share groups and streams groups.
    """


group.add_command(reset_offsets)


@group.command("list", epilog="Example: quorate group list --state Stable")
@click.option(
    "--state",
    "states",
    type=click.Choice(STATES, case_sensitive=False),
    multiple=True,
    help="List only groups in this state. May be repeated.",
)
@click.option(
    "--type",
    "types",
    type=click.Choice(TYPES, case_sensitive=False),
    multiple=True,
    help="List only groups of this type. May be repeated.",
)
@output_option
@target_options
def list_groups(
    states: tuple[str, ...],
    types: tuple[str, ...],
    output: str,
    target: Target,
) -> None:
    """List the groups that you may describe, with their state, type, total lag and its age.

    TYPE is the protocol that the members use. LAG is `-` if the group has no committed offsets, or
    if a partition's end offset is not available. AGE is how long the oldest record of the lag has
    been waiting, or `-` if that is unknown. Each broker lists the groups that it coordinates, so
    the command exits with 1 if a broker did not respond.
    """
    found, failures = run(target, groups.listing)
    shown = [
        each
        for each in found
        if (not states or each.state in states) and (not types or each.type in types)
    ]
    lags = run(target, groups.lags, shown) if shown else {}
    rows = []
    for each in shown:
        if isinstance(own := lags[each.group], Failed):
            rows.append(each._asdict() | {"lag": None, "age_s": None, "unknown": {"lag": own.kind}})
        else:
            rows.append(each._asdict() | {"lag": own.lag, "age_s": own.age_s})
    columns = {"group": "GROUP", "state": "STATE", "type": "TYPE", "lag": "LAG", "age": "AGE"}
    emit_rows(output, rows if output == "json" else [with_age(row) for row in rows], columns)
    if failures:
        raise Incomplete([retold(x, f"groups of a broker are missing: {x}") for x in failures])


@group.command(epilog="Example: quorate group describe billing --members")
@groups_argument
@click.option(
    "--members", is_flag=True, help="List members with their assigned partitions or tasks."
)
@output_option
@target_options
@click.pass_context
def describe(
    ctx: click.Context,
    names: tuple[str, ...],
    all_groups: bool,
    members: bool,
    output: str,
    target: Target,
) -> None:
    """Show a group's state, committed offsets and lag.

    `-` means that there is no commit yet, no member, or that the partition no longer exists. JSON
    output always includes the members. Exits with 1 if a group does not exist, or if the end offset
    of a partition is not available; the group's total lag is then `-`.

    In a partition where the group has no committed offset, all records count as lag, unless the
    group's consumers assign their partitions themselves. STARTS AT says whether the group gets all
    records there, or its consumers' auto.offset.reset decides.

    AGE is how long ago the oldest record of the lag has arrived, or `-` if that is unknown. Markers
    and aborted records have no age.

    If a group does not advance, see how often it has rebalanced and why, and the table of open
    transactions. One that holds `records` stops consumers with read_committed. One that holds a
    `commit` of the group's offset keeps a new owner of the partition from starting. MISSED counts
    the offsets that were deleted before the group had read them.

    The lag of a share group is the number of records that are not done yet. LOCKED counts the
    records that members have acquired now, and REDELIVERED those that had been delivered before.
    Both come from the leaders' admin.listener, and are `-` if that cannot be reached, or if no
    member is reading.

    The members of a streams group have tasks, shown as SUBTOPOLOGY:PARTITIONS, such as `0:1,2`.
    `problem` says what keeps the group from running.
    """
    found, failures = run(target, _described, names, all_groups)
    is_one = len(found) + len(failures) == 1
    if output == "json":
        emit_json(found)
    else:
        for document in found:
            _emit(document, members)
    for document in found:
        if count := document["hidden_partitions"]:
            hidden = not_described(count, "partition")
            note(f"quorate: the offsets and the lag of group {document['group']!r} omit {hidden}")
    notes = [text for document in found for text in document["failures"]]
    for text in notes:
        note(f"quorate: {text}")
    if failures:
        raise failures[0] if is_one else Incomplete(failures)
    if notes:
        ctx.exit(ExitCode.FAILED)


async def _described(
    client: Client, names: tuple[str, ...], all_groups: bool
) -> tuple[list[GroupDescription], list[Failed]]:
    found = (await groups.describe_all(client, await selected(client, names, all_groups))).values()
    documents = [each for each in found if not isinstance(each, Failed)]
    return documents, [each for each in found if isinstance(each, Failed)]


def _emit(document: GroupDescription, members: bool) -> None:
    record = {key: value for key, value in document.items() if not isinstance(value, list)}
    del record["error_kind"], record["hidden_partitions"], record["rebalances"]
    record["members"] = len(document["members"])
    emit_record("table", with_age(record) | _rebalances(document["rebalances"]))
    echo()
    if not members:
        more = _LOCKS if document["type"] == GroupProtocol.SHARE else _OWNERS
        emit_rows("table", [with_age(row) for row in document["offsets"]], _PROGRESS | more | _AGE)
    else:
        rows = [_assigned(row) for row in document["members"]]
        emit_rows(
            "table", rows, _WORKERS if document["type"] == GroupProtocol.STREAMS else _MEMBERS
        )
    echo()
    if document["without_commit"] and not members:
        echo("Without a commit, a member that gets these partitions starts at:")
        emit_rows("table", document["without_commit"], _WITHOUT_COMMIT)
        echo()
    if document["below_log_start"]:
        echo("These offsets are below the start of the log: retention or a trim was faster.")
        emit_rows("table", document["below_log_start"], _BELOW_START)
        echo()
    if document["open_transactions"]:
        echo("Open transactions hold these partitions back (`quorate txn describe` tells more):")
        emit_rows("table", document["open_transactions"], _TRANSACTIONS)
        echo()
    if "topology" in document:
        emit_rows("table", [_short(part) for part in document["topology"]], _TOPOLOGY)
        echo()


def _rebalances(found: RebalancesRow | None) -> dict[str, str]:
    if found is None:
        return {"rebalances": "unknown: the coordinator does not tell"}
    lines = {"rebalances": f"{found['count']} in the last {duration(found['window_s'] * 1000)}"}
    if causes := found["causes"]:
        lines["causes"] = "; ".join([f"{each['count']} x {each['cause']}" for each in causes])
    if (last := found["last"]) is not None:
        age = duration(last["s_ago"] * 1000) if last["s_ago"] else "under 1 s"
        lines["last_rebalance"] = f"{age} ago: {last['cause']}"
        if last["member"]:
            lines["by_member"] = (
                f"{last['member']} (client {last['client_id'] or '-'}, host {last['host'] or '-'})"
            )
        if last["client_reason"]:
            lines["its_reason"] = last["client_reason"]
    return lines


def _assigned(row: MemberRow) -> dict[str, Any]:
    """Return a member's row with its assignments formatted for a table, as in `orders:0,1`."""
    texts = {
        key: " ".join(f"{name}:{','.join(map(str, n))}" for name, n in value.items()) or None
        for key, value in row.items()
        if isinstance(value, dict)
    }
    return {**row, **texts}


def _short(part: SubtopologyRow) -> dict[str, Any]:
    return {
        "subtopology": part["subtopology"],
        "sources": part["source_topics"] + part["repartition_sources"],
        "stores": len(part["changelogs"]),
    }


@group.command(epilog="Example: quorate group delete billing")
@groups_argument
@click.option("--if-exists", is_flag=True, help="Succeed if a group does not exist.")
@dry_run_option("Only check that the groups exist, and have no members.")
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
            described = await descriptions.describe_all(client, chosen)
            found = {name: _refusal_to_delete(group) for name, group in described.items()}
            missing = [name for name, group in described.items() if group is None]
            idle = await queues.recorded(client, missing)
            found |= {name: None for name, topics in idle.items() if topics}
        else:
            found = await descriptions.delete(client, chosen)
    return {name: found[name] for name in chosen}


async def _is_idle_queue(client: Client, group: str) -> bool:
    """Return whether this is the group of a queue that no worker has joined yet."""
    if not (await queues.recorded(client, [group])).get(group):
        return False
    return await descriptions.describe(client, group) is None


def _refusal_to_delete(group: DescribedGroup | ClientError | None) -> ClientError | None:
    """For a dry run, return the error with which the coordinator would refuse to delete a group."""
    if group is None:
        return ClientError.of(ErrorCode.GROUP_ID_NOT_FOUND)
    if isinstance(group, ClientError):
        return group
    return ClientError.of(ErrorCode.NON_EMPTY_GROUP) if group.members else None


def _done(dry_run: bool) -> str:
    return "would be deleted" if dry_run else "deleted"


@group.command(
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
@dry_run_option("Only show the partitions whose offsets would be deleted.")
@output_option
@target_options
def delete_offsets(
    group: str, wanted: tuple[PartitionSelection, ...], dry_run: bool, output: str, target: Target
) -> None:
    """Delete a group's committed offsets of a topic. No member may be subscribed to the topic.

    The group's consumers then start in that topic as if for the first time. Each partition's
    outcome is reported, even when others fail. A share group must have no members, and its offsets
    can only be deleted for whole topics.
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
        if any(row["error_kind"] == Denied.kind for row in failed):
            advice += "; that takes the permission READ on the topic"
        raise kind(f"{text}: {len(failed)} of {len(rows)} failed{advice}")


async def _delete_offsets(
    client: Client, group: str, wanted: tuple[PartitionSelection, ...], text: str, dry_run: bool
) -> list[tuple[str, int | None, int]]:
    """Delete the offsets, or only check that in a dry run, and return (topic, partition, code)
    rows.

    For a share group, the partition is None, which stands for the whole topic.
    """
    with doing(text, "its coordinator"):
        is_share = await descriptions.describe(client, group, [GroupProtocol.SHARE]) is not None
        if not (is_share or await _is_idle_queue(client, group)):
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
            described = await descriptions.describe(client, group)
            if is_share and (refusal := _refusal_to_delete(described)):
                raise refusal
            return [(topic, None, ErrorCode.NONE) for topic, _ in wanted]
        codes = await resets.forget_topics(client, group, [topic for topic, _ in wanted])
        return [(topic, None, code) for topic, code in codes.items()]


async def _check_offsets(
    client: Client, name: str, partitions: list[TopicPartition]
) -> dict[TopicPartition, int]:
    """Predict the coordinator's error code for each partition of a dry run, from the
    assignments."""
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
    """Expand --topic into partitions. A whole topic stands for those with offsets, even pending.

    Pending offsets are read first, so that one whose transaction commits meanwhile is not missed.
    The topic need not exist, because it may have been deleted.
    """
    whole = {topic for topic, partitions in wanted if not partitions}
    found = {TopicPartition(topic, number) for topic, partitions in wanted for number in partitions}
    if whole:
        found |= await offsets.pending(client, group, sorted(whole))
        found |= {each for each in await positions(client, group) if each.topic in whole}
        if nothing := whole - {topic for topic, _ in found}:
            if isinstance(why := await why_unlisted(client, *sorted(nothing)), Denied):
                raise why
            raise NotFound(
                f"group {group!r} has committed nothing for {', '.join(sorted(nothing))}; "
                f"{hint('quorate group describe', group)} shows its offsets"
            )
    return sorted(found)
