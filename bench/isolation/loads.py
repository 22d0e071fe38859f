"""Fills a cluster, and puts bursts of work on it. Each burst checks that its work was done."""

import uuid
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import closing
from itertools import cycle, islice
from math import ceil

import trio

from bench.frames import address
from bench.isolation import writer
from partitions.clients.kafka import (
    Client,
    ClientError,
    CoordinatorDestination,
    RetryPolicy,
    TopicPartition,
    configs,
    offsets,
    topics,
)
from partitions.clients.kafka.retry import TRANSIENT
from partitions.clients.kafka.trio_sockets import TrioSockets, gather
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import consumer_group_heartbeat as heartbeat
from raftlog.time_slices import slices

PATIENCE_S = 120.0
REPLICAS = 3
KEPT_TOPICS = 140
KEPT_PARTITIONS = 10
DELETED_TOPICS = 200
DELETED_PARTITIONS = 3
GROUPS = 3000
OFFSETS_PER_GROUP = 20
MEMBERS = 500
COMMITTERS = 16


def client_of(bootstrap: str) -> Client:
    """Return a client that also waits for brokers which have not heard of a new topic yet."""
    retry = RetryPolicy(PATIENCE_S, codes=TRANSIENT | {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION})
    return Client(TrioSockets("bench"), [address(bootstrap)], timeout_s=PATIENCE_S, retry=retry)


def _raise_errors(results: Iterable[object]) -> None:
    for result in results:
        if isinstance(result, ClientError):
            raise result


async def _until(holds: Callable[[], Awaitable[bool]], what: str) -> None:
    deadline = trio.current_time() + PATIENCE_S
    while not await holds():
        if trio.current_time() > deadline:
            raise SystemExit(f"waited {PATIENCE_S:g} s in vain until {what}")
        await trio.sleep(0.25)


class _Member:
    """A consumer of the new protocol with connections of its own. It fetches no records."""

    def __init__(self, bootstrap: str, group: str, subscription: list[str]) -> None:
        self._client = client_of(bootstrap)
        self._group = group
        self._subscription = subscription
        self._id = str(uuid.uuid4())
        self.partition_count = 0

    async def connect(self) -> None:
        """Read the metadata, and connect to the coordinator."""
        await self._client.metadata(self._subscription)
        await self._client.version(
            CoordinatorDestination(self._group), wire.ApiKey.CONSUMER_GROUP_HEARTBEAT
        )

    async def run(self, leave: trio.Event) -> None:
        """Join, and acknowledge each assignment at once."""
        with closing(self._client):
            epoch = 0
            owned: Sequence[heartbeat.TopicPartitions] | None = []
            while not leave.is_set():
                response = await self._heartbeat(epoch, owned)
                epoch = response.member_epoch
                if response.assignment is not None:
                    owned = response.assignment.topic_partitions
                    self.partition_count = sum(len(topic.partitions) for topic in owned)
                else:
                    owned = None
                    with trio.move_on_after(response.heartbeat_interval / 1000):
                        await leave.wait()
            await self._heartbeat(-1, None)

    async def _heartbeat(
        self, epoch: int, owned: Sequence[heartbeat.TopicPartitions] | None
    ) -> heartbeat.ConsumerGroupHeartbeatResponse:
        request = heartbeat.ConsumerGroupHeartbeatRequest(
            group_id=self._group,
            member_id=self._id,
            member_epoch=epoch,
            rebalance_timeout=-1 if epoch else 300_000,
            subscribed_topic_names=None if epoch else self._subscription,
            topic_partitions=owned,
        )
        coordinator = CoordinatorDestination(self._group)
        return await self._client.request(coordinator, request, idempotent=True)


