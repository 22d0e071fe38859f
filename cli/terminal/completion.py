"""Names that the shell completes: from the table of settings, or from the cluster.

A user waits for the result, so queries to the cluster take less than a second, and errors silently
complete nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

import click

from cli.input.destination import cluster_of
from cli.kafka.security import client_settings
from cli.shared_options import Address

if TYPE_CHECKING:
    from partitions.client_connection import Connection

PATIENCE_S = 0.7
NAMES_MAX = 500


def complete_topics(ctx: click.Context, parameter: click.Parameter, incomplete: str) -> list[str]:
    """Topics that begin with `incomplete`; internal ones only when it begins with `__`."""
    return _matching(ctx, incomplete, _topics)


def complete_groups(ctx: click.Context, parameter: click.Parameter, incomplete: str) -> list[str]:
    """Groups that begin with `incomplete`."""
    return _matching(ctx, incomplete, _groups)


def complete_transactional_ids(
    ctx: click.Context, parameter: click.Parameter, incomplete: str
) -> list[str]:
    """Transactional ids that begin with `incomplete`."""
    return _matching(ctx, incomplete, _transactional_ids)


def complete_brokers(ctx: click.Context, parameter: click.Parameter, incomplete: str) -> list[str]:
    """Ids of running brokers."""
    return _matching(ctx, incomplete, _brokers)


def complete_settings(ctx: click.Context, parameter: click.Parameter, incomplete: str) -> list[str]:
    """Settings of the owner given by --topic, --group, --broker or --cluster; else of topics.

    For `broker start`: all settings of a broker's file.
    """
    return [name for name in _settings(ctx) if name.startswith(incomplete)]


def complete_assignments(
    ctx: click.Context, parameter: click.Parameter, incomplete: str
) -> list[str]:
    """The same, as `name=`; values are not completed."""
    return [f"{name}=" for name in complete_settings(ctx, parameter, incomplete)]


def _settings(ctx: click.Context) -> list[str]:
    from metadata.settings.groups import OF_ONE_GROUP
    from metadata.settings.table import BROKER_CONFIGS, TOPIC_CONFIGS

    if ctx.command.name == "start":
        return sorted(BROKER_CONFIGS)
    if ctx.params.get("group") is not None:
        return sorted(each.name for each in OF_ONE_GROUP)
    if ctx.params.get("broker") is None and not ctx.params.get("cluster"):
        return sorted(TOPIC_CONFIGS)
    shown = ctx.command.name == "get"
    return sorted(name for name, about in BROKER_CONFIGS.items() if about.dynamic or shown)


def _matching(
    ctx: click.Context, incomplete: str, names: Callable[[Address], Iterable[str]]
) -> list[str]:
    try:
        cluster = cluster_of(ctx)
        address = cluster.addresses[0]
        with client_settings(tuple(cluster.settings.items())):
            found = sorted({name for name in names(address) if name.startswith(incomplete)})
    except Exception:  # a completion must never print anything, whatever it is
        return []
    return [name for name in found if incomplete or not name.startswith("__")][:NAMES_MAX]


def _topics(address: Address) -> list[str]:
    from cli.kafka.survey import View, ask

    found = ask(address, PATIENCE_S)
    return [topic.name for topic in found.topics] if isinstance(found, View) else []


def _brokers(address: Address) -> list[str]:
    from cli.kafka.survey import View, ask

    found = ask(address, PATIENCE_S)
    return [str(node) for node in found.brokers] if isinstance(found, View) else []


def _groups(address: Address) -> list[str]:
    """Each broker lists the groups that it coordinates."""
    from cli.kafka.group_lists import names

    return _of_all(address, names)


def _transactional_ids(address: Address) -> list[str]:
    from cli.kafka.transactions.coordinators import ask_list

    return _of_all(address, lambda connection: [x.transactional_id for x in ask_list(connection)])


def _of_all(address: Address, names: Callable[[Connection], list[str]]) -> list[str]:
    """The names of all brokers that answer."""
    from cli.kafka.connection import NoAnswer, attempt_all
    from cli.kafka.survey import View, ask

    found = ask(address, PATIENCE_S / 2)
    places = found.brokers if isinstance(found, View) else {}
    answers = attempt_all(places, PATIENCE_S / 2, lambda _, connection: names(connection))
    return [name for some in answers.values() if not isinstance(some, NoAnswer) for name in some]
