"""Answers the admin port's `/can-stop`: whether the cluster can do without this broker now."""

import json
import re
from collections.abc import Container
from typing import Final

from partitions.broker.replicas.redundancy import NODES_MAX, RiskCause, StopRisk
from partitions.protocol.stop_risks import by_reason

PATH: Final = "/can-stop"
IGNORE: Final = "ignore-unreplicated"
"""With this query parameter, `/can-stop` allows a broker's stop despite Raft groups that are too
small to survive the loss of any replica. Such groups are still listed."""
WITH: Final = "with"
"""`with=ID` in the query names another broker that stops at the same time."""
WORKER: Final = "worker"
"""`worker=ID` in the query of `/can-stop` names another broker on the same machine, which can only
be stopped together with this broker."""
RESERVE: Final = "reserve"
"""With `reserve=TICKET` in the query, `/can-stop` also reserves the right to stop for this broker.
The ticket is a number (`raftlog.disk.tickets`) which proves that the caller runs in the broker's
container."""
_TICKET: Final = re.compile(r"[0-9]{1,18}")
_OTHER: Final = re.compile(r"[a-z]+=([0-9]{1,10})")


def nodes_of(node: int, query: str, names: Container[str] = (WITH, WORKER)) -> list[int]:
    """Return the sorted ids of the brokers that would stop: `node`, and those in the query.

    Only the query parameters in `names` count. Raises ValueError with a message for the client.
    """
    given = [each for each in query.split("&") if each.partition("=")[0] in names]
    others = [int(found[1]) for each in given if (found := _OTHER.fullmatch(each))]
    if len(others) < len(given) or len(others) >= NODES_MAX:
        raise ValueError(
            f"each {WITH}= needs the id of a broker; at most {NODES_MAX - 1} are allowed"
        )
    return sorted({node, *others})


def ticket_of(query: str) -> int | None:
    """Return the number given as `reserve=` in a `/can-stop` query, or None if there is no such
    parameter.

    This ticket proves that the caller runs in the broker's container, and so may reserve the
    broker's stop. Raises ValueError with a message for the client if it is malformed.
    """
    for each in query.split("&"):
        name, _, ticket = each.partition("=")
        if name == RESERVE:
            if not _TICKET.fullmatch(ticket):
                raise ValueError(
                    f"the query parameter {RESERVE}= needs a ticket, the number with which "
                    f"`quorate container can-stop` reserves a stop; {ticket[:40]!r} is not one"
                )
            return int(ticket)
    return None


def can_stop(risks: list[StopRisk], query: str) -> bool:
    """Return whether a broker may be stopped. It may if `risks`, the Raft groups that could become
    unwritable without it, is empty.

    If the HTTP query has `ignore-unreplicated`, groups that are too small to survive the loss of
    any replica do not count.
    """
    is_lenient = not {IGNORE, f"{IGNORE}=true"}.isdisjoint(query.split("&"))
    return all(is_lenient and risk.cause is RiskCause.TOO_FEW_REPLICAS for risk in risks)


def as_text(verdict: bool, risks: list[StopRisk]) -> str:
    """Format the response of the HTTP route `/can-stop` as text: whether the broker can be stopped
    (`verdict`), and a line for each reason why partitions still need it."""
    lines = by_reason([(risk.topic, risk.partition, risk.reason) for risk in risks])
    return "\n".join(["can be stopped" if verdict else "cannot be stopped", *lines, ""])


def as_json(node: int, verdict: bool, risks: list[StopRisk]) -> str:
    """Format the body of `/can-stop` as the JSON document that `quorate broker can-stop` prints."""
    rows = [
        {
            "topic": risk.topic,
            "partition": risk.partition,
            "cause": risk.cause.name.lower(),
            "reason": risk.reason,
            "brokers": risk.brokers,
        }
        for risk in risks
    ]
    return json.dumps({"broker": node, "can_stop": verdict, "risks": rows}) + "\n"
