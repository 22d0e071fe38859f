"""Runs one swarm test: an ordinary simulated run, plus the extra workloads, topics, background
activities and checks that its seed has chosen at random."""

from collections.abc import Coroutine, Iterator
from contextlib import redirect_stderr
from dataclasses import replace
from io import StringIO
from typing import Any, Final
from unittest.mock import patch

from jepsen.checkers.verdict import Verdict, merged
from jepsen.simulated import background_tasks, delays, operator, store, tiering
from jepsen.simulated.client import TOPIC
from jepsen.simulated.context import CLIENT_POOLS, ClientPool, SimulatedContext
from jepsen.simulated.draw import (
    FEATURES,
    SICK_BROKERS,
    SLOW_CLIENTS,
    STORM_S,
    UNSYNCED_BYTES,
    Draw,
)
from jepsen.simulated.findings import Findings
from jepsen.simulated.plan import SimulationPlan
from jepsen.simulated.run import LIMIT_US, REPLICAS, SimulatedRun
from jepsen.simulated.swarm import (
    commands,
    lone_faults,
    queues,
    recovering,
    retries,
    staging,
    stop_hooks,
)
from jepsen.simulated.swarm.backups import Backups
from jepsen.simulated.swarm.copying import Copying, Mirroring
from jepsen.simulated.swarm.groups import DeletionDraw, Deletions, FullDisks, FullDisksDraw
from jepsen.simulated.swarm.healing import Healing
from jepsen.simulated.swarm.histories import CloneScript, RestoreDraw, RestoreScript
from jepsen.simulated.swarm.ledgers import Ledger
from jepsen.simulated.swarm.old_age import INT32_MAX, near_end
from jepsen.simulated.swarm.old_groups import OldGroups
from jepsen.simulated.swarm.queues import DrawnQueue
from jepsen.simulated.swarm.sick_brokers import SickBrokers, SicknessDraw
from jepsen.simulated.swarm.slow_clients import CrowdDraw, SlowClients
from jepsen.simulated.swarm.stops import StopScript
from jepsen.simulated.swarm.throttled_disks import ThrottledDisks
from jepsen.simulated.swarm.tight_repair import TightRepair
from jepsen.simulated.swarm.watches import RedundancyWatch, check_rest
from jepsen.workloads import WORKLOADS, judging
from metadata.cluster.feature_levels import LEVEL_FEATURE, LEVEL_MAX, TIERED_STORAGE
from metadata.cluster.quorum import controller
from partitions.clients.kafka import ClientError
from partitions.testing.copies import SETTLE_US, Violation, settle
from raftlog.testing import thresholds

PACKAGES: Final = ("raftlog", "metadata", "partitions")
JOBS: Final = "jobs"
"""The share-group workload uses this topic when it runs beside another workload in the same
simulation."""
SIDE_POOL: Final = ClientPool(3, 20.0)


