"""Drains a broker: hands over all its leaderships.

A broker drains before a shutdown, at an operator's request, or for another `DrainReason`.
It notifies its peers, and gets no leaderships: neither from another draining broker, nor by a
rebalance or an administrator. If it is elected anyway, because no other replica could be, it hands
over as soon as another one can lead. It continues to follow and to vote, so no partition loses a
replica. Only a leader that can take no writes hands over to a draining broker that can.

Leaderships are balanced over the other replicas, and a limited number moves at a time, because a
partition accepts no writes during its transfer.
"""

from collections import Counter
from collections.abc import Callable, Sequence

import structlog

from partitions.broker.replicas.draining.conditions import BrokerConditions
from partitions.broker.replicas.draining.decision import OPTIONAL, DrainReason, PeerState
from partitions.broker.replicas.draining.lost_appends import LostAppends
from partitions.broker.replicas.preferred_leaders import clients_away_us, obstacle
from partitions.broker.replicas.transfer_turns import TransferTurns
from raftlog.boundary import PeriodicTask
from raftlog.engine import Engine, Group
from raftlog.engine.network.links import MANY_GROUPS
from raftlog.engine.reachability import WELL
from raftlog.engine.transfer_backoff import TransferBackoff
from raftlog.thresholds import threshold
from raftlog.types import METADATA_GROUP, ReplicaId, Role

log = structlog.get_logger()

MOVES_MAX = threshold(50, tiny=(1, 3))
"""A draining broker runs at most this many leadership transfers at once."""
LAG_ENTRIES_MAX = 1_000
"""A broker that hands over its leaderships picks only followers that are at most this many Raft
entries behind. There are no writes during a transfer, so such a follower only needs the entries in
flight."""
BATCH_US = 5_000
"""While a broker hands over all its leaderships, it waits up to this long after a leadership or a
peer has changed, so that it handles several changes together."""
CATCH_UP_US = 500_000
"""A draining broker checks this often whether a follower has caught up, since no event announces
that."""
SEARCH_US = 50
"""A broker that is handing over its leaderships waits between two scans of its Raft groups, this
long for each group. With many groups, a broker that cannot hand them over would otherwise do
nothing but scan."""


