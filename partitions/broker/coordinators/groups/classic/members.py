"""Tracks the members of a classic group, the protocols that they all support, and their leader."""

from collections.abc import Iterator
from dataclasses import dataclass

from partitions.broker.coordinators.groups.classic.messages import (
    JoinRequest,
    MemberSnapshot,
    Protocols,
    Ticket,
)
from partitions.protocol.errors import ErrorCode
from raftlog.only_reads import only_reads

PROTOCOL_BYTES = 200
"""One protocol of a member takes about this much memory, not counting its name and metadata."""


@dataclass(eq=False, slots=True)
class ClassicMember:
    """A member of a classic group.

    Change `protocols`, `join_ticket` and `lost` only through `ClassicMembers`, which counts them.
    """

    member_id: str
    group_instance_id: str | None
    """Only a static member (KIP-345) has an instance id, with which it keeps its assignment across
    restarts."""
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    protocols: Protocols
    assignment: bytes = b""
    is_new: bool = False
    """Whether the member still waits for its first generation."""
    join_ticket: Ticket | None = None
    sync_ticket: Ticket | None = None
    lost: bool = False
    """Whether its connection broke while it waited for a JoinGroup or SyncGroup response, and it
    has sent no request since."""
    deadline_us: int | None = None
    """The member's session expires at this time, and it is then removed. This is None while the
    member waits for a JoinGroup or SyncGroup response, except during its first join, which has its
    own timeout."""

    @classmethod
    def asking(cls, member_id: str, request: JoinRequest) -> ClassicMember:
        """Create a member from its JoinGroup request."""
        return cls(
            member_id,
            request.group_instance_id,
            request.client_id,
            request.client_host,
            request.session_timeout_ms,
            max(request.rebalance_timeout_ms, 0),
            request.protocols,
        )

    @classmethod
    def restored(cls, snapshot: MemberSnapshot, protocol: str | None) -> ClassicMember:
        """Create a member from the group's stored record. It supports only the stored protocol
        until it joins again."""
        return cls(
            snapshot.member_id,
            snapshot.group_instance_id,
            snapshot.client_id,
            snapshot.client_host,
            snapshot.session_timeout_ms,
            max(snapshot.rebalance_timeout_ms, 0),
            ((protocol or "", snapshot.subscription),),
            snapshot.assignment,
        )

    @property
    def waiting(self) -> bool:
        """Return whether the member waits for a JoinGroup or SyncGroup response, during which it
        sends no heartbeats."""
        return self.join_ticket is not None or self.sync_ticket is not None

    @property
    @only_reads
    def has_joined(self) -> bool:
        """Return whether a rebalance need not wait for this member, because it has rejoined or lost
        its connection."""
        return self.join_ticket is not None or self.lost

    def metadata(self, protocol: str | None) -> bytes:
        """Return the metadata that the member sent for `protocol`, or empty bytes if it does not
        support that protocol."""
        for name, metadata in self.protocols:
            if name == protocol:
                return metadata
        return b""

    def snapshot(self, protocol: str | None, assignment: bytes) -> MemberSnapshot:
        """Return an immutable copy of the member, with its metadata for `protocol` and with
        `assignment`."""
        return MemberSnapshot(
            self.member_id,
            self.group_instance_id,
            self.client_id,
            self.client_host,
            self.rebalance_timeout_ms,
            self.session_timeout_ms,
            self.metadata(protocol),
            assignment,
        )


def size_of(protocols: Protocols) -> int:
    """Estimate how many bytes of memory a member's protocols take."""
    return sum(PROTOCOL_BYTES + len(name) + len(metadata) for name, metadata in protocols)


