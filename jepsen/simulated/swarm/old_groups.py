"""Tests a group of each protocol whose epoch is almost used up, and a queue whose state is as old.

Each group has a member that stays, and one that comes and goes. So the epochs end while the faults
run, in empty groups and in others.
"""

from collections.abc import Callable, Collection, Coroutine, Iterator, Mapping, Sequence
from contextlib import suppress
from random import Random
from typing import Any, Final

from jepsen.clients.members import WorkloadGroup, WorkloadMember
from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.old_age import Aging
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.clients.kafka import (
    ClientError,
    CoordinatorDestination,
    TopicPartition,
    configs,
    offsets,
)
from partitions.clients.kafka.groups import progress, resets, share_consumer
from partitions.clients.kafka.groups.descriptions import GroupProtocol
from partitions.clients.kafka.groups.share_consumer import ACCEPT, JOINS, LEAVES, ShareConsumer
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch
from partitions.testing.cluster import SimCluster
from partitions.testing.command import SimCommand
from partitions.testing.copies import SETTLE_US, Violation
from partitions.testing.network import US

TOPIC: Final = "old"
CLASSIC, CONSUMER, STREAMS, SHARE = GROUPS = ("old-classic", "old-new", "old-streams", "old-share")
QUEUE: Final = "old-queue"
"""The share group that consumes TOPIC. The members of SHARE only come and go."""
FILLED, EMPTY = TopicPartition(TOPIC, 0), TopicPartition(TOPIC, 1)
KEPT_OFFSET: Final = 7
"""Groups have this offset in FILLED from the start. Their members only commit in EMPTY."""
JOBS: Final = 40
LIBRDKAFKA_EPOCHS: Final = 2**24
_FORGOTTEN: Final = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH)


class _Member:
    """A member of one of GROUPS, which reads nothing. Its methods raise ClientError."""

    def __init__(self, cluster: SimCluster, group: str, name: str) -> None:
        place = WorkloadGroup(group, cluster.network(), cluster.bootstrap, {0: EMPTY})
        self.group, self.epoch = group, JOINS
        self._name, self._client, self._classic = name, place.client(), WorkloadMember(place)

    async def stay(self) -> None:
        """Join the group if necessary, or send a heartbeat. Then commit an offset."""
        try:
            if self.group != CLASSIC:
                self.epoch = await self._heartbeat(self.epoch)
            elif self.epoch == JOINS:
                await self._classic.join([0])
                self.epoch = self._classic.identity.generation
            else:
                await self._classic.beat()
        except ClientError as error:
            if self.group == CLASSIC or error.code in _FORGOTTEN:
                self.epoch = JOINS
            raise
        if self.group == CLASSIC:
            await self._classic.commit({0: 0})
        elif self.group != SHARE:
            who = offsets.CommittingMember(self._name, self.epoch)
            request = offsets.commit_request(self.group, {EMPTY: 0}, who)
            await self._client.request(CoordinatorDestination(self.group), request, version=9)

    async def leave(self) -> None:
        """Try to leave the group."""
        self.epoch = JOINS
        with suppress(ClientError):
            await (self._classic.leave() if self.group == CLASSIC else self._heartbeat(LEAVES))

    async def _heartbeat(self, epoch: int) -> int:
        client, group, joins = self._client, self.group, epoch == JOINS
        if group == SHARE:
            beat = share_consumer.heartbeat(client, group, self._name, epoch, [TOPIC])
            return (await beat).member_epoch
        if group == CONSUMER:
            consumer = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
                group_id=group,
                member_id=self._name,
                member_epoch=epoch,
                rebalance_timeout=60_000,
                subscribed_topic_names=[TOPIC],
                topic_partitions=[],
            )
            return (await client.request(CoordinatorDestination(group), consumer)).member_epoch
        schema = wire.streams_group_heartbeat
        part = schema.Subtopology(subtopology_id="0", source_topics=[TOPIC])
        streams = schema.StreamsGroupHeartbeatRequest(
            group_id=group,
            member_id=self._name,
            member_epoch=epoch,
            process_id=self._name,
            rebalance_timeout=60_000,
            topology=schema.Topology(subtopologies=[part]) if joins else None,
            active_tasks=[],
            standby_tasks=[],
            warmup_tasks=[],
        )
        return (await client.request(CoordinatorDestination(group), streams)).member_epoch


