"""Elections that cannot be won do not delay the others, and are held when they can be."""

from raftlog.engine import campaigns
from tests.kits.sim.clusters import batch_of
from tests.kits.sim.stories import US, assert_catches, wait, within
from tests.partitions.sim.draining import leaders, started


def test_a_frozen_broker_leaves_partitions_with_two_replicas_without_a_majority(monkeypatch):
    for name in "SLOTS_MIN", "SLOTS", "SLOTS_MAX", "HOPELESS_MAX":
        monkeypatch.setattr(campaigns, name, 2)
    cluster = started(1, partitions=60)
    client, frozen = cluster.client(), cluster.brokers[1]
    cluster.run(client.create_topic("two", 60, 2))
    for number in range(60):
        cluster.run(client.produce("two", number, batch_of(b"x")))
    wait(cluster, 1)
    frozen.process.pause(cluster.reactor.now_us() + 6 * US)
    assert within(cluster, 2, lambda: set(leaders(cluster, "t", 60)) == {2, 3}), "delayed"
    wait(cluster, 7)
    assert within(cluster, 5, lambda: None not in leaders(cluster, "two", 60))


def test_the_mutant_is_caught(monkeypatch):
    assert_catches(
        "count-on-silent-voters",
        "delayed",
        test_a_frozen_broker_leaves_partitions_with_two_replicas_without_a_majority,
        monkeypatch,
    )
