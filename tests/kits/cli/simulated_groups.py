"""One simulated broker with a topic and groups, to which the commands of a test go."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import pytest

from partitions.broker.coordinators.groups.classic.consumer_metadata import encode_assignment
from partitions.clients.kafka import (
    Client,
    CoordinatorDestination,
    RetryPolicy,
    TopicPartition,
    offsets,
    records,
    topics,
)
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch
from partitions.protocol.wire import ApiKey
from partitions.testing import SimCluster
from partitions.testing.network import SimConnection
from tests.kits.cli.runner import send_commands_to

T0, T1 = TopicPartition("t", 0), TopicPartition("t", 1)
LATE_MS = 1_606_518_000_000
"""2020-11-28T00:00+01:00: the time of the records of partition 0 from offset 33 on."""
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "log.retention.ms": "-1",
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.num.standby.replicas": "1",
}


class Broker:
    """The topic `t` has the offsets 10 to 100 in partition 0, and 0 to 50 in partition 1."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._monkeypatch = monkeypatch
        self.cluster = cluster = SimCluster(1, 1, settings=SETTINGS)
        self.run = cluster.run
        cluster.start()
        send_commands_to(cluster, monkeypatch)
        retry = RetryPolicy(30, wait_for_cluster=True)
        self.client = Client(cluster.network(), cluster.bootstrap, retry=retry)
        self.create("t", 2)
        self.write(T0, [1] * 33 + [LATE_MS] * 67)
        self.write(T1, [1] * 50)
        self.run(topics.trim(self.client, {T0: 10}))

    def create(self, topic: str, partitions: int) -> None:
        self.run(topics.create(self.client, topic, partitions, 1))

    def write(self, partition: TopicPartition, times: Iterable[int]) -> None:
        written = [Record(n, time, value=b"v") for n, time in enumerate(times)]
        batch = bytes(build_batch(written, base_timestamp=1))
        self.run(records.produce(self.client, partition, batch, idempotent=True))

    def commit(self, group: str, at: Mapping[TopicPartition, int]) -> None:
        self.run(offsets.commit(self.client, group, at))

    def committed(self, group: str) -> dict[TopicPartition, int]:
        found = self.run(offsets.committed(self.client, group))
        return {partition: each.offset for partition, each in found.items()}

    def ask(self, request: Any, version: int | None = None) -> Any:
        """The response of the coordinator of the request's group."""
        to = CoordinatorDestination(request.group_id)
        return self.run(self.client.request(to, request, version=version, idempotent=True))

    def join(self, group: str, assignment: bytes | None = None) -> str:
        """A classic member, which gets all of `t`; its id."""
        schema = wire.consumer_protocol_subscription
        subscription = schema.ConsumerProtocolSubscription(topics=["t"])
        metadata = bytes(2) + wire.encode_data(subscription, 0)
        request = wire.join_group.JoinGroupRequest(
            group_id=group,
            session_timeout=600_000,
            rebalance_timeout=1000,
            protocol_type="consumer",
            protocols=[wire.join_group.JoinGroupRequestProtocol(name="range", metadata=metadata)],
        )
        joined = self.ask(request, 3)
        own = wire.sync_group.SyncGroupRequestAssignment(
            member_id=joined.member_id, assignment=assignment or encode_assignment({"t": [0, 1]})
        )
        names = {"member_id": joined.member_id, "generation_id": joined.generation_id}
        self.ask(wire.sync_group.SyncGroupRequest(group_id=group, **names, assignments=[own]), 3)
        return str(joined.member_id)

    def refuse(self, key: ApiKey, partition: TopicPartition, code: int) -> None:
        """From now on, the responses of an API have this error for a partition."""

        def change(response: Any) -> None:
            for topic in response.topics:
                for part in topic.partitions:
                    if (topic.name, part.partition_index) == partition:
                        part.error_code = code

        self.tamper(key, change)

    def tamper(self, key: ApiKey, change: Callable[[Any], None]) -> None:
        """From now on, change the responses of an API."""
        send = SimConnection.request

        async def request(connection: SimConnection, message: Any, *more: Any) -> Any:
            response = await send(connection, message, *more)
            if message.API_KEY is key:
                change(response)
            return response

        self._monkeypatch.setattr(SimConnection, "request", request)
