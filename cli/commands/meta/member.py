"""`quorate meta member` lists and changes the members of a running key-value store."""

from typing import TYPE_CHECKING, Any

import click

from cli.commands.meta.connecting import ask
from cli.input.help_texts import examples
from cli.shared_options import (
    Address,
    AddressText,
    StoreTarget,
    dry_run_option,
    members_options,
    output_option,
)
from cli.terminal.output import emit_record, emit_rows
from raftlog.addresses import is_misspelt

if TYPE_CHECKING:
    from metadata import Store

_COLUMNS = {
    "member": "MEMBER",
    "address": "ADDRESS",
    "votes": "VOTES",
    "leads": "LEADS",
    "reachable": "REACHABLE",
}


class _ListedAddress(AddressText):
    """Parses a member's address, and also accepts a malformed one that an earlier release has
    stored, so that this member can be removed or updated."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if isinstance(value, str) and is_misspelt(value):
            return value
        return super().convert(value, param, ctx)


address_argument = click.argument("member", type=AddressText(), metavar="HOST:PORT")
listed_argument = click.argument("member", type=_ListedAddress(), metavar="HOST:PORT")


@click.group()
def member() -> None:
    """List, add, remove, replace and move members of a running store."""


@member.command("list", epilog="Example: quorate meta member list")
@output_option
@members_options
def list_(output: str, members: StoreTarget) -> None:
    """List the members, as seen by the member that responds."""
    found = ask(members, lambda store: store.members())
    rows = [{"member": each.node, **each._asdict()} for each in found]
    for row in rows:
        del row["node"]
    emit_rows(output, rows, _COLUMNS)


@member.command(
    epilog=examples(
        "quorate meta member add 10.0.0.4:7001",
        "# Then, on that machine, with the store's QUORATE_META_SECRET:",
        "quorate meta serve -d /var/lib/store -a 10.0.0.4:7001 -p 10.0.0.1:7001",
    )
)
@address_argument
@output_option
@members_options
def add(member: Address, output: str, members: StoreTarget) -> None:
    """Add a new member with an empty directory. It becomes a voter once it has caught up."""
    ask(members, lambda store: store.add_member(str(member)))
    emit_record(output, {"added": str(member)})


@member.command(epilog="Example: quorate meta member remove 10.0.0.4:7001")
@listed_argument
@dry_run_option("Only check that it is a member, and that the others have a majority.")
@output_option
@members_options
def remove(member: Address, dry_run: bool, output: str, members: StoreTarget) -> None:
    """Remove a member. If it is running, it stops."""
    if dry_run:
        _preview("remove", member, output, members)
        return
    ask(members, lambda store: store.remove_member(str(member)))
    emit_record(output, {"removed": str(member)})


@member.command(epilog="Example: quorate meta member replace 10.0.0.3:7001")
@address_argument
@dry_run_option("Only check that it is a member, and that the others have a majority.")
@output_option
@members_options
def replace(member: Address, dry_run: bool, output: str, members: StoreTarget) -> None:
    """Replace a member whose data directory is lost with a new member at the same address."""
    if dry_run:
        _preview("replace", member, output, members)
        return
    ask(members, lambda store: store.replace_member(str(member)))
    emit_record(output, {"replaced": str(member)})


@member.command(epilog="Example: quorate meta member update 10.0.0.3:7001 10.0.1.3:7001")
@listed_argument
@click.argument("new_address", type=AddressText(), metavar="NEW_HOST:PORT")
@dry_run_option("Only check that it is a member.")
@output_option
@members_options
def update(
    member: Address, new_address: Address, dry_run: bool, output: str, members: StoreTarget
) -> None:
    """Change a member's address.

    Afterwards, start the member at the new address, with its existing data directory.
    """
    if dry_run:
        _preview("update", member, output, members)
        return
    ask(members, lambda store: store.update_member(str(member), str(new_address)))
    emit_record(output, {"updated": str(member), "address": str(new_address)})


def _preview(verb: str, member: Address, output: str, members: StoreTarget) -> None:
    from metadata.store.host.store import member_at
    from metadata.store.member_checks import check_removal

    async def check(store: Store) -> None:
        listed = await store.members()
        found = member_at(listed, str(member))
        if verb != "update":
            check_removal(listed, found)

    ask(members, check)
    emit_record(output, {f"would_{verb}": str(member)})
