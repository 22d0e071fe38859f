"""Remembers which members of groups use which open connection, for DescribeGroupActivity."""

MEMBERS_MAX = 32
"""The limit for one connection. Most clients give each member its own."""


class MemberConnections:
    """The members that have last joined or sent heartbeats over each open connection.

    Only hashes are kept, because clients choose the lengths of the ids.
    """

    def __init__(self) -> None:
        self._members: dict[int, list[int]] = {}

    def add(self, connection: int, group_id: str, member_id: str) -> None:
        members, member = self._members.setdefault(connection, []), hash((group_id, member_id))
        if member not in members:
            members.append(member)
            del members[:-MEMBERS_MAX]

    def disconnected(self, connection: int) -> None:
        self._members.pop(connection, None)

    def connected(self, group_id: str, member_ids: list[str]) -> set[str]:
        """Return those of a group's members that have an open connection."""
        known = set[int]().union(*self._members.values())
        return {each for each in member_ids if hash((group_id, each)) in known}
