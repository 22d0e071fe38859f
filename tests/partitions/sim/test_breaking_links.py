"""Health names a link that keeps breaking, and no restart or single dropped connection."""

from dataclasses import replace
from itertools import combinations

import pytest

from partitions.clients.tools.admin import broker_views, health
from partitions.protocol.health_causes import HealthCause
from partitions.testing import SimCluster
from partitions.testing.network import US

pytestmark = pytest.mark.sim


def started(partitions=3):
    cluster = SimCluster(1, whole_trace=False)
    cluster.start()
    cluster.run(cluster.all_alive())
    cluster.run(cluster.client().create_topic("t", partitions, 3))
    watch(cluster, 3)
    return cluster


def warnings(cluster):
    found = [each for broker in cluster.running() for each in broker.broker.warnings()]
    return [each.text for each in found if each.cause is HealthCause.BROKEN_LINK]


def watch(cluster, seconds):
    """Run the cluster, and return its warnings about links for each second."""
    seen = []
    for _ in range(seconds):
        cluster.reactor.run_until(cluster.reactor.now_us() + US)
        seen.append(warnings(cluster))
    return seen


def drop_connection(cluster, one, other):
    cluster.brokers[one].mesh.disconnect(other)


def drop_large_packets(cluster, one, other):
    for ends in (one, other), (other, one):
        link = cluster.world.network.link(*ends)
        link.quality = replace(link.quality, mtu_bytes=1400)
    drop_connection(cluster, one, other)


@pytest.mark.soak
def test_a_link_that_cannot_carry_the_heartbeats_is_named_and_the_controller_leaves_it():
    cluster = started(300)
    controller = cluster.controller().node
    other, third = sorted(cluster.brokers.keys() - {controller})
    drop_large_packets(cluster, controller, other)
    watch(cluster, 25)
    for texts in watch(cluster, 20):
        assert f"broker {controller}: its link to broker {other} keeps breaking" in " ".join(texts)
        assert f"broker {third}" not in " ".join(texts)
    assert cluster.controller().node == third
    cluster.run(cluster.client().create_topic("later", 1, 3))
    watch(cluster, 1)
    assert cluster.brokers[other].broker.metadata.image.topic("later")


@pytest.mark.soak
def test_if_all_links_keep_breaking_health_names_them():
    cluster = started(300)
    for ends in combinations(cluster.brokers, 2):
        drop_large_packets(cluster, *ends)
    watch(cluster, 35)
    status = health.summarize(cluster.run(broker_views.ask_brokers(cluster.client())))
    assert sum("keeps breaking" in text for text in status["warnings"]) == 6


@pytest.mark.parametrize("apart_s", [3, 20])
def test_the_third_reconnection_raises_the_warning_until_the_link_holds(apart_s):
    cluster = started()
    for _ in range(2):
        drop_connection(cluster, 1, 2)
        assert not any(watch(cluster, apart_s))
    drop_connection(cluster, 1, 2)
    watch(cluster, 3)
    assert [text.partition(" keeps breaking")[0] for text in warnings(cluster)] == [
        "broker 1: its link to broker 2",
        "broker 2: its link to broker 1",
    ]
    assert all(watch(cluster, 10))
    watch(cluster, 2 * apart_s)
    assert not warnings(cluster)


@pytest.mark.soak
def test_rare_dropped_connections_raise_no_warning():
    cluster = started()
    for seconds in (65, 65, 5):
        drop_connection(cluster, 1, 2)
        assert not any(watch(cluster, seconds))


@pytest.mark.soak
@pytest.mark.parametrize("nodes", [(3, 3, 3, 3), (1, 2, 3, 1, 2, 3)])
def test_restarts_raise_no_warning(nodes):
    cluster = started()
    for node in nodes:
        cluster.brokers[node].kill()
        assert not any(watch(cluster, 1))
        cluster.brokers[node].start()
        assert not any(watch(cluster, 4))
