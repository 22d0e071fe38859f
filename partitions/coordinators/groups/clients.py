"""The clients of a coordinator."""

from __future__ import annotations

from typing import NamedTuple, Protocol

from partitions.coordinators.groups.classic.messages import JoinAnswer, SyncAnswer

GroupAnswer = JoinAnswer | SyncAnswer


class Requester(Protocol):
    """A client that waits for a JoinGroup or SyncGroup response."""

    def __hash__(self) -> int:
        """By identity: the object is the group's ticket."""

    def answered(self, answer: GroupAnswer) -> None:
        """Deliver the answer; called once."""


class Member(NamedTuple):
    """The sender of an offset commit: a member of the group, or a client outside it (generation -1,
    no id)."""

    member_id: str = ""
    group_instance_id: str | None = None
    generation: int = -1
