"""Transfers leaderships to preferred replicas (Kafka's auto.leader.rebalance.enable).

A partition's preferred replica is the first of its assignment; placement balances these over the
brokers, elections after failures do not. Periodically, leaders hand over to the preferred replica
if it is reliable and nearly up to date: the partition accepts no writes during the transfer.

Starts and restarts do not wait for that interval. When a broker connects, preferred replicas
campaign first where there is no leader. It gets its other partitions back as soon as clients can
find it (`CLIENTS_BACK_US`), unless it is still busy with its start. While hundreds of partitions
are still electing leaders, none is returned: a transfer is one more election. A broker that has
stopped draining gets its partitions back in the same way, but without the wait for clients.

Nor do new partitions wait. With many at once, a replica may be ready and win the first election
before the preferred one; it hands over as soon as that one has caught up.
"""

from collections.abc import Callable, Iterable

import structlog

from partitions.broker.replicas.reliability import Flaw, find_flaw
from partitions.broker.replicas.transfer_turns import TransferTurns
from raftlog.boundary import PeriodicTask
from raftlog.core.progress import Progress, ProgressState
from raftlog.engine import Engine, Group
from raftlog.engine.network.links import MANY_GROUPS
from raftlog.engine.transfer_backoff import TransferBackoff
from raftlog.seams import Reactor
from raftlog.thresholds import threshold
from raftlog.types import ReplicaId, Role

log = structlog.get_logger()

MOVES_PER_CHECK_MAX = threshold(100, tiny=(1,))
"""A broker runs at most this many leadership transfers to preferred replicas at once."""
MORE_US = 250_000
"""If more leaderships have to move to preferred replicas than may move at once, the broker starts
further transfers after this delay, instead of waiting for the whole rebalance interval."""
RETURN_US = 1_000_000
"""After another broker has connected, this broker looks at this interval for leaderships to
transfer to it, as their preferred replica."""
SETTLE_US = threshold(20_000_000, tiny=(1000000,))
"""After a broker has reconnected, this one frequently looks for leaderships to give back to it.
That continues for this long after clients can find that broker and the last leadership was found,
because more elections may follow."""
SCAN_US = 200
"""Between two scans for leaderships to transfer to preferred replicas, the broker waits this long
for each partition that it has. Starting a broker takes longer with more partitions, so scanning at
a fixed interval meanwhile would have quadratic cost."""
LAG_ENTRIES_MAX = 64
"""A leadership is transferred to the preferred replica only if that is at most this many entries
behind, so that the appends in flight let it catch up."""
CLIENTS_BACK_US = threshold(35_000_000, tiny=(500000,))
"""Clients may take this long to find a broker that has come back. Until then, they could not write
to partitions that it leads.

A restarted pod has a new address, and DNS caches give out the old one for 30 s (CoreDNS, the JVM).
The rest is for the new record to be published, and for the client's next lookup. That also covers
librdkafka's `reconnect.backoff.max.ms` of 10 s."""