class Draining:
    """Hands over this broker's leaderships while it drains."""

    def __init__(self, engine: Engine, conditions: BrokerConditions, links: LostAppends) -> None:
        self._engine, self._me, self._conditions = engine, engine.me, conditions
        self._links = links
        reactor = self._reactor = engine.reactor
        self._reasons: set[DrainReason] = set()
        self._left: Callable[[], None] | None = None
        """During a shutdown, this callback runs when the broker has no more leaderships that it
        could transfer to other brokers. At other times it is None."""
        self._backoff = TransferBackoff(reactor)
        self._turns = TransferTurns(self._successor, self._backoff)
        self._loads = Counter[ReplicaId | None]()
        """How many groups each broker leads, to spread transfers evenly. Counted at each scan, and
        raised with each transfer since."""
        self._task = PeriodicTask(reactor, "draining", self._check)
        self._due_us = self._search_us = 0
        conditions.on_undrained.append(lambda peer: self.check_soon())

    @property
    def active(self) -> bool:
        """Is this broker draining?"""
        return bool(self._reasons)

    @property
    def reasons(self) -> list[DrainReason]:
        """Why this broker is draining; empty if it is not."""
        return [reason for reason in DrainReason if reason in self._reasons]

    @property
    def leads(self) -> int:
        """The number of Raft groups that this broker leads, including the metadata quorum."""
        return len(self._led())

    def connected(self, node: int) -> None:
        """Consider a newly connected peer as a successor, even if it has failed as one before."""
        self._backoff.forget(node)
        self.check_soon()

    def want(self, wanted: bool, reason: DrainReason = DrainReason.REQUESTED) -> None:
        """Add or remove one reason to drain. The broker drains while it has any."""
        if wanted == (reason in self._reasons):
            return
        before = self.active
        self._reasons ^= {reason}
        if self.active:
            why = "; ".join([each.value for each in self.reasons])
            log.info("draining", reason=why, leads=self.leads)
        else:
            log.info("draining stopped", leads=self.leads)
        if self.active != before:
            self._turns.forget()
            self._search_us = 0
            self._conditions.announce_draining(self.active)
            self._task.run()

    def leave(self, done: Callable[[], None]) -> None:
        """Drain before a shutdown. `done` runs when no other replica can take over any of the
        remaining leaderships, now or after catching up. The caller limits the wait."""
        self._conditions.announce_status(is_stopping=True)
        self.want(True, DrainReason.STOPPING)
        self._left = done
        self._check_after(BATCH_US)  # Even a broker that leads nothing must send its status first.

    def obstacles(self) -> dict[int, str]:
        """During an operator's drain, return why each peer does not take what is still led here."""
        if DrainReason.REQUESTED not in self._reasons:
            return {}
        found = {}
        for group in self._led()[:MOVES_MAX]:
            for voter in group.node.progress:
                if why := obstacle(self._engine, group, voter, LAG_ENTRIES_MAX):
                    found[voter.node] = why
                elif voter == group.node.successor or not self._backoff.allows(voter):
                    found[voter.node] = "it catches up too slowly, as on a full link or a slow disk"
        return found

    def check_soon(self) -> None:
        """If this broker is handing over all its leaderships, make it look for possible transfers
        within `BATCH_US`, because a leadership or a peer's state has changed."""
        if self.active and self._reactor.now_us() + BATCH_US < self._due_us:
            self._check_after(BATCH_US)

    def _check_after(self, delay_us: int) -> None:
        self._due_us = self._reactor.now_us() + delay_us
        self._task.after(delay_us)

    def _check(self) -> None:
        if not self.active:
            return
        moving = self._move()
        if self._left is not None and not moving and not self._may_catch_up():
            done, self._left = self._left, None
            done()
        self._check_after(CATCH_UP_US)

    def _move(self) -> int:
        """Start the leadership transfers away from this broker that are possible now, and return
        how many are under way."""
        self._abort_lost(self._turns.moving)
        self._turns.run(self._search, MOVES_MAX)
        # On a full link the groups take turns, so a target advances if any of its replicas does.
        if DrainReason.REQUESTED in self._reasons and DrainReason.STOPPING not in self._reasons:
            for group in self._turns.moving:
                target, answers = group.node.successor, self._engine.reachability.answers
                if target and answers(target) and self._links.advances(target.node):
                    group.node.extend_transfer(self._reactor.now_us())
        return len(self._turns.moving)

    def _search(self) -> list[Group]:
        groups, now_us = self._engine.groups, self._reactor.now_us()
        if now_us < self._search_us:
            return self._turns.moving
        if len(groups) >= MANY_GROUPS:
            self._search_us = now_us + SEARCH_US * len(groups)
        led = self._led()
        self._abort_lost(led)
        self._loads = Counter([group.node.leader for group in groups.values()])
        return led

    def _abort_lost(self, led: list[Group]) -> None:
        """Abort the leadership transfers of the Raft groups `led` whose intended new leader is
        disconnected or offline, instead of waiting for an election timeout."""
        for group in led:
            successor = group.node.successor
            if successor is not None and not self._engine.reachability.serves(successor, group.id):
                group.try_transfer(self._me)

    def _may_catch_up(self) -> bool:
        """Return whether this broker leads a Raft group with another voter that could lead once it
        has caught up."""
        may_lead = self._engine.reachability.may_lead
        return any(
            voter != self._me and may_lead(voter, group.id)
            for group in self._led()
            for voter in group.node.configuration.voters
        )

    def _led(self) -> list[Group]:
        return [group for group in self._engine.groups.values() if group.node.role is Role.LEADER]

    def _electors(self, group: Group) -> Sequence[ReplicaId]:
        """Return the voters whose disks can store a vote in time.

        The result is empty if they are too few to elect one of themselves: a transfer would then
        only depose a leader that still serves reads.
        """
        voters = group.node.configuration.voters
        working = [v for v in voters if not self._conditions.has(PeerState.DISK_STALLS, v.node)]
        if len(working) == len(voters):
            return voters
        serving = [voter for voter in working if self._engine.reachability.serves(voter, group.id)]
        return serving if 2 * len(serving) > len(voters) else ()

    def _successor(self, group: Group) -> ReplicaId | None:
        """Choose the replica that takes over the Raft group, or return None if none can lead.

        Prefer the one that clients can find first, then one that has never failed to take over,
        then the one with the fewest leaderships, then the first in the assignment. Replicas that
        have just failed are skipped, unless this leader is about to stop, or takes no writes
        anyway. Then they come last, and in turns.
        """
        status = self._engine.reachability.status
        own = status(self._me.node)
        others = [
            voter
            for voter in self._electors(group)
            if voter != self._me and (own != WELL or self._backoff.allows(voter))
        ]
        if self._reasons <= OPTIONAL:
            others = [v for v in others if not self._conditions.has(PeerState.ANY_SUSPECT, v.node)]
        able = [v for v in others if obstacle(self._engine, group, v, LAG_ENTRIES_MAX) is None]
        if not able and own.refuses_clients and group.id != METADATA_GROUP:
            able = [
                voter
                for voter in others
                if status(voter.node) == WELL
                and obstacle(self._engine, group, voter, LAG_ENTRIES_MAX, may_drain=True) is None
            ]
        now = self._reactor.now_us()

        def cost(voter: ReplicaId) -> tuple[int, int, int, int]:
            away_s = clients_away_us(self._engine, now, voter) // 1_000_000
            failed_us = self._backoff.failed_us(voter)
            just_failed_us = -1 if self._backoff.allows(voter) else failed_us
            return just_failed_us, away_s, failed_us, self._loads[voter]

        chosen = min(able, key=cost, default=None)
        if chosen is not None:
            self._loads[chosen] += 1
        return chosen
