"""Implements the faults that work differently in a simulation than on real machines, or are only
possible there.

Faults of processes, network links and wall clocks share their code with the tests of real clusters.
"""

import errno
from random import Random
from typing import Any, ClassVar, Final

from jepsen import faults
from jepsen.faults import processes
from jepsen.faults.evidence import Evidence, of_kill, on_nodes, states
from jepsen.faults.schedule import Fault
from jepsen.simulated.client import PARTITIONS, TOPIC
from jepsen.simulated.system import FaultedBrokers
from jepsen.simulated.tiering import BucketFault
from partitions.testing.broker import SimBroker
from partitions.testing.copies import Violation
from raftlog.testing.reactor import VirtualProcess, steady_disk, steady_reads

SYNCS_MAX: Final = 20
RATE_PPM: Final = 4_000
"""A drifting clock is off by this many millionths. `Timing.clock_drift_ppm` allows more than twice
as much between two clocks."""
HANG_US: Final = 3_000_000
FREE_BYTES_MAX: Final = 100_000
LIVE_ONLY: Final = (
    "command",
    "freeze",
    "kill-clients",
    "pause-clients",
    "truncated",
    "reassign",
    "replace",
    "reorder",
)


class Pause(processes.PauseFault):
    """Pauses broker processes, as SIGSTOP would. A simulated pause ends by itself at the scheduled
    time, so the check that the brokers really are paused is made right at its start."""

    def inject(self, system: Any, nodes: list[int]) -> None:
        super().inject(system, nodes)
        super().observe(system)

    def observe(self, system: Any) -> None:
        """Do nothing. Other faults check here, just before their end, whether they had an effect; a
        pause has already done so in `inject`."""


class PauseKill(Pause, processes.PauseKillFault):
    """Pauses brokers, and kills them at the end of the fault."""


class Restart(processes.RestartFault):
    """Restarts a broker cleanly. The virtual shutdown continues after `begin` returns, so its
    effect is checked later."""

    def begin(self, system: Any) -> int:
        self._node = super().begin(system)
        self._before = states(system, [self._node])
        self._process = system.cluster.brokers[self._node].process
        return self._node

    def evidence(self, system: Any) -> Evidence:
        is_alive = self._process is not None and self._process.alive
        return of_kill(self._before, {self._node: "running" if is_alive else "down"})


class BrokerFault(processes.NodeFault):
    """The base of faults that act on each chosen broker separately: `hit` starts the fault, and
    `release` ends it."""

    met: ClassVar[str]
    """The report puts these words after the name of a broker that the fault has affected, such as
    "met a full disk"."""

    def inject(self, system: Any, nodes: list[int]) -> None:
        self._met: set[int] = set()
        brokers = [system.cluster.brokers[node] for node in nodes]
        self._affected = [(broker, broker.starts) for broker in brokers]
        for broker in brokers:
            self.hit(system, broker)

    def observe(self, system: Any) -> None:
        self._met.update(broker.node for broker, _ in self._affected if self.has_met(broker))
        self._evidence = on_nodes(sorted(self._met), f"{{}} {self.met}", f"no node {self.met}")

    def has_met(self, broker: SimBroker) -> bool:
        """Return whether the broker's current state shows that the fault has affected it, for the
        report. Subclasses either override this, or add affected brokers to the set `_met`
        themselves."""
        return False

    def end(self, system: Any) -> None:
        for broker, starts in self._affected:
            self.release(broker, starts)

    def hit(self, system: FaultedBrokers, broker: SimBroker) -> None:
        """Start the fault on one broker."""
        raise NotImplementedError

    def release(self, broker: SimBroker, starts: int) -> None:
        """End the fault on one broker. `starts` is how often the broker had been started when the
        fault began."""


class Power(BrokerFault):
    """Brokers lose power, and some of their unsynced data."""

    met = "lost power while running"

    def hit(self, system: FaultedBrokers, broker: SimBroker) -> None:
        incarnation = broker.disk.incarnation
        system.cut_power(broker.node)
        if broker.disk.incarnation > incarnation and not broker.running:
            self._met.add(broker.node)


