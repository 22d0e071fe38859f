"""`quorate dev` and its brokers, when one of them ends."""

import json
import os
import signal
from pathlib import Path

import pytest

from tests.kits.live.cluster import Cluster, exists, running
from tests.kits.live.waiting import wait_for
from tests.live.conftest import Command

pytestmark = pytest.mark.live

HEAL_S = 60.0


def values(prefix: str, count: int = 500) -> list[str]:
    return [f"{prefix}-{number}" for number in range(count)]


def produce(quorate: Command, lines: list[str]) -> None:
    quorate.succeeds("produce", "t", stdin="\n".join(lines).encode())


def consumed(quorate: Command) -> list[str]:
    return sorted(quorate.succeeds("consume", "t", "--until-end").splitlines())


def test_the_second_run_finds_the_data_of_the_first(tmp_path: Path) -> None:
    with running(tmp_path) as first:
        Command(first).succeeds("topic", "create", "t", "-p", "3", "-r", "3")
        produce(Command(first), values("kept"))
        bootstrap, brokers = first.bootstrap, sorted(first.brokers)
    with running(tmp_path) as second:
        assert (second.bootstrap, sorted(second.brokers)) == (bootstrap, brokers)
        assert consumed(Command(second)) == sorted(values("kept"))


@pytest.mark.soak
def test_dev_starts_a_killed_broker_again(tmp_path: Path) -> None:
    with running(tmp_path, restart=True) as cluster:
        victim = cluster.brokers[2].pid
        assert victim is not None
        os.kill(victim, signal.SIGKILL)

        def restarted() -> bool:
            cluster.refresh()
            return cluster.brokers[2].pid not in (None, victim)

        wait_for(restarted, HEAL_S, "a new pid in the ready file")
        cluster.wait_ready()


def test_brokers_do_not_outlive_a_killed_dev(cluster: Cluster) -> None:
    pids = [broker.pid for broker in cluster.brokers.values()]
    os.kill(cluster.dev_pid, signal.SIGKILL)
    wait_for(
        lambda: not any(exists(pid) for pid in pids if pid is not None),
        HEAL_S,
        f"the broker processes {pids} to end",
    )


def test_sigterm_stops_in_order(cluster: Cluster) -> None:
    assert cluster.stop() == 0
    text = cluster.dev_log.read_text()
    assert "SIGTERM" in text
    assert "killed" not in text


@pytest.mark.soak
def test_the_ready_file_names_the_cluster_while_it_is_there(tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        content = json.loads((tmp_path / "ready.json").read_text())
        assert content["bootstrap"] == cluster.bootstrap
        assert all(exists(broker["pid"]) for broker in content["brokers"])
    assert not (tmp_path / "ready.json").exists()
