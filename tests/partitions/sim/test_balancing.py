"""The controller balances the cluster by itself, on virtual time."""

from collections import Counter

from metadata.cluster.quorum.controller_operations import ALTER_CONFIGS
from metadata.cluster.records import ConfigResource, ConfigResourceType
from partitions.testing import SimCluster
from tests.partitions.sim.voters import until_voters

STEP_US = 100_000
TOPICS, PARTITIONS = 3, 20
EVERY_BROKER = ConfigResource(ConfigResourceType.BROKER, "")
ENABLED = {
    "auto.replica.rebalance.enable": "true",
    "auto.replica.rebalance.broker.failure.threshold.ms": "60000",
}


def held(cluster: SimCluster) -> Counter[int]:
    """Replicas by broker, as assigned, when nothing moves; otherwise none."""
    image = cluster.running()[0].broker.metadata.image
    partitions = [part for topic in image.topics.values() for part in topic.partitions]
    if any(part.former for part in partitions):
        return Counter()
    return Counter(each.node for part in partitions for each in part.replicas)


async def until(cluster: SimCluster, counts: dict[int, int]) -> None:
    while held(cluster) != counts:
        await cluster.sleep(STEP_US)


def grown(settings: dict[str, str]) -> SimCluster:
    """Brokers 1 to 3 with 60 partitions, to which broker 4 comes."""
    cluster = SimCluster(1, 4, voters=(1, 2, 3), settings=settings)
    for node in (1, 2, 3):
        cluster.brokers[node].start()
    client = cluster.client()

    async def create() -> None:
        for number in range(TOPICS):
            await client.create_topic(f"t{number}", PARTITIONS, 3)

    cluster.run(create())
    cluster.start()
    return cluster


def test_a_new_broker_gets_its_share_and_a_dead_one_loses_its_replicas_after_a_while() -> None:
    cluster = grown(ENABLED)

    async def story() -> None:
        await until(cluster, dict.fromkeys((1, 2, 3, 4), 45))
        cluster.brokers[4].kill()
        await cluster.sleep(50_000_000)
        assert held(cluster)[4] == 45, "it may come back"
        await until(cluster, dict.fromkeys((1, 2, 3), 60))
        cluster.brokers[4].start()
        await until(cluster, dict.fromkeys((1, 2, 3, 4), 45))

    cluster.run(story(), limit_us=300_000_000)


def test_a_lost_voter_is_replaced() -> None:
    cluster = SimCluster(2, 4, voters=(1, 2, 3), settings=ENABLED)
    cluster.start()

    async def story() -> None:
        await cluster.all_alive()
        await cluster.client().create_topic("words", 8, 3)
        await cluster.sleep(5_000_000)
        assert held(cluster)[3]
        cluster.brokers[3].kill()
        await cluster.sleep(50_000_000)
        assert cluster.brokers[1].broker.metadata.image.voters == (1, 2, 3), "it may come back"
        await until_voters(cluster, 1, 2, 4)
        while not held(cluster) or held(cluster)[3]:
            await cluster.sleep(STEP_US)
        cluster.brokers[2].kill()
        await cluster.client().create_topic("more", 1, 1)

    cluster.run(story(), limit_us=300_000_000)


def test_a_broker_that_dies_before_it_has_its_share_holds_nothing_up() -> None:
    cluster = grown(ENABLED)

    async def story() -> None:
        while held(cluster):
            await cluster.sleep(500)  # The first replicas have moved after a few milliseconds.
        cluster.brokers[4].kill()
        await cluster.sleep(50_000_000)
        assert held(cluster) == dict.fromkeys((1, 2, 3), 60), "before the failure threshold"

    cluster.run(story(), limit_us=200_000_000)


def test_the_next_controller_goes_on() -> None:
    cluster = grown(ENABLED)

    async def story() -> None:
        while held(cluster):
            await cluster.sleep(STEP_US // 10)
        controller = cluster.controller()
        assert controller is not None
        controller.kill()
        await cluster.sleep(STEP_US)
        controller.start()
        await until(cluster, dict.fromkeys((1, 2, 3, 4), 45))

    cluster.run(story())


def test_it_is_off_by_default() -> None:
    cluster = grown({})

    async def story() -> None:
        await cluster.sleep(30_000_000)
        assert held(cluster) == dict.fromkeys((1, 2, 3), 60)

    cluster.run(story())


def test_a_broker_with_a_new_directory_is_re_replicated_where_a_majority_is_left() -> None:
    cluster = SimCluster(3, 3, settings={"auto.replica.refill.enable": "true"})
    cluster.start()
    lost = cluster.brokers[3]

    def with_new_directory(topic: str) -> int:
        partitions = cluster.brokers[1].broker.metadata.image.topic(topic).partitions
        return sum(lost.replica in each.replicas and not each.former for each in partitions)

    async def story() -> None:
        await cluster.all_alive()
        await cluster.client().create_topic("three", 3, 3)
        await cluster.client().create_topic("one", 3, 1)
        lost.crash()
        lost.lose_disk()
        lost.format([cluster.brokers[1], cluster.brokers[2]])
        lost.start()
        while with_new_directory("three") < 3:
            await cluster.sleep(STEP_US)
        assert held(cluster) == {1: 4, 2: 4, 3: 4}
        assert with_new_directory("one") == 0

    cluster.run(story(), limit_us=120_000_000)


def test_only_the_settings_of_balancing_start_it() -> None:
    cluster = SimCluster(1, 4, voters=(1, 2, 3), settings=ENABLED)
    cluster.start()
    client, uneven = cluster.client(), dict.fromkeys((1, 2, 3), 4)

    async def change(name: str, value: str) -> None:
        item = {"type": 4, "name": "", "changes": [["set", name, value]], "replace": False}
        arguments, replies = {"items": [item], "validate_only": False}, []
        cluster.brokers[1].broker.control.access.call(ALTER_CONFIGS, arguments, replies.append)
        await cluster.sleep(30 * STEP_US)
        assert cluster.brokers[1].broker.metadata.image.config(EVERY_BROKER)[name] == value

    async def story() -> None:
        await cluster.all_alive()
        await client.create_topic("t", 4, 3)
        await cluster.sleep(30 * STEP_US)
        for number in range(4):
            await client.reassign("t", number, [1, 2, 3])
        await until(cluster, uneven)
        await change("leader.replication.throttled.rate", "1000000")
        assert held(cluster) == uneven
        await change("auto.replica.rebalance.enable", "false")
        await change("auto.replica.rebalance.enable", "true")
        await until(cluster, dict.fromkeys((1, 2, 3, 4), 3))

    cluster.run(story())
