"""The groups of a command: those that are named, or all."""

from __future__ import annotations

import click

from cli.input.completion import complete_groups
from cli.input.names import name_argument
from cli.shared_options import Command
from partitions.client import Client
from partitions.tools.admin.connecting import retold
from partitions.tools.admin.groups import listing
from partitions.tools.errors import Incomplete, Invalid


def groups_argument(command: Command) -> Command:
    """Add GROUP..., passed on as `names`, and `--all-groups`."""
    everything = click.option("--all-groups", is_flag=True, help="Every group, instead of GROUP.")
    return name_argument(
        "names", "--group", nargs=-1, metavar="[GROUP]...", shell_complete=complete_groups
    )(everything(command))


def require_one_choice(names: tuple[str, ...], all_groups: bool) -> None:
    """A usage error unless there are either names or `--all-groups`."""
    if bool(names) is all_groups:
        raise Invalid("give GROUP, or --all-groups")


async def selected(client: Client, names: tuple[str, ...], all_groups: bool) -> list[str]:
    """Each group once. Fails if all are wanted, and a broker does not list its own."""
    require_one_choice(names, all_groups)
    if names:
        return list(dict.fromkeys(names))
    found, failures = await listing(client)
    if failures:
        reason = f"--all-groups: the groups of a broker are missing: {failures[0]}"
        raise Incomplete([retold(failures[0], reason)])
    return [each.group for each in found]
