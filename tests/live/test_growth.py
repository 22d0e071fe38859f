"""A cluster that grows, loses two of its first brokers and the disk of the third, and still has
everything."""

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import read_properties
from tests.kits.live.cluster import ROOT, Cluster, running
from tests.kits.live.load import check_exactly_once, loading, read_all
from tests.kits.live.waiting import wait_for
from tests.live.conftest import Command

pytestmark = [pytest.mark.live, pytest.mark.soak]

INITIAL_VOTERS, ALL = {1, 2, 3}, {1, 2, 3, 4, 5}
PARTITIONS = 6
PATIENCE_S = 60.0


@pytest.fixture
def cluster(short_sessions: None, tmp_path: Path) -> Iterator[Cluster]:
    """Three voters, and two brokers that join them."""
    with running(tmp_path / "cluster", nodes=len(ALL)) as fresh:
        fresh.wait_ready()
        yield fresh


def voters(quorate: Command) -> dict[int, str]:
    """The directory of each voter."""
    members = json.loads(quorate.succeeds("cluster", "quorum", "-o", "json"))["members"]
    return {each["id"]: each["directory"] for each in members if each["role"] != "observer"}


def assigned(quorate: Command) -> set[int]:
    rows = json.loads(quorate.succeeds("topic", "describe", "orders", "-o", "json"))
    return {node for row in rows for node in row["replicas"]}


def lose_disk(cluster: Cluster, broker: int, another: int) -> None:
    """Start a broker with a new directory, as an operator does after the loss of its disk."""
    cluster.kill(broker)
    config = cluster.brokers[broker].config
    cluster_id = read_properties(OsFileSystem(config.parent / "data")).cluster_id
    shutil.rmtree(config.parent / "data")
    with config.open("a") as file:
        file.write(f'"controller.quorum.bootstrap.servers" = "{cluster.brokers[another].peer}"\n')
    command = [sys.executable, "-m", "cli.main", "storage", "format", "--config", str(config)]
    subprocess.run([*command, "--cluster-id", cluster_id], cwd=ROOT, check=True)
    cluster.start(broker)


def removed(quorate: Command, broker: int) -> bool:
    return quorate("broker", "remove", str(broker)).code == 0


def test_every_first_voter_is_replaced_under_load(cluster: Cluster, quorate: Command) -> None:
    before = voters(quorate)
    assert before.keys() == INITIAL_VOTERS
    quorate.succeeds("topic", "create", "orders", "-p", str(PARTITIONS), "-r", "1")
    with loading(cluster, "orders") as load:
        load.wait_for_progress("at first", PARTITIONS)
        quorate.succeeds("topic", "reassign", "orders", "--brokers", "1,2,3")
        quorate.succeeds("cluster", "balance")
        assert assigned(quorate) == ALL
        for broker in (1, 2):
            quorate.succeeds("broker", "decommission", str(broker))
            cluster.terminate(broker)
            wait_for(partial(removed, quorate, broker), PATIENCE_S, "its session to end")
        lose_disk(cluster, 3, another=4)
        wait_for(lambda: voters(quorate).get(3) not in (None, before[3]), PATIENCE_S, "its vote")
        assert voters(quorate).keys() == ALL - {1, 2}
        quorate.succeeds("broker", "re-replicate", "3")
        assert assigned(quorate) == ALL - {1, 2}
        quorate.succeeds("topic", "reassign", "orders", "--brokers", "5")
        load.wait_for_progress("at last", PARTITIONS)
    print(f"longest pause of a partition: {load.longest_pause_s:.3f} s")
    check_exactly_once(load, read_all(cluster, "orders", PARTITIONS))
