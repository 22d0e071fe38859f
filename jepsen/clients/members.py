"""Members of consumer groups that send JoinGroup, SyncGroup and the other requests themselves."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final, NamedTuple

from jepsen.clients.protocol import new_client
from partitions.clients.kafka import (
    Address,
    Client,
    ClientError,
    CoordinatorDestination,
    Network,
    TopicPartition,
    offsets,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

PROTOCOL: Final = "jepsen"
WAKE_S: Final = 6.0
"""An OffsetFetch request gets this many seconds in addition to the usual timeout. A coordinator
that has just resumed from a pause may not know yet that it was replaced, and needs time to find
out."""
SESSION_MS: Final = 6_000
REBALANCE_MS: Final = 2_000
"""The rebalance timeout, after which a member that has not rejoined is removed."""
BEAT_S: Final = 0.3
GONE: Final = frozenset([ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_INSTANCE_ID])
"""After these errors, the member has to join again with a new member id."""
OVER: Final = GONE | {ErrorCode.ILLEGAL_GENERATION, ErrorCode.REBALANCE_IN_PROGRESS}
"""After these errors, the member's generation is over, and it has to rejoin."""


class WorkloadGroup(NamedTuple):
    """A consumer group, its brokers, and the partitions to assign."""

    name: str
    network: Network
    brokers: Sequence[Address]
    partitions: Mapping[int, tuple[str, int]]
    """Maps each number by which the workload knows a partition to its topic and partition."""

    def client(self) -> Client:
        """Create a client of the group's brokers, with connections of its own."""
        return new_client(self.network, self.brokers)


class Identity(NamedTuple):
    """A member id and a generation of a consumer group. The defaults stand for a non-member."""

    member: str = ""
    generation: int = -1


class WorkloadMember:
    """A member of a consumer group. It never retries a request, and its methods raise
    ClientError."""

    def __init__(self, group: WorkloadGroup, instance: str | None = None) -> None:
        """`instance` is the `group.instance.id` of a static member.

        A new client with the same instance id replaces the old one, in the same generation.
        """
        self.instance = instance
        self.identity = Identity()
        """The member id and the generation from the last successful join."""
        self._name = ""
        """The member id for the next join."""
        self._group = group
        self._client = group.client()
        self._coordinator = CoordinatorDestination(group.name)
        self._partitions = {
            key: TopicPartition(*partition) for key, partition in group.partitions.items()
        }
        self._beat = 0.0

    @contextmanager
    def _speaking_as(self, member: str) -> Iterator[None]:
        """Wrap a request that is sent with the member id `member`. If the coordinator rejects the
        id as unknown or fenced, forget it, so that the next join gets a new one."""
        try:
            yield
        except ClientError as error:
            if error.code in GONE and member == self._name:
                self._name = ""
            raise

    def close(self) -> None:
        """Close the connections without leaving the group, so that the session has to time out."""
        self._client.close()

    async def join(self, keys: Iterable[int]) -> list[int]:
        """Join the consumer group and ask for the partitions `keys` (numbered across all test
        topics). Return the numbers of those that were assigned to this member."""
        wanted = json.dumps(sorted(keys)).encode()
        join = wire.join_group.JoinGroupRequest(
            group_id=self._group.name,
            session_timeout=SESSION_MS,
            rebalance_timeout=REBALANCE_MS,
            member_id=self._name,
            group_instance_id=self.instance,
            protocol_type=PROTOCOL,
            protocols=[wire.join_group.JoinGroupRequestProtocol(name=PROTOCOL, metadata=wanted)],
        )
        version = 5 if self.instance else 3  # with newer ones, dynamic members have to join twice
        with self._speaking_as(join.member_id):
            joined = await self._client.request(
                self._coordinator, join, version=version, wait_s=REBALANCE_MS / 1000
            )
        self._name = joined.member_id
        sync = wire.sync_group.SyncGroupRequest(
            group_id=self._group.name,
            generation_id=joined.generation_id,
            member_id=joined.member_id,
            group_instance_id=self.instance,
            assignments=shares(joined.members),
        )
        with self._speaking_as(sync.member_id):
            synced = await self._client.request(self._coordinator, sync, version=3)
        self.identity = Identity(joined.member_id, joined.generation_id)
        mine: list[int] = json.loads(bytes(synced.assignment))
        return mine

    async def beat(self) -> None:
        """Send a heartbeat, unless the last one was recent."""
        now_s = self._group.network.now_s
        if now_s() > self._beat + BEAT_S:
            request = wire.heartbeat.HeartbeatRequest(
                group_id=self._group.name,
                generation_id=self.identity.generation,
                member_id=self.identity.member,
                group_instance_id=self.instance,
            )
            with self._speaking_as(request.member_id):
                await self._client.request(self._coordinator, request, version=3)
            self._beat = now_s()

    async def commit(self, ends: Mapping[int, int], identity: Identity | None = None) -> None:
        """Commit offsets for this member's consumer group. `ends` maps a partition (numbered across
        all test topics) to the offset to commit.

        If `identity` is given, the request carries that member id and generation instead of the
        current ones, to imitate a zombie consumer.
        """
        who = offsets.CommittingMember(*(identity or self.identity), self.instance)
        wanted = {self._partitions[key]: offset for key, offset in ends.items()}
        with self._speaking_as(who.member):
            await offsets.commit(self._client, self._group.name, wanted, who)

    async def fetch(self, keys: Iterable[int], *, stable: bool = False) -> dict[int, int]:
        """Fetch the group's committed offset for each of the partitions `keys` (numbered across all
        test topics), or -1 where there is none.

        With `stable`, the request fails if an open transaction has changed one of the offsets.
        """
        wanted = {self._partitions[key]: key for key in keys}
        found = await offsets.committed(
            self._client, self._group.name, wanted, stable=stable, wait_s=WAKE_S
        )
        return {wanted[partition]: each.offset for partition, each in found.items()}

    async def leave(self) -> None:
        """Leave the group. A static member only forgets its member id, and sends no LeaveGroup."""
        member, self._name = self._name, ""
        if self.instance is None:
            request = wire.leave_group.LeaveGroupRequest(
                group_id=self._group.name, member_id=member
            )
            await self._client.request(self._coordinator, request, version=2)


def shares(
    members: Iterable[wire.join_group.JoinGroupResponseMember],
) -> list[wire.sync_group.SyncGroupRequestAssignment]:
    """Compute the assignment for SyncGroup, as the consumer group's leader does: each partition
    goes to one of the `members` that asked for it."""
    wanted = {each.member_id: json.loads(bytes(each.metadata)) for each in members}
    shares: dict[str, list[int]] = {member: [] for member in wanted}
    for number, key in enumerate(sorted({key for keys in wanted.values() for key in keys})):
        takers = [member for member, keys in wanted.items() if key in keys]
        shares[takers[number % len(takers)]].append(key)
    return [
        wire.sync_group.SyncGroupRequestAssignment(
            member_id=member, assignment=json.dumps(keys).encode()
        )
        for member, keys in shares.items()
    ]
