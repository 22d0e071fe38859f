"""Runs a workload on virtual time: faults, the final heal, last reads, and checks of replicas.

The last checks compare all replicas of each partition, in memory and on disk. A history of client
operations could not reveal that they differ.
"""

from collections.abc import Coroutine, Iterator
from contextlib import aclosing
from random import Random
from typing import Any, Final, NamedTuple

from jepsen.checkers.verdict import Verdict
from jepsen.faults import evidence, new_fault
from jepsen.histories.operation import INFO, NEMESIS, RUN
from jepsen.simulated import starts, tiering
from jepsen.simulated.client import PARTITIONS, TOPIC
from jepsen.simulated.context import CLIENT_POOLS, SimulatedContext
from jepsen.simulated.faults import FAULTS
from jepsen.simulated.health import HealthCheck
from jepsen.simulated.mistakes import COPY, LOSSES, MISTAKES
from jepsen.simulated.plan import SimulationPlan
from jepsen.simulated.schedule import ScheduledFault
from jepsen.simulated.system import FaultedBrokers, SimSystem
from jepsen.workloads import WORKLOADS, judging
from jepsen.workloads.queue import QueueWorkload
from jepsen.workloads.workers import ClientWorker
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import (
    check_copies,
    check_directories,
    check_loops,
    settle,
)
from partitions.testing.network import US
from raftlog.testing.network import LinkQuality

REPLICAS: Final = 3
INITIAL_VOTERS: Final = (1, 2, 3)
LIMIT_US: Final = 400 * US
"""A simulation counts as stuck, and fails, if it has not finished after this much virtual time."""
COMPACTED: Final = {
    "cleanup.policy": "compact",
    "min.cleanable.dirty.ratio": "0",
    "segment.bytes": "2048",
}
LIGHT_CLIENTS, LIGHT_RATE = 3, 10.0
KIB: Final = 1024
SLOW: Final = LinkQuality(delay_min_us=5_000, delay_max_us=20_000)
"""Some simulations use this slow network, in which a round trip takes a considerable part of a
heartbeat interval."""


class Parameters(NamedTuple):
    """The randomly chosen conditions of a simulated run, other than its faults: record size,
    segment size, network quality and the limit on open files. One run gets few harsh values, but
    many runs together cover them all."""

    padding_bytes_max: int
    """Clients pad the value of each record with up to this many bytes."""
    segment_bytes: int
    """Of the workload's topic. Small values make the brokers roll segments often, which exercises
    their recovery after a crash."""
    wire: LinkQuality
    """Every link of the network has this delay and loss."""
    spare_descriptors: int
    """A broker has this many file descriptors above its minimum. With few, it has to close files
    that are not synced yet."""

    @classmethod
    def draw(cls, random: Random) -> Parameters:
        """Choose a simulation's record size, segment size, network quality and limit on open files
        at random."""
        padding = random.choice((0, 0, 200, 3_000, 30_000))
        segment = random.choice((2, 16, 128, 1024)) * KIB
        wires = (LinkQuality(), LinkQuality(loss=0.01), LinkQuality(slow=0.02), SLOW)
        return cls(padding, segment, random.choice(wires), random.choice((0, 20, 1 << 20, 1 << 20)))


