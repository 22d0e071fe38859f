"""Runs a workload on virtual time: faults, the final heal, last reads, and checks of replicas.

The last checks compare all replicas of each partition, in memory and on disk. No history can show
this.
"""

from __future__ import annotations

import traceback
from collections.abc import Sequence
from contextlib import aclosing
from dataclasses import dataclass
from hashlib import sha256
from random import Random
from typing import Any, Final, NamedTuple

from jepsen.checkers.coverage import TIERING, doubt_tiering
from jepsen.checkers.verdict import Verdict, merged
from jepsen.faults import evidence, new_fault
from jepsen.histories.operation import INFO, INVOKE, NEMESIS, RUN, Op, named
from jepsen.simulated import tiering
from jepsen.simulated.client import PARTITIONS, TOPIC
from jepsen.simulated.context import CLIENT_POOLS, SimulatedContext
from jepsen.simulated.faults import FAULTS
from jepsen.simulated.health import HealthCheck
from jepsen.simulated.mistakes import MISTAKES
from jepsen.simulated.plan import Plan
from jepsen.simulated.schedule import Step
from jepsen.simulated.system import Brokers, SimSystem
from jepsen.workers import Worker
from jepsen.workloads import WORKLOADS, judging
from jepsen.workloads.queue import Queue
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import (
    anomaly_of,
    check_copies,
    check_directories,
    check_loops,
    settle,
)
from partitions.testing.logs import quiet_logs
from partitions.testing.network import US
from raftlog.boundary import watching
from raftlog.testing.network import LinkQuality

REPLICAS: Final = 3
FOUNDERS: Final = (1, 2, 3)
LIMIT_US: Final = 400 * US
"""Longer than any run that makes progress."""
COMPACTED: Final = {
    "cleanup.policy": "compact",
    "min.cleanable.dirty.ratio": "0",
    "segment.bytes": "2048",
}
LIGHT_CLIENTS, LIGHT_RATE = 3, 10.0
KIB: Final = 1024
SLOW: Final = LinkQuality(delay_min_us=5_000, delay_max_us=20_000)
"""Slow links: a round trip takes a considerable part of a heartbeat interval."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one run."""

    plan: Plan
    verdict: Verdict
    history: Sequence[Op]
    digest: str
    """SHA-256 of the trace."""
    operations: int
    simulated_us: int
    trace: str
    """All events, and the traceback of an exception, if any."""


class Parameters(NamedTuple):
    """The random parameters of a run that do not concern the faults. Each run has few
    difficulties; many runs have all of them."""

    padding_bytes_max: int
    """Maximum size of the padding in each record."""
    segment_bytes: int
    """Small segments are rolled often, and recovered after a crash."""
    wire: LinkQuality
    """The quality of every link."""
    spare_descriptors: int
    """Descriptors above the least that a broker needs. With few, files are closed unsynced."""

    @classmethod
    def draw(cls, random: Random) -> Parameters:
        """Draw the parameters."""
        padding = random.choice((0, 0, 200, 3_000, 30_000))
        segment = random.choice((2, 16, 128, 1024)) * KIB
        wires = (LinkQuality(), LinkQuality(loss=0.01), LinkQuality(slow=0.02), SLOW)
        return cls(padding, segment, random.choice(wires), random.choice((0, 20, 1 << 20, 1 << 20)))


def run_seed(workload: str, faults: str | Sequence[str], seed: int) -> Outcome:
    """Simulate one seed of a scenario, or of random faults, and check the history."""
    return simulate(Plan(workload, faults if isinstance(faults, str) else tuple(faults), seed))


def simulate(plan: Plan) -> Outcome:
    """Run until the end, or until the first exception, which is reported as an anomaly."""
    run, inside, found = Run(plan), Verdict(valid=True), ""
    with quiet_logs(), watching():  # also an exception that could be contained ends the run
        try:
            run.run()
        except Exception as error:  # every exception in a simulation is an anomaly
            found, said = traceback.format_exc(), _when(error, run.context.history)
            inside = Verdict(valid=False, anomalies={anomaly_of(error): [said]})
    if run.tiers is not None:
        inside.figures[TIERING] = run.tiers.figures()
    cluster, history = run.cluster, run.context.history
    inside.figures |= evidence.figures(sorted(run.effects, key=lambda row: row["at_s"]))
    inside.figures |= run.context.figures
    trace = "".join(line + "\n" for line in cluster.trace.lines())
    verdict = merged([judging.judge(history, run.context.workload), inside])
    doubt_tiering(verdict)
    return Outcome(
        plan,
        verdict,
        history,
        sha256(trace.encode()).hexdigest(),
        sum(op.type == INVOKE for op in history),
        cluster.reactor.now_us(),
        trace + found,
    )


def _when(error: Exception, history: Sequence[Op]) -> str:
    last = next((op for op in reversed(history) if op.process != NEMESIS), None)
    return f"{error}\n{f'after {named(last)}' if last else 'before the first operation'}"


