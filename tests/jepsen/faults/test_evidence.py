"""Faults tell whether they had an effect."""

from random import Random

import pytest

from jepsen.clients.client import Failed
from jepsen.faults import evidence, new_fault, processes
from jepsen.faults.evidence import Evidence
from tests.jepsen.faults.links import NotedLinks
from tests.kits.memory_system import LEADER, MemorySystem


class CountingLinks(NotedLinks):
    count = 0

    def hits(self, effect, links):
        return self.count

    def _apply(self):
        self.count += 1


class Working(MemorySystem):
    """All that is asked of it happens."""

    def __init__(self):
        super().__init__()
        self.links = CountingLinks()
        self.states = dict.fromkeys(self.nodes, "running")
        self.leading, self.replicas = LEADER, [1, 2, 3]

    def process_state(self, node):
        return self.states[node]

    def kill(self, node):
        self.states[node] = "down"

    terminate = kill

    def pause(self, node):
        if self.states[node] == "running":
            self.states[node] = "paused"

    def leader(self):
        return self.leading

    def hand_over(self, node):
        self.leading = 1

    def current_replicas(self):
        return {"topic": self.replicas}

    def reassign(self, random):
        self.replicas = [1, 2]

    def replace(self, node):
        self.disks.erased[node] += 1


class Deaf(Working):
    """Nothing that is asked of it happens."""

    def __init__(self):
        super().__init__()
        self.links._apply = lambda: None

    def kill(self, node):
        pass

    terminate = pause = hand_over = reassign = kill

    def replace(self, node):
        raise Failed("no majority")


def evidence_of(name, system):
    fault = new_fault(name, Random(1))
    fault.begin(system)
    fault.observe(system)
    fault.end(system)
    return fault.evidence(system)


NAMES = (
    *("kill", "pause", "pause-kill", "partition-kill:one", "freeze:one", "restart", "transfer"),
    *("reassign", "replace", "partition", "flapping", "swizzle", "slow", "loss", "reorder"),
)


@pytest.mark.parametrize("name", NAMES)
def test_a_fault_knows_whether_it_happened(name, monkeypatch):
    monkeypatch.setattr(processes, "ALONE_S", 0)
    assert evidence_of(name, Working()).had_effect is True
    assert evidence_of(name, Deaf()).had_effect is False


@pytest.mark.parametrize("name", ["kill", "pause", "restart"])
def test_a_node_that_is_down_cannot_be_hit(name):
    system = Working()
    system.states = dict.fromkeys(system.nodes, "down")
    had_effect, seen = evidence_of(name, system)
    assert (had_effect, seen.endswith("down already")) == (False, True)


def test_a_pause_must_last():
    system, fault = Working(), new_fault("pause:all", Random(1))
    fault.begin(system)
    system.states[3] = "running"
    fault.observe(system)
    assert fault.evidence(system) == (False, "processes of node 3 were running during the pause")


@pytest.mark.parametrize("name", ["kill", "pause", "reassign", "partition"])
def test_a_system_that_does_not_tell_proves_nothing(name):
    system = MemorySystem()
    system.links = NotedLinks()
    assert evidence_of(name, system).had_effect is None


def test_the_figures_name_each_fault_without_an_effect():
    found = Evidence(True, "a"), Evidence(False, "b"), evidence.UNCHECKED
    figures = evidence.figures([evidence.row("kill", [1], 1_500_000_000, each) for each in found])
    assert figures["faults"] == "1 of 3 had an effect, 1 could not be checked"
    assert figures["no effect"] == ["node 1 killed at 1.5 s: b"]
