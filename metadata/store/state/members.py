"""The store's replicated list of members. Node ids are never reused."""

from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import Any, Final, NamedTuple

from metadata.store.errors import InvalidRequest, NotAMember

MEMBERS_MAX: Final = 64
NODE_BITS: Final = 32


class ListedMember(NamedTuple):
    node: int
    directory: bytes
    """The id of the member's data directory, or b"" until its first start."""
    address: str


class MemberList:
    """The members of a store; empty until the first leader has written them."""

    __slots__ = ("last", "listed")

    def __init__(self) -> None:
        self.last = 0
        """The last node id that was assigned."""
        self.listed: tuple[ListedMember, ...] = ()
        """Each change replaces the tuple, so callers can detect changes by identity."""

    def bootstrap(self, initial_voters: Iterable[Sequence[Any]]) -> None:
        """Set the initial members, unless the list exists already."""
        if not self.listed:
            self.listed = tuple([ListedMember(*initial_voter) for initial_voter in initial_voters])
            self.last = max(member.node for member in self.listed)

    def add(self, address: str) -> int:
        """Add a new member at this address, and return its node id."""
        if not self.listed:
            raise InvalidRequest("the store is starting: retry")
        if any(member.address == address for member in self.listed):
            raise InvalidRequest(f"there is already a member at {address}: remove or replace it")
        if len(self.listed) >= MEMBERS_MAX:
            raise InvalidRequest(f"a store can have at most {MEMBERS_MAX} members")
        self.last += 1
        self.listed = (*self.listed, ListedMember(self.last, b"", address))
        return self.last

    def expected(self, address: str) -> ListedMember | None:
        """Return the member that was added at this address and has never started, or None."""
        found = (m for m in self.listed if (m.address, m.directory) == (address, b""))
        return next(found, None)

    def join(self, address: str, directory: bytes) -> None:
        """Record the id of a new member's data directory, when the member that was added at
        `address` starts for the first time. Raises NotAMember if no member was added there."""
        expected = self.expected(address)
        if expected is None:
            raise NotAMember(
                f"the member cannot join the key-value store: no new member was added at {address}"
            )
        joined = expected._replace(directory=directory)
        self.listed = tuple([joined if m is expected else m for m in self.listed])

    def update(self, node: int, address: str) -> None:
        """Change the address of a member."""
        if all(member.node != node for member in self.listed):
            raise NotAMember(f"there is no member {node}")
        if any(member.address == address and member.node != node for member in self.listed):
            raise InvalidRequest(f"there is already another member at {address}")
        changed = [m._replace(address=address) if m.node == node else m for m in self.listed]
        self.listed = tuple(changed)

    def remove(self, node: int, replace: bool) -> int:
        """Remove a member for good. With `replace`, add a new member at its address, and return the
        new node id. Otherwise return 0."""
        gone = next((member for member in self.listed if member.node == node), None)
        if gone is None:
            raise NotAMember(f"there is no member {node}")
        if len(self.listed) == 1:
            raise InvalidRequest("the last member cannot be removed")
        self.listed = tuple([member for member in self.listed if member is not gone])
        return self.add(gone.address) if replace else 0

    def captured(self) -> list[Any]:
        """Return the list as plain data, for a snapshot."""
        return [self.last, self.listed]

    def restore(self, captured: Sequence[Any]) -> None:
        """Restore the list from a snapshot."""
        self.last, listed = captured
        self.listed = tuple([ListedMember(*member) for member in listed])


def etcd_cluster_id(cluster_id: str) -> int:
    """Derive the store's cluster id for etcd's API. It has only 63 bits, because members send ids
    to each other."""
    return int.from_bytes(sha256(cluster_id.encode()).digest()[:8], "big") >> 1


def etcd_member_id(cluster: int, node: int) -> int:
    """Derive a member's id for etcd's API. The low bits are the node id. The high bits come from
    the cluster id and are never zero, because the id 0 means no member."""
    return (cluster >> NODE_BITS | 1) << NODE_BITS | node
