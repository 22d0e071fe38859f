"""Queries every broker separately for its view of the cluster.

A Kafka client picks any broker that answers, which hides those that do not. Here each broker is
queried over a separate connection, in the Kafka protocol, within a time limit: for the brokers, the
controller and the voters.
"""

from __future__ import annotations

import math
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from cli.kafka import quorum
from cli.kafka.cluster_description import Levels, brokers, levels, metadata
from cli.kafka.connection import NoAnswer, Unavailable, attempt
from cli.kafka.quorum import store
from cli.kafka.quorum.store import StoreView
from cli.shared_options import Address
from metadata.cluster.feature_levels import STORE_MEMBERS
from partitions import wire
from partitions.client_connection import Connection

ASK_S = 3.0
"""Time limit of one broker for all requests."""
ASKED_AT_ONCE_MAX = 32
ROUNDS_MAX = 3
"""Rounds of discovery: the bootstrap brokers, those they list, and those these list."""
CONFIGS_VERSION = 1
BROKER_RESOURCE = 4
VOTERS, DRAINING = ASKED = ("controller.quorum.voters", "broker.drain.enable")


@dataclass(frozen=True, slots=True)
class View:
    """The cluster as one broker sees it."""

    cluster_id: str | None
    controller: int | None
    brokers: dict[int, Address]
    topics: tuple[Any, ...]
    """MetadataResponseTopic."""
    voters: tuple[int, ...] | None
    """Node ids of the voters; None if unknown."""
    draining: bool | None = None
    """Whether the broker is being drained; None if unknown."""
    levels: Levels | None = None
    """The cluster's feature level; None if unknown."""
    store: StoreView | None = None
    """The embedded store; None if the broker has nothing to do with one."""


def survey(
    bootstrap: Iterable[Address], limit_s: float, most: int | None = None, until: float = math.inf
) -> dict[Address, View | NoAnswer]:
    """Query the bootstrap addresses, and every broker that an answer lists, concurrently.

    At most `most` brokers are queried, including the bootstrap addresses, and none after `until`
    (of the monotonic clock, in seconds). Brokers that were not queried are not in the result.
    """

    def asked(address: Address) -> View | NoAnswer | None:
        left_s = until - time.monotonic()
        return ask(address, min(limit_s, left_s)) if left_s > 0 else None

    found: dict[Address, View | NoAnswer] = {}
    wanted = list(dict.fromkeys(bootstrap))
    with ThreadPoolExecutor(ASKED_AT_ONCE_MAX) as pool:
        for _ in range(ROUNDS_MAX):
            answers = zip(wanted, list(pool.map(asked, wanted)), strict=True)
            found |= {address: answer for address, answer in answers if answer is not None}
            views = [view for view in found.values() if isinstance(view, View)]
            named = dict.fromkeys(address for view in views for address in view.brokers.values())
            wanted = [address for address in named if address not in found]
            if most is not None:
                wanted = wanted[: max(0, most - len(found))]
            if not wanted or time.monotonic() >= until:
                break
    return found


def ask(address: Address, limit_s: float) -> View | NoAnswer:
    """One broker's view, or the reason why there is none within `limit_s`."""
    return attempt(address, limit_s, _view)


def _view(connection: Connection) -> View:
    answer = metadata(connection)
    listed = {each.node_id: Address(each.host, each.port) for each in answer.brokers}
    own = own_settings(connection, listed)
    known_levels = _levels(connection)
    is_current = known_levels is not None and known_levels.highest >= STORE_MEMBERS
    own_store = store.describe(connection) if is_current else None
    # The last question: without a controller, it takes all the time that is left.
    controller, voters = _quorum(connection, answer.controller_id)
    return View(
        answer.cluster_id,
        controller,
        listed,
        tuple(answer.topics),
        voters or _voters(own.get(VOTERS, "")),
        own[DRAINING] == "true" if DRAINING in own else None,
        known_levels,
        own_store,
    )


def _levels(connection: Connection) -> Levels | None:
    """None if the broker does not tell them, as other Kafka servers."""
    try:
        return levels(connection)
    except (ConnectionError, wire.MalformedFrame):
        return None


def _quorum(connection: Connection, named: int) -> tuple[int | None, tuple[int, ...]]:
    """The leader of the metadata quorum and its voters, as far as known. The controller in a
    Metadata response (`named`) may be any broker that forwards requests, so it is only used if the
    broker does not support DescribeQuorum, as other Kafka servers may not."""
    try:
        found = quorum.describe(connection)
    except ConnectionError:
        return (named if named >= 0 else None), ()
    except (TimeoutError, Unavailable):
        return None, ()
    return found["leader"], tuple(sorted(quorum.voters(found)))


def own_settings(connection: Connection, listed: Iterable[int]) -> dict[str, str]:
    """The broker's values of the settings `ASKED`; empty if it does not support that, as other
    Kafka servers.

    A broker only describes its own settings, but its id may be unknown: it may be listed under
    another address than the one that was connected to, or not at all.
    """
    try:
        return _settings_of(connection, listed) or _settings_of(connection, brokers(connection))
    except (ConnectionError, Unavailable):
        return {}


def _settings_of(connection: Connection, nodes: Iterable[int]) -> dict[str, str]:
    types = wire.messages(wire.ApiKey.DESCRIBE_CONFIGS)
    resources = [
        types.DescribeConfigsResource(
            resource_type=BROKER_RESOURCE, resource_name=str(node), configuration_keys=list(ASKED)
        )
        for node in nodes
    ]
    question = types.DescribeConfigsRequest(resources=resources, include_synonyms=False)
    answer = connection.call(wire.ApiKey.DESCRIBE_CONFIGS, CONFIGS_VERSION, question)
    return {each.name: each.value or "" for result in answer.results for each in result.configs}


def _voters(text: str) -> tuple[int, ...] | None:
    nodes = [voter.partition("@")[0] for voter in text.split(",") if voter]
    return tuple(sorted(int(each) for each in nodes)) or None
