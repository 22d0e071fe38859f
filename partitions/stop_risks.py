"""What needs a broker that is to be stopped, in a few lines: for the command and for the route."""

from __future__ import annotations

from collections.abc import Iterable

from metadata.input.partition_names import NAMED_MAX, some_of

__all__ = ["NAMED_MAX", "by_reason", "some_of"]


def by_reason(risks: Iterable[tuple[str, int, str]]) -> list[str]:
    """A line for each reason among these topics, partitions and reasons; the commonest first."""
    names: dict[str, list[str]] = {}
    for topic, partition, reason in risks:
        names.setdefault(reason, []).append(f"{topic}-{partition}")
    commonest = sorted(names.items(), key=lambda each: -len(each[1]))
    return [f"{reason}: {some_of(found)}" for reason, found in commonest]
