"""Applies faults to the brokers, network links and clocks of a simulated cluster, through the same
interfaces that tests of real clusters use."""

from collections.abc import Callable, Coroutine, Iterable, Iterator
from functools import partial
from random import Random
from typing import Any, Final

from jepsen.clients.client import AsyncClient
from jepsen.clients.delays import DELAY_TOPIC, TARGET, DelayClient
from jepsen.clients.groups import GroupClient, static_name
from jepsen.clients.members import WorkloadGroup
from jepsen.clients.share_groups import DEAD_LETTER_TOPIC, ShareClient
from jepsen.clients.tables import TableClient
from jepsen.clients.topics import TopicsClient
from jepsen.hosts.process_tree import State
from jepsen.links.links import CLIENT, SLOW_S, Effect, Link, Links
from jepsen.simulated.client import PARTITION_OF_KEY, PARTITIONS, TOPIC, QueueClient
from jepsen.simulated.member import MemberClient
from jepsen.simulated.transactions import SimTransactionClient
from jepsen.workloads import delay
from partitions.protocol.internal_topics import (
    CONSUMER_OFFSETS,
    SHARE_GROUP_STATE,
    TRANSACTION_STATE,
)
from partitions.testing.broker import SETTINGS, SimBroker
from partitions.testing.cluster import SimCluster
from partitions.testing.network import US, address_of
from partitions.testing.tasks import Promise
from raftlog.errors import DiskFailed

LOSS: Final = 0.3
COORDINATED: Final = {
    "coordinator": (CONSUMER_OFFSETS, int(SETTINGS["offsets.topic.num.partitions"])),
    "transactions": (TRANSACTION_STATE, int(SETTINGS["transaction.state.log.num.partitions"])),
    "shares": (SHARE_GROUP_STATE, int(SETTINGS["share.coordinator.state.topic.num.partitions"])),
}
"""For each kind of coordinator that a fault can aim at, the internal topic whose leaders play that
role, and its number of partitions."""


class SimLinks(Links):
    """Applies network faults to the links of a simulated cluster. Clients' addresses may be added
    later."""

    def __init__(self, cluster: SimCluster) -> None:
        super().__init__()
        self._network = cluster.world.network
        self._clients: list[int] = []

    def add(self, *clients: int) -> None:
        """Add the addresses of clients. Current faults on the links of clients also affect them."""
        self._clients += clients
        if self._disturbed:
            self._apply()

    def _apply(self) -> None:
        self._network.heal()
        for one, other in self._pairs(self._all("loss")):
            self._network.degrade(one, other, loss=LOSS)
        for one, other in self._pairs(self._all("slow")):
            self._network.degrade(one, other, delay_max_us=int(SLOW_S[1] * US))
        for one, other in self._pairs(self._all("cut")):
            self._network.cut(one, other)

    def hits(self, effect: Effect, links: Iterable[Link]) -> int:
        counter = {"cut": "held", "loss": "lost", "slow": "sent"}[effect]
        return sum(getattr(self._network.link(*pair), counter) for pair in self._pairs(links))

    def _pairs(self, links: Iterable[Link]) -> Iterator[Link]:
        for one, other in links:
            for source in self._clients if one == CLIENT else [one]:
                for target in self._clients if other == CLIENT else [other]:
                    yield source, target


class SimClocks:
    """Skews the wall clocks of simulated brokers, as `Clocks` does in live runs."""

    def __init__(self, cluster: SimCluster) -> None:
        self._brokers = cluster.brokers
        self._reactor = cluster.reactor
        self._was_wrong: dict[int, bool] = {}

    def set(self, node: int, wrong_s: float) -> None:
        process = self._brokers[node].process
        if process is not None:
            process.wall_skew_ms = int(wrong_s * 1000)
        is_wrong = process is not None and process.wall_ms() != self._reactor.wall_ms()
        self._was_wrong[node] = bool(wrong_s) and (is_wrong or self.was_wrong(node))

    def was_wrong(self, node: int) -> bool:
        return self._was_wrong.get(node, False)


