"""The scenario `operator` does what it says, and notices what it should."""

from collections.abc import Iterator
from itertools import count, islice
from random import Random

import pytest

from jepsen.live.runs import ADMINISTRATION
from jepsen.simulated import SimulationPlan, mistakes, simulate
from partitions.broker.replicas.preferred_leaders import PreferredLeaders
from partitions.testing import SimCluster
from raftlog.errors import DiskFailed
from raftlog.testing.disk import VirtualDisk

pytestmark = pytest.mark.sim
TRIES = 5


def plans_with(mistake: str) -> Iterator[SimulationPlan]:
    for seed in count(1):
        plan = SimulationPlan("queue", "operator", seed)
        if any(step.fault.startswith(mistake) for _, step in plan.steps()):
            yield plan


@pytest.mark.soak
def test_a_seed_has_much_administration_and_is_always_the_same() -> None:
    plan = SimulationPlan("queue", "operator", 5)
    outcome = simulate(plan)
    assert (outcome.verdict.valid, outcome.verdict.anomalies) == (True, {})
    done = outcome.verdict.figures[ADMINISTRATION]
    assert len(done) >= 6 and sum(done.values()) >= 20, done
    assert simulate(plan).digest == outcome.digest


@pytest.mark.guard
@pytest.mark.parametrize("mistake", mistakes.NAMES)
def test_a_mistake_happens_and_is_cured(mistake: str) -> None:
    for plan in islice(plans_with(mistake), TRIES):
        verdict = simulate(plan).verdict
        assert verdict.valid, (plan.command(), verdict.anomalies)
        rows = verdict.figures["effects"]
        if any(row["had_effect"] and mistake.startswith(row["fault"]) for row in rows):
            return
    pytest.fail(f"{mistake} had no effect in {TRIES} runs")


def test_an_exception_of_a_periodic_task_fails_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(PreferredLeaders, "check", lambda self: 1 // 0)
    assert "ZeroDivisionError" in simulate(SimulationPlan("queue", "operator", 4)).verdict.anomalies


def test_a_broker_that_ends_itself_fails_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(self: PreferredLeaders) -> int:
        if any(group.node.last_index > 5 for group in self._groups()):  # the run has begun
            self._engine._fail(DiskFailed("planted"))
        return 0

    monkeypatch.setattr(PreferredLeaders, "check", fail)
    # The operators of a seed may switch this periodic task off.
    found = (
        simulate(SimulationPlan("queue", "operator", seed)).verdict.anomalies
        for seed in range(TRIES)
    )
    assert any("has exited" in str(anomalies) for anomalies in found)


@pytest.mark.parametrize(("replicas", "expected"), [(2, False), (3, True)])
def test_only_a_directory_that_no_majority_needs_may_be_lost(replicas: int, expected: bool) -> None:
    cluster = SimCluster(1)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 1, replicas))
    broker = cluster.leader("t", 0)
    assert broker is not None
    broker.kill()
    assert not mistakes.is_dispensable(cluster, broker.replica), "it is not fenced yet"
    waiting = mistakes.until(
        cluster, lambda: mistakes.is_dispensable(cluster, broker.replica), mistakes.CHANCE_US
    )
    assert cluster.run(waiting) is expected


def test_a_forbidden_folder_and_a_copy_of_a_disk() -> None:
    disk = VirtualDisk(Random(1))
    for folder in ("a", "ab"):
        disk.mkdir(folder)
        disk.open(f"{folder}/file", create=True).close()
        disk.sync_directory(folder)
    disk.sync_directory("")
    copy = disk.copy(Random(2))
    disk.forbidden.add("a")
    for use in (disk.open, disk.unlink, lambda path: disk.listdir("a")):
        with pytest.raises(PermissionError):
            use("a/file")
    disk.unlink("ab/file")
    assert copy.listdir("a") == copy.listdir("ab") == ["file"]