class OldGroups:
    """Old groups must go on, start again at a low epoch, and keep their offsets."""

    def __init__(self, cluster: SimCluster, random: Random) -> None:
        self._cluster, self._random = cluster, random
        self._members = {
            group: [_Member(cluster, group, name) for name in ("resident", "visitor")]
            for group in GROUPS
        }
        self._client = SimCommand(cluster).client(cluster)
        self._worker = ShareConsumer(self._client, QUEUE, "worker", TOPIC, lambda error: None)
        self._born: dict[str, int] = {}
        self._accepted: list[int] = []
        """The offsets whose acknowledgements the brokers have confirmed."""

    async def create(
        self, queues: Mapping[str, Sequence[tuple[str, int]]], transactional_ids: Collection[str]
    ) -> None:
        """Create the groups, age them, and restart the brokers.

        Also age these transactional ids, and the partitions of the share groups in `queues`.
        """
        cluster, client = self._cluster, self._cluster.client()
        await client.create_topic(TOPIC, 2, 3, {"retention.ms": "-1"})
        batch = build_batch([Record(value=b"job")] * JOBS, base_timestamp=client.network.wall_ms())
        await client.produce(TOPIC, 0, bytes(batch))
        earliest = {"share.auto.offset.reset": "earliest"}
        await configs.alter(self._client, configs.ConfigOwnerType.GROUP, {QUEUE: earliest})
        for task in [cluster.spawn(self._create_group(group)) for group in GROUPS]:
            await task
        # This creates the topic of the share coordinators.
        await resets.set_offsets(client, QUEUE, GroupProtocol.SHARE, {FILLED: 0})
        aging = Aging(cluster, self._random)
        await aging.transactional_ids(transactional_ids)
        for group, partitions in {QUEUE: [FILLED], **queues}.items():
            await aging.share_partitions(
                [ShareKey(group, await client.topic_id(topic), n) for topic, n in partitions]
            )
        self._born = await aging.groups(GROUPS)
        await aging.restart()

    async def _create_group(self, group: str) -> None:
        if group != SHARE:
            await offsets.commit(self._cluster.client(), group, {FILLED: KEPT_OFFSET})
        resident, due_us = self._members[group][0], self._due_us()
        while not await _stays(resident):
            await self._pause(f"{group} takes no member", due_us)
        if self._random.random() < 0.3:
            await resident.leave()

    def activities(self, is_over: Callable[[], bool]) -> Iterator[Coroutine[Any, Any, None]]:
        """Yield the coroutines of the members and of the queue's worker."""
        for resident, visitor in self._members.values():
            yield self._take_part(resident, 0.05, is_over)
            yield self._take_part(visitor, 0.7, is_over)
        yield self._work(is_over)

    async def _take_part(self, member: _Member, leaves: float, is_over: Callable[[], bool]) -> None:
        while not is_over():
            await _stays(member)
            await self._cluster.sleep(self._random.randrange(US // 2))
            if self._random.random() < leaves:
                await member.leave()

    async def _work(self, is_over: Callable[[], bool]) -> None:
        while not is_over():
            await self._accept_some()
            await self._cluster.sleep(self._random.randrange(US // 2))

    async def _accept_some(self) -> None:
        """Accept a few records, last first, so that the state has ranges."""
        for message in reversed(await self._worker.fetch(3, 0.2)):
            if await self._worker.acknowledge(message, ACCEPT) is None:
                self._accepted.append(message.record.offset)

    async def check(self, findings: Findings, *, is_restored: bool = False) -> None:
        """Finish the queue, and let each group start again, in a cluster without faults.

        A cluster that `is_restored` may have forgotten acknowledgements.
        """
        due_us = self._due_us()
        while not await self._is_queue_done():
            await self._accept_some()
            await self._pause(f"{QUEUE} does not finish consuming {TOPIC}", due_us)
        await self._worker.close()
        if len(set(self._accepted)) < len(self._accepted) and not is_restored:
            findings.add("duplicate", f"{QUEUE} has accepted the offsets {sorted(self._accepted)}")
        for group, members in self._members.items():
            if await self._epoch_after_everyone_left(members) < self._born[group]:
                findings.checked["restarted group epochs"] += 1
            if group != SHARE:
                kept = await offsets.committed(self._cluster.client(), group, [FILLED])
                if kept[FILLED].offset != KEPT_OFFSET:
                    findings.add("lost-commit", f"{group} has {kept[FILLED]} for {KEPT_OFFSET}")

    async def _is_queue_done(self) -> bool:
        with suppress(ClientError):
            found = await progress.positions(self._client, QUEUE, GroupProtocol.SHARE)
            return FILLED in found and found[FILLED].lag == 0
        return False

    async def _epoch_after_everyone_left(self, members: list[_Member]) -> int:
        """Empty the group until a new member gets an epoch that librdkafka can use."""
        first, due_us = members[0], self._due_us()
        while True:
            for member in members:
                await member.leave()
            if await _stays(first) and (epoch := first.epoch) < LIBRDKAFKA_EPOCHS:
                await first.leave()
                return epoch
            await self._pause(f"{first.group} does not start again: {first.epoch}", due_us)

    def _due_us(self) -> int:
        return self._cluster.reactor.now_us() + 3 * SETTLE_US

    async def _pause(self, complaint: str, due_us: int) -> None:
        if self._cluster.reactor.now_us() > due_us:
            raise Violation("stuck", complaint)
        await self._cluster.sleep(US // 10)


async def _stays(member: _Member) -> bool:
    try:
        await member.stay()
    except ClientError:
        return False
    return True
