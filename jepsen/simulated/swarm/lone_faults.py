"""Injects one fault at a time into an otherwise healthy cluster, and checks availability while the
fault lasts.

Under many overlapping faults, anything may be unavailable. With a single one, a majority of each
partition's replicas is untouched, so writes must succeed. And whenever the cluster reports its
health as `ok`, a client must be able to write and read.
"""

from collections.abc import Callable, Iterable
from contextlib import ExitStack
from random import Random
from typing import Final

from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.draw import UNSYNCED_BYTES
from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.commands import complaints
from jepsen.simulated.swarm.indexes import rot_indexes
from partitions.clients.kafka import Client, ClientError
from partitions.protocol.records import Record, build_batch
from partitions.testing.broker import SimBroker
from partitions.testing.client import SimClient
from partitions.testing.cluster import SimCluster
from partitions.testing.copies import Violation, settle
from partitions.testing.network import US
from raftlog.testing.reactor import steady_disk

TOPIC: Final = "probe"
PARTITIONS: Final = 3
FAILOVER_US: Final = 10 * US
"""A write must succeed within this time after a fault. It allows for an election, and for a client
that times out at the wrong broker a few times."""
HANG_US: Final = 15 * US
"""When a broker's disk hangs, writes get this much time to succeed on top of FAILOVER_US, because a
hang takes longer to detect than a crash."""
RESERVE_BYTES: Final = 512 * 1024
LARGE_BYTES: Final = 20_000
FLOOD_WAL_SEGMENTS: Final = 40
"""The fault `flood` writes enough to fill this many segments of the write-ahead log, up to
FLOOD_BYTES_MAX."""
FLOOD_BYTES_MAX: Final = 3 * 1024 * 1024
FLOOD_SETTINGS: Final = {
    "wal.max.bytes": "0",
    "wal.reference.min.bytes": "0",
    "raft.max.inflight.bytes": "65536",
    "raft.max.append.bytes": "32768",
}
"""Broker settings for the fault `flood`, which checks that the write-ahead log (WAL) stays bounded
under heavy load. They scale the limits on in-flight data down to the simulation's small WAL
segments, because all that data may end up in a single WAL write."""
RETURN_US: Final = 3 * US // 2
"""A broker needs this long to notice that a fault is over: it checks its disk, and dials its peers,
once a second."""


class _RotatingClient(SimClient):
    """A client that tries the brokers in round-robin order. The usual simulated client picks them
    at random, and so could keep hitting the faulty broker until it times out."""

    _any_brokers = Client._any_brokers


