"""Finds the names that the shell completes, in the table of settings or by querying the cluster.

A user waits for the result, so each response of the cluster gets less than a second, and errors
silently complete nothing.
"""

from collections.abc import Callable, Coroutine, Iterable
from typing import TYPE_CHECKING, Any

import click

from cli.input.connection_options import cluster_choice
from partitions.clients.tools.destination import cluster_of
from raftlog.addresses import Address

if TYPE_CHECKING:
    from partitions.clients.kafka import Client
    from partitions.protocol import wire

PATIENCE_S = 0.7
NAMES_MAX = 500


def complete_topics(ctx: click.Context, parameter: click.Parameter, incomplete: str) -> list[str]:
    """Return the topics that begin with `incomplete`. Internal topics are left out while it is
    empty."""
    return _matching(ctx, incomplete, _topics)


def complete_groups(ctx: click.Context, parameter: click.Parameter, incomplete: str) -> list[str]:
    """Return the cluster's group ids that begin with `incomplete`."""
    return _matching(ctx, incomplete, _groups)


def complete_transactional_ids(
    ctx: click.Context, parameter: click.Parameter, incomplete: str
) -> list[str]:
    """Return the cluster's transactional ids that begin with `incomplete`."""
    return _matching(ctx, incomplete, _transactional_ids)


def complete_brokers(ctx: click.Context, parameter: click.Parameter, incomplete: str) -> list[str]:
    """Return the ids of the running brokers that begin with `incomplete`."""
    return _matching(ctx, incomplete, _brokers)


def complete_settings(ctx: click.Context, parameter: click.Parameter, incomplete: str) -> list[str]:
    """Complete the name of a setting of the --topic, --group, --broker or --cluster that is given.

    Topic settings are the default. For `broker start`, all broker settings are offered.
    """
    return [name for name in _settings(ctx) if name.startswith(incomplete)]


def complete_assignments(
    ctx: click.Context, parameter: click.Parameter, incomplete: str
) -> list[str]:
    """Complete a setting's name as `name=`. Its value is not completed."""
    return [f"{name}=" for name in complete_settings(ctx, parameter, incomplete)]


def _settings(ctx: click.Context) -> list[str]:
    from metadata.cluster.settings.groups import OF_ONE_GROUP
    from metadata.cluster.settings.table import BROKER_CONFIGS, TOPIC_CONFIGS

    if ctx.command.name == "start":
        return sorted(BROKER_CONFIGS)
    if ctx.params.get("group") is not None:
        return sorted(each.name for each in OF_ONE_GROUP)
    if ctx.params.get("broker") is None and not ctx.params.get("cluster"):
        return sorted(TOPIC_CONFIGS)
    shown = ctx.command.name == "describe"
    return sorted(name for name, about in BROKER_CONFIGS.items() if about.dynamic or shown)


def _matching(
    ctx: click.Context,
    incomplete: str,
    names: Callable[[Client, Address], Coroutine[Any, Any, Iterable[str]]],
) -> list[str]:
    from partitions.clients.tools.admin.connecting import ask, complete, connected

    try:
        target = cluster_of(cluster_choice(ctx)).target(PATIENCE_S)
        with connected(target) as client:
            known = complete(ask(client, target.bootstrap[0], PATIENCE_S, names))
    except Exception:  # a completion must never print anything, whatever it is
        return []
    found = {x for x in known if x.startswith(incomplete)} if isinstance(known, Iterable) else ()
    return [name for name in sorted(found) if incomplete or not name.startswith("__")][:NAMES_MAX]


async def _topics(client: Client, address: Address) -> list[str]:
    return [topic.name or "" for topic in (await client.metadata(None, address)).topics]


async def _brokers(client: Client, address: Address) -> list[str]:
    return [str(node) for node in await client.brokers()]


async def _groups(client: Client, address: Address) -> list[str]:
    from partitions.protocol import wire

    found = await _of_all(client, wire.list_groups.ListGroupsRequest())
    return [each.group_id for response in found for each in response.groups]


async def _transactional_ids(client: Client, address: Address) -> list[str]:
    from partitions.protocol import wire

    found = await _of_all(client, wire.list_transactions.ListTransactionsRequest())
    return [each.transactional_id for response in found for each in response.transaction_states]


async def _of_all[R: "wire.Response"](client: Client, request: wire.Request[R]) -> list[R]:
    """Send the request to all brokers, since each lists only what it coordinates. Return the
    responses that arrive in time."""
    brokers = (await client.brokers()).items()
    found = await client.gather(
        {node: client.send(at, request, timeout_s=PATIENCE_S / 2) for node, at in brokers}
    )
    return [each for each in found.values() if isinstance(each, request.RESPONSE)]
