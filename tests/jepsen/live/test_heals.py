"""A run that is aborted heals its faults, or names them."""

import signal
import threading

import pytest

from jepsen.live.adapter_calls import AdapterCalls
from jepsen.live.runner import LivePlan, LiveRun
from jepsen.plugins import deadlines
from jepsen.workloads.register import RegisterWorkload
from tests.kits.live.waiting import wait_for
from tests.kits.memory_system import MemorySystem


class Firewalled(MemorySystem):
    """A user's adapter, whose fault the user interrupts with Ctrl-C."""

    def __init__(self, in_heal):
        super().__init__()
        self.in_heal, self.has_rule, self.has_healed = in_heal, False, False
        self.released = threading.Event()

    def own_fault(self, nodes, *, begins):
        if not begins:
            self.in_heal(self)
        self.has_rule = begins

    def heal(self):
        self.has_healed = True
        super().heal()


def run_of(system, monkeypatch):
    monkeypatch.setattr(deadlines, "GRACE_S", 0)
    monkeypatch.setattr("jepsen.live.adapter_calls.is_built_in", lambda system: False)
    system.calls = AdapterCalls(system)
    plan = LivePlan(["command:one"], 1, 1, clients=1, each_s=0, pace=1000)
    run = LiveRun(plan, system, RegisterWorkload(), [].append, calls=system.calls)
    with pytest.raises((KeyboardInterrupt, ExceptionGroup)):
        run.go(lambda progress: None)
    system.released.set()
    return run


def ctrl_c(system):
    signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
    wait_for(lambda: system.calls.step_s == 0, 60, "the run to notice Ctrl-C")


def ctrl_c_twice(system):
    ctrl_c(system)
    ctrl_c(system)
    system.released.wait(60)


def fail(system):
    raise OSError("no route")


def test_the_first_ctrl_c_lets_a_heal_finish(monkeypatch):
    system = Firewalled(ctrl_c)
    assert run_of(system, monkeypatch).unhealed() == []
    assert system.has_healed and not system.has_rule


@pytest.mark.parametrize(
    "in_heal, why",
    [
        (ctrl_c_twice, "did not return"),
        (fail, "raised OSError: no route"),
        (lambda system: ctrl_c(system) or fail(system), "raised OSError: no route"),
    ],
)
def test_a_heal_that_is_cut_short_names_its_fault(monkeypatch, in_heal, why):
    (sentence,) = run_of(Firewalled(in_heal), monkeypatch).unhealed()
    assert sentence.startswith("a fault may still be in force: node 2 hit by")
    assert why in sentence


def test_a_failure_before_the_heal_does_not_skip_it(monkeypatch):
    system = Firewalled(lambda system: None)
    system.ended = lambda: fail(system)
    assert run_of(system, monkeypatch).unhealed() == []
    assert system.has_healed and not system.has_rule
