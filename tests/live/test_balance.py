"""Two new brokers get their share of the partitions while a producer writes."""

import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kits.live.cluster import Cluster, running
from tests.kits.live.load import check_exactly_once, loading, read_all
from tests.live.conftest import Command

pytestmark = [pytest.mark.live, pytest.mark.soak]

PARTITIONS = 10


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Three voters, and two brokers that do not vote."""
    with running(tmp_path / "cluster", nodes=5) as fresh:
        fresh.wait_ready()
        yield fresh


def assigned(quorate: Command) -> list[list[int]]:
    rows = json.loads(quorate.succeeds("topic", "describe", "orders", "-o", "json"))
    return [row["replicas"] for row in rows]


def replicas(quorate: Command) -> Counter[int]:
    return Counter(node for nodes in assigned(quorate) for node in nodes)


def test_new_brokers_get_their_share_under_load(cluster: Cluster, quorate: Command) -> None:
    quorate.succeeds("topic", "create", "orders", "-p", str(PARTITIONS), "-r", "3")
    quorate.succeeds("topic", "reassign", "orders", "--brokers", "1,2,3")
    with loading(cluster, "orders") as load:
        load.wait_for_progress("before", PARTITIONS)
        shown = json.loads(quorate.succeeds("cluster", "balance", "--dry-run", "-o", "json"))
        assert shown["replicas_to_copy"] == 12
        assert replicas(quorate) == dict.fromkeys((1, 2, 3), 10), "a dry run changes nothing"
        done = json.loads(
            quorate.succeeds("cluster", "balance", "--sample", "1", "--batch", "4", "-o", "json")
        )
        assert done["partitions_changed"] == done["partitions_to_change"]
        assert replicas(quorate) == dict.fromkeys(range(1, 6), 6)
        assert Counter(nodes[0] for nodes in assigned(quorate)) == dict.fromkeys(range(1, 6), 2)
        load.wait_for_progress("after", PARTITIONS)
    status = json.loads(quorate.succeeds("cluster", "status", "-o", "json"))
    assert all(row["leads"] for row in status["brokers"])
    check_exactly_once(load, read_all(cluster, "orders", PARTITIONS))