class DiskError(BrokerFault):
    """Makes an fsync fail and lose the data that it should have written. The broker must stop."""

    met = "met a failed sync"

    def inject(self, system: Any, nodes: list[int]) -> None:
        brokers = system.cluster.brokers
        self._earlier = {node: len(brokers[node].disk.faults.raised) for node in nodes}
        super().inject(system, nodes)

    def has_met(self, broker: SimBroker) -> bool:
        return "sync" in broker.disk.faults.raised[self._earlier[broker.node] :]

    def hit(self, system: FaultedBrokers, broker: SimBroker) -> None:
        system.hold(broker.node).disk.fail_sync(self.random.randint(1, SYNCS_MAX))

    def release(self, broker: SimBroker, starts: int) -> None:
        broker.disk.faults.pending.pop("sync", ())
        if not broker.running:
            if self.random.random() < 0.5:  # Otherwise it restarts on the same page cache.
                broker.disk.crash()
        elif self.has_met(broker) and broker.starts == starts:
            raise Violation(
                "ignored-sync-error", f"broker {broker.node} continued after a failed sync"
            )


class DiskFull(BrokerFault):
    """Leaves a broker's disk so little free space that it soon fills up."""

    met = "met a full disk"

    def has_met(self, broker: SimBroker) -> bool:
        return not broker.disk.free_bytes() or (
            broker.running and broker.broker.manager.disk_nearly_full
        )

    def hit(self, system: FaultedBrokers, broker: SimBroker) -> None:
        disk = system.hold(broker.node).disk
        disk.capacity_bytes = disk.root.used_bytes() + self.random.randrange(FREE_BYTES_MAX)

    def release(self, broker: SimBroker, starts: int) -> None:
        broker.disk.capacity_bytes = None


class DiskSlow(BrokerFault):
    """Makes each fsync of a broker take 20 to 200 ms."""

    met = "met a slow sync"

    def hit(self, system: FaultedBrokers, broker: SimBroker) -> None:
        def latency(random: Random, background: bool) -> int:
            self._met.add(broker.node)
            return 20_000 + int(random.random() * 180_000)

        broker.slow(latency, on_loop=True)

    def release(self, broker: SimBroker, starts: int) -> None:
        broker.slow(steady_disk)


class DiskHang(BrokerFault):
    """Makes every sync of a broker hang until the fault ends."""

    met = "waited for a sync"

    def has_met(self, broker: SimBroker) -> bool:
        return broker.running and broker.broker.engine.sync_waiting_us > 0

    def hit(self, system: FaultedBrokers, broker: SimBroker) -> None:
        if broker.running:
            broker.hang_disk()

    def release(self, broker: SimBroker, starts: int) -> None:
        if broker.process is not None:
            broker.process.release_disk()


class DiskCold(BrokerFault):
    """Keeps evicting the partitions' files from a broker's page cache, so that reads have to go to
    the disk.

    Such reads take up to 30 ms. A few hang for longer than the broker's read timeout, or fail for
    lack of memory or of a file descriptor. On some simulated disks even the newest records cannot
    be read on the event loop, and have to go through the broker's reader threads.
    """

    changes_s = 0.05
    met = "waited for a read"

    def hit(self, system: FaultedBrokers, broker: SimBroker) -> None:
        broker.disk.keeps_pages = self.random.random() < 0.5
        broker.disk.tells_pages = self.random.random() < 0.5
        most_us = self.random.choice((500, 5_000, 30_000))

        def latency(random: Random) -> int:
            self._met.add(broker.node)
            return int((HANG_US if random.random() < 0.01 else most_us) * random.random())

        broker.read_latency = latency
        self._evict(broker)

    def change(self, system: Any) -> None:
        for broker, _ in self._affected:
            self._evict(broker)
            if self.random.random() < 0.1 and "read" not in broker.disk.faults.pending:
                broker.disk.fail_read(code=self.random.choice((errno.ENOMEM, errno.EMFILE)))

    def _evict(self, broker: SimBroker) -> None:
        broker.disk.evict("partitions", self.random.choice((0.2, 1)))

    def release(self, broker: SimBroker, starts: int) -> None:
        broker.disk.keeps_pages = broker.disk.tells_pages = True
        broker.read_latency = steady_reads
        broker.disk.faults.pending.pop("read", None)


