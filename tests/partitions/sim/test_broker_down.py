"""What is created while a broker is down, and what that broker may do when it returns."""

from dataclasses import replace

import pytest

from metadata.cluster.settings.tiering import ENABLE, URL
from partitions.broker.replicas.assignments import AssignedReplicas
from partitions.clients.kafka import configs, topics
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.protocol import wire
from partitions.protocol.internal_topics import INTERNAL_TOPICS
from partitions.testing import SimCluster
from partitions.testing.copies import check_copies, settle
from raftlog.disk.properties import read_properties, write_properties
from raftlog.errors import PeerFault
from tests.kits.sim.clusters import batch_of
from tests.kits.soak import first
from tests.kits.waiting import sleep_until
from tests.partitions.sim.creation import create, grow, missing
from tests.partitions.sim.topic_kit import SECOND_US, ask

pytestmark = pytest.mark.sim


async def lose(cluster: SimCluster, node: int) -> None:
    """Kill a broker, and wait until the others know that it is fenced."""
    await cluster.all_alive()
    cluster.brokers[node].kill()
    images = [broker.broker.metadata for broker in cluster.running()]
    await sleep_until(cluster, lambda: all(each.image.brokers[node].fenced for each in images))


async def written_without(cluster: SimCluster, node: int) -> None:
    """The topic `t`, whose initial voter `node` has never seen it, with an acknowledged record."""
    await lose(cluster, node)
    await create(cluster, "t", 1)
    assert await cluster.client().produce("t", 0, batch_of(b"acknowledged")) == 0


def start_with_a_new_disk(cluster: SimCluster, node: int):
    """Returns the former one."""
    broker = cluster.brokers[node]
    properties = read_properties(broker.disk)
    former = broker.lose_disk()
    write_properties(broker.disk, properties._replace(directory_id=broker.replica.directory))
    broker.start()
    return former


def is_registered(cluster: SimCluster, node: int) -> bool:
    known = cluster.brokers[1].broker.metadata.image.brokers[node]
    return known.replica == cluster.brokers[node].replica and not known.fenced


@pytest.mark.parametrize("seed", first(2, range(30)))
def test_everything_can_be_created_and_is_copied_when_the_broker_returns(seed: int) -> None:
    cluster, down = SimCluster(seed), 2 + seed % 2
    cluster.start()
    client = cluster.client()

    async def story() -> None:
        await lose(cluster, down)
        await create(cluster, "t", 2)
        await grow(cluster, "t", 4)
        assert not missing(cluster, "t", 4)
        for number in range(4):
            await client.produce("t", number, batch_of(b"x"))
        for key_type, key in enumerate(("group", "transaction", f"group:{'A' * 21}Q:0")):
            find = wire.find_coordinator.FindCoordinatorRequest(
                key_type=key_type, coordinator_keys=[key]
            )
            (found,) = (await ask(cluster, 1, 6, find)).coordinators
            assert found.error_code == 0, found
        await configs.alter(client, ConfigOwnerType.TOPIC, {"t": {"retention.ms": "-1"}})
        await configs.alter(client, ConfigOwnerType.BROKER, {str(down): {"max.connections": "99"}})
        scram = wire.alter_user_scram_credentials
        alice = scram.ScramCredentialUpsertion(
            name="alice", mechanism=1, iterations=4096, salt=b"salt", salted_password=bytes(32)
        )
        change = scram.AlterUserScramCredentialsRequest(deletions=[], upsertions=[alice])
        assert (await ask(cluster, 1, 0, change)).results[0].error_code == 0

        cluster.brokers[down].start()
        for name, count in {"t": 4, **dict.fromkeys(sorted(INTERNAL_TOPICS), 3)}.items():
            await settle(cluster, name, count)
            assert cluster.replicas(name, 0).keys() == {1, 2, 3}
        check_copies(cluster, "t", 4)
        await lose(cluster, 1)
        assert [await client.produce("t", n, batch_of(b"y")) for n in range(4)] == [1] * 4

    cluster.run(story())