class SimSystem:
    """What a simulated test's faults and workloads act on: brokers, links, clocks and clients."""

    def __init__(self, cluster: SimCluster, padding_bytes_max: int) -> None:
        self.cluster = cluster
        self.links = SimLinks(cluster)
        self.clocks = SimClocks(cluster)
        self.compacted = False
        """If True, the share group's topic is compacted, so `ShareClient` gives its records
        keys."""
        self.share_partitions = PARTITION_OF_KEY
        self.first_sequence = 0
        """Each new `QueueClient` begins at this sequence number, unless it is transactional."""
        self._padding_bytes_max = padding_bytes_max
        self._queues: dict[int, QueueClient] = {}

    def client(self, kind: str, number: int) -> AsyncClient:
        """Create a simulated client of this kind. It replaces any earlier client with the same
        number."""
        if kind == "queue":
            return self._queue(number, QueueClient)
        network = self.cluster.network()
        self.links.add(network.address)
        nodes = [*self.cluster.brokers]
        node = nodes[number % len(nodes)]
        brokers = [address_of(each) for each in sorted(nodes, key=lambda each: each != node)]
        if kind == "admin":
            return TopicsClient(network, brokers[0], len(nodes))
        if kind == "table":
            return TableClient(network, brokers[0], len(nodes))
        if kind == "delay":
            return DelayClient(network, brokers, len(nodes), f"delay-{number}")
        partitions = self.share_partitions if kind == "share" else PARTITION_OF_KEY
        group = WorkloadGroup(f"jepsen-{kind}", network, brokers, partitions)
        if kind == "share":
            return ShareClient(group, f"member-{network.address}", compacted=self.compacted)
        if kind == "group":
            return self._queue(number, partial(MemberClient, group))
        if kind == "txn":
            return self._queue(number, partial(SimTransactionClient, group))
        return GroupClient(group, static_name(node, nodes))

    def _queue(self, number: int, client: Callable[..., QueueClient]) -> QueueClient:
        """Create a client that sends and polls records. It continues to read where the previous
        client with the same number stopped."""
        made = client(self.cluster, number, self._padding_bytes_max, self._queues.get(number))
        made.begin_sequences_at(self.first_sequence)
        self._queues[number] = made
        self.links.add(*made.addresses)
        return made


class FaultedBrokers:
    """How one fault kills, pauses or restarts simulated brokers; `System` does so for real ones.

    `heal` restarts the brokers that the fault has stopped.
    """

    def __init__(self, system: SimSystem, whom: str, random: Random, until_us: int) -> None:
        """Put the broker that `whom` selects (see `select_node`) first in `nodes`, and the others
        in random order."""
        cluster = self.cluster = system.cluster
        self.links = system.links
        self.clocks = system.clocks
        self._first = select_node(cluster, whom, random)
        nodes = random.sample(list(cluster.brokers), len(cluster.brokers))
        self.nodes = sorted(nodes, key=lambda node: node != self._first)
        self.until_us = until_us
        """The fault ends at this virtual time."""
        self._down: list[SimBroker] = []
        self._work: list[Promise[None]] = []

    def leader(self) -> int | None:
        return self._first

    def process_state(self, node: int) -> State:
        process = self.cluster.brokers[node].process
        return "down" if process is None else "paused" if process.paused else "running"

    def kill(self, node: int) -> None:
        broker = self.hold(node)
        if broker.running:
            broker.kill()

    def cut_power(self, node: int) -> None:
        """Crash the broker, with the loss of unsynced data."""
        broker = self.hold(node)
        if broker.running:
            broker.crash()

    def terminate(self, node: int) -> None:
        broker = self.hold(node)
        if broker.running:
            self.meanwhile(stop_or_kill(broker))

    def pause(self, node: int) -> None:
        process = self.cluster.brokers[node].process
        if process is not None:
            process.pause(self.until_us)

    def hold(self, node: int) -> SimBroker:
        """Return the broker, and note that this fault may stop it, so that `heal` restarts it if it
        is down when the fault ends."""
        self._down.append(self.cluster.brokers[node])
        return self._down[-1]

    def meanwhile(self, work: Coroutine[Any, Any, None]) -> None:
        """Run a slow part of a fault, such as a clean shutdown, in the background. Healing the
        fault waits for it to finish."""
        self._work.append(self.cluster.spawn(work))

    async def heal(self) -> None:
        for work in self._work:
            await work
        for broker in self._down:
            if not broker.running and not broker.kept_down:
                try_start(broker)


def try_start(broker: SimBroker) -> None:
    """Start a broker. If another fault prevents this, the end of that fault starts it."""
    if broker.has_given_up:
        return
    try:
        broker.start()
    except DiskFailed, OSError:
        broker.kill()


async def stop_or_kill(broker: SimBroker) -> None:
    """Shut a broker down, or kill it if a disk fault prevents this."""
    try:
        await broker.stop()
    except DiskFailed, OSError:
        broker.kill()


def select_node(cluster: SimCluster, whom: str, random: Random) -> int | None:
    """Select a node by its number or its current role. The default is the leader of a partition."""
    if whom.isdigit():
        return int(whom)
    if whom == "controller":
        broker = cluster.controller()
    elif whom == "learner":
        held = [each for b in cluster.running() for each in b.broker.manager.replicas.values()]
        led = [each.group_handle.node.configuration for each in held if each.is_leader]
        learners = [cluster.brokers[learner.node] for each in led for learner in each.learners]
        broker = random.choice(learners) if learners else None
    elif whom == "letters":
        broker = cluster.leader(DEAD_LETTER_TOPIC, 0)
    elif whom in ("room", "target"):
        broker = cluster.leader(
            DELAY_TOPIC if whom == "room" else TARGET, random.choice(delay.KEYS)
        )
    elif whom in COORDINATED:
        topic, partitions = COORDINATED[whom]
        broker = cluster.leader(topic, random.randrange(partitions))
    else:
        broker = cluster.leader(TOPIC, random.randrange(PARTITIONS))
    return None if broker is None else broker.node