class PreferredLeaders:
    """Hands the leaderships of this broker over to their partitions' preferred replicas."""

    def __init__(
        self,
        engine: Engine,
        reactor: Reactor,
        groups: Callable[[], Iterable[Group]],
        preferred: Callable[[int], ReplicaId | None],
        interval_us: int,
    ) -> None:
        """`groups()` returns the Raft groups of this broker's partitions, and `preferred(group_id)`
        the first replica in a partition's assignment. Leaderships are transferred to preferred
        replicas every `interval_us`; 0 disables that."""
        self._engine = engine
        self._reactor = reactor
        self._groups = groups
        self._preferred = preferred
        self._interval_us = interval_us
        self.has_bad_link: Callable[[int], bool] = lambda node: False
        """Tells whether a broker loses appends, and so might have to step down again."""
        self.is_paused: Callable[[int, int], bool] = lambda node, group: False
        """Tells whether a broker pauses before it loads a partition's coordinator again."""
        self._started = False
        self._periodic = PeriodicTask(reactor, "preferred leaders", self._check)
        self._backoff = TransferBackoff(reactor)
        self._periodic_turns = TransferTurns(self._successor, self._backoff)
        self._return_turns = TransferTurns(self._successor, self._backoff)
        self._receivers: list[ReplicaId] = []
        """The reconnected brokers that were ready to take their leaderships back, at the last
        look."""
        self._returned: dict[ReplicaId, int] = {}
        """For each broker that may not have its leaderships back yet, from when it may get them."""
        self._settled_us = 0
        self._owed: dict[ReplicaId | None, list[Group]] = {}
        """By preferred replica, the groups that it should lead but that this broker leads or may
        soon; rebuilt at each scan."""
        self._scan_us = 0
        self._leaderless = 0
        """The number of groups without a leader at the last scan."""
        self._is_electing = False
        """Whether many groups have no leader and their number is falling; no transfers start
        meanwhile. It has to fall, so that groups that stay leaderless do not block transfers for
        ever."""
        self._first_led: dict[Group, int] = {}
        """When this broker was elected in each new partition whose preferred replica is
        elsewhere."""
        self._returns = PeriodicTask(reactor, "preferred leaders", self._check_returned)

    def start(self) -> None:
        """Begin to transfer leaderships to their preferred replicas periodically. The first time is
        one rebalance interval from now."""
        self._started = True
        self._after(self._interval_us)

    def set_interval(self, interval_us: int) -> None:
        """Change how often leaderships are transferred to their preferred replicas. The next time
        is one new interval from now."""
        if interval_us == self._interval_us:
            return
        self._interval_us = interval_us
        if self._started:
            self._after(interval_us)

    def _after(self, delay_us: int) -> None:
        self._periodic.cancel()
        if self._interval_us:
            self._periodic.after(delay_us)

    def _check(self) -> None:
        self._after(self._interval_us if self.check() < MOVES_PER_CHECK_MAX else MORE_US)

    def check(self) -> int:
        """Start transferring leaderships to their preferred replicas, at most `MOVES_PER_CHECK_MAX`
        at once, and return how many transfers are under way."""
        return _transfer(self._periodic_turns, lambda: list(self._groups()))

    def connected(self, replica: ReplicaId) -> None:
        """Begin to return leaderships to a broker that has connected, after it or this broker has
        started or was cut off."""
        self._returns.step(self.campaign)
        self._backoff.review()
        self._backoff.forget(replica.node)
        self._return_to(replica, CLIENTS_BACK_US)

    def undrained(self, replica: ReplicaId) -> None:
        """Begin to return leaderships to a broker that has stopped draining."""
        self._return_to(replica, 0)

    def _return_to(self, replica: ReplicaId, delay_us: int) -> None:
        self._scan_us = now_us = self._reactor.now_us()
        self._returned[replica] = max(now_us + delay_us, self._returned.get(replica, 0))
        if not self._returns.is_due:
            self._returns.after(RETURN_US)

    def elected(self, group: Group) -> None:
        """Note that this broker has become a partition's confirmed leader. If the partition is new
        and prefers another broker, hand it over soon."""
        is_first = group.node.last_index == 1
        if is_first and self._likely_preferred(group) != self._engine.me:
            self._first_led[group] = self._reactor.now_us()
            if not self._returns.is_due:
                self._returns.after(RETURN_US)

    def campaign(self) -> None:
        """Start an election in each Raft group that has no leader and whose preferred replica is on
        this broker. A broker that is giving up its leaderships starts none."""
        me, now_us = self._engine.me, self._reactor.now_us()
        if self._engine.reachability.drains(me.node):
            return
        for group in self._groups():
            if group.node.leader is None and self._likely_preferred(group) == me:
                group.campaign(now_us)

    def _likely_preferred(self, group: Group) -> ReplicaId | None:
        """Return the Raft group's preferred replica, or its first voter if that is unknown. After a
        start, this broker's metadata lacks the newer partitions until a controller is elected."""
        return self._preferred(group.id) or next(iter(group.node.configuration.voters), None)

    def _check_returned(self) -> None:
        """Transfer leaderships to preferred replicas without waiting for the regular rebalance
        interval, for brokers that have just reconnected and for new partitions. This reschedules
        itself until no such leadership is left, or until that interval has passed."""
        now_us = self._reactor.now_us()
        if self._returned and now_us >= self._scan_us:
            self._scan(now_us)
        # In a rolling restart, this broker may only get a returned broker's partitions later, from
        # the next one that stops.
        if any(
            replica in self._owed or clients_away_us(self._engine, now_us, replica)
            for replica in self._returned
        ):
            self._settled_us = now_us + SETTLE_US
        self._returned = {
            replica: due_us
            for replica, due_us in self._returned.items()
            if self._interval_us
            and now_us < min(self._settled_us, due_us + self._interval_us)
            and self._engine.reachability.is_up(replica)
        }
        receivers = [
            replica
            for replica, due_us in self._returned.items()
            if now_us >= due_us
            and self._engine.reachability.keeps_up(replica)
            and not self._is_electing
        ]
        if receivers != self._receivers:
            self._receivers = receivers
            self._return_turns.forget()
        self._first_led = {
            group: since_us
            for group, since_us in self._first_led.items()
            if self._engine.runs(group)
            and group.node.role is Role.LEADER
            and now_us < since_us + self._interval_us
        }
        more = _transfer(self._return_turns, self._due) >= MOVES_PER_CHECK_MAX
        if self._returned or self._first_led:
            self._returns.after(MORE_US if more else RETURN_US)
        else:
            self._owed = {}
            self._return_turns.forget()

    def _due(self) -> list[Group]:
        owed = [group for replica in self._receivers for group in self._owed.get(replica, ())]
        return list(filter(self._engine.runs, dict.fromkeys([*owed, *self._first_led])))

    def _scan(self, now_us: int) -> None:
        groups, self._owed = list(self._groups()), {}
        before, self._leaderless = self._leaderless, 0
        for group in groups:
            self._leaderless += group.node.leader is None
            if group.node.role is Role.LEADER or group.node.leader is None:
                self._owed.setdefault(self._likely_preferred(group), []).append(group)
        self._is_electing = self._leaderless >= MANY_GROUPS and not 0 < before <= self._leaderless
        self._scan_us = now_us + SCAN_US * len(groups)

    def _successor(self, group: Group) -> ReplicaId | None:
        """Return the Raft group's preferred replica if it is on another broker and can take over
        now, or else None."""
        node = group.node
        if not node.confirmed:
            return None
        preferred = self._preferred(group.id)
        if preferred is None or preferred == node.me or not self._backoff.allows(preferred):
            return None
        if obstacle(self._engine, group, preferred) or self.has_bad_link(preferred.node):
            return None
        if self.is_paused(preferred.node, group.id):
            return None
        away_us = clients_away_us(self._engine, self._reactor.now_us(), preferred)
        return None if away_us else preferred


