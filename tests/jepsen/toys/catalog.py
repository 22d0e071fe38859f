"""The broken toys, each with the workload and the fault that fit its bug."""

from typing import NamedTuple

from tests.jepsen.toys.cluster import Bug
from tests.jepsen.toys.services import FencedLock, Lock, Queue, Register, Set, ToyClient, Watch

DEFAULT = "the default"
WORKLOADS = {
    Register: "register",
    Set: "set",
    Watch: "watch",
    Lock: "lock",
    FencedLock: "lock",
    Queue: "total-queue",
}


class Toy(NamedTuple):
    bug: Bug | None
    client: type[ToyClient]
    fault: str
    anomaly: str
    follows_leader: bool = False

    @property
    def workload(self):
        return WORKLOADS[self.client]

    def twin(self):
        """Return the same system without its bug."""
        return self._replace(bug=None, anomaly="")


TOYS = {
    "a deposed leader serves reads": Toy(
        Bug.DEPOSED_LEADER_READS, Register, "partition:one", "nonlinearizable"
    ),
    "a deposed leader serves reads, and clients follow the leader": Toy(
        Bug.DEPOSED_LEADER_READS, Register, "partition:one", "nonlinearizable", follows_leader=True
    ),
    "a deposed leader acknowledges writes": Toy(
        Bug.DEPOSED_LEADER_ACKNOWLEDGES, Set, "partition:one", "lost"
    ),
    "a deposed leader acknowledges writes, and clients follow the leader": Toy(
        Bug.DEPOSED_LEADER_ACKNOWLEDGES, Set, "partition:one", "lost", follows_leader=True
    ),
    "followers serve reads": Toy(Bug.FOLLOWER_READS, Register, "partition:one", "nonlinearizable"),
    "replication is asynchronous": Toy(Bug.ASYNCHRONOUS_REPLICATION, Set, "kill:one", "lost"),
    "a write is acknowledged before it is stored": Toy(
        Bug.ACKNOWLEDGES_BEFORE_STORING, Set, "kill:all", "lost"
    ),
    "a retry applies twice": Toy(Bug.RETRY_APPLIES_TWICE, Set, "kill:one", "duplicated"),
    "two leaders across a bridge": Toy(
        Bug.FOLLOWS_TWO_LEADERS, Register, "partition:bridge", "nonlinearizable"
    ),
    "two leaders across a one-way cut": Toy(
        Bug.TAKES_PINGS_FOR_ACKNOWLEDGEMENTS, Register, "partition:unheard", "nonlinearizable"
    ),
    "a lock's holder is not told of its loss": Toy(
        Bug.HOLDER_IS_NOT_TOLD, Lock, "pause:one", "use-after-loss"
    ),
    "a lease without fencing": Toy(Bug.NO_FENCING, FencedLock, "partition:one", "use-after-loss"),
    "a deposed leader grants a lock": Toy(
        Bug.DEPOSED_LEADER_ACKNOWLEDGES, FencedLock, "partition:one", "duplicate-token"
    ),
    "a watch skips the events of a snapshot": Toy(
        Bug.WATCH_SKIPS_SNAPSHOT, Watch, "partition:one", "missing-event"
    ),
    "a queue loses unacknowledged messages": Toy(
        Bug.FORGETS_UNACKNOWLEDGED, Queue, "kill:one", "lost"
    ),
    "an election ignores the logs": Toy(Bug.ELECTION_IGNORES_LOGS, Set, DEFAULT, "lost"),
    "a restart drops older keys": Toy(
        Bug.RESTART_DROPS_OLD_KEYS, Register, DEFAULT, "nonlinearizable"
    ),
    "no node syncs": Toy(Bug.NEVER_SYNCS, Set, "power", "lost"),
}
