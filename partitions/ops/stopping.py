"""The route `/can-stop`: whether the cluster can do without this broker now."""

from __future__ import annotations

import json
import re
from collections.abc import Container
from typing import Final

from partitions.replicas.redundancy import NODES_MAX, RiskCause, StopRisk
from partitions.stop_risks import by_reason

PATH: Final = "/can-stop"
IGNORE: Final = "ignore-unreplicated"
"""With this in the query, groups that have too few replicas to spare one are only listed."""
WITH: Final = "with"
"""`with=ID` in the query names another broker that stops at the same time."""
WORKER: Final = "worker"
"""`worker=ID` names another broker of the same machine, which can only stop with this one."""
RESERVE: Final = "reserve"
"""`reserve=TICKET` asks for the reservation too. The ticket (`raftlog.disk.tickets`) shows that
the hook runs in the broker's container."""
_TICKET: Final = re.compile(r"[0-9]{1,18}")
_OTHER: Final = re.compile(r"[a-z]+=([0-9]{1,10})")


def nodes_of(node: int, query: str, names: Container[str] = (WITH, WORKER)) -> list[int]:
    """This broker, and those that the query has under these names. Raises ValueError with a
    sentence."""
    given = [each for each in query.split("&") if each.partition("=")[0] in names]
    others = [int(found[1]) for each in given if (found := _OTHER.fullmatch(each))]
    if len(others) < len(given) or len(others) >= NODES_MAX:
        raise ValueError(f"each {WITH}= needs the id of a broker, for fewer than {NODES_MAX}")
    return sorted({node, *others})


def ticket_of(query: str) -> int | None:
    """The ticket in the query, or None for a mere question. Raises ValueError with a sentence."""
    for each in query.split("&"):
        name, _, ticket = each.partition("=")
        if name == RESERVE:
            if not _TICKET.fullmatch(ticket):
                raise ValueError(f"{RESERVE}= needs a ticket of `quorate container can-stop`")
            return int(ticket)
    return None


def can_stop(risks: list[StopRisk], query: str) -> bool:
    """Is no risk left that counts?"""
    is_lenient = not {IGNORE, f"{IGNORE}=true"}.isdisjoint(query.split("&"))
    return all(is_lenient and risk.cause is RiskCause.TOO_FEW_REPLICAS for risk in risks)


def as_text(verdict: bool, risks: list[StopRisk]) -> str:
    """The verdict, and a line for each reason."""
    lines = by_reason([(risk.topic, risk.partition, risk.reason) for risk in risks])
    return "\n".join(["can be stopped" if verdict else "cannot be stopped", *lines, ""])


def as_json(node: int, verdict: bool, risks: list[StopRisk]) -> str:
    """The same document as that of `quorate broker can-stop`."""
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
