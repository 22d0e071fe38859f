"""Of the containers that ask whether they may stop, one at a time is told so."""

from functools import partial

import pytest

from jepsen.simulated import SimulationPlan, simulate
from jepsen.simulated.draw import Draw
from jepsen.simulated.mistakes import until
from jepsen.simulated.swarm.stop_hooks import QUERY, run_hook
from metadata.cluster.decisions import Decision, stops
from metadata.cluster.feature_levels import STOP_RESERVATIONS
from metadata.cluster.quorum import controller, stop_reservations
from partitions.broker.ops import stopping
from partitions.testing import SimCluster
from partitions.testing.network import US


def started(count: int = 3) -> SimCluster:
    cluster = SimCluster(1, count)
    for broker in cluster.brokers.values():
        broker.settings["metadata.log.max.record.bytes.between.snapshots"] = "1"
    cluster.start()
    cluster.run(cluster.all_alive())
    wait(cluster, 1)
    return cluster


def wait(cluster: SimCluster, seconds: int) -> None:
    cluster.run(until(cluster, lambda: False, seconds * US))


def allowed(cluster: SimCluster, *nodes: int, query: str = QUERY) -> list[int]:
    """Those that may stop, when all of them ask at the same moment."""
    answers: dict[int, bool] = {}
    for node in nodes:
        run_hook(cluster.brokers[node], partial(answers.__setitem__, node), query)
    wait(cluster, 1)
    return [node for node in nodes if answers[node]]


def restart(cluster: SimCluster, node: int) -> None:
    cluster.brokers[node].kill()
    wait(cluster, 2)
    cluster.start()
    wait(cluster, 4)


def test_a_rolling_restart_in_which_all_hooks_ask_at_once():
    cluster, waiting = started(), [1, 2, 3]
    while waiting:
        (node,) = allowed(cluster, *waiting)
        assert allowed(cluster, 1, 2, 3) == allowed(cluster, 1, 2, 3, query="") == [node]
        restart(cluster, node)
        waiting.remove(node)


def test_it_survives_restarts_of_the_others_and_expires(monkeypatch):
    monkeypatch.setattr(stop_reservations, "RESERVED_US", 20 * US)
    cluster = started()
    first = cluster.controller().node
    holder, other = sorted({1, 2, 3} - {first})
    assert allowed(cluster, holder) == [holder]
    restart(cluster, first)
    assert cluster.controller().node != first
    restart(cluster, other)
    assert allowed(cluster, first, other) == []
    wait(cluster, 20)
    assert allowed(cluster, other) == [other]


def test_it_lasts_until_all_workers_have_restarted():
    cluster = started(5)
    assert allowed(cluster, 4, query=f"{QUERY}&with=5") == [4]
    restart(cluster, 4)
    assert allowed(cluster, 1) == []
    restart(cluster, 5)
    assert allowed(cluster, 1) == [1]


def test_only_the_workers_of_one_machine_may_take_a_majority_with_them():
    cluster, lenient = started(5), stopping.IGNORE
    cluster.run(cluster.client().create_topic("alone", 5, 1))
    cluster.run(cluster.client().create_topic("pairs", 5, 2))
    wait(cluster, 2)
    assert allowed(cluster, 1, query=f"{lenient}&with=2") == [1]
    assert allowed(cluster, 1, query=f"{lenient}&with=2&with=3") == []
    assert allowed(cluster, 1, query=f"{lenient}&worker=2&with=3") == []
    assert allowed(cluster, 1, query=f"{lenient}&worker=2&worker=3") == [1]


def test_nothing_is_reserved_by_a_question_a_stranger_or_an_unsafe_stop():
    cluster = started()
    assert allowed(cluster, 1, 2, query="") == [1, 2]
    assert allowed(cluster, 1, query=QUERY.replace("0", "1")) == []
    with pytest.raises(ValueError, match="needs a ticket"):
        stopping.ticket_of("reserve=meta.properties")
    cluster.brokers[3].kill()
    wait(cluster, 2)
    assert allowed(cluster, 1, 2) == []
    assert cluster.controller().broker.metadata.image.stop_reservation.number == 0


def test_a_judgement_from_before_another_stop_gets_no_reservation():
    cluster = started()
    assert allowed(cluster, 1) == [1]
    restart(cluster, 1)
    image = cluster.controller().broker.metadata.image
    assert [stops.reserve_stop(image, [2], seen).result for seen in (0, 2)] == [False, True]


def test_below_its_level_the_hook_only_asks(monkeypatch):
    monkeypatch.setattr(controller, "LEVEL_MAX", STOP_RESERVATIONS - 1)
    assert allowed(started(), 1, 2) == [1, 2]


@pytest.mark.guard
def test_the_swarm_catches_a_mutant_that_grants_every_request(monkeypatch):
    given = Draw(activities=("hooks",))
    plan = SimulationPlan(given.workload, "swarm", 1, given=given)
    assert simulate(plan).verdict.valid
    monkeypatch.setattr(stops, "reserve_stop", lambda *_: Decision((), True))
    assert "two-may-stop" in simulate(plan).verdict.anomalies