class ClassicMembers:
    """A group's members in the order of joining, with counts so that a join need not scan them."""

    __slots__ = (
        "_by_id",
        "_static",
        "_supporters",
        "assigned_bytes",
        "held_bytes",
        "joined",
        "leader",
    )

    def __init__(self) -> None:
        self._by_id: dict[str, ClassicMember] = {}
        self._static: dict[str, str] = {}  # instance id -> member id
        self._supporters: dict[str, int] = {}  # protocol -> members that support it
        self.held_bytes = 0
        """The members' protocols and their metadata take about this much memory."""
        self.assigned_bytes = 0
        """The total size of the current generation's assignments."""
        self.joined = 0
        """How many members the rebalance need not wait for: they have sent JoinGroup, or lost their
        connection."""
        self.leader: str | None = None
        """The leader's member id; None in an empty group."""

    @only_reads
    def __len__(self) -> int:
        return len(self._by_id)

    @only_reads
    def __iter__(self) -> Iterator[ClassicMember]:
        return iter(self._by_id.values())

    def __contains__(self, member_id: object) -> bool:
        return member_id in self._by_id

    @only_reads
    def get(self, member_id: str) -> ClassicMember | None:
        """Return the member with this id, or None."""
        return self._by_id.get(member_id)

    def static(self, group_instance_id: str | None) -> ClassicMember | None:
        """Return the static member with this instance id, or None."""
        if group_instance_id is None or group_instance_id not in self._static:
            return None
        return self._by_id[self._static[group_instance_id]]

    def require(self, member_id: str, group_instance_id: str | None) -> ClassicMember | ErrorCode:
        """Return the member that sent a request, or the error: UNKNOWN_MEMBER_ID, or
        FENCED_INSTANCE_ID if another member has taken over its instance id."""
        if group_instance_id is not None:
            holder = self._static.get(group_instance_id)
            if holder is None:
                return ErrorCode.UNKNOWN_MEMBER_ID
            if holder != member_id:
                return ErrorCode.FENCED_INSTANCE_ID
        return self._by_id.get(member_id) or ErrorCode.UNKNOWN_MEMBER_ID

    def add(self, member: ClassicMember) -> None:
        """Add a member with a new id and a free instance id; the first member becomes the
        leader."""
        self._by_id[member.member_id] = member
        if member.group_instance_id is not None:
            self._static[member.group_instance_id] = member.member_id
        self._count(member, 1)
        if self.leader is None:
            self.leader = member.member_id

    def remove(self, member: ClassicMember) -> None:
        """Remove a member; if it was the leader, the oldest member becomes the leader."""
        del self._by_id[member.member_id]
        if member.group_instance_id is not None:
            del self._static[member.group_instance_id]
        self._count(member, -1)
        if self.leader == member.member_id:
            self.leader = next(iter(self._by_id), None)
        if not self._by_id:
            self.assigned_bytes = 0

    def replace(self, old: ClassicMember, new: ClassicMember) -> None:
        """Replace a static member by `new`, which has the same instance id. If `old` led the group,
        `new` does now."""
        leads = self.leader == old.member_id
        self.remove(old)
        self.add(new)
        if leads:
            self.leader = new.member_id

    def update(self, member: ClassicMember, request: JoinRequest) -> None:
        """Update the member from a new JoinGroup request."""
        self._count(member, -1)
        member.protocols = request.protocols
        self._count(member, 1)
        member.session_timeout_ms = request.session_timeout_ms
        member.rebalance_timeout_ms = max(request.rebalance_timeout_ms, 0)

    def set_join_ticket(self, member: ClassicMember, ticket: Ticket | None) -> None:
        """Set the JoinGroup request in which the member waits for the next generation, or clear it
        with None."""
        self.joined -= member.has_joined
        member.join_ticket, member.lost = ticket, False
        self.joined += member.has_joined

    def set_lost(self, member: ClassicMember, lost: bool) -> None:
        """Record that the member's connection broke while it waited for a JoinGroup or SyncGroup
        response, so that rebalances do not wait for it. With `lost` false, record that it has sent
        a request again."""
        self.joined -= member.has_joined
        member.lost = lost
        self.joined += member.has_joined

    def elect(self) -> bool:
        """Make sure that the group's leader is a member with a pending JoinGroup. Return False if
        no member has one."""
        leader = self._by_id[self.leader] if self.leader is not None else None
        if leader is None or leader.join_ticket is None:
            for member in self:
                if member.join_ticket is not None:
                    self.leader = member.member_id
                    return True
            return False
        return True

    def supports(self, protocols: Protocols) -> bool:
        """Return whether at least one of `protocols` is supported by all members."""
        return any(self._supporters.get(name, 0) == len(self._by_id) for name, _ in protocols)

    def choose_protocol(self) -> str:
        """Choose the protocol (for consumers, the assignor) of the next generation. Every member
        votes for the first of its protocols that all members support. The most votes win, and in a
        tie the protocol that was voted for first. The group must have at least one member."""
        votes: dict[str, int] = {}
        for member in self:
            for name, _ in member.protocols:
                if self._supporters[name] == len(self._by_id):
                    votes[name] = votes.get(name, 0) + 1
                    break
        return max(votes, key=votes.__getitem__)

    def rebalance_timeout_us(self) -> int:
        """Return the longest rebalance timeout of all members, or 0 if there are none."""
        return 1000 * max((member.rebalance_timeout_ms for member in self), default=0)

    def _count(self, member: ClassicMember, change: int) -> None:
        self.joined += change * member.has_joined
        self.held_bytes += change * size_of(member.protocols)
        for name in {name for name, _ in member.protocols}:
            count = self._supporters.get(name, 0) + change
            if count:
                self._supporters[name] = count
            else:
                del self._supporters[name]
