"""The inputs and outputs of a classic group, independent of protocol versions: requests, responses,
records to write, and descriptions."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, Protocol

from partitions.protocol.errors import ErrorCode

type Protocols = tuple[tuple[str, bytes], ...]
"""Each pair has a protocol's name and the member's metadata for it. The preferred protocol is
first."""
UNKNOWN_MEMBER = ""
"""A client sends this member id until the group has given it one."""


class Requester[A](Protocol):
    """A client that waits for a JoinGroup or SyncGroup response."""

    def answered(self, answer: A) -> None:
        """Send the response to the waiting client. This is called once for each request."""


type Ticket = Requester[Any]
"""A ticket is the handle of one pending JoinGroup or SyncGroup request, through which the
coordinator sends the response. A group's state machine only stores and compares tickets, and never
calls them."""


class ClassicGroupState(Enum):
    """Kafka's states of a classic group; the values are the names shown to clients."""

    EMPTY = "Empty"
    PREPARING_REBALANCE = "PreparingRebalance"
    COMPLETING_REBALANCE = "CompletingRebalance"
    STABLE = "Stable"
    DEAD = "Dead"


@dataclass(frozen=True, slots=True)
class MemberSnapshot:
    """A copy of a member, for the group's record, the leader's JoinGroup and DescribeGroups."""

    member_id: str
    group_instance_id: str | None
    client_id: str
    client_host: str
    rebalance_timeout_ms: int
    session_timeout_ms: int
    subscription: bytes
    """The member's metadata for the generation's protocol."""
    assignment: bytes


@dataclass(frozen=True, slots=True)
class GroupSnapshot:
    """Kafka's GroupMetadataValue version 3, without the timestamp that the coordinator adds."""

    protocol_type: str
    generation: int
    protocol: str | None
    leader: str | None
    """None in an empty group, and in a converted one whose rebalance is still due."""
    members: tuple[MemberSnapshot, ...] = ()


@dataclass(frozen=True, slots=True)
class JoinAnswer:
    """A JoinGroup response. With an error, the fields after `member_id` keep their defaults."""

    ticket: Ticket
    error: ErrorCode
    member_id: str
    generation_id: int = -1
    protocol_type: str | None = None
    protocol_name: str | None = None
    leader: str = ""
    skip_assignment: bool = False
    members: tuple[MemberSnapshot, ...] = ()
    """Only the group's leader gets the list of members, so that it can assign their partitions."""


@dataclass(frozen=True, slots=True)
class SyncAnswer:
    """A SyncGroup response, with the member's assignment unless there is an error."""

    ticket: Ticket
    error: ErrorCode
    protocol_type: str | None = None
    protocol_name: str | None = None
    assignment: bytes = b""


@dataclass(frozen=True, slots=True)
class Persist:
    """With this instruction a classic group asks its coordinator to write the group's record to
    `__consumer_offsets`. The coordinator must write such records in order, and call
    `ClassicGroup.persisted` with `token` when each is committed or refused."""

    token: int
    snapshot: GroupSnapshot | None
    """None for a tombstone."""


type Effect = JoinAnswer | SyncAnswer | Persist


@dataclass(frozen=True, slots=True)
class GroupDescription:
    """What DescribeGroups shows about a classic group."""

    group_id: str
    state: ClassicGroupState
    protocol_type: str
    """Empty if the group never had a member."""
    protocol: str
    """Empty unless the group is Stable."""
    members: tuple[MemberSnapshot, ...]
    """The members' subscriptions are empty unless the group is Stable."""


@dataclass(frozen=True, slots=True)
class JoinRequest:
    """A JoinGroup request of any version."""

    member_id: str
    """UNKNOWN_MEMBER at the client's first join."""
    new_member_id: str
    """The client gets this id if it becomes a new member. The caller generates it as Kafka does:
    the instance id or else the client id, '-', and a random UUID."""
    group_instance_id: str | None
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    """Values below 0 count as 0. JoinGroup version 0 has no such field: pass the session timeout
    for it."""
    protocol_type: str
    protocols: Protocols
    """The member supports these protocols, in the order of its preference."""
    requires_known_member_id: bool = True
    """The client understands MEMBER_ID_REQUIRED, as it does from JoinGroup version 4 on."""
    can_skip_assignment: bool = False
    """The client understands the response's `skip_assignment`, as it does from JoinGroup version 9
    on."""
    reason: str = ""
    """The client may say in free text why it joins (KIP-800)."""


@dataclass(frozen=True, slots=True)
class SyncRequest:
    """A SyncGroup request of any version."""

    generation_id: int
    member_id: str
    group_instance_id: str | None = None
    protocol_type: str | None = None
    """Such as 'consumer'. None in versions without the field, and then not compared with the
    group's."""
    protocol_name: str | None = None
    assignments: Mapping[str, bytes] | None = None
    """The generation's leader sends each member's assignment, by member id. From other members the
    field is ignored."""


@dataclass(frozen=True, slots=True)
class HeartbeatRequest:
    """A Heartbeat request of any version."""

    member_id: str
    generation_id: int
    group_instance_id: str | None = None


@dataclass(frozen=True, slots=True)
class LeaveRequest:
    """One member in a LeaveGroup request.

    Operators remove a static member by its instance id alone, with UNKNOWN_MEMBER as the member id.
    """

    member_id: str
    group_instance_id: str | None = None
    reason: str = ""
