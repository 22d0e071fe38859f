"""Simulates one Raft group: its replicas, the checker of its invariants, and clients that read and
write."""

from collections import Counter
from collections.abc import Callable
from functools import partial
from random import Random

from raftlog.core import members_of
from raftlog.testing.invariants.checker import InvariantChecker
from raftlog.testing.invariants.directory import DirectoryModel
from raftlog.testing.invariants.history import Violation
from raftlog.testing.simulation.environment import Environment
from raftlog.testing.simulation.options import SECOND_US, SimOptions
from raftlog.testing.simulation.replica import SimReplica
from raftlog.testing.simulation.workload import OperationHistory, SimOperation, command
from raftlog.types import ReplicaId

CHUNK_TRIP_US = 5_000
"""The time allowed, once all faults have ended, to send a snapshot chunk, get the answer and read
the next chunk."""
TIMEOUT_US = SECOND_US
RETRY_US = 20_000
WANDER = 0.05
"""With this probability a simulated client asks a random replica instead of the known leader, so
that deposed leaders get requests too."""
WANDER_READING = 0.3


class SimGroup:
    """One Raft group of a simulation, with its replicas, checker and clients. All groups share the
    nodes, disks and links."""

    def __init__(self, cluster: Environment, number: int) -> None:
        self.id = number
        self.cluster = cluster
        self.options: SimOptions = cluster.options
        self.reactor = cluster.reactor
        self.directories = {i: DirectoryModel(cluster.birth) for i in cluster.by_node.values()}
        self.checker = InvariantChecker(cluster.probes, self.directories)
        self.replicas: dict[ReplicaId, SimReplica] = {}
        """The replica of each node's latest successful start."""
        self.offline: set[ReplicaId] = set()
        """Replicas that are out of service for good."""
        self.client_history = OperationHistory()
        self.clients: list[SimGroupClient] = []

    def note(self, node: int, word: str, *details: object) -> None:
        """Add an event named `word` to the simulation's event log, with this Raft group's id unless
        that is 1."""
        self.cluster.note(node, word if self.id == 1 else f"{word}/{self.id}", *details)

    def open_to_clients(self) -> None:
        """Start this Raft group's simulated clients. Group 1 gets the configured load; any other
        group gets one slow client, so that it is idle between requests."""
        options = self.options
        count = options.clients if self.id == 1 else 1
        think_us = options.clients * SECOND_US // options.writes_per_s
        if self.id != 1:
            think_us = SECOND_US  # so that the group hibernates in between
        seed = f"client/{options.seed}/{self.id}"
        self.clients = [
            SimGroupClient(self, Random(f"{seed}/{number}"), think_us) for number in range(count)
        ]

    def leader(self) -> SimReplica | None:
        """Return the replica that believes it leads in the highest term, or None."""
        leaders = [replica for replica in self.replicas.values() if replica.leads]
        return max(leaders, key=lambda replica: replica.node.term, default=None)

    def went_offline(self, replica: SimReplica, reason: str) -> None:
        """Record that a replica went offline, and fail the run unless its disk was damaged on
        purpose."""
        self.note(replica.id.node, "offline", reason)
        if replica.id not in self.offline:
            self.offline.add(replica.id)
            self.cluster.probes["group offline"] += 1
        if not replica.host.damaged:
            self.cluster.found(
                Violation("only damage takes a group offline", f"n{replica.id.node}: {reason}")
            )

    # -------------------------------------------------------------------------------- the end

    def stop_clients(self) -> None:
        """Stop the group's clients from starting further operations."""
        for client in self.clients:
            client.stopped = True

    def serves(self) -> None:
        """Start a client that only writes, to test that the Raft group accepts writes again after
        all faults have ended. `served` then tells whether it has."""
        self._before = self._written
        think_us = self.options.timing.heartbeat_us
        random = Random(f"prober/{self.options.seed}/{self.id}")
        self.clients = [SimGroupClient(self, random, think_us, read_share=0)]

    @property
    def served(self) -> bool:
        """Whether the Raft group has acknowledged a write since the simulation, after ending all
        faults, started a client to test that (`serves`)."""
        return self._written > self._before

    @property
    def _written(self) -> int:
        return self.client_history.counts["write ok"]

    def agreed(self) -> bool:
        """True if all members have applied all committed entries."""
        commit = self.checker.history.commit
        members = self.members()
        return bool(members) and all(
            r.alive and r.applied == commit == r.node.last_index for r in members
        )

    def members(self) -> list[SimReplica]:
        """Return the replicas in the leader's configuration, except those that damage has stopped
        for good. The list is empty if there is no leader."""
        leader = self.leader()
        if leader is None:
            return []
        members = members_of(leader.node.configuration)
        return [
            self.replicas[member]
            for member in members
            if member not in self.offline and member.node not in self.cluster.lost
        ]

    def transfer_us(self) -> int:
        """Return an upper bound on the time to send a snapshot of the current state, with a sync
        for each chunk."""
        states = (b"".join(replica.machine.snapshot()) for replica in self.replicas.values())
        state = max(map(len, states), default=0)
        chunks = -(-state // self.options.chunk_bytes)
        return chunks * (self.options.sync_max_us + CHUNK_TRIP_US)

    def judge(self) -> None:
        """Check the final content of the state machine against the history of the clients'
        operations."""
        self.client_history.judge(self.members()[0].machine.operations)

    def state(self) -> str:
        """Return each replica's role, term and log indexes as text, for the report on a Raft group
        that makes no progress."""
        return f"group {self.id}, committed {self.checker.history.commit}: " + "; ".join(
            f"n{r.id.node} {r.node.role.name}@{r.node.term} commit={r.node.commit}"
            f" last={r.node.last_index} applied={r.applied}"
            if r.alive
            else f"n{r.id.node} {r.offline_reason or 'down'}"
            for r in self.replicas.values()
        )


class SimGroupClient:
    """A client that runs one operation after another until it is stopped."""

    def __init__(
        self,
        group: SimGroup,
        random: Random,
        think_us: int,
        *,
        read_share: float | None = None,
    ) -> None:
        self.stopped = False
        self._group = group
        self._operations = group.client_history
        self._random = random
        self._think_us = think_us
        self._read_share = group.options.read_share if read_share is None else read_share
        self._leader: ReplicaId | None = None
        self._ids = list(group.directories)
        self._later(self._next, int(random.random() * think_us))

    def _later(self, callback: Callable[[], None], wait_us: int) -> None:
        reactor = self._group.reactor
        reactor.post_at(reactor.now_us() + wait_us, callback)

    def _next(self) -> None:
        if self.stopped:
            return
        random = self._random
        is_read = random.random() < self._read_share
        operation = self._operations.invoke(0 if is_read else random.choice((1, 1, 1, 2, 5)))
        self._later(lambda: self._time_out(operation), TIMEOUT_US)
        self._try(operation)

    def _try(self, operation: SimOperation) -> None:
        """Send the operation to the last known leader, or sometimes to a random replica. A refused
        operation is retried elsewhere."""
        if operation.outcome != "running":
            return
        target = self._leader
        wander = WANDER if operation.span else WANDER_READING
        if target is None or self._random.random() < wander:
            target = self._random.choice(self._ids)
        replica = self._group.replicas.get(target)
        if replica is None or not replica.alive:
            self._elsewhere(operation)
        else:
            replica.process.enter(partial(self._ask, operation, replica))

    def _ask(self, operation: SimOperation, replica: SimReplica) -> None:
        if operation.outcome != "running":
            return

        answer = partial(self._ended, operation)
        if operation.span:
            payload = command(operation, self._group.options.payload_bytes)
            accepted = replica.write(payload, operation.span, answer)
        else:
            accepted = replica.ask(answer)
        if accepted:
            self._leader = replica.id
        else:
            self._elsewhere(operation)

    def _elsewhere(self, operation: SimOperation) -> None:
        self._leader = None
        self._later(lambda: self._try(operation), int(RETRY_US * (0.5 + self._random.random())))

    def _ended(self, operation: SimOperation, outcome: str, base: int) -> None:
        if operation.outcome == "running":
            self._operations.finish(operation, outcome, base)
            self._later(self._next, int(self._random.expovariate(1) * self._think_us))

    def _time_out(self, operation: SimOperation) -> None:
        if operation.outcome == "running":
            self._leader = None
            self._operations.finish(operation, "info")
            self._later(self._next, int(self._random.expovariate(1) * self._think_us))


def totals(groups: list[SimGroup]) -> Counter[str]:
    """Count the simulated clients' operations by outcome (ok, fail or info, as in Jepsen), over all
    `groups`."""
    return sum((group.client_history.counts for group in groups), Counter())
