"""Admin requests to any broker, and what a client may rely on when a creation is answered."""

from collections import Counter
from typing import Any

import pytest

from metadata.cluster.quorum.leader_notices import TOPIC as LEADERS
from metadata.cluster.quorum.visibility import LATE_US, ROUND_US
from partitions.broker.replicas.creation import CREATIONS_PER_TURN, Creation
from partitions.clients.kafka import TopicPartition, topics
from partitions.protocol import wire
from partitions.testing import SimCluster
from partitions.testing.network import address_of
from raftlog.cbor_schema import ANYTHING
from tests.partitions.sim.creation import TIMEOUT_MS, create, grow, missing
from tests.partitions.sim.topic_kit import SECOND_US, ask


@pytest.mark.parametrize("seed", range(4))
def test_every_broker_names_the_leaders_of_new_partitions(seed: int) -> None:
    cluster = SimCluster(seed, 5, voters=(1, 2, 3))
    cluster.start()

    async def story() -> None:
        await cluster.all_alive()
        for through in cluster.brokers:
            name = f"new-{through}"
            await create(cluster, name, through=through)
            assert not missing(cluster, name, 6)
            await grow(cluster, name, 9)
            assert not missing(cluster, name, 9)

    cluster.run(story())


def test_a_large_topic_is_created_in_turns(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, count = SimCluster(1), 2 * CREATIONS_PER_TURN + 1
    cluster.start()
    at_once: Counter[tuple[object, int]] = Counter()
    open_log = Creation.open_log

    def counted(self: Creation, fs: object, *rest: Any) -> Any:
        at_once[fs, cluster.reactor.now_us()] += 1
        return open_log(self, fs, *rest)

    async def story() -> None:
        await cluster.all_alive()
        await create(cluster, "large", count)
        assert not missing(cluster, "large", count)
        await cluster.sleep(SECOND_US)

    monkeypatch.setattr(Creation, "open_log", counted)
    cluster.run(story())
    assert (at_once.total(), max(at_once.values())) == (3 * count, CREATIONS_PER_TURN)


async def named(cluster: SimCluster, node: int) -> int:
    """The controller in a broker's Metadata."""
    body = wire.metadata.MetadataRequest(topics=[])
    return int((await ask(cluster, node, 12, body)).controller_id)


@pytest.mark.parametrize("seed", range(3))
def test_every_broker_forwards_to_the_next_controller(seed: int) -> None:
    cluster = SimCluster(seed, 4, voters=(1, 2, 3))
    cluster.start()

    async def story() -> None:
        await cluster.all_alive()
        controller = cluster.controller()
        assert controller is not None
        controller.kill()
        await cluster.sleep(SECOND_US // 10)
        for broker in cluster.running():
            assert await named(cluster, broker.node) == broker.node
            await create(cluster, f"through-{broker.node}", through=broker.node)

    cluster.run(story())


def test_a_broker_that_is_cut_off_sends_admin_clients_to_another_one() -> None:
    cluster = SimCluster(1, 4, voters=(1, 2, 3))
    cluster.start()

    async def story() -> None:
        await cluster.all_alive()
        cluster.cut_off(4)
        while await named(cluster, 4) == 4:
            await cluster.sleep(SECOND_US // 10)
        await create(cluster, "new", through=await named(cluster, 4))
        cluster.heal()
        while await named(cluster, 4) != 4:
            await cluster.sleep(SECOND_US // 10)

    cluster.run(story())


@pytest.mark.parametrize("how", ["kill", "cut_off"])
def test_a_broker_that_is_gone_is_not_waited_for(how: str) -> None:
    """Neither at the moment at which it goes, nor later."""
    cluster = SimCluster(1, 4, voters=(1, 2, 3))
    cluster.start()

    async def story() -> None:
        await cluster.all_alive()
        if how == "kill":
            cluster.brokers[4].kill()
        else:
            cluster.cut_off(4)
        for name in ("at once", "later"):
            began = cluster.reactor.now_us()
            await create(cluster, name.replace(" ", "-"))
            assert cluster.reactor.now_us() - began < ROUND_US + LATE_US + SECOND_US
            await cluster.sleep(5 * SECOND_US)
        began = cluster.reactor.now_us()
        await create(cluster, "much-later")
        assert cluster.reactor.now_us() - began < SECOND_US

    cluster.run(story())


def test_the_answer_comes_within_the_time_out_though_leaders_are_missing() -> None:
    """One broker is never told of leaders."""
    cluster = SimCluster(1)
    cluster.start()

    async def story() -> None:
        await cluster.all_alive()
        cluster.brokers[3].broker.rpc.listen(LEADERS, ANYTHING, lambda sender, rows: None)
        began = cluster.reactor.now_us()
        await create(cluster, "new")
        took_us = cluster.reactor.now_us() - began
        assert set(missing(cluster, "new", 6)) == {3}
        assert TIMEOUT_MS * 500 <= took_us < TIMEOUT_MS * 600

    cluster.run(story())


def test_no_broker_lists_a_new_topic_before_its_leaders() -> None:
    cluster = SimCluster(1)
    cluster.start()
    everything = wire.metadata.MetadataRequest(topics=None)
    pages = wire.describe_topic_partitions.DescribeTopicPartitionsRequest(topics=[], cursor=None)
    named = wire.metadata.MetadataRequest(
        topics=[wire.metadata.MetadataRequestTopic(name="t")], allow_auto_topic_creation=False
    )

    async def first_seen(node: int, version: int, body: Any) -> list[int]:
        client = cluster.client()
        while True:
            response = await client.send(address_of(node), body, version=version)
            if any(topic.partitions for topic in response.topics):
                return [part.leader_id for part in response.topics[0].partitions]

    async def story() -> None:
        await cluster.all_alive()
        ways = [(12, everything), (12, named), (0, pages)]
        seen = [cluster.spawn(first_seen(node, *way)) for node in (1, 2) for way in ways]
        await create(cluster, "t", 3)
        assert [sorted(await each) for each in seen] == [[1, 2, 3]] * len(seen)

    cluster.run(story())


@pytest.mark.parametrize("crashes", [False, True])
def test_a_large_topic_is_removed_a_few_replicas_at_a_time(crashes, monkeypatch) -> None:
    monkeypatch.setattr("partitions.broker.replicas.assignments.REMOVALS_PER_TURN", 2)
    cluster = SimCluster(1)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("large", 7, 3))
    cluster.reactor.run_until(cluster.reactor.now_us() + 1_000_000)
    replicas = cluster.brokers[1].broker.manager.replicas
    cluster.spawn(client.delete_topic("large"))
    cluster.reactor.run_until(lambda: len(replicas) < 7, limit_us=60_000_000)
    assert len(replicas) == 5
    if crashes:
        cluster.brokers[1].crash()
        cluster.start()
    cluster.reactor.run_until(cluster.reactor.now_us() + 5_000_000)
    for each in cluster.brokers.values():
        assert not each.broker.manager.replicas
        assert len(each.broker.leader_notices.table) == 0
        assert not [name for name in each.disk.listdir("partitions") if "large" in name]


def test_reassignments_that_need_several_entries_all_take_effect(monkeypatch) -> None:
    monkeypatch.setattr("metadata.cluster.quorum.controller.MOVES_PER_ENTRY", 2)
    cluster = SimCluster(1)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("t", 5, 3))
    cluster.run(topics.reassign(client, {TopicPartition("t", n): [3, 2, 1] for n in range(5)}))
    moved = cluster.controller().broker.metadata.image.topic("t").partitions
    assert [[each.node for each in one.replicas] for one in moved] == [[3, 2, 1]] * 5


def test_the_wait_for_starting_brokers_leaves_time_for_the_first_election() -> None:
    """The cluster takes more than half of the request's timeout to start."""
    cluster = SimCluster(1)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 1, 3))
    assert not missing(cluster, "t", 1)
