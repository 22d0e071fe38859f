"""Reads and changes the levels of brokers' loggers, which only each broker itself knows."""

from collections.abc import Collection, Mapping
from functools import partial
from typing import TypedDict

from partitions.clients.kafka import Address, Client, ClientError, configs
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.tools.admin.broker_views import ASK_S
from partitions.clients.tools.admin.cluster_description import describe
from partitions.clients.tools.admin.configs import no_broker
from partitions.clients.tools.admin.connecting import ask, silent
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.notices import note
from partitions.clients.tools.target import step_s


class LoggerRow(TypedDict):
    """The effective level of one logger of one broker."""

    broker: int
    logger: str
    level: str | None


async def set_and_list(
    client: Client, nodes: Collection[int], changes: Mapping[str, str | None]
) -> tuple[list[LoggerRow], list[Failed]]:
    """Set levels on the brokers `nodes`, or on all running ones. A level of None resets its logger.

    Return the levels of the changed loggers, or of all if there are no `changes`, and a failure for
    each broker that has refused or not responded.
    """
    addresses = await _addresses(client, nodes)
    limit_s = step_s(ASK_S, client.timeout_s)
    answers = await client.gather(
        {
            node: ask(client, address, limit_s, partial(_on_broker, node=node, changes=changes))
            for node, address in addresses.items()
        }
    )
    rows: list[LoggerRow] = []
    for _, answer in sorted(answers.items()):
        if not isinstance(answer, ClientError):
            rows += answer
    return rows, silent(addresses, answers)


async def _addresses(client: Client, nodes: Collection[int]) -> dict[int, Address]:
    brokers = {each.broker_id: each for each in (await describe(client)).brokers}
    if unknown := set(nodes) - brokers.keys():
        raise no_broker(min(unknown), brokers)
    if not nodes:
        nodes = [node for node, each in brokers.items() if not each.is_fenced]
        for node in sorted(brokers.keys() - nodes):
            note(f"quorate: broker {node} is down, and is left out")
    return {node: Address(brokers[node].host, brokers[node].port) for node in nodes}


async def _on_broker(
    client: Client, address: Address, *, node: int, changes: Mapping[str, str | None]
) -> list[LoggerRow]:
    kind = ConfigOwnerType.BROKER_LOGGER
    if changes:
        await configs.alter(client, kind, {str(node): changes}, address)
    found = await configs.describe(client, kind, [str(node)], to=address)
    return [
        {"broker": node, "logger": name, "level": entry.value}
        for name, entry in sorted(found[str(node)].items())
        if not changes or name in changes
    ]