class Run:
    """The run of one plan."""

    def __init__(self, plan: Plan) -> None:
        workload = WORKLOADS[plan.workload]()
        pool, is_tiered = CLIENT_POOLS[workload.client], plan.is_tiered
        settings = {**pool.settings, **plan.scenario.settings}
        self._parameters = Parameters.draw(plan.random("conditions"))
        if plan.scenario.light:
            pool = pool._replace(size=min(pool.size, LIGHT_CLIENTS), rate=LIGHT_RATE)
        if is_tiered:
            settings |= tiering.SETTINGS
            pool = pool._replace(size=tiering.CLIENTS, rate=tiering.RATE, calm_s=0)
            self._parameters = self._parameters._replace(
                padding_bytes_max=tiering.PADDING_BYTES_MAX
            )
        self.tiers: tiering.Tiers | None = None
        self._compacted = plan.scenario.compacted and workload.client == "share"
        if self._compacted:
            settings = {**settings, "log.cleaner.backoff.ms": "300"}
        self.cluster = SimCluster(
            plan.seed, plan.scenario.brokers, voters=FOUNDERS, settings=dict(settings)
        )
        self._readers = len(self.cluster.brokers)
        """The number of clients for the last reads."""
        if isinstance(workload, Queue):
            self._readers = 1  # one is enough, as it needs thousands of round trips
        self.effects: list[dict[str, Any]] = []
        """See `evidence.EFFECTS`."""
        self._plan = plan
        self._scenario = plan.scenario
        self._system = SimSystem(self.cluster, self._parameters.padding_bytes_max)
        self._system.compacted = self._compacted
        self.context = SimulatedContext(self._system, workload, pool)
        planned = [step.fault.partition(" ")[0] for _, step in plan._replace(only=None).steps()]
        self.context.planned = frozenset(planned)
        self.cluster.world.network.set_quality(self._parameters.wire)
        # A bit that flips in a closed, unsynced file is a failed sync, which ends the broker.
        if "rot" not in planned:
            for broker in self.cluster.brokers.values():
                broker.spare_descriptors = self._parameters.spare_descriptors

    def run(self) -> None:
        """Run the simulation. Raises the first error found in it."""
        self.cluster.run(self._story(), limit_us=LIMIT_US)

    async def _story(self) -> None:
        cluster, context, spawn = self.cluster, self.context, self.cluster.spawn
        await self._begin()
        health = HealthCheck(cluster)
        tasks = [spawn(self._work(number)) for number in range(context.pool.size)]
        if self._scenario.background_task is not None:
            background_task = self._scenario.background_task(
                context, self._plan.random("companion")
            )
            tasks.append(spawn(background_task))
        if self.tiers is not None:
            tasks.append(spawn(self.tiers.use()))
        await self._disturb()
        context.healed = True
        for task in tasks:
            await task
        # fast links: small segments need a fetch per batch, so thousands of round trips
        cluster.world.network.set_quality(LinkQuality())
        await settle(cluster, TOPIC, PARTITIONS)
        if self.tiers is not None:
            await self.tiers.check_objects()
        for reading in [spawn(self._read_all(number)) for number in range(self._readers)]:
            await reading
        check_loops(cluster)
        await check_directories(cluster)
        for topic in cluster.brokers[1].broker.metadata.image.topics.values():
            await settle(cluster, topic.name, len(topic.partitions))
            check_copies(cluster, topic.name, len(topic.partitions))
        await health.check()
        if self.tiers is not None:
            await self.tiers.check_deletion()
        context.record(INFO, NEMESIS, (RUN, "done"))

    async def _begin(self) -> None:
        """Start the brokers, and wait until every partition has a leader."""
        cluster = self.cluster
        cluster.start()
        if self._scenario.prepare is not None:
            await self._scenario.prepare(self.context)
        configs = {"segment.bytes": str(self._parameters.segment_bytes)}
        configs |= COMPACTED if self._compacted else {}
        configs |= tiering.CONFIGS if self._plan.is_tiered else {}
        await cluster.client().create_topic(TOPIC, PARTITIONS, REPLICAS, configs)
        while any(cluster.leader(TOPIC, n) is None for n in range(PARTITIONS)):
            await cluster.sleep(US // 50)
        if self._plan.is_tiered:
            self.tiers = tiering.Tiers(self.context, self._plan.random("tiers"))
        self.context.begin()

    async def _work(self, number: int) -> None:
        async with aclosing(self._worker(number)) as worker:
            await worker.work()

    async def _read_all(self, number: int) -> None:
        """Read all data with a new client."""
        async with aclosing(self._worker(self.context.pool.size + number)) as worker:
            await worker.read_all()

    def _worker(self, number: int) -> Worker:
        return Worker(self.context, number, Random(f"user/{self.cluster.seed}/{number}"))

    async def _disturb(self) -> None:
        """Inject all faults, and wait until all brokers are up."""
        for fault in [self.cluster.spawn(self._fault(*step)) for step in self._plan.steps()]:
            await fault
        if self._scenario.script is not None:
            await self._scenario.script(self.context)
        self.cluster.start()
        await self.context.pause(max(self._scenario.calm_s, self.context.pool.calm_s))
        if self.context.resting:
            await settle(self.cluster, TOPIC, PARTITIONS)  # without help from writes

    async def _fault(self, number: int, step: Step) -> None:
        context, random = self.context, self._plan.random(f"fault {number}")
        await context.pause(step.at_s)
        name, _, whom = step.fault.partition(" ")
        until_us = context.now_us() + int(step.lasts_s * US)
        brokers = Brokers(self._system, whom, random, until_us)
        system: Any = brokers  # it has the members of `System` that faults use
        fault = new_fault(name, random, FAULTS | MISTAKES)
        kind, began_ns, targets = name.partition(":")[0], context.now_ns(), fault.begin(system)
        context.begin_fault(number, kind, targets)
        while (left_s := (until_us - context.now_us()) / US) > 0:
            await context.pause(min(fault.changes_s, left_s))
            fault.change(system)
        fault.observe(system)
        fault.end(system)
        await brokers.heal()
        context.end_fault(number)
        self.effects.append(evidence.row(kind, targets, began_ns, fault.evidence(system)))