def test_tiering_does_not_wait_for_a_stopped_broker_to_be_fenced() -> None:
    cluster = SimCluster(1, voters=(1,), settings={"broker.session.timeout.ms": "60000"})
    cluster.start()
    client = cluster.client()

    async def story() -> None:
        await cluster.all_alive()
        await cluster.brokers[3].stop()
        await cluster.sleep(SECOND_US // 10)
        await configs.alter(client, ConfigOwnerType.BROKER, {"": {URL: "s3://b"}})
        await topics.create(client, "t", 3, 3, {ENABLE: "true"})

    cluster.run(story())


@pytest.mark.parametrize("seed", first(1, range(20)))
def test_an_initial_voter_that_returns_late_does_not_lead_with_its_empty_log(seed: int) -> None:
    cluster = SimCluster(seed)
    cluster.start()

    async def story() -> None:
        await written_without(cluster, 3)
        cluster.leader("t", 0).crash()
        cluster.brokers[3].start()
        assert await cluster.client().produce("t", 0, batch_of(b"next")) == 1

    cluster.run(story())


@pytest.mark.parametrize("seed", first(1, range(20)))
@pytest.mark.parametrize("is_filled", [True, False])
def test_an_initial_voter_returns_after_a_reassignment_that_has_kept_it(
    seed: int, is_filled: bool
) -> None:
    """It votes, also if another replica is lost before a leader has given it the log."""
    cluster = SimCluster(seed, 4, voters=(1,))
    for node in (1, 2, 3):
        cluster.brokers[node].start()
    client, metadata = cluster.client(), cluster.brokers[1].broker.metadata

    async def story() -> None:
        await sleep_until(cluster, lambda: len(metadata.image.unfenced()) == 3)
        cluster.brokers[3].kill()
        await sleep_until(cluster, lambda: metadata.image.brokers[3].fenced)
        await create(cluster, "t", 1)
        await client.produce("t", 0, batch_of(b"acknowledged"))
        cluster.brokers[4].start()
        await sleep_until(cluster, lambda: len(metadata.image.unfenced()) == 3)
        await client.reassign("t", 0, [1, 4, 3])
        await sleep_until(cluster, lambda: metadata.image.topic("t").partitions[0].settled_term)
        if is_filled:
            cluster.brokers[3].start()
            await settle(cluster, "t", 1)
        cluster.brokers[4].kill()
        if not is_filled:
            await sleep_until(cluster, lambda: cluster.leader("t", 0) is None)
            cluster.brokers[3].start()
        assert await client.produce("t", 0, batch_of(b"next")) == 1

    cluster.run(story())


def test_a_broker_that_returns_with_a_new_disk_is_added_by_the_leader() -> None:
    cluster = SimCluster(1, settings={"auto.replica.refill.enable": "true"})
    cluster.start()

    async def story() -> None:
        await written_without(cluster, 3)
        start_with_a_new_disk(cluster, 3)
        await sleep_until(cluster, lambda: 3 in cluster.replicas("t", 0))
        assert cluster.replicas("t", 0)[3].creation.voters == ()
        await settle(cluster, "t", 1)

    cluster.run(story())
    check_copies(cluster, "t", 1)


def two_new_disks() -> None:
    """As initial voters, they would be a majority that knows nothing of the record."""
    cluster = SimCluster(1, voters=(1,))
    cluster.start()
    client = cluster.client()
    client.patience_us = 5 * SECOND_US

    async def story() -> None:
        await written_without(cluster, 3)
        cluster.brokers[2].kill()
        former = start_with_a_new_disk(cluster, 2)
        start_with_a_new_disk(cluster, 3)
        await sleep_until(cluster, lambda: is_registered(cluster, 2) and is_registered(cluster, 3))
        for _ in range(100):
            await cluster.sleep(SECOND_US // 20)
            leaders = {n for n, each in cluster.replicas("t", 0).items() if each.is_leader}
            assert leaders <= {1}, "an empty log leads"
        assert cluster.replicas("t", 0).keys() == {1}
        await lose(cluster, 2)
        cluster.brokers[2].find_disk(former)
        cluster.brokers[2].start()
        assert await cluster.client().produce("t", 0, batch_of(b"next")) == 1

    cluster.run(story())


def test_new_disks_do_not_bootstrap_the_group_again() -> None:
    two_new_disks()


def test_mutant_that_knows_initial_voters_by_their_node_is_caught(monkeypatch) -> None:
    consider = AssignedReplicas._consider

    def by_node(self, image, topic, number, partition) -> None:
        replicas = tuple(image.brokers[each.node].replica for each in partition.replicas)
        consider(self, image, topic, number, replace(partition, replicas=replicas))

    monkeypatch.setattr(AssignedReplicas, "_consider", by_node)
    with pytest.raises((AssertionError, PeerFault), match=r"an empty log leads|ack of|both lead"):
        two_new_disks()


@pytest.mark.parametrize("seed", first(2, range(20)))
def test_a_broker_that_is_starting_does_not_count_as_down(seed: int) -> None:
    cluster = SimCluster(seed)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 3, 3))
    cluster.run(settle(cluster, "t", 3))
    topic = cluster.brokers[1].broker.metadata.image.topic("t")
    assert {each.replicas[0].node for each in topic.partitions} == {1, 2, 3}
