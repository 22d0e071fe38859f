"""A report that is built in steps is the same as one that is built at once."""

from partitions.broker.api.admin import reports
from partitions.broker.api.admin.redundancy import LAGGING
from partitions.clients.kafka.cluster import describe_quorum
from partitions.protocol import wire
from partitions.testing import SimCluster


def test_health_and_lagging_replicas_are_the_same_in_steps(monkeypatch):
    cluster = SimCluster(1)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("pairs", 5, 2))
    cluster.run(client.create_topic("triples", 7, 3))
    controller = cluster.controller()
    cluster.cut_off(next(node for node in cluster.brokers if node != controller.node))
    cluster.reactor.run_until(cluster.reactor.now_us() + 30_000_000)
    address = cluster.bootstrap[controller.node - 1]

    def ask():
        health = cluster.run(client.send(address, wire.describe_health.DescribeHealthRequest()))
        return health, cluster.run(describe_quorum(client, address, LAGGING))

    health, lagging = ask()
    assert any("pairs" in each.message for each in health.warnings)
    assert "triples" in [topic.topic_name for topic in lagging.topics]
    monkeypatch.setattr(reports, "PARTITIONS_PER_PASS", 2)
    assert ask() == (health, lagging)
