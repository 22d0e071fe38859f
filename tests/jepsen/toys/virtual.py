"""Runs a toy through the suite's live runner, nemesis and checkers, without threads or waiting."""

from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import NamedTuple
from unittest.mock import patch

import trio
import trio.testing

from jepsen.checkers.verdict import Verdict
from jepsen.disks.disks import Disks
from jepsen.faults import FAULTS, processes
from jepsen.histories.fault_words import DEFAULT_FAULTS
from jepsen.histories.garbage_collection import gc_disabled
from jepsen.histories.operation import INFO, NEMESIS, RUN, Op
from jepsen.live import runner, runs
from jepsen.live.runner import LivePlan, LiveRun
from jepsen.plugins import deadlines
from jepsen.systems.clocks import Clocks
from jepsen.workloads import WORKLOADS
from jepsen.workloads.workers import ClientWorker
from tests.jepsen.toys.catalog import DEFAULT
from tests.jepsen.toys.clock import Clock
from tests.jepsen.toys.cluster import FAILOVER_S, Cluster, Connection
from tests.jepsen.toys.services import Leases, State


class ToyVolumes:
    """Lets the nodes lose power. They have no files that could be damaged."""

    directories = SimpleNamespace(locate=lambda: "a toy has no files")

    def __init__(self, cluster):
        self._cluster = cluster

    def prepare(self):
        return ""

    def lose_power(self, nodes):
        for node in nodes:
            self._cluster.lose_power(self._cluster.nodes[node])
        return 0


class ToySystem:
    """The adapter of a toy."""

    nodes = (1, 2, 3)
    failover_s = FAILOVER_S
    optional_operations = frozenset(["abandon"])
    separate_clients = frozenset()
    no_transfers = no_replacements = no_reassignments = "a toy has none"
    clocks = Clocks(Path(), "a toy has none")

    def __init__(self, toy, clock, seed):
        self._toy = toy
        self.cluster = Cluster(clock, Random(f"toy/{seed}"), toy.bug, partial(State, toy.bug))
        self.links = self.cluster.links
        self.disks = Disks(Path(), self.nodes, "a toy has none")
        self.disks.volumes = ToyVolumes(self.cluster)
        self.leases = Leases(self.cluster) if toy.workload == "lock" else None
        self.highest_token = 0
        """The highest token that the resource behind a lock has seen."""

    def client(self, kind, node):
        connection = Connection(self.cluster, node, follows_leader=self._toy.follows_leader)
        return self._toy.client(self, connection)

    def leader(self):
        leader = max(self.cluster.leaders(), key=lambda node: node.term, default=None)
        return leader and leader.number

    def process_state(self, node):
        return self.cluster.nodes[node].process

    def ended(self):
        return []

    def kill(self, node):
        self.cluster.kill(self.cluster.nodes[node])

    terminate = kill

    def pause(self, node):
        if self.process_state(node) == "running":
            self.cluster.nodes[node].process = "paused"

    def resume(self, node):
        if self.process_state(node) == "paused":
            self.cluster.nodes[node].process = "running"

    def heal(self):
        for node in self.cluster.nodes.values():
            self.cluster.start(node)


class VirtualRun(LiveRun):
    def __init__(self, clock, *arguments):
        self.clock = clock
        super().__init__(*arguments)

    def now_ns(self):
        return int(self.clock.now * 1e9)

    def pause(self, seconds):
        return self.clock.sleep(seconds)


class VirtualWorker:
    """A `ClientWorker` whose coroutines run on the toys' clock."""

    def __init__(self, run, *arguments):
        self._clock = run.clock
        self._worker = ClientWorker(run, *arguments)

    def __getattr__(self, name):
        return lambda *arguments: self._clock.finish(getattr(self._worker, name)(*arguments))


class Outcome(NamedTuple):
    verdict: Verdict
    history: list[Op]


def with_its_fault(toy, seed, **options):
    """Return the plan of `quorate jepsen run --nemesis FAULT`."""
    if toy.fault == DEFAULT:
        return LivePlan(DEFAULT_FAULTS, None, seed, are_named=False, **options)
    return LivePlan([toy.fault], None, seed, **options)


def with_all_faults(toy, seed):
    """Return the plan of a run of `quorate jepsen test-all`, with `power` if the toy needs it."""
    faults = [name for name in FAULTS if name != "power" or toy.fault == name]
    return LivePlan(faults, None, seed, are_named=False)


def replay_of(schedule, seed, **options):
    """Return the plan of `quorate jepsen run --replay`."""
    names = list(dict.fromkeys(each.fault for each in schedule.faults))
    return LivePlan(names, None, seed, replay=schedule, **options)


def run(toy, plan, adapter=ToySystem):
    return run_and_record(toy, plan, adapter)[0]


@gc_disabled()
def run_and_record(toy, plan, adapter=ToySystem):
    """Return the outcome of a run, and its faults."""
    history = [Op(INFO, NEMESIS, RUN)]
    with closing(Clock()) as clock, _without_threads(clock, plan.seed):
        system, workload = adapter(toy, clock, plan.seed), WORKLOADS[toy.workload]()
        plan, _ = runs.injectable(plan, system, workload)
        live_run = VirtualRun(clock, plan, system, workload, history.append)
        trio.run(_run, live_run, clock=trio.testing.MockClock(autojump_threshold=0))
    live_run.record(INFO, NEMESIS, (RUN, "done"))
    verdict = runs.judge(history, toy.workload)
    verdict.figures |= live_run.figures()
    runs._doubt_faults(verdict, plan.faults)
    return Outcome(verdict, history), live_run.schedule


async def _run(live_run):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(live_run.clock.follow_trio)
        await live_run.run()
        nursery.cancel_scope.cancel()


def _without_threads(clock, seed):
    async def run_sync(function, *arguments, **options):
        await trio.lowlevel.checkpoint()
        return function(*arguments)

    stack = ExitStack()
    for owner, name, replacement in (
        (trio.to_thread, "run_sync", run_sync),
        (deadlines, "in_thread", lambda what, seconds, call: call()),
        (runs, "in_main_thread", lambda what, seconds, call: call()),
        (runner, "ClientWorker", VirtualWorker),
        (runner, "ThreadedClient", lambda open_client, results: open_client()),
        (processes, "time", SimpleNamespace(sleep=clock.advance)),
        # With these two, which Hypothesis uses as well, trio runs its tasks in a repeatable order.
        (trio._core._run, "_ALLOW_DETERMINISTIC_SCHEDULING", True),
        (trio._core._run, "_r", Random(seed)),
    ):
        stack.enter_context(patch.object(owner, name, replacement))
    return stack
