"""What needs a broker that is to be stopped, in a few lines: for the command and for the route."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

NAMED_MAX: Final = 5
"""Partitions and quorums that one line names."""


def by_reason(risks: Iterable[tuple[str, int, str]]) -> list[str]:
    """A line for each reason among these topics, partitions and reasons; the commonest first."""
    names: dict[str, list[str]] = {}
    for topic, partition, reason in risks:
        names.setdefault(reason, []).append(f"{topic}-{partition}")
    commonest = sorted(names.items(), key=lambda each: -len(each[1]))
    return [f"{reason}: {some_of(found)}" for reason, found in commonest]


def some_of(names: list[str]) -> str:
    """The first few names, and the number of the others."""
    more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
    return ", ".join(names[:NAMED_MAX]) + more
