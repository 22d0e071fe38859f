"""The members of consumer, share and streams groups, with their subscriptions and assignments."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Generic, NamedTuple, TypeAlias, TypeVar

from partitions.coordinators.groups.classic.members import size_of as protocols_size
from raftlog.only_reads import only_reads

TopicIdPartition: TypeAlias = tuple[bytes, int]
Assignment: TypeAlias = frozenset[tuple[Any, int]]
"""An assignment is a set of (topic id, partition) pairs. In a streams group it is a set of
tasks."""
NOTHING: Assignment = frozenset()


@only_reads
def by_topic(assignment: Assignment) -> dict[bytes, list[int]]:
    """Return the assignment's sorted partition numbers for each topic id."""
    found: dict[bytes, list[int]] = defaultdict(list)
    for topic_id, partition in sorted(assignment):
        found[topic_id].append(partition)
    return found


class MemberState(IntEnum):
    """These are Kafka's reconciliation states of a member, with the numbers that are stored in
    records."""

    STABLE = 0
    """The member owns every partition that the target assignment of its member epoch gives it, and
    has nothing to revoke."""
    UNREVOKED_PARTITIONS = 1
    """The member must first revoke some partitions. Only then does its member epoch advance to the
    epoch of the group's target assignment."""
    UNRELEASED_PARTITIONS = 2
    """The member waits for partitions that other members have not revoked yet."""


TOPIC_BYTES = 60
"""A subscribed topic takes about this much memory, not counting its name."""


def size_of(topics: tuple[str, ...]) -> int:
    """Estimate how many bytes of memory the topic names of a subscription take."""
    return TOPIC_BYTES * len(topics) + sum(map(len, topics))


class ClassicProtocols(NamedTuple):
    """These are the fields of a JoinGroup request that a consumer group keeps for a member of the
    classic protocol."""

    session_timeout_ms: int
    protocols: tuple[tuple[str, bytes], ...]
    """Each pair has the name of an assignor and the member's metadata for it. The preferred one is
    first."""


@dataclass(frozen=True, slots=True)
class Subscription:
    """A subscription has what a member has reported about itself: its identity, topics and
    preferences."""

    instance_id: str | None = None
    """Only a static member has an instance id, with which it keeps its assignment across
    restarts."""
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: tuple[str, ...] = ()
    """These are the sorted names of the topics to which the member subscribes by name."""
    pattern: str = ""
    """The member also subscribes to the topics that match this regular expression, unless it is
    empty."""
    rebalance_timeout_ms: int = -1
    """The member is removed if it takes longer than this to revoke partitions."""
    assignor: str | None = None
    classic: ClassicProtocols | None = None
    """This is set for a member of the classic protocol, and None for one that sends KIP-848
    heartbeats."""

    @property
    @only_reads
    def size(self) -> int:
        """Estimate how many bytes of memory the subscription's strings and protocol metadata
        take."""
        texts = size_of(self.topics) + len(self.pattern) + len(self.client_id)
        return texts + protocols_size((self.classic or _NEW).protocols)


_NEW = ClassicProtocols(0, ())
S = TypeVar("S", bound=Subscription)


class AssignmentPosition(NamedTuple):
    """This is what KIP-848 calls a member's current assignment: its member epoch, the partitions
    that it owns now, and those that it must still revoke to reach its target assignment."""

    epoch: int = 0
    previous_epoch: int = 0
    """This was the member's epoch before the current one. Its heartbeats still carry it if the
    response with the new epoch was lost."""
    state: MemberState = MemberState.STABLE
    assigned: Assignment = NOTHING
    revoked: Assignment = NOTHING
    """The member was told to revoke these partitions, but may still be reading them."""

    @property
    @only_reads
    def held(self) -> Assignment:
        """Return the partitions that the member may be reading: the assigned ones, and those not
        yet revoked."""
        return self.assigned | self.revoked if self.revoked else self.assigned


@dataclass(eq=False, slots=True)
class AssignedMember(Generic[S]):
    """This is one member of a group. Change it through its `AssignedGroup`, which keeps indexes and
    totals of its members."""

    member_id: str
    subscription: S
    position: AssignmentPosition = AssignmentPosition()
    session_end_us: int = 0
    revocation_end_us: int | None = None
    """The member is removed unless by this time it has revoked the partitions that it must give up,
    or has rejoined if it uses the classic protocol. None means that neither is required of it."""

    @property
    def deadline_us(self) -> int:
        """Return when the member will be removed, because its session or its time to revoke
        partitions expires."""
        if self.revocation_end_us is None:
            return self.session_end_us
        return min(self.session_end_us, self.revocation_end_us)
