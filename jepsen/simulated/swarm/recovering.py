"""Tests `quorate cluster recover`, which forces one broker's replicas back into service when the
other brokers are lost.

The test works on a snapshot of the broker's volume, so the simulated cluster itself goes on. It
flips bits in some partitions, kills the command at random disk calls, and repeats it. Then the
broker must serve all records that the command's first preview promised to keep.

Sometimes a second broker has survived too. The command is then run on it with the report of the
first recovery, and interrupted in the same way. That broker must then join the recovered cluster.
"""

import json
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from random import Random
from typing import Final

from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.draw import STORM_S
from jepsen.simulated.findings import Findings
from jepsen.simulated.mistakes import until
from jepsen.simulated.starts import any_call
from jepsen.simulated.swarm.delay_topics import check_recovered_delay_topics
from partitions.broker import recover
from partitions.broker.recover.object_store import NO_BUCKET
from partitions.testing.broker import SimBroker
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import SETTLE_US, fingerprint
from raftlog.errors import Misconfigured
from raftlog.testing.disk import PowerCut
from raftlog.types import METADATA_GROUP

CALLS_MAX: Final = 150
COMPACTION_US: Final = 3_000_000
"""Before the test of forced recovery snapshots a broker's disk, it may wait this long for log
compaction to run, so that the snapshot includes compacted files."""


async def rehearse(context: SimulatedContext, random: Random, findings: Findings) -> None:
    """Snapshot the disks of one or two brokers at a random moment during the faults. Then test
    `quorate cluster recover` on those snapshots, as if all other brokers were lost."""
    await context.pause(random.uniform(1, STORM_S + 1))
    cluster = context.cluster
    if random.random() < 0.5:
        await until(cluster, lambda: all(map(_compacted, cluster.running())), COMPACTION_US)
    candidates = [each for each in cluster.brokers.values() if not each.kept_down]
    if not candidates:
        return
    alone = SimCluster(cluster.seed, len(cluster.brokers), whole_trace=False)
    alone.reactor.run_until(cluster.reactor.now_us())
    alone.world.bucket.objects = dict(cluster.world.bucket.objects)
    original, *others = random.sample(candidates, min(len(candidates), random.randint(1, 2)))
    for each in (original, *others):
        alone.brokers[each.node].take_over(each, each.disk.copy(Random(random.random())))
    broker, survivors = alone.brokers[original.node], [alone.brokers[each.node] for each in others]
    held = [each for each in original.broker.manager.running() if each.end_offset]
    for rotten in [each for each in held if not each.config.remote_storage_enable]:
        for _ in range(random.choice((0, 0, 1, 3))):
            alone.damage(broker.node, rotten.topic, rotten.partition, random)
    compacted = _compacted(original)
    for paths in compacted.values():
        if random.random() < 0.7 and broker.disk.exists(path := random.choice(paths)):
            broker.disk.flip_bit(path, random.randrange(broker.disk.size(path)))
    try:
        first = _plan(broker, survivors, random)
    except Misconfigured as refusal:
        cluster.world.note(broker.node, "recovery refused", str(refusal))
        return
    _recover(alone, broker, survivors, first, random, findings)
    findings.checked["compacted salvages"] += sum(x.copy.group in compacted for x in first.salvages)


def _compacted(broker: SimBroker) -> dict[int, list[str]]:
    """Return the paths of the files that log compaction has written on this broker, and of their
    indexes, keyed by the partition's Raft group id."""
    paths = {
        group: [path for file in each.log.compacted.files if file.size for path in file.all_paths()]
        for group, each in broker.broker.manager.replicas.items()
    }
    return {group: found for group, found in paths.items() if found}


def _recover(
    alone: SimCluster,
    broker: SimBroker,
    survivors: list[SimBroker],
    first: recover.Forced,
    random: Random,
    findings: Findings,
) -> None:
    wall_ms, before = alone.reactor.wall_ms(), _look(broker)

    def force() -> None:
        if (plan := _plan(broker, survivors, random)).copies:
            recover.force(broker.disk, plan, wall_ms, part_bytes=_part_bytes(broker), random=random)

    def follow(other: SimBroker) -> None:
        forced = tuple(copy.group for copy in first.copies)
        written = recover.RecoveryReport(_look(broker).properties, before.copies, forced)
        report = recover.decode_report(json.dumps(recover.encode_report(written, first)), "report")
        plan = recover.plan_follow(_look(other), report)
        recover.follow(
            other.disk, plan, report, wall_ms, part_bytes=_part_bytes(other), random=random
        )

    _interrupt(broker, force, random)
    _check(alone, broker, first, findings)
    check_recovered_delay_topics(alone, broker, findings)
    if any(copy.group == METADATA_GROUP for copy in first.copies):
        for other in survivors:
            _interrupt(other, partial(follow, other), random)
            _check_joins(alone, other, findings)


def _interrupt(broker: SimBroker, command: Callable[[], None], random: Random) -> None:
    disk = broker.disk
    for is_last in (False, False, True):
        disk.cut_at_call = None if is_last else disk.calls + any_call(random, CALLS_MAX)
        with suppress(PowerCut):
            command()
        random.choice((disk.kill, disk.crash))()


def _look(broker: SimBroker) -> recover.ExaminedDirectory:
    return recover.examine(broker.disk, _part_bytes(broker))


def _part_bytes(broker: SimBroker) -> int:
    return broker.unchecked_settings["wal.part.bytes"]


def _plan(broker: SimBroker, survivors: list[SimBroker], random: Random) -> recover.Forced:
    """Plan the recovery of all Raft groups that need one, as the command's preview does, without
    changing the disk."""
    disk, me, calls = broker.disk, broker.replica, broker.disk.calls
    groups = [each.group for each in _look(broker).copies]
    here = recover.examine(disk, _part_bytes(broker), groups)
    copies = [
        each for each in here.copies if each.offline or (each.votes(me) and not each.alone(me))
    ]
    salvages = recover.plan_salvages(disk, copies, NO_BUCKET, _part_bytes(broker))
    assert disk.calls == calls, "the preview of a recovery has changed the disk"
    return recover.plan(
        here.properties,
        copies,
        [each.replica for each in survivors],
        accept_worse=True,
        digits=random.randbytes(8),
        address=broker.peer_address,
        salvages=salvages,
    )


def _check(alone: SimCluster, broker: SimBroker, plan: recover.Forced, findings: Findings) -> None:
    broker.start()
    manager, reactor = broker.broker.manager, alone.reactor

    def unserved() -> list[str]:
        """Describe each recovered partition that is offline, or that the broker does not lead up to
        the offset which the recovery promised. A partition of which the broker has no replica is no
        error: it may have been deleted or reassigned."""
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


def _check_joins(alone: SimCluster, other: SimBroker, findings: Findings) -> None:
    other.start()
    findings.checked["survivors"] += 1
    limit_us = alone.reactor.now_us() + SETTLE_US
    if not alone.reactor.run_until(lambda: other.broker.registered, limit_us=limit_us):
        findings.add("false-success", f"broker {other.node} has followed, and does not join")
