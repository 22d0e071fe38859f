"""The replicated list of members. Node ids are never reused."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import Any, Final, NamedTuple

from metadata.store.errors import InvalidRequest, NotAMember

MEMBERS_MAX: Final = 64
NODE_BITS: Final = 32


class ListedMember(NamedTuple):
    """A member in the replicated list."""

    node: int
    directory: bytes
    """The directory id; b"" until the member was started for the first time."""
    address: str


class MemberList:
    """The list of members, empty until the first leader has written it."""

    __slots__ = ("last", "listed")

    def __init__(self) -> None:
        self.last = 0
        """The last assigned node id."""
        self.listed: tuple[ListedMember, ...] = ()
        """A new object after each change."""

    def bootstrap(self, initial_voters: Iterable[Sequence[Any]]) -> None:
        """Set the initial members, unless the list exists already."""
        if not self.listed:
            self.listed = tuple([ListedMember(*initial_voter) for initial_voter in initial_voters])
            self.last = max(member.node for member in self.listed)

    def add(self, address: str) -> int:
        """Add a new member at this address; returns its node id."""
        if not self.listed:
            raise InvalidRequest("the store is starting: retry")
        if any(member.address == address for member in self.listed):
            raise InvalidRequest(f"there is already a member at {address}: remove or replace it")
        if len(self.listed) >= MEMBERS_MAX:
            raise InvalidRequest(f"a store has at most {MEMBERS_MAX} members")
        self.last += 1
        self.listed = (*self.listed, ListedMember(self.last, b"", address))
        return self.last

    def expected(self, address: str) -> ListedMember | None:
        """The added member at this address that was never started, if any."""
        found = (m for m in self.listed if (m.address, m.directory) == (address, b""))
        return next(found, None)

    def join(self, address: str, directory: bytes) -> None:
        """Record the directory of an added member that was started."""
        expected = self.expected(address)
        if expected is None:
            raise NotAMember(f"no new member was added at {address}")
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
        """Remove a member for good. With `replace`, add a new one at its address, and return that
        one's node id; else 0."""
        gone = next((member for member in self.listed if member.node == node), None)
        if gone is None:
            raise NotAMember(f"there is no member {node}")
        if len(self.listed) == 1:
            raise InvalidRequest("the last member cannot be removed")
        self.listed = tuple([member for member in self.listed if member is not gone])
        return self.add(gone.address) if replace else 0

    def captured(self) -> list[Any]:
        """The list as plain data, for a snapshot."""
        return [self.last, self.listed]

    def restore(self, captured: Sequence[Any]) -> None:
        """Restore the list from a snapshot."""
        self.last, listed = captured
        self.listed = tuple([ListedMember(*member) for member in listed])


def etcd_cluster_id(cluster_id: str) -> int:
    """The store's id in etcd's API. It has 63 bits, because members send each other ids."""
    return int.from_bytes(sha256(cluster_id.encode()).digest()[:8], "big") >> 1


def etcd_member_id(cluster: int, node: int) -> int:
    """A member's id there: its node id below some digits of the store's, because 0 means none."""
    return (cluster >> NODE_BITS | 1) << NODE_BITS | node