class ClockRate(BrokerFault):
    """Monotonic clocks run fast or slow, within the drift that brokers tolerate."""

    met = "had a clock that drifted"

    def inject(self, system: Any, nodes: list[int]) -> None:
        self._reactor = system.cluster.reactor
        self._ahead_us: dict[int, tuple[VirtualProcess, int]] = {}
        super().inject(system, nodes)

    def hit(self, system: FaultedBrokers, broker: SimBroker) -> None:
        _set_rate(broker, self.random.choice((-RATE_PPM, RATE_PPM)))
        if (process := broker.process) is not None:
            self._ahead_us[broker.node] = process, process.now_us() - self._reactor.now_us()

    def has_met(self, broker: SimBroker) -> bool:
        if broker.node not in self._ahead_us:
            return False
        process, ahead_us = self._ahead_us[broker.node]
        return bool(process.now_us() - self._reactor.now_us() != ahead_us)

    def release(self, broker: SimBroker, starts: int) -> None:
        _set_rate(broker, 0)


def _set_rate(broker: SimBroker, ppm: int) -> None:
    if broker.process is not None:
        broker.process.set_drift(ppm)


class Transfer(BrokerFault):
    """Makes brokers transfer all their leaderships, and lead nothing until the fault ends."""

    met = "transferred a leadership"

    def inject(self, system: Any, nodes: list[int]) -> None:
        self._cluster = system.cluster
        self._before = self._leaders()
        super().inject(system, nodes)

    def _leaders(self) -> list[SimBroker | None]:
        leaders = [self._cluster.leader(TOPIC, partition) for partition in range(PARTITIONS)]
        return [*leaders, self._cluster.controller()]

    def hit(self, system: FaultedBrokers, broker: SimBroker) -> None:
        if broker.running:
            broker.broker.draining.want(True)

    def has_met(self, broker: SimBroker) -> bool:
        pairs = zip(self._before, self._leaders(), strict=True)
        return broker.running and any(
            old is broker and new not in (None, old) for old, new in pairs
        )

    def release(self, broker: SimBroker, starts: int) -> None:
        if broker.running:
            broker.broker.draining.want(False)


class Rot(Fault):
    """Permanently flips bits in one replica of a partition, usually the leader's.

    Later faults of this kind hit the same replica, so that the partition's other replicas stay
    intact.
    """

    def begin(self, system: Any) -> Any:
        cluster, random = system.cluster, self.random
        partition = random.randrange(PARTITIONS)
        leader = cluster.leader(TOPIC, partition)
        if leader is None or random.random() < 0.3:
            leader = cluster.brokers[system.nodes[0]]
        node = {copy[2]: copy[0] for copy in cluster.damaged}.get(partition, leader.node)
        tries = range(random.choice((1, 1, 3)))
        flipped = sum(cluster.damage(node, TOPIC, partition, random) for _ in tries)
        self._evidence = Evidence(flipped > 0, f"bits that flipped: {flipped}")
        return [node, f"{TOPIC}-{partition}"]


FAULTS: Final[dict[str, type[Fault]]] = {
    **{name: fault for name, fault in faults.FAULTS.items() if name not in LIVE_ONLY},
    "pause": Pause,
    "pause-kill": PauseKill,
    "restart": Restart,
    "transfer": Transfer,
    "power": Power,
    "disk-error": DiskError,
    "disk-full": DiskFull,
    "disk-slow": DiskSlow,
    "disk-hang": DiskHang,
    "disk-cold": DiskCold,
    "rot": Rot,
    "bucket": BucketFault,
    "clock-rate": ClockRate,
}


def new_fault(name: str, random: Random) -> Fault:
    """Create a fault by its name, as for live runs."""
    return faults.new_fault(name, random, FAULTS)
