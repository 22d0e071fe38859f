"""The nemesis injects faults at random times, and undoes all of them at the end.

Every fault also schedules its own end (a restart, a repaired link, a resume), so that faults
overlap but do not accumulate until the cluster stands still.
"""

from collections.abc import Callable
from random import Random

from raftlog.errors import CorruptLog
from raftlog.testing.network import LinkQuality
from raftlog.testing.simulation.group import SimGroup
from raftlog.testing.simulation.lease_attack import LeaseAttack
from raftlog.testing.simulation.node import RaftWorld, SimNode
from raftlog.testing.simulation.operator import Operator
from raftlog.testing.simulation.replica import ApplicationError, SimReplica
from raftlog.types import Role

WEATHERS = (
    LinkQuality(500, 40_000, loss=0.2, duplicate=0.1, slow=0.2, slow_factor=10),
    LinkQuality(100, 20_000, duplicate=0.1, slow=0.1, slow_factor=200),
    LinkQuality(50, 200, loss=0.5),
)
"""The fault `weather` gives all links one of these qualities: many losses and delays, packets that
arrive terms later, or every second packet lost."""


SYNC_MIN_US = 100
NEED_TWO = ("partition", "one_way", "transfer", "flapping")


class SimNemesis:
    """Injects faults into a simulated cluster at random times, like a Jepsen nemesis. The
    simulation's options choose the kinds of faults."""

    def __init__(
        self, cluster: RaftWorld, restart: Callable[[SimNode], None], random: Random
    ) -> None:
        self._cluster = cluster
        self._start = restart
        self._random = random
        self._over = False
        self._slow: dict[int, int] = {}
        self._operators = {n: Operator(group, random) for n, group in cluster.groups.items()}
        siege = Random(f"siege/{cluster.options.seed}")
        self._lease_attack = LeaseAttack(cluster.groups[1], siege, self._after)
        self._rotting: SimNode | None = None
        alone = cluster.options.nodes == 1
        self._faults: dict[str, Callable[[], None]] = {
            name: getattr(self, f"_{name}")
            for name in cluster.options.faults
            if not (alone and name in NEED_TWO)
        }
        if self._faults:
            self._schedule()

    def latency(self, node: int) -> Callable[[Random, bool], int]:
        """Return a function that draws a node's disk latency in microseconds. A slow-disk fault
        raises that latency."""
        options = self._cluster.options

        def draw(random: Random, background: bool) -> int:
            latency = SYNC_MIN_US + int(random.random() * (options.sync_max_us - SYNC_MIN_US))
            return latency * self._slow.get(node, 1)

        return draw

    def finish(self) -> None:
        """Stop injecting faults, repair all links, restart all nodes. Pauses end by themselves."""
        self._over = True
        for operator in self._operators.values():
            operator.stop()
        cluster = self._cluster
        self._slow.clear()
        cluster.network.set_quality(LinkQuality())
        cluster.network.heal()
        for node in cluster.nodes.values():
            node.repair()
            if not node.alive and not node.lost:
                self._start(node)

    # --------------------------------------------------------------------------------- timing

    def _schedule(self) -> None:
        wait = int(self._random.expovariate(1) * self._cluster.options.fault_every_us)
        self._after(wait, self._strike)

    def _after(self, wait_us: int, callback: Callable[[], None]) -> None:
        def unless_over() -> None:
            if not self._over:
                callback()

        reactor = self._cluster.reactor
        reactor.post_at(reactor.now_us() + wait_us, unless_over)

    def _strike(self) -> None:
        if self._lease_attack.undisturbed:
            self._schedule()
            return
        name = self._random.choice(list(self._faults))
        self._cluster.probes[f"fault: {name}"] += 1
        self._cluster.note(-1, "fault", name)
        self._faults[name]()
        self._schedule()

    def _duration(self, up_to_us: int) -> int:
        return int(up_to_us * self._random.random() ** 2)

    def _group(self) -> SimGroup:
        groups = list(self._cluster.groups.values())
        return groups[0] if len(groups) == 1 else self._random.choice(groups)

    def _someone(self) -> SimNode:
        leader = self._group().leader()
        if leader is not None and self._random.random() < 0.4:
            return self._cluster.nodes[leader.id.node]
        return self._random.choice(list(self._cluster.nodes.values()))

    # --------------------------------------------------------------------------------- faults

    def _crash(self) -> None:
        self._bring_down(self._someone())

    def _crash_all(self) -> None:
        for node in self._cluster.nodes.values():
            self._bring_down(node)

    def _bring_down(self, node: SimNode) -> None:
        if node.alive:
            node.stop()
        self.restart_later(node)

    def restart_later(self, node: SimNode) -> None:
        """Restart a crashed node after a while."""

        def again() -> None:
            if not node.alive and not node.lost:
                if "power_cut" in self._faults and self._random.random() < 0.3:
                    node.cut_power_in(self._random.randint(1, 12))
                self._start(node)

        self._after(1_000 + self._duration(2_000_000), again)

    def _crash_point(self) -> None:
        node = self._someone()
        if node.alive:
            node.crash_in = self._random.randint(1, 30)

    def _power_cut(self) -> None:
        self._someone().cut_power_in(self._random.randint(1, 30))

    def _disk_error(self) -> None:
        self._someone().fail_disk(self._random)

    def _disk_full(self) -> None:
        node = self._someone()
        node.fill_disk(self._random)
        self._after(self._duration(4_000_000), node.empty_disk)

    def _bit_rot(self) -> None:
        """Corrupt one node's data, on its disk or as an entry that cannot be applied. This happens
        at most once per simulation, so that an intact majority is left."""
        if self._rotting is not None:
            return
        node = self._someone()
        if not node.alive:
            return  # after a power loss, damage at the end of its log would look like a torn write
        self._rotting = node
        if self._random.random() < 0.5:  # the application finds the damage
            node.damaged = True
            self._trouble(node, CorruptLog("this cannot be applied"))
        else:
            node.rot()
            self._bring_down(node)

    def _application_error(self) -> None:
        node = self._someone()
        if node.alive:
            self._trouble(node, ApplicationError("nobody foresaw this"))

    def _trouble(self, node: SimNode, error: Exception) -> None:
        self._random.choice(list(node.replicas.values())).trouble = error

    def _partition(self) -> None:
        nodes = list(self._cluster.by_node)
        self._random.shuffle(nodes)
        cut = self._random.randint(1, len(nodes) - 1)
        self._cluster.network.partition(nodes[:cut], nodes[cut:])
        self._heal_later()

    def _one_way(self) -> None:
        one, other = self._random.sample(list(self._cluster.by_node), 2)
        self._cluster.network.cut(one, other)
        self._heal_later()

    def _isolate_leader(self) -> None:
        leader = self._group().leader()
        if leader is not None:
            self._isolate(leader)

    def _isolate(self, replica: SimReplica) -> None:
        self._cluster.network.isolate(replica.id.node, list(self._cluster.by_node))
        self._heal_later()

    def _coup(self) -> None:
        """Isolate the leader and restart all other nodes, which then elect another leader."""
        leader = self._group().leader()
        if leader is None:
            return
        self._isolate(leader)
        for node in self._cluster.nodes.values():
            if node.id != leader.id and node.alive:
                node.stop()
                self._start(node)
        self._after(5_000 + self._duration(50_000), self._campaign)

    def _siege(self) -> None:
        self._lease_attack.begin()

    def _bridge(self) -> None:
        """Partition the cluster into two halves, with one node that can still reach both (Jepsen's
        bridge)."""
        nodes = list(self._cluster.by_node)
        self._random.shuffle(nodes)
        middle = (len(nodes) - 1) // 2
        for one in nodes[:middle]:
            self._cluster.network.isolate(one, nodes[middle : len(nodes) - 1])
        self._heal_later()

    def _flapping(self) -> None:
        """Let a link fail and recover repeatedly, faster than an election time-out."""
        one, other = self._random.sample(list(self._cluster.by_node), 2)
        network = self._cluster.network

        def flap(left: int) -> None:
            if left % 2:
                network.cut(one, other)
                network.cut(other, one)
            else:
                network.heal()
            if left:
                self._after(5_000 + self._duration(150_000), lambda: flap(left - 1))

        flap(2 * self._random.randint(1, 10) + 1)

    def _membership(self) -> None:
        self._operators[self._group().id].begin()

    def _heal_later(self) -> None:
        self._after(self._duration(3_000_000), self._cluster.network.heal)

    def _weather(self) -> None:
        network, usual = self._cluster.network, self._cluster.options.quality
        network.set_quality(self._random.choice(WEATHERS))
        self._after(self._duration(2_000_000), lambda: network.set_quality(usual))

    def _pause(self) -> None:
        node = self._someone()
        if node.alive:
            now = self._cluster.reactor.now_us()
            node.process.pause(now + 10_000 + self._duration(2_000_000))

    def _late_loop(self) -> None:
        """Pause a process briefly several times, like the event loop of an overloaded machine."""
        node, process = self._someone(), None
        if node.alive:
            process = node.process

        def hold(left: int) -> None:
            if process is not None and process.alive and left:
                process.pause(self._cluster.reactor.now_us() + self._duration(400_000))
                self._after(self._duration(500_000), lambda: hold(left - 1))

        hold(self._random.randint(1, 10))

    def _slow_disk(self) -> None:
        node = self._someone().id.node

        def recover() -> None:
            self._slow.pop(node, None)

        self._slow[node] = self._random.choice((10, 100))
        self._after(self._duration(3_000_000), recover)

    def _transfer(self) -> None:
        leader = self._group().leader()
        if leader is not None and not leader.process.paused:
            others = [i for i in leader.node.configuration.voters if i != leader.id]
            if others:
                target = self._random.choice(others)
                leader.process.enter(lambda: leader.transfer(target))
            if self._random.random() < 0.5:  # before it learns of its successor
                self._after(self._duration(8_000), lambda: self._isolate(leader))

    def _campaign(self) -> None:
        group = self._group()
        replica = self._random.choice(list(group.replicas.values()))
        if replica.alive and not replica.process.paused and replica.node.role is Role.FOLLOWER:
            replica.process.enter(replica.campaign)
