"""`quorate broker drain` on a cluster that runs."""

import json

import pytest

from cli.exits import ExitCode
from tests.kits.live.clients import Record
from tests.kits.live.clients.confluent_client import ConfluentClient
from tests.kits.live.cluster import Cluster
from tests.kits.live.raw import leaders, wait_for_leaders
from tests.kits.live.waiting import wait_for
from tests.live.conftest import Command

pytestmark = [pytest.mark.live, pytest.mark.soak]

PARTITIONS = 6


def test_a_broker_is_drained_and_stays_so_until_that_is_undone(
    cluster: Cluster, quorate: Command
) -> None:
    client = ConfluentClient(cluster.bootstrap)
    client.create_topic("t", PARTITIONS)
    wait_for_leaders(cluster, "t")
    node = cluster.controller()
    other = min({1, 2, 3} - {node})
    found = json.loads(quorate.succeeds("broker", "drain", str(node), "--output", "json"))
    assert found == {"broker": node, "draining": True, "controller": False, "leads": []}
    assert node not in wait_for_leaders(cluster, "t")
    assert cluster.controller() != node
    rows = json.loads(quorate("cluster", "status", "-o", "json").out)["brokers"]
    assert {row["id"]: row["draining"] for row in rows} == {n: n == node for n in (1, 2, 3)}
    client.produce("t", [Record(b"x")] * 10)

    # It still is after a restart, and another drain finds nothing to do.
    cluster.terminate(node)
    cluster.start(node)
    cluster.wait_ready()
    assert "draining" in quorate.succeeds("broker", "drain", str(node))
    assert node not in wait_for_leaders(cluster, "t")

    found = json.loads(quorate.succeeds("broker", "drain", str(node), "--undo", "-o", "json"))
    assert found == {"broker": node, "draining": False}
    seen = cluster.brokers[other].kafka
    wait_for(lambda: leaders(seen, "t").count(node) == PARTITIONS // 3, 90, "its leaderships")


@pytest.mark.guard
def test_what_cannot_be_moved_is_named(cluster: Cluster, quorate: Command) -> None:
    quorate.succeeds("topic", "create", "alone", "--partitions", "3", "--replication-factor", "1")
    wait_for_leaders(cluster, "alone")
    result = quorate("broker", "drain", "2", "--output", "json")  # without a wait for its end
    assert result.code == ExitCode.FAILED
    (left,) = json.loads(result.out)["leads"]
    assert "broker 2 leads" in result.err, "progress"
    assert "still leads 1 partition, because no other broker has a replica" in result.err
    cluster.kill(2)
    for more in ((), ("--undo",)):
        result = quorate("broker", "drain", "7", *more)
        assert result.code == ExitCode.FAILED
        assert "there is no broker 7; the brokers of this cluster are 1, 2, 3" in result.err
    assert left.startswith("alone-")
