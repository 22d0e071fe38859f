"""Brokers are killed on a busy machine, while hundreds of partitions are written to: the elections
come to an end. `make bench PARTS=storm` says how soon, with thousands of them."""

import pytest

from bench.storm import busy_loops
from tests.kits.live.clients.confluent_client import ConfluentClient
from tests.kits.live.cluster import Cluster
from tests.kits.live.load import loading
from tests.kits.live.raw import wait_for_leaders

pytestmark = [pytest.mark.live, pytest.mark.soak]

TOPIC = "storm"
PARTITIONS = 400
KEYS = 6_000
"""So many that every partition has some."""
LOOPS = 8


def test_elections_of_many_partitions_end_on_a_busy_machine(cluster: Cluster) -> None:
    ConfluentClient(cluster.bootstrap).create_topic(TOPIC, PARTITIONS)
    wait_for_leaders(cluster, TOPIC)
    with loading(cluster, TOPIC, keys=KEYS, in_flight=2_000) as load, busy_loops(LOOPS):
        load.wait_for_progress("beside busy loops", PARTITIONS, 1)
        controller = cluster.controller()
        cluster.kill(controller)
        load.wait_for_progress("without the controller", PARTITIONS, 1)
        cluster.start(controller)
        cluster.wait_ready()
        cluster.kill(min({1, 2, 3} - {controller}))
        load.wait_for_progress("without another broker", PARTITIONS, 1)
    assert load.failures == []