class SimulatedRun:
    """One simulated Jepsen test: the cluster, clients and faults that a `SimulationPlan`
    describes."""

    def __init__(self, plan: SimulationPlan) -> None:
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
            plan.seed, plan.scenario.brokers, voters=INITIAL_VOTERS, settings=dict(settings)
        )
        self.effects: list[dict[str, Any]] = []
        """For the report: each injected fault, and whether it was seen to have an effect."""
        self._plan = plan
        self._scenario = plan.scenario
        self._system = SimSystem(self.cluster, self._parameters.padding_bytes_max)
        self._system.compacted = self._compacted
        self.context = SimulatedContext(self._system, workload, pool)
        planned = [step.fault.partition(" ")[0] for _, step in plan._replace(only=None).steps()]
        self.context.planned = frozenset(planned)
        if not self.context.planned.isdisjoint((*LOSSES, "rot")):
            self.context.replicas_min = REPLICAS
        if COPY in planned:
            self.context.usable.pop()
        self.cluster.world.network.set_quality(self._parameters.wire)
        # A bit that flips in a closed, unsynced file is a failed sync, which ends the broker.
        if "rot" not in planned:
            for broker in self.cluster.brokers.values():
                broker.spare_descriptors = self._parameters.spare_descriptors

    def run(self) -> None:
        """Run the simulation. Raises the first error found in it."""
        self.cluster.run(self._story(), limit_us=LIMIT_US)

    def verdict(self) -> Verdict:
        """Run the workload's checkers on the history, and return their verdict."""
        return judging.judge(self.context.history, self.context.workload)

    async def _story(self) -> None:
        cluster, context, spawn = self.cluster, self.context, self.cluster.spawn
        await self._begin()
        health = HealthCheck(cluster)
        tasks = [spawn(work) for work in self._activities()]
        await self._disturb()
        for each in (context, *context.beside):
            each.healed = True
        for task in tasks:
            await task
        # fast links: small segments need a fetch per batch, so thousands of round trips
        cluster.world.network.set_quality(LinkQuality())
        await settle(cluster, TOPIC, PARTITIONS)
        if self.tiers is not None:
            await self.tiers.check_objects()
        for each in (context, *context.beside):
            # One reader of a queue is enough, as it needs thousands of round trips.
            readers = 1 if isinstance(each.workload, QueueWorkload) else len(cluster.brokers)
            for reading in [spawn(self._read_all(each, number)) for number in range(readers)]:
                await reading
        await self._after_reads()
        check_loops(cluster)
        await check_directories(cluster)
        for topic in cluster.brokers[1].broker.metadata.image.topics.values():
            await settle(cluster, topic.name, len(topic.partitions))
            check_copies(cluster, topic.name, len(topic.partitions))
        await health.check()
        if self.tiers is not None:
            await self.tiers.check_deletion()
        context.record(INFO, NEMESIS, (RUN, "done"))

    def _activities(self) -> Iterator[Coroutine[Any, Any, None]]:
        """Yield the coroutines that run during the faults and end after the heal: clients and
        background tasks."""
        for each in (self.context, *self.context.beside):
            yield from (self._work(each, number) for number in range(each.pool.size))
        if self._scenario.background_task is not None:
            yield self._scenario.background_task(self.context, self._plan.random("companion"))
        if self.tiers is not None:
            yield self.tiers.use()

    async def _prepare(self) -> None:
        if self._scenario.prepare is not None:
            await self._scenario.prepare(self.context)

    async def _age(self) -> None:
        """Do nothing. A subclass may change the cluster's stored state here, when all topics exist
        and no client has started."""

    async def _after_reads(self) -> None:
        """Do nothing. A subclass may add steps here, after the final reads and before the replicas
        are compared."""

    async def _begin(self) -> None:
        """Start the brokers, and wait until every partition has a leader."""
        cluster = self.cluster
        cluster.start()
        await self._prepare()
        configs = {"segment.bytes": str(self._parameters.segment_bytes)}
        configs |= COMPACTED if self._compacted else {}
        configs |= tiering.CONFIGS if self._plan.is_tiered else {}
        await cluster.client().create_topic(TOPIC, PARTITIONS, REPLICAS, configs)
        await self._age()
        while any(cluster.leader(TOPIC, n) is None for n in range(PARTITIONS)):
            await cluster.sleep(US // 50)
        if self._plan.is_tiered:
            self.tiers = tiering.Tiers(self.context, self._plan.random("tiers"))
        self.context.begin()

    async def _work(self, context: SimulatedContext, number: int) -> None:
        async with aclosing(self._worker(context, number)) as worker:
            await worker.work()

    async def _read_all(self, context: SimulatedContext, number: int) -> None:
        """Do the workload's final read, in which a new client reads back all data after the
        faults."""
        async with aclosing(self._worker(context, context.pool.size + number)) as worker:
            await worker.read_all()

    def _worker(self, context: SimulatedContext, number: int) -> ClientWorker:
        return ClientWorker(context, number, Random(f"user/{self.cluster.seed}/{number}"))

    async def _disturb(self) -> None:
        """Inject all scheduled faults, and run the scenario's script if it has one. Then start the
        brokers that are still down, and let the clients work for the scenario's calm period."""
        for fault in [self.cluster.spawn(self._fault(*step)) for step in self._plan.steps()]:
            await fault
        if self._scenario.script is not None:
            await self._scenario.script(self.context)
        self.cluster.start()
        await self.context.pause(max(self._scenario.calm_s, self.context.pool.calm_s))
        if self.context.resting:
            await settle(self.cluster, TOPIC, PARTITIONS)  # without help from writes

    async def _fault(self, number: int, step: ScheduledFault) -> None:
        context, random = self.context, self._plan.random(f"fault {number}")
        await context.pause(step.at_s)
        name, _, whom = step.fault.partition(" ")
        until_us = context.now_us() + int(step.lasts_s * US)
        brokers = FaultedBrokers(self._system, whom, random, until_us)
        system: Any = brokers  # it has the members of `System` that faults use
        fault = new_fault(name, random, FAULTS | MISTAKES | starts.FAULTS)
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
