"""The causes of what a broker finds wrong, and what each means for the cluster's health."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import Enum
from typing import NamedTuple

from metadata.input.partition_names import HIDDEN, not_described, shortened, some_of


class HealthCause(Enum):
    """The values are labels of a metric."""

    WRITES_REFUSED = "writes_refused"
    NO_GROUPS = "no_group_coordinator"
    NO_COORDINATOR = "no_other_coordinator"
    DISK_FULL = "disk_full"
    SHARED_ADDRESS = "shared_address"
    RACK = "majority_in_one_rack"
    CERTIFICATE = "certificate_expires"
    FORMER_ADDRESS = "former_address"
    STALE_DIRECTORY = "old_copy"  # the released spelling
    MOVE = "move_stuck"
    TOO_FEW_REPLICAS = "too_few_replicas"
    IDLE_DELAY = "delay_without_waiting_room"
    DUPLICATE_NODE = "duplicate_node_id"
    DISK = "disk_hangs"
    DISK_BEHIND = "disk_behind"
    DELAY_TOPIC_KEEPS = "waiting_room_keeps_records"
    DELAY_TOPIC_SPLITS_KEYS = "waiting_room_splits_keys"
    DELAY_TOPIC_STUCK = "waiting_room_stuck"
    SHARE_GROUP_FULL = "share_group_full"
    DISK_FILLING = "disk_filling"
    TWO_REPLICAS = "two_replicas"


OUTAGES = frozenset({HealthCause.WRITES_REFUSED, HealthCause.NO_GROUPS})
"""With one of these, the cluster's health is `unavailable`."""
DEGRADATIONS = frozenset(
    {
        HealthCause.DISK_FULL,
        HealthCause.DISK,
        HealthCause.SHARED_ADDRESS,
        HealthCause.MOVE,
        HealthCause.TOO_FEW_REPLICAS,
    }
)
"""With one of these it is `degraded`. The other causes do not change it."""
OF_LAYOUT = frozenset({HealthCause.DISK_FILLING, HealthCause.TWO_REPLICAS})
"""These warnings only say what DESCRIBE on the cluster reveals anyway, so that permission is
enough."""


class HealthWarning(NamedTuple):
    """Brokers that find the same thing have the same text, so that it is shown once."""

    cause: HealthCause
    text: str
    topics: Sequence[str] = ()
    """All topics that the text names. A user has to be allowed to describe them."""
    reworded: Callable[[Callable[[str], bool]], str] | None = None
    """For a text with a list: makes it for a user who may describe only some topics."""


def told(
    node: int, warnings: Iterable[HealthWarning], allows: Callable[[str], bool]
) -> Iterator[tuple[HealthCause, str]]:
    """Yield the warnings of a broker as a user may read them. Those about hidden topics become a
    count for each cause, so no cause is lost."""
    hidden: dict[HealthCause, set[str]] = {}
    for each in warnings:
        if each.reworded is not None:
            yield each.cause, each.reworded(allows)
        elif topics := {topic for topic in each.topics if not allows(topic)}:
            hidden.setdefault(each.cause, set()).update(topics)
        else:
            yield each.cause, each.text
    for cause, topics in hidden.items():
        yield cause, f"broker {node} finds {cause.value} for {not_described(len(topics), 'topic')}"


def of_partitions(
    cause: HealthCause, what: str, partitions: Sequence[tuple[str, int]]
) -> HealthWarning:
    """Make a warning that ends with a list of these partitions."""

    def text(allows: Callable[[str], bool]) -> str:
        names = [f"{topic if allows(topic) else HIDDEN}-{number}" for topic, number in partitions]
        return f"{what}: {some_of(names)}"

    return HealthWarning(cause, text(lambda _: True), reworded=text)


def two_replicas_text(topics: Iterable[str], allows: Callable[[str], bool] = lambda _: True) -> str:
    """Explain why these topics need a third replica."""
    ordered = sorted(topics, key=lambda name: (name.startswith("__"), name))
    known = [name for name in ordered if allows(name)]
    names = shortened(known, len(ordered) - len(known), "topic")
    return (
        f"two replicas tolerate no failure, because a write needs both: {names}; "
        "`quorate topic reassign TOPIC --brokers A,B,C` adds a third"
    )