def _transfer(turns: TransferTurns, search: Callable[[], list[Group]]) -> int:
    started = turns.run(search, MOVES_PER_CHECK_MAX)
    if started:
        log.info("transferring leaderships to preferred replicas", partitions=started)
    return len(turns.moving)


def clients_away_us(engine: Engine, now_us: int, replica: ReplicaId) -> int:
    """Return how much longer clients may take to find the broker of `replica` after its outage."""
    back_us = engine.reachability.back_us(replica)
    return 0 if back_us is None else max(0, back_us + CLIENTS_BACK_US - now_us)


def obstacle(
    engine: Engine,
    group: Group,
    target: ReplicaId,
    lag_max: int = LAG_ENTRIES_MAX,
    *,
    may_drain: bool = False,
) -> str | None:
    """Return why the replica `target` cannot take over the Raft group's leadership, or None if it
    can. With `may_drain`, a target qualifies even if its disk is full or its broker is giving up
    its leaderships: it only has to win the election."""

    def is_close(engine: Engine, group: Group, progress: Progress) -> bool:
        is_streaming = progress.state is ProgressState.REPLICATE
        return is_streaming and group.node.last_index - progress.match <= lag_max

    if target not in group.node.configuration.voters:
        return "it does not vote"
    flaw = find_flaw(engine, group, target, is_close, needs_space=not may_drain)
    if flaw is not None and flaw is not Flaw.BEHIND:
        return str(flaw.value)
    if engine.reachability.drains(target.node) and not may_drain:
        return "it is draining: `quorate cluster health` says why"
    if flaw is not None:
        progress = group.node.progress.get(target)
        return f"it is {group.node.last_index - (progress.match if progress else 0)} entries behind"
    return None
