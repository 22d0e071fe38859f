"""Partitions that move between brokers under load, and a broker that leaves for good."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kits.live.clients import Record
from tests.kits.live.clients.confluent_client import ConfluentClient, read_to_end
from tests.kits.live.cluster import Cluster, running
from tests.kits.live.load import check_exactly_once, loading, read_all
from tests.kits.live.waiting import wait_for
from tests.live.conftest import Command

pytestmark = pytest.mark.live

LEAVING, PARTITIONS = 4, 6
EXPIRED_S = 30.0
RATE = 1_000_000
VALUES = [b"%d " % number + bytes(100_000) for number in range(300)]


@pytest.fixture
def cluster(short_sessions: None, tmp_path: Path) -> Iterator[Cluster]:
    """Three voters, and a broker that does not vote."""
    with running(tmp_path / "cluster", nodes=LEAVING) as fresh:
        fresh.wait_ready()
        yield fresh


def nodes(quorate: Command) -> set[int]:
    """The brokers that have partitions of the topic."""
    rows = json.loads(quorate.succeeds("topic", "describe", "orders", "-o", "json"))
    return {node for row in rows for node in row["replicas"]}


@pytest.mark.guard
def test_partitions_move_under_load_and_a_broker_is_removed(
    cluster: Cluster, quorate: Command
) -> None:
    quorate.succeeds("topic", "create", "orders", "-p", str(PARTITIONS), "-r", "1")
    with loading(cluster, "orders") as load:
        for brokers in ("4,2,3", "1", "3,4", "1,2,4"):
            load.wait_for_progress(f"before {brokers}", PARTITIONS)
            quorate.succeeds("topic", "reassign", "orders", "--brokers", brokers)
            assert nodes(quorate) == set(map(int, brokers.split(",")))
        quorate.succeeds("broker", "decommission", str(LEAVING))
        assert nodes(quorate) == {1, 2, 3}
        load.wait_for_progress("after the last move", PARTITIONS)

    for broker, reason in ((LEAVING, "stop it before"), (1, "votes in the metadata quorum")):
        refused = quorate("broker", "remove", str(broker))
        assert (refused.code, reason in refused.err) == (1, True), refused
    cluster.kill(LEAVING)
    wait_for(lambda: quorate("broker", "remove", str(LEAVING)).code == 0, EXPIRED_S, "its session")
    check_exactly_once(load, read_all(cluster, "orders", PARTITIONS))


@pytest.mark.soak
def test_a_throttled_partition_shows_its_progress(cluster: Cluster, quorate: Command) -> None:
    """The rate is changed while it moves, as `kafka-reassign-partitions.sh --throttle` does."""
    client = ConfluentClient(cluster.bootstrap)
    quorate.succeeds("topic", "create", "orders", "-p", "1", "-r", "1")
    quorate.succeeds("topic", "reassign", "orders", "--brokers", "1")
    for value in VALUES:
        client.produce("orders", [Record(value)])
    size = sum(map(len, VALUES))
    setting = "leader.replication.throttled.rate"
    quorate.succeeds("config", "set", "--broker", "1", f"{setting}={RATE}")
    started = quorate("topic", "reassign", "orders", "--brokers", "4", "--wait", "3")
    assert (started.code, "MB left" in started.err) == (4, True), started
    (row,) = json.loads(quorate.succeeds("topic", "reassign", "--list", "-o", "json"))
    print(started.out, started.err, row, f"of {size} bytes, limit {RATE} bytes/s")
    assert (row["adding"], row["removing"]) == ([4], [1])
    assert 0 < row["bytes_left"] < size
    assert row["bytes_per_s"] < 3 * RATE
    quorate.succeeds("config", "unset", "--broker", "1", setting)
    quorate.succeeds("topic", "reassign", "orders", "--brokers", "4")
    assert quorate.succeeds("topic", "reassign", "orders", "--list", "-o", "json") == "[]\n"
    (content,) = read_to_end(cluster.bootstrap, "orders", 1)
    assert [each.value for each in content] == VALUES
