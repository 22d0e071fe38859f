"""`quorate group`: groups of all kinds, their members, offsets and lag.

The commands that only read are here. `changes` deletes groups and offsets, `reset` moves the
offsets of groups without members. The requests are in `partitions.client.groups`.
"""

from __future__ import annotations

from typing import Any

import click

from cli.commands.group.changes import delete, delete_offsets
from cli.commands.group.reset import reset_offsets
from cli.commands.group.selection import groups_argument, selected
from cli.errors import Failed, Incomplete
from cli.exits import ExitCode
from cli.kafka import groups
from cli.kafka.connecting import retold, run
from cli.shared_options import Target, output_option, target_options
from cli.terminal.output import echo, emit_json, emit_record, emit_rows, note
from partitions.client import Client
from partitions.client.groups.descriptions import Kind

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
TYPES = sorted(kind.value for kind in Kind)
_PROGRESS = {
    "topic": "TOPIC",
    "partition": "PARTITION",
    "offset": "OFFSET",
    "end": "END",
    "lag": "LAG",
}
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
_TOPOLOGY = {"subtopology": "SUBTOPOLOGY", "sources": "SOURCES", "stores": "CHANGELOGS"}


@click.group()
def group() -> None:
    """List, describe and delete groups; move their offsets.

    Consumer groups of both protocols, share groups and streams groups.
    """


group.add_command(reset_offsets)
group.add_command(delete)
group.add_command(delete_offsets)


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
    """List the groups that you may describe, with their state, type and total lag.

    The type is the protocol of their members. The lag is `-` without offsets, or if a leader does
    not tell its end. Each broker lists the groups that it coordinates: exits with 1 when one did
    not respond.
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
        row = each._asdict() | {"lag": lags[each.group]}
        if isinstance(why := row["lag"], Failed):
            row |= {"lag": None, "unknown": {"lag": why.kind}}
        rows.append(row)
    emit_rows(output, rows, {"group": "GROUP", "state": "STATE", "type": "TYPE", "lag": "LAG"})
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

    JSON always includes the members. `-` means none: no commit yet, no member, or a partition that
    no longer exists. Exits with 1 when a group does not exist, or when the end offset of a
    partition is not available; the group's total lag is `-` then.

    The lag of a share group is the number of records that are not done. LOCKED are those that
    members have now, and REDELIVERED those that were delivered before: the leaders' admin.listener
    tells them, `-` if it cannot be reached, or no member reads.

    Members of a streams group have tasks: numbers of partitions by subtopology, such as `0:1,2`. A
    `problem` is what keeps the group from running.
    """
    found, failures = run(target, _described, names, all_groups)
    is_one = len(found) + len(failures) == 1
    if output == "json":
        emit_json(found)
    else:
        for document in found:
            _emit(document, members)
    notes = [text for document in found for text in document["failures"]]
    for text in notes:
        note(f"quorate: {text}")
    if failures:
        raise failures[0] if is_one else Incomplete(failures)
    if notes:
        ctx.exit(ExitCode.FAILED)


async def _described(
    client: Client, names: tuple[str, ...], all_groups: bool
) -> tuple[list[dict[str, Any]], list[Failed]]:
    found, failures = [], []
    for name in await selected(client, names, all_groups):
        try:
            found.append(await groups.describe(client, name))
        except Failed as failure:
            failures.append(failure)
    return found, failures


def _emit(document: dict[str, Any], members: bool) -> None:
    record = {key: value for key, value in document.items() if not isinstance(value, list)}
    del record["error_kind"]
    emit_record("table", {**record, "members": len(document["members"])})
    echo()
    if not members:
        more = _LOCKS if document["type"] == Kind.SHARE else _OWNERS
        emit_rows("table", document["offsets"], _PROGRESS | more)
    else:
        rows = [_assigned(row) for row in document["members"]]
        emit_rows("table", rows, _WORKERS if document["type"] == Kind.STREAMS else _MEMBERS)
    echo()
    if document["type"] == Kind.STREAMS:
        emit_rows("table", [_short(part) for part in document["topology"]], _TOPOLOGY)
        echo()


def _assigned(row: dict[str, Any]) -> dict[str, Any]:
    """The member, with texts in place of numbers by topic or subtopology."""
    texts = {
        key: " ".join(f"{name}:{','.join(map(str, n))}" for name, n in value.items()) or None
        for key, value in row.items()
        if isinstance(value, dict)
    }
    return row | texts


def _short(part: dict[str, Any]) -> dict[str, Any]:
    return {
        "subtopology": part["subtopology"],
        "sources": part["source_topics"] + part["repartition_sources"],
        "stores": len(part["changelogs"]),
    }
