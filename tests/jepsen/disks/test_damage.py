"""`rot` and `truncated` change one file, and only inside a node's data directory."""

from random import Random

import pytest

from jepsen.checkers.verdict import Verdict
from jepsen.clients.client import Unsuitable
from jepsen.disks import damage
from jepsen.faults import inconclusive, new_fault
from jepsen.live import runner, runs
from jepsen.live.runner import LivePlan, LiveRun
from jepsen.systems.processes import Processes
from jepsen.workloads.set import SetWorkload

CONTENT = b"\1" * 100


def test_the_zeros_at_the_end_are_spared(tmp_path):
    log = tmp_path / "log"
    log.write_bytes(CONTENT + bytes(2 * damage.BLOCK_BYTES))
    said = damage.rot(tmp_path, Random(1))
    found = log.read_bytes()
    (at,) = [at for at, byte in enumerate(CONTENT) if found[at] != byte]
    assert (said, len(found)) == (f"log at {at}", 100 + 2 * damage.BLOCK_BYTES)
    assert damage.truncate(tmp_path, Random(1)) == f"log to {log.stat().st_size}"
    assert log.stat().st_size < 100


def test_no_link_leads_the_damage_outside(tmp_path):
    inside, outside = tmp_path / "inside", tmp_path / "outside"
    inside.mkdir()
    outside.mkdir()
    (outside / "file").write_bytes(CONTENT)
    (inside / "empty").touch()
    (inside / "soft").symlink_to(outside / "file")
    (inside / "hard").hardlink_to(outside / "file")
    (inside / "folder").symlink_to(outside)
    assert damage.rot(inside, Random(1)) == damage.truncate(inside, Random(1)) == damage.NO_FILES
    assert (outside / "file").read_bytes() == CONTENT


class Files(Processes):
    """Its nodes are never started."""

    def data_directory(self, node):
        return self.directory / str(node)

    def client(self, kind, node):
        raise NotImplementedError


@pytest.fixture
def system(tmp_path):
    made = Files(tmp_path / "run")
    for node in made.nodes:
        made.data_directory(node).mkdir(parents=True)
        (made.data_directory(node) / "log").write_bytes(CONTENT)
    yield made
    made.stop()


def left_out(system, *, are_named=True):
    plan = LivePlan(["rot", "truncated"], 1, 1, are_named=are_named)
    return runs.injectable(plan, system, SetWorkload())[1]


def test_any_adapter_with_a_data_directory_gets_them_on_request(system):
    assert all("has to name it" in why for why in left_out(system, are_named=False).values())
    assert len(left_out(system, are_named=False)) == 2
    assert left_out(system) == {}
    for seed in range(6):
        new_fault(("rot", "truncated")[seed % 2], Random(seed)).begin(system)
    intact = [(system.data_directory(n) / "log").read_bytes() == CONTENT for n in system.nodes]
    assert intact == [True, True, False]


def test_a_replay_damages_the_node_with_the_same_role_and_stays_with_it(system):
    left_out(system)
    fault = new_fault("rot", Random(1))
    assert [fault.repeat(system, [node])[0] for node in (1, 2)] == [1, 1]


def test_a_data_directory_that_has_become_a_link_is_refused(system, tmp_path):
    left_out(system)
    system.data_directory(3).rename(tmp_path / "elsewhere")
    system.data_directory(3).symlink_to(tmp_path / "elsewhere")
    with pytest.raises(Unsuitable, match="is not below"):
        new_fault("rot", Random(1)).begin(system)
    assert (tmp_path / "elsewhere/log").read_bytes() == CONTENT


def test_only_the_damaged_node_may_refuse_to_start(system):
    system.disks.damaged = 3
    system.wait_until(lambda node: node != 3)
    with pytest.raises(Unsuitable, match="node 2 does not serve"):
        system.wait_until(lambda node: node != 2)


def test_a_client_leaves_a_damaged_node_that_does_not_serve(system, monkeypatch):
    monkeypatch.setattr(runner, "ThreadedClient", lambda *_: None)
    run = LiveRun(LivePlan(["rot"], 1, 1), system, SetWorkload(), [].append)
    system.disks.damaged, run.healed = 3, True
    for run.now_ns in (lambda: 0, lambda: 0, lambda: runner.DAMAGED_NS):
        run.new_client(2)
    run.new_client(5)
    assert run.client_nodes == [3, 3, 1, 3]


@pytest.mark.parametrize(
    ("anomalies", "is_damaged", "valid"),
    [(["stuck"], True, None), (["stuck", "lost"], True, False), (["stuck"], False, False)],
)
def test_an_outage_after_damage_is_no_anomaly_but_a_loss_is(anomalies, is_damaged, valid):
    figures = {inconclusive.DAMAGED: "node 3"} if is_damaged else {}
    verdict = Verdict(False, {name: ["?"] for name in anomalies}, figures)
    runs._doubt_faults(verdict, [])
    assert (verdict.valid, "stuck" in verdict.anomalies) == (valid, not is_damaged)
