"""The route `/can-stop`: whether the cluster can do without this broker now."""

from __future__ import annotations

import json
from typing import Final

from partitions.replicas.redundancy import Cause, Risk

PATH: Final = "/can-stop"
IGNORE: Final = "ignore-unreplicated"
"""With this in the query, groups that have too few replicas to spare one are only listed."""
SHOWN: Final = 100


def can_stop(risks: list[Risk], query: str) -> bool:
    """Is no risk left that counts?"""
    is_lenient = not {IGNORE, f"{IGNORE}=true"}.isdisjoint(query.split("&"))
    return all(is_lenient and risk.cause is Cause.TOO_FEW_REPLICAS for risk in risks)


def as_text(verdict: bool, risks: list[Risk]) -> str:
    """The verdict, and a line for each of the first risks."""
    lines = ["can be stopped" if verdict else "cannot be stopped"]
    lines += [f"{risk.topic}-{risk.partition}: {risk.cause.value}" for risk in risks[:SHOWN]]
    lines += [f"and {len(risks) - SHOWN} more"] if len(risks) > SHOWN else []
    return "\n".join(lines) + "\n"


def as_json(node: int, verdict: bool, risks: list[Risk]) -> str:
    """The same document as that of `quorate broker can-stop`."""
    rows = [
        {"topic": topic, "partition": number, "cause": cause.name.lower(), "reason": cause.value}
        for topic, number, cause in risks
    ]
    return json.dumps({"broker": node, "can_stop": verdict, "risks": rows}) + "\n"
