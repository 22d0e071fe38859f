"""Summarizes which partitions need a broker that is about to stop, for the `can-stop` command and
its HTTP route."""

from collections.abc import Iterable

from metadata.input.partition_names import NAMED_MAX, some_of

__all__ = ["NAMED_MAX", "by_reason", "some_of"]


def by_reason(risks: Iterable[tuple[str, int, str]]) -> list[str]:
    """Group (topic, partition, reason) triples into one line for each reason, the commonest
    first."""
    names: dict[str, list[str]] = {}
    for topic, partition, reason in risks:
        names.setdefault(reason, []).append(f"{topic}-{partition}")
    commonest = sorted(names.items(), key=lambda each: -len(each[1]))
    return [f"{reason}: {some_of(found)}" for reason, found in commonest]
