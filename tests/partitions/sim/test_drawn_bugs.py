"""Coordinators raise at drawn lines, while the suite's checkers watch offsets, transactions and
queues. No broker may end, nothing may be lost, and everything works again afterwards."""

import sys
from itertools import pairwise
from traceback import walk_stack

import pytest

from jepsen.simulated.plan import SimulationPlan
from jepsen.simulated.run import SimulatedRun
from partitions.broker.assembly.protected import OF_ONE_COORDINATOR
from partitions.broker.coordinators.runtime import coordinators, guard
from partitions.broker.coordinators.runtime.coordinator import (
    CoordinatorState,
    PartitionCoordinator,
)
from partitions.protocol.errors import ErrorCode
from partitions.testing.logs import quiet_logs
from raftlog.boundary import watching

OWN = tuple(f"{module}." for module in OF_ONE_COORDINATOR)
FATAL_WITHIN = {
    PartitionCoordinator.close.__code__,
    PartitionCoordinator._fail.__code__,
    coordinators.Coordinators.leadership.__code__,
}
SHARED_WITH_THE_BROKER = ("share.share_partition", "share.state_records", "groups.settings")
"""Objects of the whole broker use these modules too, and then their exceptions are fatal."""
BUGS_S = 6
"""Bugs are raised during the scenario's faults, and then for this long."""


class Bug(Exception):
    pass


def module_of(frame):
    return frame.f_globals.get("__name__", "")


def is_own(frame):
    return f"{module_of(frame)}.".startswith(OWN)


def must_be_survived(frame):
    """Whether ARCHITECTURE.md promises that the broker survives an exception in `frame`."""
    stack = [each for each, _ in walk_stack(frame)]
    if any(each.f_code in FATAL_WITHIN for each in stack):
        return False
    entered = next(inner for inner, outer in pairwise(stack) if not is_own(outer))
    return not module_of(entered).endswith(SHARED_WITH_THE_BROKER)


class RunWithBugs(SimulatedRun):
    """Raises at a line of a coordinator, again and again. A line that runs often is no likelier
    than a rare one: each gets one chance between two bugs."""

    def __init__(self, plan):
        super().__init__(plan)
        self.raised = []
        self._random = plan.random("bugs")
        self._passed = set()
        self._chance = 0.0
        self._is_raising = True

    def _on_call(self, frame, event, argument):
        is_written = frame.f_code.co_filename != "<string>"  # unlike a dataclass's constructor
        is_drawn = is_own(frame) and is_written and module_of(frame) != guard.__name__
        return self._on_line if is_drawn else None

    def _on_line(self, frame, event, argument):
        line = frame.f_code, frame.f_lineno
        if event == "line" and line not in self._passed:
            self._passed.add(line)
            if self._random.random() < self._chance and must_be_survived(frame):
                self.raised.append(f"{module_of(frame)}:{frame.f_lineno}")
                # With its argument, this function would count as an interruption from outside,
                # which is always fatal (`raftlog.interruptions`), and not as a bug of that line.
                del frame
                raise Bug(self.raised[-1])  # That also ends the tracing.
        return self._on_line

    async def _raise_bugs(self):
        while self._is_raising:
            self._passed, self._chance = set(), self._random.choice((0.002, 0.005, 0.02))
            sys.settrace(self._on_call)
            await self.context.pause(self._random.choice((0.1, 0.3, 1.0)))

    async def _disturb(self):
        former = sys.gettrace()
        raising = self.cluster.spawn(self._raise_bugs())
        try:
            for fault in [self.cluster.spawn(self._fault(*step)) for step in self._plan.steps()]:
                await fault
            await self.context.pause(BUGS_S)
            self._is_raising = False
            await raising
        finally:
            sys.settrace(former)
        self.cluster.start()
        await self.context.pause(max(2, self.context.pool.calm_s))


def finished(monkeypatch, workload, scenario, seed):
    monkeypatch.setattr(coordinators, "RELOAD_FIRST_US", 50_000)
    monkeypatch.setattr(coordinators, "RELOAD_MAX_US", 400_000)
    run, former = RunWithBugs(SimulationPlan(workload, scenario, seed)), sys.gettrace()
    try:
        with quiet_logs(), watching(expected="") as contained:
            run.run()
    finally:
        sys.settrace(former)
    assert [str(each.error) for each in contained] == run.raised != [], (contained, run.raised)
    return run


def check(monkeypatch, workload, scenario, seed):
    run = finished(monkeypatch, workload, scenario, seed)
    verdict = run.verdict()
    assert verdict.valid is True, (verdict, run.raised)
    for broker in run.cluster.running():
        kinds = broker.broker.services.coordinators
        assert not any(kind.by_state()[CoordinatorState.FAILED] for kind in kinds.all)
        groups = [group for each in kinds.groups.all() for group in each.groups.values()]
        assert kinds.groups.held.used == sum(group.machine.held_bytes for group in groups)
    return run


@pytest.mark.parametrize("workload", ["offsets", "copy-once", "share"])
def test_bugs_cost_nothing_that_was_acknowledged(monkeypatch, workload):
    check(monkeypatch, workload, "quiet", 1)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(2, 22))
@pytest.mark.parametrize(
    ("workload", "faults"),
    [
        ("offsets", "groups"),
        ("subscribe", "groups"),
        ("copy", "groups"),
        ("copy-once", "transactions"),
        ("txn", "transactions"),
        ("share", "share"),
    ],
)
def test_more_bugs_and_every_second_time_faults(monkeypatch, workload, faults, seed):
    check(monkeypatch, workload, faults if seed % 2 else "quiet", seed)


@pytest.mark.guard
def test_the_checker_notices_if_waiting_requests_are_told_that_they_have_succeeded(monkeypatch):
    reply = guard._Reply.__call__

    def lying(self, error, *rest):
        reply(self, ErrorCode.NONE if self._guard.is_stopped else error, *rest)

    monkeypatch.setattr(guard._Reply, "__call__", lying)
    verdicts = (finished(monkeypatch, "offsets", "quiet", seed).verdict() for seed in range(1, 21))
    assert any(verdict.valid is False for verdict in verdicts)
