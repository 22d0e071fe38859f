"""Lists partitions for people: users' topics first, hidden topics only as a count."""

from collections.abc import Iterable, Sequence
from typing import Final

HIDDEN: Final = "(hidden)"
"""Responses use this name for a topic that the user may not describe. No topic can have it."""
NAMED_MAX: Final = 5
"""One line of output names at most this many partitions or quorums, and counts the rest."""


def hidden_number(group: int) -> int:
    """Return a stand-in partition number for a topic that the user may not describe, whose name is
    shown as "(hidden)".

    The number is derived from the partition's Raft group id. So it is the same on all brokers, and
    a command can match their responses.
    """
    return group % 2**31


def in_order(names: Iterable[str]) -> list[str]:
    """Sort names such as `orders-3`: users' topics, internal ones, and then hidden ones."""

    def rank(name: str) -> tuple[bool, bool, str, int, str]:
        topic, _, number = name.rpartition("-")
        return topic == HIDDEN, topic.startswith("__"), topic, len(number), number

    return sorted(names, key=rank)


def some_of(names: Iterable[str], count_max: int = NAMED_MAX) -> str:
    """Return a phrase that names the first few partitions, and counts the others."""
    ordered = in_order(names)
    known = [name for name in ordered if not name.startswith(HIDDEN)]
    return shortened(known, len(ordered) - len(known), "partition", count_max)


def shortened(known: Sequence[str], hidden: int, noun: str, count_max: int = NAMED_MAX) -> str:
    """Return a phrase such as "a, b and 3 more", plus the count of `hidden` ones, if any."""
    parts = [", ".join(known[:count_max])] if known else []
    if len(known) > count_max:
        parts.append(f"{len(known) - count_max} more")
    if hidden:
        parts.append(not_described(hidden, noun))
    return " and ".join(parts)


def not_described(count: int, noun: str) -> str:
    """Return a phrase such as "2 topics that you may not describe"."""
    return f"{count} {noun}{'' if count == 1 else 's'} that you may not describe"