class LoneFault:
    """Injects a single fault into a healthy cluster, and checks writes and health while it lasts.

    Each name in `draw.LONE_FAULTS` has a method here.
    """

    def __init__(self, context: SimulatedContext, random: Random, findings: Findings) -> None:
        self._context, self._cluster = context, context.cluster
        self._random, self._findings = random, findings
        self._cures = ExitStack()
        self._patience_us = FAILOVER_US
        self._has_majority = True

    async def run(self, name: str) -> None:
        """Inject the fault `name` at the leader of a random partition, check that clients can still
        write and that the reported health is truthful, and then heal the fault."""
        cluster = self._cluster
        await settle(cluster, TOPIC, PARTITIONS)
        victim = cluster.leader(TOPIC, self._random.randrange(PARTITIONS))
        assert victim is not None
        cluster.world.note(-1, "lone fault", name, victim.node)
        await getattr(self, f"_{name.replace('-', '_')}")(victim)
        asking = cluster.spawn(complaints(cluster))
        failures = await failed_writes(cluster, self._patience_us)
        self._findings.checked["writes during a fault"] += PARTITIONS
        detail = f"during {name} of broker {victim.node}: {failures[:1]}"
        if failures and self._has_majority:
            self._findings.add("unavailable-majority", detail)
        if not await asking and failures and not await complaints(cluster):
            self._findings.add("wrong-health", detail)
        self._context.check_processes()
        self._cures.close()
        cluster.heal()
        cluster.start()
        while victim.process is not None and victim.process.paused:
            await cluster.sleep(US)
        await cluster.sleep(RETURN_US)
        await settle(cluster, TOPIC, PARTITIONS)

    def _others(self, victim: SimBroker) -> list[int]:
        return [node for node in self._cluster.brokers if node != victim.node]

    async def _kill(self, victim: SimBroker) -> None:
        victim.kill()

    async def _power(self, victim: SimBroker) -> None:
        victim.crash()

    async def _pause(self, victim: SimBroker) -> None:
        assert victim.process is not None
        victim.process.pause(self._cluster.reactor.now_us() + 2 * FAILOVER_US)
        self._cures.callback(victim.kill)

    async def _cut(self, victim: SimBroker) -> None:
        self._cluster.cut_off(victim.node)

    async def _deaf(self, victim: SimBroker) -> None:
        for node in self._others(victim):
            self._cluster.cut_one_way(node, victim.node)

    async def _unheard(self, victim: SimBroker) -> None:
        for node in self._others(victim):
            self._cluster.cut_one_way(victim.node, node)

    async def _disk_hang(self, victim: SimBroker) -> None:
        assert victim.process is not None
        victim.hang_disk()
        self._cures.callback(victim.process.release_disk)
        self._patience_us += HANG_US
        # The followers commit without their leader's disk, until too much waits for it.
        await self._pour(2 * PARTITIONS * UNSYNCED_BYTES)

    async def _loop_hang(self, victim: SimBroker) -> None:
        """Make one of the fsyncs that the broker runs directly on its event loop hang, which blocks
        the whole broker for longer than a failover takes. Afterwards the broker must recover
        without a restart."""
        victim.loop_hang_us = FAILOVER_US + US
        self._cures.callback(setattr, victim, "loop_hang_us", 0)

    async def _index_rot(self, victim: SimBroker) -> None:
        await rot_indexes(self._cluster, victim, self._random, self._findings)

    async def _disk_small(self, victim: SimBroker) -> None:
        """Shrink a broker's disk, and produce more than fits on it. Only the broker writes to that
        disk, so it must stop before it uses up the free space that it is configured to keep
        (`log.dirs.free.bytes.min`)."""
        reserve = await self._shrink([victim], 100_000)
        await self._pour(reserve + 400_000)

    async def _disks_small(self, victim: SimBroker) -> None:
        self._has_majority, self._patience_us = False, US
        await self._shrink(self._cluster.running(), -100_000)

    async def _shrink(self, brokers: Iterable[SimBroker], free_bytes: int) -> int:
        """Shrink the brokers' disks so that only `free_bytes` remain beyond the free space that a
        broker insists on keeping. Wait until the brokers have noticed, and return the size of that
        reserved space in bytes."""
        for broker in brokers:
            reserve = max(RESERVE_BYTES, 2 * broker.unchecked_settings["wal.part.bytes"])
            broker.disk.capacity_bytes = broker.disk.root.used_bytes() + reserve + free_bytes
            self._cures.callback(setattr, broker.disk, "capacity_bytes", None)
        await self._cluster.sleep(US + US // 10)
        return reserve

    async def _flood(self, victim: SimBroker) -> None:
        """Produce faster than a broker can checkpoint, and check that its write-ahead log stays
        within its bound."""
        victim.slow(lambda random, background: 50_000 if background else 200)
        self._cures.callback(victim.slow, steady_disk)
        part_bytes = victim.unchecked_settings["wal.part.bytes"]
        disk, wal = victim.disk, victim.broker.engine.wal

        def sizes() -> list[int]:
            return [disk.size(f"wal/{n}") for n in disk.listdir("wal") if n.endswith(".wal")]

        before = sum(sizes())

        def look() -> None:
            # WAL segments are so small here that the group commit which reaches the bound may not
            # fit into the reserve. It is written whole, to one more file.
            if sum(found := sizes()) > max(before, wal.bound_bytes + max(found)):
                detail = f"broker {victim.node} has files of {found} bytes for {wal.bound_bytes}"
                raise Violation("unbounded-wal", detail)

        await self._pour(min(FLOOD_WAL_SEGMENTS * part_bytes, FLOOD_BYTES_MAX), look)

    async def _pour(self, size: int, look: Callable[[], None] = lambda: None) -> None:
        """Produce about `size` bytes as fast as the cluster accepts them, and call `look` after
        each batch."""

        async def write(partition: int) -> None:
            client = _client(self._cluster, self._patience_us)
            for _ in range(size // LARGE_BYTES // PARTITIONS):
                try:
                    await produce(client, partition, LARGE_BYTES)
                except ClientError as error:
                    raise Violation("unavailable-majority", f"under load: {error}") from error
                look()

        for task in [self._cluster.spawn(write(number)) for number in range(PARTITIONS)]:
            await task

    async def _drill(self, victim: SimBroker) -> None:
        """Simulate a disaster-recovery drill: start a separate cluster from snapshots of all
        brokers' disks. Check that `victim`, a broker of the original cluster, refuses a connection
        from a broker of that copy."""
        cluster = self._cluster
        drill = SimCluster(cluster.seed + 1, len(cluster.brokers), whole_trace=False)
        drill.world.bucket.objects = dict(cluster.world.bucket.objects)
        for node, copy in drill.brokers.items():
            copy.take_over(cluster.brokers[node], cluster.brokers[node].disk.copy(self._random))
        drill.start()
        drill.reactor.run_until(2 * US)
        stray = drill.brokers[self._random.choice(self._others(victim))]
        if victim.mesh.meet(stray.mesh):
            self._findings.add("accepted-copy", f"a copy of broker {stray.node} was let in")
        await cluster.sleep(US // 2)


async def failed_writes(cluster: SimCluster, patience_us: int = FAILOVER_US) -> list[str]:
    """Write a record to each partition of TOPIC, and read it back. Return a message for each
    partition where that failed within `patience_us`."""
    probes = [cluster.spawn(_probe(cluster, number, patience_us)) for number in range(PARTITIONS)]
    return [failure for probe in probes if (failure := await probe)]


async def _probe(cluster: SimCluster, partition: int, patience_us: int) -> str:
    client = _client(cluster, patience_us)
    try:
        offset = await produce(client, partition, 10)
        found = await client.fetch(TOPIC, partition, offset)
    except ClientError as error:
        return f"{TOPIC}-{partition}: {error}"
    return "" if found.high_watermark > offset else f"{TOPIC}-{partition} hides a record"


def _client(cluster: SimCluster, patience_us: int) -> SimClient:
    client = _RotatingClient(cluster.network(), list(cluster.brokers))
    client.patience_us = patience_us
    return client


async def produce(client: SimClient, partition: int, size: int) -> int:
    """Write a record of this size to TOPIC. Returns its offset."""
    batch = build_batch([Record(value=bytes(size))], base_timestamp=client.network.wall_ms())
    return await client.produce(TOPIC, partition, bytes(batch))
