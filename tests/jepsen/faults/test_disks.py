from pathlib import Path
from random import Random

import pytest

from jepsen.disks.disks import Disks
from jepsen.disks.fault_flags import COUNT, ERROR, FULL, MET, SLOW, map_flags
from jepsen.faults import disks, new_fault
from tests.kits.memory_system import MemorySystem


@pytest.fixture
def system(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MemorySystem:
    monkeypatch.setattr(disks, "STALL_S", 0)
    system = MemorySystem()
    system.disks = Disks(tmp_path, system.nodes)
    for node in system.nodes:
        (tmp_path / str(node)).mkdir()
        (tmp_path / str(node) / "log").write_bytes(b"\1" * 100)
    return system


@pytest.mark.parametrize(
    ("name", "switch"), [("disk-full", FULL), ("disk-error", ERROR), ("disk-slow", SLOW)]
)
def test_disks_are_well_again_after_the_fault(
    name: str, switch: int, system: MemorySystem, tmp_path: Path
) -> None:
    fault = new_fault(name, Random(1))
    assert fault.prepare(system) == ""
    set_ = {node: map_flags(tmp_path / f"{node}.disk" / "flags") for node in system.nodes}
    nodes = fault.begin(system)
    assert nodes == [node for node in system.nodes if set_[node][switch]] != []
    fault.observe(system)
    assert fault.evidence(system).had_effect is False
    set_[nodes[0]][MET + switch] = 1
    fault.observe(system)
    assert fault.evidence(system).had_effect is True
    fault.end(system)
    assert {each[:] for each in set_.values()} == {bytes(COUNT)}


@pytest.mark.parametrize("name", ["rot", "truncated"])
def test_one_node_only_is_damaged_and_it_keeps_its_power(
    name: str, system: MemorySystem, tmp_path: Path
) -> None:
    damage, power = new_fault(name, Random(1)), new_fault("power:all", Random(1))
    assert damage.prepare(system) == power.prepare(system) == ""
    for _ in range(5):
        damage.begin(system)
    assert system.down == {3}
    logs = [(tmp_path / str(node) / "log").read_bytes() for node in system.nodes]
    assert logs[0] == logs[1] != logs[2]
    assert power.begin(system) == [1, 2]


def test_disks_out_of_reach_are_left_alone() -> None:
    for name in ("disk-full", "power", "rot"):
        assert new_fault(name, Random(1)).prepare(MemorySystem()) == "they have none"
