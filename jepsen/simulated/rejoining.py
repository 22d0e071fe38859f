"""Tests members of consumer, share and streams groups that often rejoin with their old member id
and epoch 0, as clients do after losing their partitions.

The coordinator must never fence such a member, and after the faults it must assign all partitions
to it again.
"""

from contextlib import suppress
from random import Random
from typing import Final

from jepsen.clients.protocol import new_client
from jepsen.simulated.client import PARTITIONS, TOPIC
from jepsen.simulated.context import SimulatedContext
from partitions.clients.kafka import Client, ClientError, CoordinatorDestination
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.testing.copies import Violation

type Heartbeat = (
    wire.consumer_group_heartbeat.ConsumerGroupHeartbeatResponse
    | wire.share_group_heartbeat.ShareGroupHeartbeatResponse
    | wire.streams_group_heartbeat.StreamsGroupHeartbeatResponse
)
KINDS: Final = {"consumer": 1, "share": 1, "streams": 0}
"""The version of each kind of group's heartbeat request."""
REJOINS: Final = 0.3
"""The probability that a member rejoins with epoch 0, although the coordinator has not told it
to."""
PAUSE_S: Final = 0.1
PATIENCE_S: Final = 10
"""After the faults, a member must get all partitions back within this time, which is far less than
a session timeout."""
JOIN_AGAIN: Final = (ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID)


async def rejoin(context: SimulatedContext, random: Random) -> None:
    """Run a consumer, a share and a streams group, each with a member that often rejoins with epoch
    0."""
    tasks = [context.cluster.spawn(_stay(context, kind, Random(random.random()))) for kind in KINDS]
    for task in tasks:
        await task


async def _stay(context: SimulatedContext, kind: str, random: Random) -> None:
    cluster = context.cluster
    client = new_client(cluster.network(), cluster.bootstrap)
    member, guest = _Member(client, kind, "member"), _Member(client, kind, "guest")
    while not context.healed:
        await context.pause(PAUSE_S)
        if random.random() < REJOINS:
            member.epoch = 0
        await member.beat()
        await guest.beat(-1 if random.random() < 0.5 else 0)  # the group's epoch rises
    member.epoch, member.partitions = 0, set()
    for _ in range(int(PATIENCE_S / PAUSE_S)):
        await guest.beat(-1)
        await member.beat()
        if member.partitions == set(range(PARTITIONS)):
            return
        await context.pause(PAUSE_S)
    raise Violation(
        "failed-rejoin",
        f"the only member of a {kind} group should be assigned all {PARTITIONS} partitions, but "
        f"has partitions {sorted(member.partitions)}",
    )


class _Member:
    """A group member that reports in every heartbeat that it owns no partitions."""

    def __init__(self, client: Client, kind: str, name: str) -> None:
        self.epoch = 0
        self.partitions: set[int] = set()
        """The member's latest assignment."""
        self._client = client
        self._group = f"rejoining-{kind}"
        self._kind = kind
        self._name = name

    async def beat(self, epoch: int | None = None) -> None:
        """Send one heartbeat without retries, with `epoch` or else the member's own epoch."""
        epoch = self.epoch if epoch is None else epoch
        with suppress(ClientError):
            to, request = CoordinatorDestination(self._group), self._request(epoch)
            self._heard(epoch, await self._client.send(to, request, version=KINDS[self._kind]))

    def _heard(self, epoch: int, response: Heartbeat) -> None:
        if response.error_code in JOIN_AGAIN:
            if epoch == 0:
                error = ErrorCode(response.error_code).name
                raise Violation(
                    "failed-rejoin",
                    f"a member that tries to join a {self._kind} group with epoch 0 is refused "
                    f"with {error}",
                )
            self.epoch = 0
        elif not response.error_code:
            self.epoch = response.member_epoch
            if isinstance(response, wire.streams_group_heartbeat.StreamsGroupHeartbeatResponse):
                if response.active_tasks is not None:
                    self.partitions = {n for each in response.active_tasks for n in each.partitions}
            elif response.assignment is not None:
                topics = response.assignment.topic_partitions
                self.partitions = {n for each in topics for n in each.partitions}

    def _request(self, epoch: int) -> wire.Request[Heartbeat]:
        if self._kind == "share":
            return wire.share_group_heartbeat.ShareGroupHeartbeatRequest(
                group_id=self._group,
                member_id=self._name,
                member_epoch=epoch,
                subscribed_topic_names=[TOPIC],
            )
        if self._kind == "consumer":
            return wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
                group_id=self._group,
                member_id=self._name,
                member_epoch=epoch,
                rebalance_timeout=60_000,
                subscribed_topic_names=[TOPIC],
                topic_partitions=[],
            )
        streams = wire.streams_group_heartbeat
        parts = [streams.Subtopology(subtopology_id="0", source_topics=[TOPIC])]
        return streams.StreamsGroupHeartbeatRequest(
            group_id=self._group,
            member_id=self._name,
            member_epoch=epoch,
            rebalance_timeout=60_000,
            process_id=self._name,
            topology=None if epoch else streams.Topology(epoch=0, subtopologies=parts),
            active_tasks=[],
            standby_tasks=[],
            warmup_tasks=[],
            user_endpoint=None,
            client_tags=None,
            task_offsets=None,
            task_end_offsets=None,
        )
