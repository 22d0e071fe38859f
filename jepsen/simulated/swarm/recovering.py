"""`quorate cluster recover` on the volume of a broker, as if all others were lost at that moment.

It works on a snapshot, so the run goes on. One partition may have a flipped bit. The command is
killed at any disk call, and repeated. Then the broker must serve all that the first preview showed.
"""

from __future__ import annotations

from contextlib import suppress
from random import Random
from typing import Final

from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.draw import STORM_S
from jepsen.simulated.starts import any_call
from jepsen.simulated.swarm.findings import Findings
from partitions import recover
from partitions.recover.object_store import NO_BUCKET
from partitions.testing.broker import SimBroker
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import SETTLE_US, fingerprint
from raftlog.errors import Misconfigured
from raftlog.testing.disk import PowerCut

CALLS_MAX: Final = 150


async def rehearse(context: SimulatedContext, random: Random, findings: Findings) -> None:
    """Take the snapshot at some moment of the storm, and recover it."""
    await context.pause(random.uniform(1, STORM_S + 1))
    cluster = context.cluster
    candidates = [each for each in cluster.brokers.values() if not each.kept_down]
    if not candidates:
        return
    original = random.choice(candidates)
    alone = SimCluster(cluster.seed, len(cluster.brokers), whole_trace=False)
    alone.reactor.run_until(cluster.reactor.now_us())
    alone.world.bucket.objects = dict(cluster.world.bucket.objects)
    broker = alone.brokers[original.node]
    broker.take_over(original, original.disk.copy(Random(random.random())))
    held = [each for each in original.broker.manager.replicas.values() if each.end_offset]
    if local := [each for each in held if not each.config.remote_storage_enable]:
        rotten = random.choice(local)
        for _ in range(random.randrange(3)):
            alone.damage(broker.node, rotten.topic, rotten.partition, random)
    try:
        first = _plan(broker, random)
    except Misconfigured as refusal:
        cluster.world.note(broker.node, "recovery refused", str(refusal))
        return
    plan = first
    for is_last in (False, False, True):
        disk = broker.disk
        disk.cut_at_call = None if is_last else disk.calls + any_call(random, CALLS_MAX)
        with suppress(PowerCut):
            if plan.copies:
                wall_ms = alone.reactor.wall_ms()
                recover.force(disk, plan, wall_ms, part_bytes=_part_bytes(broker), random=random)
        random.choice((disk.kill, disk.crash))()
        plan = plan if is_last else _plan(broker, random)
    _check(alone, broker, first, findings)


def _part_bytes(broker: SimBroker) -> int:
    return broker.unchecked_settings["wal.part.bytes"]


def _plan(broker: SimBroker, random: Random) -> recover.Forced:
    """The preview for all groups that need a recovery."""
    disk, me, calls = broker.disk, broker.replica, broker.disk.calls
    groups = [each.group for each in recover.examine(disk, _part_bytes(broker)).copies]
    here = recover.examine(disk, _part_bytes(broker), groups)
    copies = [
        each for each in here.copies if each.offline or (each.votes(me) and not each.alone(me))
    ]
    salvages = recover.plan_salvages(disk, copies, NO_BUCKET, _part_bytes(broker))
    assert disk.calls == calls, "the preview of a recovery has changed the disk"
    return recover.plan(
        here.properties,
        copies,
        (),
        accept_worse=True,
        digits=random.randbytes(8),
        address=broker.peer_address,
        salvages=salvages,
    )


def _check(alone: SimCluster, broker: SimBroker, plan: recover.Forced, findings: Findings) -> None:
    broker.start()
    manager, reactor = broker.broker.manager, alone.reactor

    def unserved() -> list[str]:
        """A partition that was deleted, or had moved away, may be gone."""
        return [
            f"{copy.name} up to offset {copy.last.offset} {manager.offline.get(copy.group, '')}"
            for copy in plan.copies
            if copy.group in manager.offline
            or (
                (replica := manager.replicas.get(copy.group)) is not None
                and not (replica.is_leader and replica.high_watermark >= copy.last.offset)
            )
        ]

    findings.checked["forced recoveries"] += 1
    findings.checked["salvages"] += len(plan.salvages)
    if not reactor.run_until(lambda: not unserved(), limit_us=reactor.now_us() + SETTLE_US):
        findings.add("false-success", f"a forced recovery does not bring back {unserved()[0]}")
    broker.disk.evict(share=0)
    for copy in plan.copies:
        if (replica := manager.replicas.get(copy.group)) is not None:
            fingerprint(replica, replica.log.last().index + 1, replica.local_start_offset)
