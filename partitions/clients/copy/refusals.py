"""Names what a target cluster can refuse, so that a comparison finds the reason for a difference.

The names are the subjects of the findings, and keys of a mirror's journal.
"""

from collections.abc import Mapping
from typing import Any, Final

from partitions.clients.copy.entries import ClusterEntry
from partitions.clients.copy.model import CopySubject

Refusals = Mapping[str, str]
"""The sentence about each thing that a target has refused, by the thing's name."""

WHOLE: Final = {
    CopySubject.USER: "the users",
    CopySubject.QUOTA: "the quotas",
    CopySubject.ACL: "the ACLs",
}
"""The names for all entries of a kind, whose requests a cluster can refuse as a whole."""


def of_topic(topic: str) -> str:
    """Return the name for a topic's creation, its new partitions and its trims."""
    return f"topic {topic}"


def of_topic_settings(topic: str) -> str:
    return f"the settings of topic {topic}"


def of_group_settings(group: str) -> str:
    return f"the settings of group {group}"


def of_offsets(group: str) -> str:
    return f"the offsets of group {group}"


def of_offset(group: str, topic: str, partition: int) -> str:
    return f"the offset of group {group} in {topic}-{partition}"


def of_entry(entry: ClusterEntry[Any]) -> str:
    """Return the name for a setting, ACL, quota or user. All settings of a group share one, because
    they depend on each other."""
    match entry.thing:
        case (str(group), _) if group:
            return of_group_settings(group)
    return entry.name


def first(refusals: Refusals, *names: str) -> str | None:
    """Return the sentence about the first of `names` that was refused, or None."""
    return next((refusals[name] for name in names if name in refusals), None)
