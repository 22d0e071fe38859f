"""The members of consumer, share and streams groups, with their subscriptions and assignments."""

from collections import defaultdict
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, NamedTuple

from partitions.broker.coordinators.groups.classic.members import size_of as protocols_size
from raftlog.only_reads import only_reads

type TopicIdPartition = tuple[bytes, int]
type Assignment = frozenset[tuple[Any, int]]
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
    """Kafka's reconciliation states of a member, with the numbers that records store."""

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
    """What a consumer group keeps of a classic member's JoinGroup request."""

    session_timeout_ms: int
    protocols: tuple[tuple[str, bytes], ...]
    """Pairs of an assignor's name and the member's metadata for it, the preferred one first."""


@dataclass(frozen=True, slots=True)
class Subscription:
    """What a member has reported about itself: its identity, topics and preferences."""

    instance_id: str | None = None
    """Only a static member has an instance id, with which it keeps its assignment across
    restarts."""
    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: tuple[str, ...] = ()
    """The topics subscribed to by name, sorted."""
    pattern: str = ""
    """The member also subscribes to the topics that match this regular expression, unless it is
    empty."""
    rebalance_timeout_ms: int = -1
    """The member is removed if it takes longer than this to revoke partitions."""
    assignor: str | None = None
    classic: ClassicProtocols | None = None
    """None for a member that sends KIP-848 heartbeats."""

    @property
    @only_reads
    def size(self) -> int:
        """Estimate how many bytes of memory the subscription's strings and protocol metadata
        take."""
        texts = size_of(self.topics) + len(self.pattern) + len(self.client_id)
        return texts + protocols_size((self.classic or _NEW).protocols)


_NEW = ClassicProtocols(0, ())


class AssignmentPosition(NamedTuple):
    """KIP-848's current assignment: a member's epoch, what it owns, and what it must revoke."""

    epoch: int = 0
    previous_epoch: int = 0
    """The epoch that the member's heartbeats still carry if the response with the new one was
    lost."""
    state: MemberState = MemberState.STABLE
    assigned: Assignment = NOTHING
    revoked: Assignment = NOTHING
    """Partitions that the member was told to revoke, but may still be reading."""

    @property
    @only_reads
    def held(self) -> Assignment:
        """The partitions that the member may be reading."""
        return self.assigned | self.revoked if self.revoked else self.assigned


@dataclass(eq=False, slots=True)
class AssignedMember[S: Subscription]:
    """A member of a group. Change it through its `AssignedGroup`, which indexes its members."""

    member_id: str
    subscription: S
    position: AssignmentPosition = AssignmentPosition()
    session_end_us: int = 0
    revocation_end_us: int | None = None
    """The member is removed unless by this time it has revoked the partitions that it must give up,
    or has rejoined if it uses the classic protocol. None means that neither is required of it."""
    reported: Assignment | None = None
    """What the member last reported to own, limited to what it may hold; None if it has not
    reported to this coordinator. Clients report only changes."""
    repetitions: int = 0
    """How often a revocation was put off since that report, to repeat the assignment first."""

    def note_report(self, owned: Assignment | None) -> None:
        """Remember what a heartbeat reports as owned, unless it omits that."""
        if owned is not None:
            held = self.position.held
            self.reported = held if owned == held else owned & held  # the first saves memory
            self.repetitions = 0

    @property
    def has_reported_assignment(self) -> bool:
        """Whether the member has confirmed its current assignment by reporting it."""
        return self.reported == self.position.assigned

    def may_overlook(self, new: AssignmentPosition) -> bool:
        """Return whether `new` revokes only partitions of which the member may never have heard.

        It would then see no change, and so never report that it is rid of them. If they came with a
        new epoch, it has heard of them, because its heartbeat has that epoch.
        """
        came_within_epoch = self.position.previous_epoch == self.position.epoch
        return bool(new.revoked) and came_within_epoch and new.assigned == self.reported

    @property
    def deadline_us(self) -> int:
        """When the member is removed, because its session or its time to revoke expires."""
        if self.revocation_end_us is None:
            return self.session_end_us
        return min(self.session_end_us, self.revocation_end_us)
