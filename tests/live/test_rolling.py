"""Brokers that stop hand over what they lead."""

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from tests.kits.live.clients.confluent_client import ConfluentClient
from tests.kits.live.cluster import Cluster
from tests.kits.live.load import PATIENCE_S, check_exactly_once, loading, read_all
from tests.kits.live.raw import leaders, wait_for_leaders
from tests.kits.live.waiting import wait_for
from tests.live.conftest import Command

pytestmark = [pytest.mark.live, pytest.mark.guard]

PARTITIONS = 6


def test_a_broker_that_stops_has_handed_everything_over_before_it_is_gone(
    cluster: Cluster,
) -> None:
    """Nobody waits for an election: at the moment of its end others lead already."""
    ConfluentClient(cluster.bootstrap).create_topic("t", 6)
    assert set(wait_for_leaders(cluster, "t")) == {1, 2, 3}
    cluster.terminate(2)
    found = leaders(cluster.brokers[1].kafka, "t")
    assert 2 not in found
    # Each got one, or both went to the one that is not the controller.
    assert min(found.count(node) for node in (1, 3)) >= 2
    log = cluster.brokers[2].log.read_text()
    assert "leads_still=0" in log


def test_a_second_signal_ends_a_broker_at_once(cluster: Cluster) -> None:
    """It waits for followers that take nothing over, as long as they seem to be there."""
    cluster.kill(1)
    cluster.start(1)
    cluster.wait_ready()
    process = cluster.own(1)
    ConfluentClient(cluster.bootstrap).create_topic("t", 6)
    assert 1 in wait_for_leaders(cluster, "t")
    for other in (2, 3):
        cluster.pause(other)
    os.kill(process.pid, signal.SIGTERM)
    log = cluster.brokers[1].log
    wait_for(lambda: "stopping" in read_from(log), 30, "the drain to begin")
    os.kill(process.pid, signal.SIGTERM)
    assert process.wait(5) == 128 + signal.SIGTERM
    assert "ending at once" in log.read_text()


def read_from(path: Path) -> str:
    return path.read_text(errors="replace")


@contextmanager
def slowed(cluster: Cluster, node: int) -> Iterator[None]:
    """The broker only runs for a part of each tenth of a second, also after a restart."""
    is_over = threading.Event()

    def stutter() -> None:
        while not is_over.wait(0.04):
            if (pid := cluster.brokers[node].pid) is not None:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGSTOP)
                    is_over.wait(0.06)
                    os.kill(pid, signal.SIGCONT)

    thread = threading.Thread(target=stutter)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


def test_the_documented_restart_keeps_writes_going_with_a_slow_broker(
    cluster: Cluster, quorate: Command
) -> None:
    """Every partition takes writes while each broker is down, so none waits for more than the
    choice of a leader. `pytest -s` shows the longest pause."""
    ConfluentClient(cluster.bootstrap).create_topic("t", PARTITIONS)
    wait_for_leaders(cluster, "t")
    controller = cluster.controller()
    slow, other = sorted(cluster.brokers.keys() - {controller})
    with loading(cluster, "t", in_flight=20) as load, slowed(cluster, slow):
        for node in (slow, other, controller):
            assert quorate("broker", "can-stop", str(node), "--wait", "90s").code == 0
            cluster.terminate(node)
            load.wait_for_progress(f"without broker {node}", PARTITIONS)
            if node == slow:
                refused = quorate("broker", "can-stop", str(other))
                assert refused.code == 1 and f"broker {slow} is down" in refused.out
            cluster.start(node)
            wait_for(lambda: quorate("cluster", "status").code == 0, PATIENCE_S, "health")
    check_exactly_once(load, read_all(cluster, "t", PARTITIONS))
    print(f"the longest pause of a partition: {load.longest_pause_s:.2f} s, {load.sent} records")
