"""Asks every broker for its clients, and adds up each client's traffic."""

from collections.abc import Iterable
from typing import NamedTuple, TypedDict

from partitions.clients.kafka import Client, ClientError, Destination
from partitions.clients.kafka.errors import unless_lacking
from partitions.clients.tools.admin.broker_views import ASK_S
from partitions.clients.tools.admin.cluster_description import brokers
from partitions.clients.tools.admin.connecting import ask_each, silent
from partitions.clients.tools.admin.error_codes import code_name
from partitions.clients.tools.errors import Failed, common_type
from partitions.clients.tools.target import step_s
from partitions.protocol import wire


class TopicRate(TypedDict):
    """The batches that a client writes to a topic, or reads from it."""

    topic: str
    bytes_per_s: float


class ClientRow(TypedDict):
    """One client on all brokers. Rates are averages of the last minute.

    `user`, `client_id` or `host` is None in a sum of clients that were too many for a broker.
    """

    user: str | None
    """Empty if the client has sent no request, or has not passed a required authentication."""
    client_id: str | None
    host: str | None
    software: str | None
    version: str | None
    brokers: list[int]
    connections: int
    new_connections_per_s: float
    requests_per_s: float
    bytes_in_per_s: float
    bytes_out_per_s: float
    throttled_ms: int
    """The pauses that quotas have imposed in the last minute, summed over its connections."""
    writes: list[TopicRate]
    reads: list[TopicRate]
    errors: int | None
    """Those of its logins, writes and reads in the last minute, and denied permissions. None if
    no error is known, but one of its brokers is too old to count them."""
    last_error: str | None
    groups: list[str]
    """The user's groups. A client whose connections have different groups has several rows."""


class ClientListing(NamedTuple):
    """The cluster's clients, the busiest first, and why some brokers' clients are missing."""

    rows: list[ClientRow]
    missing: list[Failed]


_Key = tuple[str | None, str | None, str | None, tuple[str, ...]]
_Parts = dict[int, wire.list_clients.ListedClient]


async def collect(client: Client) -> ClientListing:
    """List the clients of all registered brokers. Raise Failed if none of them lists any."""
    addresses = await brokers(client)
    answers = await ask_each(client, addresses, step_s(ASK_S, client.timeout_s), _ask)
    missing = silent(addresses, answers)
    found: dict[_Key, _Parts] = {}
    for node, answer in sorted(answers.items()):
        if answer is None:
            why = "it does not count its clients, which only quorate does"
            missing.append(Failed(f"broker {node} at {addresses[node]}: {why}"))
        elif not isinstance(answer, ClientError):
            for each in answer.clients:
                key = each.user, each.client_id, each.host, tuple(each.groups)
                found.setdefault(key, {})[node] = each
    if len(missing) == len(answers):
        reasons = "; ".join(each.reason for each in missing)
        raise common_type(missing)(f"no broker lists its clients: {reasons}")
    rows = [_row(key, parts) for key, parts in found.items()]
    rows.sort(key=lambda row: -row["bytes_in_per_s"] - row["bytes_out_per_s"])
    return ClientListing(rows, missing)


def _row(key: _Key, parts: _Parts) -> ClientRow:
    own = parts.values()
    name, version = max((each.software_name, each.software_version) for each in own)
    failed = sorted([x for x in own if x.errors > 0], key=lambda each: each.last_error_age_ms)
    is_known = failed or all(each.errors == 0 for each in own)
    return {
        "user": key[0],
        "client_id": key[1],
        "host": key[2],
        "software": name or None,
        "version": version or None,
        "brokers": list(parts),
        "connections": sum(each.connections for each in own),
        "new_connections_per_s": round(sum(each.connection_rate for each in own), 2),
        "requests_per_s": round(sum(each.request_rate for each in own), 2),
        "bytes_in_per_s": round(sum(each.byte_rate_in for each in own), 2),
        "bytes_out_per_s": round(sum(each.byte_rate_out for each in own), 2),
        "throttled_ms": sum(each.throttled_ms for each in own),
        "writes": _topics(rate for each in own for rate in each.writes),
        "reads": _topics(rate for each in own for rate in each.reads),
        "errors": sum(each.errors for each in failed) if is_known else None,
        "last_error": code_name(failed[0].last_error) if failed else None,
        "groups": list(key[3]),
    }


async def _ask(client: Client, broker: Destination) -> wire.list_clients.ListClientsResponse | None:
    """Return a broker's clients of the last minute, or None if it does not support ListClients."""
    return await unless_lacking(client.request(broker, wire.list_clients.ListClientsRequest()))


def _topics(rates: Iterable[wire.list_clients.TopicRate]) -> list[TopicRate]:
    sums: dict[str, float] = {}
    for each in rates:
        sums[each.topic] = sums.get(each.topic, 0.0) + each.byte_rate
    ordered = sorted(sums, key=lambda topic: (-sums[topic], topic))
    return [{"topic": topic, "bytes_per_s": round(sums[topic], 2)} for topic in ordered]


def of_topic(rows: Iterable[ClientRow], topic: str) -> list[ClientRow]:
    """Return the clients that write `topic`, the busiest in it first, and then its readers, which
    only get what was written. Their other topics are left out, but still count in their totals."""
    found = []
    for row in rows:
        own = row.copy()
        own["writes"] = [each for each in row["writes"] if each["topic"] == topic]
        own["reads"] = [each for each in row["reads"] if each["topic"] == topic]
        if own["writes"] or own["reads"]:
            found.append(own)
    return sorted(found, key=lambda row: (-_total(row["writes"]), -_total(row["reads"])))


def _total(rates: list[TopicRate]) -> float:
    return sum(each["bytes_per_s"] for each in rates)


def names(row: ClientRow) -> dict[str, str]:
    """Return a client's user, client id, host and software as people read them."""
    user, client_id, host = row["user"], row["client_id"], row["host"]
    return {
        "user": "(others)" if user is None else user or "(not authenticated)",
        "client_id": "(others)" if client_id is None else client_id or "(none)",
        "host": "(others)" if host is None else host,
        "software": " ".join(filter(None, [row["software"], row["version"]])),
    }
