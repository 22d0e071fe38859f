"""`quorate meta status` queries each given member separately, and shows its view of the store."""

from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import click

from cli.commands.meta.connecting import connected, failure
from cli.exits import ExitCode
from cli.shared_options import Address, StoreTarget, members_options, output_option
from cli.terminal.output import emit_rows, note
from partitions.clients.tools.errors import Failed, error_fields
from partitions.clients.tools.target import step_s

if TYPE_CHECKING:
    from metadata import Store

ASK_S = 3.0
"""With the default --timeout, each member has this many seconds to respond, not counting the DNS
lookup of its name."""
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
def status(ctx: click.Context, output: str, members: StoreTarget) -> None:
    """Show each member's view: the leader, the revision, and how full the store is.

    Exits with 1 unless all members of --address respond and reach a majority.
    """
    import trio

    rows = trio.run(_ask_all, members)
    emit_rows(output, rows, _COLUMNS)
    problems = [f"{row['address']}: {row['error']}" for row in rows if row["error"]]
    if output == "table":
        warnings = [f"{row['address']}: {each}" for row in rows for each in row["warnings"]]
        for problem in (*warnings, *problems):
            note(f"quorate: {problem}")
    if problems:
        ctx.exit(ExitCode.FAILED)


async def _ask_all(members: StoreTarget) -> list[dict[str, Any]]:
    import trio

    from raftlog.host.connecting import Unresolved, resolve

    rows: dict[Address, dict[str, Any]] = {}

    async def ask(address: Address) -> None:
        began = trio.current_time()
        with trio.move_on_after(members.timeout_s), suppress(Unresolved):
            await resolve(address.host, address.port)  # to see how long it takes
        lookup_s = round(trio.current_time() - began, 1)
        limit_s = min(members.timeout_s, step_s(ASK_S, members.timeout_s) + lookup_s)
        rows[address] = await _ask(replace(members, addresses=(address,), timeout_s=limit_s))

    async with trio.open_nursery() as nursery:
        for address in members.addresses:
            nursery.start_soon(ask, address)
    return [rows[address] for address in members.addresses]


async def _ask(member: StoreTarget) -> dict[str, Any]:
    from metadata.store.errors import PermissionDenied, StoreError

    row: dict[str, Any] = {"address": str(member), **dict.fromkeys(list(_COLUMNS)[1:])}
    row["warnings"] = ()

    async def look(store: Store) -> None:
        row.update((await store.status())._asdict())
        with suppress(PermissionDenied):  # permissions on keys are checked after the confirmation
            await store.count(prefix=b"\0")  # a majority has to confirm it

    error = None
    try:
        await connected(member, look)
    except Failed as failed:
        error = failed
    except StoreError as refused:
        error = failure(refused)
    return row | error_fields(error)
