"""The backoff of a share group in a cluster: waiting fetches, new members and new leaders."""

from contextlib import suppress

import pytest

from jepsen.mutants import MUTANTS
from partitions.clients.kafka import (
    ClientError,
    LeaderDestination,
    TopicPartition,
    configs,
    records,
)
from partitions.clients.kafka.groups.share_consumer import (
    JOINS,
    RELEASE,
    ClientShareSession,
    PartitionId,
    heartbeat,
)
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from tests.partitions.sim.share_groups import group_in

BACKOFF_S = 4.0
PLACE = TopicPartition("jobs", 0)


class Worker:
    def __init__(self, cluster: SimCluster) -> None:
        self.cluster = cluster
        self.session: ClientShareSession | None = None

    async def get(self) -> int:
        """Wait for the record in one long poll, where possible. Returns its deliveries."""
        while True:
            with suppress(ClientError):
                if self.session is None:
                    client = group_in(self.cluster).client()
                    _, address = await client.look_up(LeaderDestination(*PLACE))
                    self.id = PartitionId(client.routes.topic_ids[PLACE.topic], 0)
                    self.session = ClientShareSession(client, address, "g", "m", held_s=70)
                for message in (await self.session.fetch({self.id}, 1, 60_000)).messages:
                    return message.deliveries
            self.leave()
            await self.cluster.sleep(100_000)

    def leave(self) -> None:
        if self.session is not None:
            self.session.close()
        self.session = None


def pause_s(meanwhile: str, releases: int = 1) -> float:
    """From the last release of a record to its next delivery."""
    cluster = SimCluster(1)
    cluster.start()

    async def story() -> float:
        await cluster.client().create_topic(PLACE.topic, 1, 3)
        client, worker = group_in(cluster).client(), Worker(cluster)
        settings = {"share.auto.offset.reset": "earliest", "share.redelivery.backoff.ms": "4000"}
        batch = bytes(build_batch([Record(value=b"x")], base_timestamp=cluster.reactor.wall_ms()))
        while True:
            with suppress(ClientError):
                await configs.alter(client, configs.ConfigOwnerType.GROUP, {"g": settings})
                await heartbeat(client, "g", "m", JOINS, [PLACE.topic])
                await records.produce(client, PLACE, batch)
                break
            await cluster.sleep(100_000)
        for delivery in range(1, releases + 1):
            assert await worker.get() == delivery
            released_us = cluster.reactor.now_us()
            await worker.session.acknowledge(worker.id, [(0, RELEASE)])
        if meanwhile == "new leader":
            cluster.cut_off(cluster.leader(*PLACE).node)
            worker.leave()
            await cluster.sleep(2_500_000)
            cluster.heal()
        elif meanwhile == "no members":
            worker.leave()
            await cluster.sleep(3_000_000)
        assert await worker.get() == releases + 1
        return (cluster.reactor.now_us() - released_us) / 1e6

    return cluster.run(story())


def test_a_waiting_fetch_gets_the_record_when_its_grown_pause_is_over() -> None:
    assert 2 * BACKOFF_S <= pause_s("nothing", releases=2) < 2.5 * BACKOFF_S


def test_a_pause_goes_on_while_the_group_has_no_members() -> None:
    assert BACKOFF_S <= pause_s("no members") < 1.3 * BACKOFF_S


def test_a_new_leader_waits_no_less() -> None:
    assert BACKOFF_S <= pause_s("new leader") < 3 * BACKOFF_S


def test_and_would_if_it_only_loaded_the_state(monkeypatch: pytest.MonkeyPatch) -> None:
    MUTANTS["forget-backoff-on-failover"].patch(monkeypatch)
    assert pause_s("new leader") < BACKOFF_S
