"""Defines the warnings that a broker can raise about the cluster's health, and how severe each
is."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import Enum
from typing import TYPE_CHECKING, NamedTuple

from metadata.input.partition_names import HIDDEN, not_described, shortened, some_of

if TYPE_CHECKING:
    from metadata.cluster.image import MetadataImage


class HealthCause(Enum):
    """The kind of problem that a health warning reports. The values are labels of a metric."""

    WRITES_REFUSED = "writes_refused"
    NO_GROUPS = "no_group_coordinator"
    NO_COORDINATOR = "no_other_coordinator"
    COORDINATOR_FAILED = "coordinator_failed"
    DISK_FULL = "disk_full"
    SHARED_ADDRESS = "shared_address"
    RACK = "majority_in_one_rack"
    DEAD_LETTERS_STUCK = "dead_letters_stuck"
    CERTIFICATE = "certificate_expires"
    CERTIFICATE_REFUSED = "certificate_refused"
    CLOCK_SKEW = "clock_skew"
    GROUP_SOURCES = "group_sources_differ"
    FORMER_ADDRESS = "former_address"
    STALE_DIRECTORY = "old_copy"  # the released spelling
    MOVE = "move_stuck"
    TOO_FEW_REPLICAS = "too_few_replicas"
    IDLE_DELAY = "delay_without_waiting_room"
    DUPLICATE_NODE = "duplicate_node_id"
    BROKER_SLOW = "broker_slow"
    DRAINING = "draining"
    HAND_OVER = "hand_over_stuck"
    BROKEN_LINK = "broken_link"
    DISK = "disk_hangs"
    DISK_BEHIND = "disk_behind"
    DELAY_TOPIC_KEEPS = "waiting_room_keeps_records"
    DELAY_TOPIC_SPLITS_KEYS = "waiting_room_splits_keys"
    DELAY_TOPIC_STUCK = "waiting_room_stuck"
    SHARE_GROUP_FAILING = "share_group_failing"
    SHARE_GROUP_FULL = "share_group_full"
    DISK_FILLING = "disk_filling"
    REQUEST_MEMORY = "requests_wait_for_memory"
    TWO_REPLICAS = "two_replicas"
    BELOW_MINIMUM = "below_min_replication_factor"
    INTERNAL_TOPIC_UNREPLICATED = "internal_topic_unreplicated"
    TOO_FEW_VOTERS = "too_few_voters"
    COMPACTION_FAILS = "compaction_fails"
    RETENTION_HELD = "retention_held"
    GROUP_ENDANGERED = "retention_nears_group"
    GROUP_OVERTAKEN = "retention_overtook_group"


OUTAGES = frozenset(
    {HealthCause.WRITES_REFUSED, HealthCause.NO_GROUPS, HealthCause.COORDINATOR_FAILED}
)
"""A warning with one of these causes makes the cluster's health `unavailable`."""
DEGRADATIONS = frozenset(
    {
        HealthCause.DISK_FULL,
        HealthCause.DISK,
        HealthCause.SHARED_ADDRESS,
        HealthCause.MOVE,
        HealthCause.TOO_FEW_REPLICAS,
    }
)
"""A warning with one of these causes makes the cluster's health `degraded`. Causes that are neither
here nor in `OUTAGES` do not change the health."""
OF_LAYOUT = frozenset(
    {
        HealthCause.DISK_FILLING,
        HealthCause.TWO_REPLICAS,
        HealthCause.BELOW_MINIMUM,
        HealthCause.INTERNAL_TOPIC_UNREPLICATED,
        HealthCause.TOO_FEW_VOTERS,
    }
)
"""Any user with DESCRIBE permission on the cluster may read the health warnings with these causes,
because they reveal only what that permission shows anyway."""
MISSING_LISTENER = "missing_listener"
"""The cause with which DescribeHealth reports `missing_listener`. It is no `HealthCause`, and so
raises no alert: only the clients of that listener are affected, and it may be meant so."""


class HealthWarning(NamedTuple):
    """A problem that a broker has found. Brokers that find the same problem use the same text, so
    that the user sees it once."""

    cause: HealthCause
    text: str
    topics: Sequence[str] = ()
    """All topics that the text names. Only a user with DESCRIBE permission on them sees the
    text."""
    reworded: Callable[[Callable[[str], bool]], str] | None = None
    """If the warning's text lists topics, this function rebuilds the text for a user who has
    DESCRIBE permission on only some of them. Its argument is a predicate that tells whether the
    user may describe a topic."""


def told(
    node: int, warnings: Iterable[HealthWarning], allows: Callable[[str], bool]
) -> Iterator[tuple[HealthCause, str]]:
    """Yield the cause and the text of each warning of broker `node`, as one user may read it.

    `allows(topic)` tells whether the user may describe a topic. Warnings about other topics are
    replaced by a count for each cause, so that no cause is lost.
    """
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
    """Build a warning whose text is `what`, followed by a list of `partitions`."""

    def text(allows: Callable[[str], bool]) -> str:
        names = [f"{topic if allows(topic) else HIDDEN}-{number}" for topic, number in partitions]
        return f"{what}: {some_of(names)}"

    return HealthWarning(cause, text(lambda _: True), reworded=text)


def two_replicas_text(topics: Iterable[str], allows: Callable[[str], bool] = lambda _: True) -> str:
    """Return the warning that `topics` have two replicas and need a third. Topics that `allows`
    rejects are counted, but not named."""
    ordered = sorted(topics, key=lambda name: (name.startswith("__"), name))
    known = [name for name in ordered if allows(name)]
    names = shortened(known, len(ordered) - len(known), "topic")
    return (
        f"two replicas tolerate no failure, because a write needs both: {names}; "
        "`quorate topic reassign TOPIC --replication-factor 3` adds a third"
    )


def missing_listener(image: MetadataImage, listener: str) -> Iterator[str]:
    """Name each live broker that lacks `listener`. To that listener's clients, it looks down."""
    for broker in image.unfenced():
        names = [each.name for each in broker.registration.listeners]
        if names and listener not in names:
            yield (
                f"broker {broker.node} has no listener {listener}, only {', '.join(names)}, so "
                f"clients of {listener} cannot use it; give listeners the same names on all brokers"
            )
