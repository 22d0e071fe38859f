"""Hundreds of groups on processes that are short of CPU time: elections must come to an end."""

from functools import partial

import pytest

from raftlog.core import Timing
from raftlog.errors import NotLeader
from raftlog.testing.reactor import VirtualProcess
from raftlog.types import EntryKind
from tests.kits.raftlog.busy_process import BusyProcess
from tests.kits.soak import first

from .rig import Node, Rig

GROUPS = 400
TIMING = Timing(heartbeat_us=100_000, election_min_us=600_000, election_max_us=1_200_000)
FRAME_US, FIRST_FRAMES_US = 600, 200
"""CPU time of a frame, sent or received, later on and while all elect their first leaders. A fast
machine takes a tenth."""
WRITES_PER_S = 80


class Starved(Rig):
    """Every group is written to, and each frame takes its process some time."""

    def __init__(self, seed: int, *, from_the_start: bool = False) -> None:
        """`from_the_start`: the first elections take time, too."""
        self.written = 0
        super().__init__(seed, groups=GROUPS, timing=TIMING, part_bytes=1 << 22)
        if from_the_start:
            self.charge(FIRST_FRAMES_US)
        self.wait_all_led(10.0)
        self.run(2.0)
        self.charge(FIRST_FRAMES_US if from_the_start else FRAME_US)
        self._write()

    def charge(self, frame_us: int) -> None:
        for node in self.nodes:
            assert isinstance(node.process, BusyProcess)
            node.process.charge(partial(frames_of, node), frame_us)

    def process(self, node: Node) -> VirtualProcess:
        return self.reactor.process(f"node{node.id.node}", kind=BusyProcess)

    def _write(self) -> None:
        """To one group after the other."""
        self.written += 1
        group = self.written % GROUPS + 1
        leader = self.leader(group)
        if leader is not None and leader.process is not None:
            leader.process.deliver_at(self.reactor.now_us(), lambda: propose(leader, group))
        self.reactor.post_at(self.reactor.now_us() + 1_000_000 // WRITES_PER_S, self._write)

    def wait_all_led(self, seconds: float) -> None:
        end_us = self.reactor.now_us() + int(seconds * 1e6)
        while any(self.leader(group) is None for group in self.group_ids):
            assert self.reactor.now_us() < end_us
            self.run(0.05)

    def elections(self) -> int:
        return sum(node.engine.links.elections for node in self.nodes)


def frames_of(node: Node) -> int:
    return node.engine.links.sent + node.received


def propose(leader: Node, group: int) -> None:
    try:
        leader.group(group).propose(EntryKind.DATA, 1, b"x")
    except NotLeader:
        pass  # since then another one leads


@pytest.mark.parametrize("seed", first(1, range(3)))
def test_all_groups_elect_leaders_although_all_begin_at_once(seed: int) -> None:
    rig = Starved(seed, from_the_start=True)
    assert rig.elections() <= 2 * GROUPS


@pytest.mark.soak
def test_processes_that_stand_still_for_seconds_keep_their_leaderships() -> None:
    rig = Starved(1)
    before = rig.elections()
    for node in rig.nodes:
        assert node.process is not None
        node.process.pause(rig.reactor.now_us() + 3_000_000)
    rig.run(10.0)
    assert rig.elections() == before


@pytest.mark.soak
def test_all_groups_of_a_killed_process_have_leaders_again_within_seconds() -> None:
    rig = Starved(2)
    before = rig.elections()
    killed = rig.nodes[0]
    rig.run(1.0)
    led = sum(rig.leader(group) is killed for group in rig.group_ids)
    killed.crash()
    rig.wait_all_led(5.0)
    rig.run(5.0)
    rig.wait_all_led(0.0)
    assert rig.elections() - before <= 2 * led
