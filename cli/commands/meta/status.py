"""`quorate meta status`: the state of each given member, queried separately."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import click

from cli.commands.meta.connecting import connected
from cli.exits import CommandFailed, ExitCode
from cli.shared_options import Address, Members, members_options, output_option
from cli.terminal.output import emit_rows, note

if TYPE_CHECKING:
    from metadata import Store

ASK_S = 3.0
"""Time limit for one member, if --timeout is not less."""
_COLUMNS = {
    "address": "ADDRESS",
    "member": "MEMBER",
    "leader": "LEADER",
    "revision": "REVISION",
    "keys": "KEYS",
    "leases": "LEASES",
    "bytes_used": "BYTES",
    "quota_bytes": "QUOTA",
    "feature_level": "LEVEL",
}


@click.command(
    epilog="Example: quorate meta status --address 10.0.0.1:7001,10.0.0.2:7001,10.0.0.3:7001"
)
@output_option
@members_options
@click.pass_context
def status(ctx: click.Context, output: str, members: Members) -> None:
    """Show each member's view: the leader, the revision, and how full the store is.

    Exits with 1 unless all members respond and reach a majority.
    """
    import trio

    rows = trio.run(_ask_all, members)
    emit_rows(output, rows, _COLUMNS)
    problems = [f"{row['address']}: {row['error']}" for row in rows if row["error"]]
    if output == "table":
        for problem in problems:
            note(f"quorate: {problem}")
    if problems:
        ctx.exit(ExitCode.FAILED)


async def _ask_all(members: Members) -> list[dict[str, Any]]:
    import trio

    limit_s = min(ASK_S, members.timeout_s)
    rows: dict[Address, dict[str, Any]] = {}

    async def ask(address: Address) -> None:
        rows[address] = await _ask(replace(members, addresses=(address,), timeout_s=limit_s))

    async with trio.open_nursery() as nursery:
        for address in members.addresses:
            nursery.start_soon(ask, address)
    return [rows[address] for address in members.addresses]


async def _ask(member: Members) -> dict[str, Any]:
    from metadata.store.errors import StoreError

    row: dict[str, Any] = {"address": str(member), **dict.fromkeys(list(_COLUMNS)[1:])}

    async def look(store: Store) -> None:
        row.update((await store.status())._asdict())
        await store.count(prefix=b"\0")  # a majority has to confirm it

    error = None
    try:
        await connected(member, look)
    except CommandFailed as failure:
        error = failure.message
    except StoreError as failure:
        error = str(failure)
    return {**row, "error": error}
