"""A simulated operator, who keeps changing the members of a group step by step.

It draws the wanted members, and requests steps from the current leader until the group has them or
a time limit is reached. Either it is careful and works like `raftlog.engine.reconfiguration`, or it
adds all new members as learners and then exchanges the voters, even if some are down. Refused steps
are retried a little later, maybe with another leader.
"""

from random import Random

from raftlog.engine.reconfiguration import next_step
from raftlog.errors import ChangeRefused, Misconfigured, NotLeader
from raftlog.testing.simulation.group import SimGroup
from raftlog.testing.simulation.replica import SimReplica
from raftlog.types import ReplicaId

STEPS_MAX = 80
STEP_US = 60_000


class Operator:
    """A simulated operator who changes a Raft group's members, one change at a time."""

    def __init__(self, group: SimGroup, random: Random) -> None:
        self._group = group
        self._random = random
        self._aim: set[ReplicaId] = set()
        self._steps_left = 0
        self._careful = False

    def begin(self) -> None:
        """Choose a random set of members for the Raft group, and start the membership change to it,
        unless one is in progress."""
        if self._aim:
            return
        everyone = list(self._group.directories)
        count = self._random.choice((1, 2, 3, 3, 3, 4, 5))
        self._aim = set(self._random.sample(everyone, min(count, len(everyone))))
        self._steps_left = STEPS_MAX
        self._careful = self._random.random() < 0.5
        self._later()

    def stop(self) -> None:
        """Abandon the current membership change at whatever step it has reached."""
        self._aim.clear()

    def _later(self) -> None:
        reactor = self._group.reactor
        wait = int(STEP_US * self._random.random() * 2)
        reactor.post_at(reactor.now_us() + wait, self._step)

    def _step(self) -> None:
        if not self._aim:
            return
        leader = self._group.leader()
        if leader is not None and not leader.process.paused:
            leader.process.enter(lambda: self._ask(leader))
        self._steps_left -= 1
        if self._steps_left <= 0:
            self._aim.clear()
        if self._aim:
            self._later()

    def _ask(self, leader: SimReplica) -> None:
        active, probes = leader.node.configuration, self._group.checker.probes
        aim = tuple(sorted(self._aim))
        if set(active.voters) == self._aim and not active.outgoing and not active.learners:
            probes["membership changed as wanted"] += 1
            self._aim.clear()
            return
        strangers = [one for one in aim if one not in active.voters + active.learners]
        wanted = (active.voters, active.learners + tuple(strangers)) if strangers else (aim, ())
        if self._careful:
            step = next_step(leader.node, aim)
            if step is None:
                return
            wanted = (step.voters, step.learners)
        try:
            leader.change(*wanted)
        except (NotLeader, ChangeRefused, Misconfigured) as error:
            probes[f"change refused: {type(error).__name__}"] += 1