class Loads:
    """The topics and groups of one cluster. `scale` multiplies their numbers."""

    def __init__(self, bootstrap: str, scale: float) -> None:
        self._bootstrap = bootstrap
        self._client = client_of(bootstrap)
        self._kept = [f"kept-{n}" for n in range(ceil(scale * KEPT_TOPICS))]
        self._deleted = [f"deleted-{n}" for n in range(ceil(scale * DELETED_TOPICS))]
        self._member_count = ceil(scale * MEMBERS)
        sizes = dict.fromkeys(self._deleted, DELETED_PARTITIONS)
        sizes |= dict.fromkeys(self._kept, KEPT_PARTITIONS)
        self._partitions = [TopicPartition(name, n) for name in sizes for n in range(sizes[name])]
        in_turn = cycle(self._partitions)
        self._offsets = {
            f"group-{n}": dict.fromkeys(islice(in_turn, OFFSETS_PER_GROUP), 0)
            for n in range(ceil(scale * GROUPS))
        }

    def close(self) -> None:
        self._client.close()

    async def create_kept_topics(self) -> None:
        await self._create([writer.TOPIC], writer.PARTITIONS)
        await self._create(self._kept, KEPT_PARTITIONS)

    async def refill(self) -> None:
        """Create the topics that each trial deletes, and commit all groups' offsets."""
        await self._create(self._deleted, DELETED_PARTITIONS)
        groups = iter(self._offsets)

        async def commit() -> None:
            with closing(client_of(self._bootstrap)) as client:
                for group in groups:
                    await offsets.commit(client, group, self._offsets[group])

        await gather([commit() for _ in range(COMMITTERS)])

    async def _create(self, names: list[str], partitions: int) -> None:
        for some in slices(names, 20):
            results = await topics.create_all(
                self._client, some, partitions, REPLICAS, {}, idempotent=True
            )
            _raise_errors(results.values())
            await self._list_ends(
                [TopicPartition(name, n) for name in some for n in range(partitions)]
            )

    async def _list_ends(self, partitions: list[TopicPartition]) -> None:
        """Ask each partition's leader for its end, and so wait until there is one."""
        wanted = dict.fromkeys(partitions, offsets.LATEST)
        _raise_errors((await offsets.list_offsets(self._client, wanted)).values())

    async def leader_epochs(self) -> dict[tuple[str | None, int], int]:
        """Return the leader epoch of every partition that no load deletes."""
        metadata = await self._client.metadata()
        return {
            (topic.name, each.partition_index): each.leader_epoch
            for topic in metadata.topics
            if topic.name not in self._deleted
            for each in topic.partitions
        }

    async def start_members(self) -> None:
        """Start a group on all topics, and stop it when every member has its share."""
        group = f"members-{uuid.uuid4()}"
        subscription = self._kept + self._deleted
        members = [_Member(self._bootstrap, group, subscription) for _ in range(self._member_count)]
        leave = trio.Event()

        async def is_balanced() -> bool:
            counts = [member.partition_count for member in members]
            return sum(counts) == len(self._partitions) and max(counts) - min(counts) <= 1

        async def stop_when_balanced() -> None:
            await _until(is_balanced, "every member has its share")
            leave.set()

        # Otherwise the time that this process needs for the metadata would spread the joins out.
        await gather([member.connect() for member in members])
        await gather([stop_when_balanced(), *[member.run(leave) for member in members]])

    async def read_everything(self) -> None:
        """Ask for what the first page of a UI needs, in as few requests as possible."""
        client = self._client
        await client.metadata()
        await configs.describe(client, configs.ConfigOwnerType.TOPIC, self._kept + self._deleted)
        await self._list_ends(self._partitions)
        for broker in (await client.brokers()).values():
            await client.request(broker, wire.describe_log_dirs.DescribeLogDirsRequest(topics=None))
            listed = await client.request(broker, wire.list_groups.ListGroupsRequest())
            names = [each.group_id for each in listed.groups if each.group_id in self._offsets]
            await client.request(broker, wire.describe_groups.DescribeGroupsRequest(groups=names))
        for group, found in (await offsets.committed_of_all(client, self._offsets)).items():
            if isinstance(found, ClientError) or found.keys() != self._offsets[group].keys():
                raise SystemExit(f"{group} does not have the offsets that it committed: {found}")

    async def delete_topics(self) -> None:
        """Delete topics in one request, and wait until the first group has lost their offsets."""
        results = await topics.delete_all(self._client, self._deleted, idempotent=True)
        _raise_errors(results.values())

        async def are_gone() -> bool:
            left = await offsets.committed(self._client, "group-0")
            return not any(partition.topic in self._deleted for partition in left)

        await _until(are_gone, "the offsets of deleted topics are gone")
