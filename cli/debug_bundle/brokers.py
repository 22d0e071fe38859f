"""Collect each broker's view of the cluster for the debug bundle, over the Kafka protocol."""

import math
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, NamedTuple

from metadata.input import redaction
from partitions.clients.kafka import Client, ClientError, FailureStage
from partitions.clients.tools.admin import connecting, log_dirs, quorum
from partitions.clients.tools.admin.broker_views import BrokerView, Found
from partitions.clients.tools.admin.cluster_description import describe
from partitions.clients.tools.admin.configs import BROKER, TOPIC, SettingValue, given
from partitions.clients.tools.admin.error_codes import code_name
from raftlog.addresses import Address

TOPICS_PER_REQUEST = 100
TOPICS_MAX = 2_000
"""Settings are requested for at most this many topics."""


class Answers(NamedTuple):
    """The documents collected from one broker, by their file names in the archive."""

    name: str
    """The broker's directory in the archive."""
    documents: dict[str, Any]
    missing: dict[str, str]
    """Why a document could not be collected, by its file name."""


class QueriedBroker(NamedTuple):
    """A broker to query. `node` is None for an address that no broker advertises."""

    address: Address
    node: int | None
    view: BrokerView

    @property
    def name(self) -> str:
        """Return the name of the broker's directory in the archive."""
        return f"broker-{self.node}" if self.node is not None else f"at-{self.address}"


Query = Callable[[QueriedBroker, Client, Address], Coroutine[Any, Any, object]]


async def ask_all(client: Client, found: Found, until_s: float = math.inf) -> list[Answers]:
    """Collect the diagnostic documents of every broker in `found` that has responded before, and
    return them sorted by broker name.

    No query starts after the client's timeout, or after the time `until_s` on `client.network`'s
    clock.
    """
    asked = [
        QueriedBroker(
            address, next((n for n, a in view.brokers.items() if a == address), None), view
        )
        for address, view in found.items()
        if isinstance(view, BrokerView)
    ]
    answers = await client.network.gather([ask(client, each, until_s) for each in asked])
    return sorted(answers, key=lambda each: each.name)


async def ask(client: Client, asked: QueriedBroker, until_s: float = math.inf) -> Answers:
    """Send all queries to one broker. A query that fails does not prevent the others."""
    answers = Answers(asked.name, {"topics.json": topic_rows(asked.view)}, {})
    deadline_s = min(client.network.now_s() + client.timeout_s, until_s)
    own = f"its {client.timeout_s:g} s are"
    whose = "the time for all brokers is" if deadline_s == until_s else own
    for name, query in QUERIES.items():
        left_s = deadline_s - client.network.now_s()
        if left_s <= 0:
            answers.missing[name] = f"not queried: {whose} over"
            continue
        found = await connecting.ask(client, asked.address, left_s, partial(query, asked))
        if isinstance(found, ClientError):
            answers.missing[name] = connecting.told(found)
        else:
            answers.documents[name] = found
    return answers


def topic_rows(view: BrokerView) -> list[dict[str, Any]]:
    """Return a row for each partition with its leader and replicas, as one broker sees them."""
    return [
        {
            "topic": topic.name,
            "partition": part.partition_index,
            "leader": part.leader_id if part.leader_id >= 0 else None,
            "epoch": part.leader_epoch,
            "replicas": list(part.replica_nodes),
            "in_sync": list(part.isr_nodes),
            "offline": list(part.offline_replicas),
            "error": code_name(part.error_code) if part.error_code else None,
        }
        for topic in view.topics
        for part in topic.partitions
    ]


async def _cluster(asked: QueriedBroker, client: Client, address: Address) -> dict[str, Any]:
    """Return all registered brokers, even fenced ones, and the controller as this broker sees
    it."""
    answer = await describe(client, address)
    return {
        "cluster_id": answer.cluster_id,
        "controller": asked.view.controller,
        "voters": None if asked.view.voters is None else list(asked.view.voters),
        "brokers": [
            {
                "id": each.broker_id,
                "address": str(Address(each.host, each.port)),
                "rack": each.rack,
                "fenced": each.is_fenced,
            }
            for each in answer.brokers
        ],
    }


async def _settings(asked: QueriedBroker, client: Client, address: Address) -> list[SettingValue]:
    """Return the broker's settings that are not defaults, with secrets redacted."""
    if asked.node is None:
        raise ClientError(
            "the settings cannot be requested, because the broker id is unknown",
            FailureStage.NO_RESPONSE,
        )
    found = await given(client, BROKER, [str(asked.node)], address)
    return [_hidden(row) for rows in found.values() for row in rows]


async def _topic_settings(
    asked: QueriedBroker, client: Client, address: Address
) -> dict[str, list[SettingValue]]:
    """Return the non-default settings of each topic that has any, with secrets redacted."""
    names = sorted(topic.name or "" for topic in asked.view.topics)[:TOPICS_MAX]
    found: dict[str, list[SettingValue]] = {}
    deadline_s = client.network.now_s() + client.timeout_s
    for first in range(0, len(names), TOPICS_PER_REQUEST):
        if client.network.now_s() > deadline_s:
            raise ClientError(
                f"only {first} topics were described in time", FailureStage.NO_RESPONSE
            )
        some = await given(client, TOPIC, names[first : first + TOPICS_PER_REQUEST], address)
        found |= {name: list(map(_hidden, rows)) for name, rows in some.items() if rows}
    return found


def _hidden(row: SettingValue) -> SettingValue:
    return {**row, "value": redaction.value_of(row["name"], row["value"])}


async def _log_dirs(asked: QueriedBroker, client: Client, address: Address) -> log_dirs.LogDirRow:
    answer = await log_dirs.ask(client, address)
    return log_dirs.row(-1 if asked.node is None else asked.node, asked.address, answer, set())


QUERIES: dict[str, Query] = {
    "cluster.json": _cluster,
    "quorum.json": lambda _, client, address: quorum.describe(client, address),
    "settings.json": _settings,
    "topic-settings.json": _topic_settings,
    "log-dirs.json": _log_dirs,
}
