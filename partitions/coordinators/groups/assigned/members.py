"""The members of a group: what each subscribes to, and what it reads."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Generic, NamedTuple, TypeAlias, TypeVar

from partitions.coordinators.groups.classic.members import size_of as protocols_size
from raftlog.only_reads import only_reads

TopicIdPartition: TypeAlias = tuple[bytes, int]
Assignment: TypeAlias = frozenset[tuple[Any, int]]
"""Partitions of topics, by the topic's id; in streams groups, tasks."""
NOTHING: Assignment = frozenset()


@only_reads
def by_topic(assignment: Assignment) -> dict[bytes, list[int]]:
    """Sorted partitions by topic id."""
    found: dict[bytes, list[int]] = defaultdict(list)
    for topic_id, partition in sorted(assignment):
        found[topic_id].append(partition)
    return found


class MemberState(IntEnum):
    """Kafka's states, with their numbers in records."""

    STABLE = 0
    """It has its target assignment, as of its epoch."""
    UNREVOKED_PARTITIONS = 1
    """It has to give up partitions before it enters the next epoch."""
    UNRELEASED_PARTITIONS = 2
    """It waits for partitions that other members have to give up."""


TOPIC_BYTES = 60
"""Memory of a subscribed topic, besides its name."""


def size_of(topics: tuple[str, ...]) -> int:
    """Approximate memory of the topics of a subscription."""
    return TOPIC_BYTES * len(topics) + sum(map(len, topics))


class ClassicProtocols(NamedTuple):
    """What a member of the classic protocol says when it joins."""

    session_timeout_ms: int
    protocols: tuple[tuple[str, bytes], ...]
    """(name, the member's metadata for it), the preferred one first."""


@dataclass(frozen=True, slots=True)
class Subscription:
    """What a member says about itself."""

    instance_id: str | None = None
    """Instance id of a static member, which keeps its assignment over restarts."""
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: tuple[str, ...] = ()
    """Sorted names."""
    pattern: str = ""
    """Regular expression of further topics; empty if there is none."""
    rebalance_timeout_ms: int = -1
    """How long the member may take to give up partitions."""
    assignor: str | None = None
    classic: ClassicProtocols | None = None
    """None: the member uses the new protocol."""

    @property
    @only_reads
    def size(self) -> int:
        """Approximate memory of its texts."""
        texts = size_of(self.topics) + len(self.pattern) + len(self.client_id)
        return texts + protocols_size((self.classic or _NEW).protocols)


_NEW = ClassicProtocols(0, ())
S = TypeVar("S", bound=Subscription)


class AssignmentPosition(NamedTuple):
    """How far a member is on the way to its target assignment."""

    epoch: int = 0
    previous_epoch: int = 0
    """The member still sends this one if the last answer was lost."""
    state: MemberState = MemberState.STABLE
    assigned: Assignment = NOTHING
    revoked: Assignment = NOTHING
    """Partitions that it has to give up, and may still read."""

    @property
    @only_reads
    def held(self) -> Assignment:
        """The partitions that nobody else may read."""
        return self.assigned | self.revoked if self.revoked else self.assigned


@dataclass(eq=False, slots=True)
class AssignedMember(Generic[S]):
    """One member. Its group counts: change it there."""

    member_id: str
    subscription: S
    position: AssignmentPosition = AssignmentPosition()
    session_end_us: int = 0
    revocation_end_us: int | None = None
    """When it must have given up its revoked partitions, or joined again if it uses the classic
    protocol; None if it need not."""

    @property
    def deadline_us(self) -> int:
        """When the member is removed unless it is heard of."""
        if self.revocation_end_us is None:
            return self.session_end_us
        return min(self.session_end_us, self.revocation_end_us)
