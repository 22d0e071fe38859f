"""The commands of `quorate group` choose their groups by name, or with `--all-groups`."""

from collections.abc import Callable
from typing import Any

import click

from cli.input.completion import complete_groups
from cli.input.names import name_argument
from cli.terminal.output import note
from partitions.clients.kafka import Client, visibility
from partitions.clients.tools.admin.connecting import retold
from partitions.clients.tools.admin.groups import listing
from partitions.clients.tools.errors import Incomplete, Invalid


def groups_argument[Command: Callable[..., Any]](command: Command) -> Command:
    """Add GROUP..., passed on as `names`, and `--all-groups`."""
    everything = click.option("--all-groups", is_flag=True, help="Every group, instead of GROUP.")
    return name_argument(
        "names", "--group", nargs=-1, metavar="[GROUP]...", shell_complete=complete_groups
    )(everything(command))


def require_one_choice(names: tuple[str, ...], all_groups: bool) -> None:
    """Raise Invalid unless the user gave either group names or `--all-groups`, but not both."""
    if bool(names) is all_groups:
        raise Invalid("give GROUP, or --all-groups")


async def selected(client: Client, names: tuple[str, ...], all_groups: bool) -> list[str]:
    """Return the names of the chosen groups, without duplicates.

    With `all_groups`, raises Incomplete if a broker did not list the groups that it coordinates.
    """
    require_one_choice(names, all_groups)
    if names:
        return list(dict.fromkeys(names))
    found, failures = await listing(client)
    if failures:
        reason = f"--all-groups: the groups of a broker are missing: {failures[0]}"
        raise Incomplete([retold(failures[0], reason)])
    if not await visibility.may_describe_cluster(client):
        note(
            "quorate: --all-groups has only the groups that you may describe; to list all takes "
            "the permission DESCRIBE on the cluster"
        )
    return [each.group for each in found]
