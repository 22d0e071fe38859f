"""Clients for the workload `offsets`: members of one consumer group."""

from collections.abc import Sequence
from typing import Any, Final

from jepsen.clients.client import Failed, Unknown
from jepsen.clients.members import Identity, WorkloadGroup, WorkloadMember
from jepsen.clients.protocol import name_of, outcome
from partitions.clients.kafka import ClientError, FailureStage
from partitions.protocol.errors import ErrorCode

REFUSALS: Final = frozenset(
    [
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.REBALANCE_IN_PROGRESS,
        ErrorCode.FENCED_INSTANCE_ID,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ]
)
"""Errors that prove that an offset commit was rejected. After any other, it may still succeed."""


def static_name(node: int, nodes: Sequence[int]) -> str | None:
    """Return the `group.instance.id` for a client of this node. Only the last node's clients have
    one."""
    return f"static-{node}" if node == nodes[-1] else None


class GroupClient:
    """A test client that commits offsets as a member of a consumer group.

    Its operation `late` commits with the member id and generation from before its last join, as a
    zombie consumer would.
    """

    def __init__(self, group: WorkloadGroup, instance: str | None = None) -> None:
        """`instance` is the `group.instance.id` of a static member, or None for a dynamic one."""
        self._keys = list(group.partitions)
        self._member = WorkloadMember(group, instance)
        self._lives = [Identity(), Identity()]
        """The member id and generation from before the last join, and the current ones."""

    async def invoke(self, f: str, value: Any) -> Any:
        """Execute the consumer group operation named `f`: `join`, `leave`, `commit`, `late` (a
        commit with an outdated generation) or `fetch`. Both commits take `[partition, offset]`, and
        `fetch` takes a list of partitions. The workload numbers the partitions across topics."""
        member = self._member
        try:
            if f == "join":
                return await self._join()
            if f == "fetch":
                # Commits begin at 1. Without one, quorate answers 0 in an empty partition.
                return {key: at or -1 for key, at in (await member.fetch(value)).items()}
            if f == "leave":
                return await member.leave()
            if f == "commit":
                await member.beat()
        except ClientError as error:
            is_lost = error.unknown and error.failure is not FailureStage.ERROR_CODE
            raise (Unknown if is_lost else Failed)(name_of(error)) from error
        try:
            await member.commit(dict([value]), self._lives[f == "commit"])
        except ClientError as error:
            raise outcome(error, REFUSALS) from error
        return value

    async def _join(self) -> Any:
        """Join the consumer group, and return the generation, the member id, the instance id and
        the numbers of the assigned partitions."""
        keys = await self._member.join(self._keys)
        identity = self._member.identity
        self._lives = [self._lives[1], identity]
        return {**identity._asdict(), "instance": self._member.instance, "keys": keys}

    async def close(self) -> None:
        """Close the connection without leaving the group, so that the session has to time out."""
        self._member.close()
