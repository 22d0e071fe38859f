"""How lists for people name partitions: users' topics first, and hidden ones only as a count."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

HIDDEN: Final = "(hidden)"
"""Stands in responses for a topic that the user may not describe. No topic can have this name."""
NAMED_MAX: Final = 5
"""Partitions and quorums that one line names."""


def hidden_number(group: int) -> int:
    """Return the number of a hidden partition, from its Raft group. All brokers give it the same
    number, so a command can match their answers."""
    return group % 2**31


def in_order(names: Iterable[str]) -> list[str]:
    """Sort names such as `orders-3`: users' topics, internal ones, and then hidden ones."""

    def rank(name: str) -> tuple[bool, bool, str, int, str]:
        topic, _, number = name.rpartition("-")
        return topic == HIDDEN, topic.startswith("__"), topic, len(number), number

    return sorted(names, key=rank)


def some_of(names: Iterable[str], count_max: int = NAMED_MAX) -> str:
    """Name the first few of these partitions, and count the others."""
    ordered = in_order(names)
    known = [name for name in ordered if not name.startswith(HIDDEN)]
    return shortened(known, len(ordered) - len(known), "partition", count_max)


def shortened(known: Sequence[str], hidden: int, noun: str, count_max: int = NAMED_MAX) -> str:
    """Name the first few of the `known` things, and count the other and the `hidden` ones."""
    parts = [", ".join(known[:count_max])] if known else []
    if len(known) > count_max:
        parts.append(f"{len(known) - count_max} more")
    if hidden:
        parts.append(not_described(hidden, noun))
    return " and ".join(parts)


def not_described(count: int, noun: str) -> str:
    """Count the topics or partitions that a user's permissions hide."""
    return f"{count} {noun}{'' if count == 1 else 's'} that you may not describe"