class SwarmRun(SimulatedRun):
    """One swarm test: a simulated run with extra workloads, topics, background activities and
    checks, which its seed chooses at random.

    It has three phases: overlapping random faults, single faults on the healed cluster, and an idle
    period in which the brokers' use of resources must stop growing.
    """

    def __init__(self, plan: SimulationPlan, draw: Draw) -> None:
        super().__init__(plan)
        self._draw, self._findings = draw, Findings()
        self._tiny = thresholds.draw(thresholds.declared(*PACKAGES), plan.seed, draw.tiny_share)
        network = self.cluster.world.network
        network.set_quality(replace(network.quality, bytes_per_s=draw.link_bytes_per_s))
        context = self.context
        context.pool = context.pool._replace(calm_s=0)
        self._sides = {
            name: SimulatedContext(self._system, WORKLOADS[name](), SIDE_POOL)
            for name in draw.sides
            if name != plan.workload
        }
        context.beside += self._sides.values()
        for broker in self.cluster.brokers.values():
            broker.settings |= self._settings()
            broker.unchecked_settings["wal.part.bytes"] = draw.wal_part_bytes
            if draw.has_little_memory or "disk-hang" in draw.lone_faults:
                broker.unsynced_bytes = UNSYNCED_BYTES
        self._ledgers = [
            Ledger(context, f"ledger-{number}", features, plan.random(f"ledger {number}"))
            for number, features in enumerate(draw.ledgers)
        ]
        self._copying: Copying | None = None
        for name, kind in ("backup", Backups), ("mirror", Mirroring):
            if name in draw.activities:
                self._copying = kind(context, plan.random(name), self._findings)
        self._queue: DrawnQueue | None = None
        if draw.dead_letter_topic:
            self._queue = DrawnQueue(
                context, draw.dead_letter_topic, plan.random("queue"), self._findings
            )
        self._old = OldGroups(self.cluster, plan.random("old groups")) if draw.is_old else None
        RedundancyWatch(self.cluster)

    def _settings(self) -> dict[str, str]:
        draw = self._draw
        settings = dict(operator.SETTINGS) if "operators" in draw.activities else {}
        settings |= {"log.dirs.free.bytes.min": str(lone_faults.RESERVE_BYTES)}
        if draw.level >= TIERED_STORAGE:
            seldom = {} if self._plan.is_tiered else {"remote.log.manager.task.interval.ms": "400"}
            settings |= tiering.SETTINGS | seldom
        for side in self._sides.values():
            settings |= CLIENT_POOLS[side.workload.client].settings
        settings |= store.SETTINGS if "store" in draw.activities else {}
        if "flood" in draw.lone_faults:
            settings |= lone_faults.FLOOD_SETTINGS
        return settings | dict(draw.settings)

    def run(self) -> None:
        note = self.cluster.world.note
        note(-1, "draw", self._draw)
        note(-1, "thresholds", *[f"{each}={value}" for each, value in self._tiny.items()])
        # Commands report their progress on stderr.
        with thresholds.replaced(self._tiny), redirect_stderr(StringIO()):
            with patch.object(controller, "LEVEL_MAX", self._draw.level):
                self.cluster.start()
                self.cluster.run(self.cluster.all_alive(), limit_us=LIMIT_US)
            super().run()
            self._run_other_clusters()

    def _run_other_clusters(self) -> None:
        seed, random, settings = self._plan.seed, self._plan.random, dict(self._draw.settings)
        if "healing" in self._draw.activities:
            Healing(seed, random("healing"), settings).run(self._findings)
            TightRepair(seed, random("repair")).run(self._findings)
        if "hooks" in self._draw.activities:
            StopScript(seed, random("stop")).run(self._findings)
        if "restore" in self._draw.activities:
            restore = RestoreDraw.draw(random("restore's draw"))
            restore = restore._replace(is_old=self._draw.is_old and restore.is_prepared)
            RestoreScript(seed, random("restore"), restore, settings).run(self._findings)
        if "clone" in self._draw.activities:
            CloneScript(seed, random("clone"), settings).run(self._findings)
        if "full-disks" in self._draw.activities:
            disks = FullDisksDraw.draw(random("full disks"))
            FullDisks(seed, settings).run(disks, self._findings)
        if SICK_BROKERS in self._draw.activities:
            sickness = SicknessDraw.draw(random("sickness"))
            SickBrokers(seed, settings, sickness.brokers).run(sickness, self._findings)
        if self._draw.disk_bytes_per_s:
            ThrottledDisks(seed, random("disks"), self._draw.disk_bytes_per_s).run(self._findings)
        if SLOW_CLIENTS in self._draw.activities:
            SlowClients(seed, CrowdDraw.draw(random("crowd"))).run(self._findings)
        if "deletions" in self._draw.activities:
            deletions = [DeletionDraw.draw(random(f"deletion {number}")) for number in range(4)]
            Deletions(seed, settings).run(deletions, self._findings)

    async def _prepare(self) -> None:
        client, draw = self.cluster.client(), self._draw
        if "operators" in draw.activities:
            await operator.prepare(self.context)
        for ledger in self._ledgers:
            await ledger.create(client)
        if self._queue is not None:
            await self._queue.create()
        if "delay" in (*draw.sides, self._plan.workload):
            await delays.prepare(self.context)
        if "share" in self._sides:
            partitions = self._system.share_partitions = {
                k: (JOBS, k) for k in self._system.share_partitions
            }
            own = FEATURES[draw.queue_feature].configs if draw.queue_feature else {}
            self._system.compacted = draw.queue_feature == "compaction"
            await client.create_topic(
                JOBS, len(partitions), REPLICAS, {"segment.bytes": "2048", **own}
            )
        if self._copying is not None:
            await self._copying.prepare()

    async def _age(self) -> None:
        if self._old is None:
            return
        shared: dict[str, list[tuple[str, int]]] = {}
        if "share" in self._sides:
            shared["jepsen-share"] = [*self._system.share_partitions.values()]
        if self._queue is not None:
            shared[queues.GROUP] = [(queues.TOPIC, 0)]
        names = [each.name for each in self._ledgers if "transactions" in each.features]
        if self.context.workload.client == "txn":
            names += [f"client-{number}" for number in range(1, self.context.pool.size, 2)]
        await self._old.create(shared, names)
        random = self._plan.random("sequences")
        self._system.first_sequence = near_end(random, INT32_MAX)
        for ledger in self._ledgers:
            ledger.first_sequence = near_end(random, INT32_MAX)

    def _activities(self) -> Iterator[Coroutine[Any, Any, None]]:
        yield from super()._activities()
        context, random, drawn = self.context, self._plan.random, self._draw.activities
        yield from (ledger.write() for ledger in self._ledgers)
        yield from (ledger.keeper.work() for ledger in self._ledgers if ledger.keeper)
        if self._queue is not None:
            yield from (self._queue.work(), self._queue.replay())
        if self._old is not None:
            yield from self._old.activities(lambda: context.healed)
        if "operators" in drawn:
            yield operator.administer(context, random("operators"), count=2)
        if "moves" in drawn:
            yield commands.move(context, random("moves"))
        if "trims" in drawn and self.tiers is None:
            yield background_tasks.trim(context, random("trims"))
        if "hooks" in drawn:
            yield stop_hooks.compete(context, random("hooks"), self._findings)
        if "store" in drawn:
            yield store.use_store(self.cluster, random("store"), lambda: context.healed)
        if "recovery" in drawn:
            yield recovering.rehearse(context, random("recovery"), self._findings)
        if self._copying is not None:
            yield self._copying.follow()
        if self._draw.level < LEVEL_MAX:
            yield self._raise_level()

    async def _raise_level(self) -> None:
        """Upgrade to the highest feature level during the faults. Retry, because that is refused
        while a broker is missing."""
        context, client = self.context, self.cluster.client()
        await context.pause(self._plan.random("level").uniform(0, STORM_S))
        while True:
            try:
                return await client.update_features(LEVEL_FEATURE, LEVEL_MAX)
            except ClientError as error:
                if context.healed and context.now_us() > context.changed_us + SETTLE_US:
                    raise Violation(
                        "refused-command",
                        "the cluster's feature level still cannot be raised long after the last "
                        f"fault: {error}",
                    ) from error
            await context.pause(0.2)

    async def _after_reads(self) -> None:
        cluster, draw, findings = self.cluster, self._draw, self._findings
        self.context.check_processes()
        if self._queue is not None:
            await self._queue.check()
        if self._old is not None:
            await self._old.check(findings)
        if draw.lone_faults or "refill" in draw.activities:
            await cluster.client().create_topic(lone_faults.TOPIC, lone_faults.PARTITIONS, REPLICAS)
        for topic in commands.newest_image(cluster).topics.values():
            await settle(cluster, topic.name, len(topic.partitions))
        await self._check_health()
        for name in draw.lone_faults:
            fault = lone_faults.LoneFault(self.context, self._plan.random(name), findings)
            await fault.run(name)
        if draw.has_late_retry:
            await retries.retry_after_truncation(cluster, self._plan.random("retry"), findings)
        if "refill" in draw.activities:
            await commands.re_replicate(
                cluster, lone_faults.TOPIC, self._plan.random("refill"), findings
            )
        if "staging" in draw.activities:
            await staging.run_beside(cluster, self._plan.random("staging"), findings)
        await check_rest(cluster)
        for ledger in self._ledgers:
            await ledger.check(findings)
        if self._copying is not None:
            kept = [each.name for each in self._ledgers if "retention" not in each.features]
            await self._copying.finish([TOPIC, *kept])
        self.context.check_processes()

    async def _check_health(self) -> None:
        """Check that the cluster reports itself healthy after the faults, unless one of them has
        lasting effects."""
        context = self.context
        if context.has_planned("rot", "bucket", "clone", "old-copy"):
            return
        due_us = context.now_us() + SETTLE_US
        while reasons := await commands.complaints(self.cluster):
            if context.now_us() > due_us:
                raise Violation(
                    "wrong-health",
                    "the cluster still reports health problems long after the last fault: "
                    f"{reasons}",
                )
            await context.pause(0.5)
        self._findings.checked["health"] += 1

    def verdict(self) -> Verdict:
        verdicts = [super().verdict(), self._findings.verdict()]
        doubts = []
        for name, side in self._sides.items():
            own = judging.judge(side.history, side.workload)
            found = {kind: [f"{name}: {each[0]}"] for kind, each in own.anomalies.items()}
            verdicts.append(Verdict(own.valid, found))
            doubts += [f"{name}: {doubt}" for doubt in own.doubts()]
            if not own.valid:
                for op in side.history:
                    self.cluster.world.note(-1, name, op)
        whole = merged(verdicts)
        for doubt in doubts:
            whole.doubt(doubt)
        return whole
