"""Finds transactions that hang: they are open in a partition, and no coordinator will end them.

A coordinator writes the end of a transaction to its partitions before it forgets them. So the
partitions are asked before the coordinators, and once more afterwards: what is open then, and was
not known in between, hangs. This is sure only if every coordinator has answered.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from cli.exits import CommandFailed
from cli.kafka.configs import BROKER, Owner, given
from cli.kafka.connection import NoAnswer, Unavailable, attempt_all, silent
from cli.kafka.topic_partitions import Place
from cli.kafka.transactions import partitions
from cli.kafka.transactions.coordinators import ask_each, ask_list
from cli.kafka.transactions.partitions import Leaders, OpenTransaction
from metadata.settings.table import BROKER_CONFIGS
from partitions.client_connection import Connection
from partitions.internal_topics import TRANSACTION_STATE

MAX_TIMEOUT = "transaction.max.timeout.ms"


class Coordinated(NamedTuple):
    """What coordinators know."""

    owners: dict[tuple[int, Place], str]
    """The transactional id by producer id and partition."""
    max_timeout_ms: int
    """A transaction cannot be open for longer, if its coordinator knows it."""


def find(
    leaders: Leaders, places: Iterable[Place], limit_s: float
) -> tuple[list[OpenTransaction], Coordinated, list[str]]:
    """Transactions in `places` without a coordinator, what coordinators know of the others, and the
    partitions that could not be checked."""
    found, failures = partitions.collect(leaders, places, limit_s)
    if not found:
        return [], Coordinated({}, 0), failures
    coordinated = ask_coordinators(leaders, {each.producer_id for each in found}, limit_s)
    owned = coordinated.owners
    lost = [each for each in found if (each.producer_id, each.place) not in owned]
    again, more = partitions.collect(leaders, {each.place for each in lost}, limit_s)
    still = {(each.place, each.start_offset, each.producer_id) for each in again}
    lost = [each for each in lost if (each.place, each.start_offset, each.producer_id) in still]
    return lost, coordinated, [*failures, *more]


def ask_coordinators(leaders: Leaders, producers: set[int], limit_s: float) -> Coordinated:
    """What all coordinators know of these producers; CommandFailed if one does not answer."""
    nodes = {node for (topic, _), node in leaders.nodes.items() if topic == TRANSACTION_STATE}
    if not nodes <= leaders.addresses.keys():
        raise _unsure(f"a partition of {TRANSACTION_STATE} has no leader")
    addresses = {node: leaders.addresses[node] for node in nodes}
    answers = attempt_all(addresses, limit_s, lambda node, broker: _ask(broker, node, producers))
    if missing := silent(addresses, answers):
        raise _unsure(", ".join(missing))
    found = [answer for answer in answers.values() if not isinstance(answer, NoAnswer)]
    owners = {key: name for each in found for key, name in each.owners.items()}
    return Coordinated(owners, max([each.max_timeout_ms for each in found], default=0))


def _unsure(reason: str) -> CommandFailed:
    return CommandFailed(
        f"a transaction coordinator does not respond, so it is unknown what hangs: {reason}"
    )


def _ask(connection: Connection, node: int, producers: set[int]) -> Coordinated:
    owner = Owner(BROKER, str(node))
    changed = {row["name"]: row["value"] for row in given(connection, [owner])[owner]}
    limit_ms = int(changed.get(MAX_TIMEOUT) or BROKER_CONFIGS[MAX_TIMEOUT].default or 0)
    names = [x.transactional_id for x in ask_list(connection, producers=producers)]
    known, errors = ask_each(connection, node, names)
    if errors:
        raise Unavailable("its transactions are moving to another coordinator; try again")
    owners = {
        (each.producer_id, place): name for name, each in known.items() for place in each.partitions
    }
    return Coordinated(owners, limit_ms)
