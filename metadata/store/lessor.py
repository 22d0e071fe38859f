"""Expires leases. The leader decides by its own clock, and proposes the expiry as a log entry, so
applying the log reads no clock.

- A keep-alive is not a log entry. It counts from its arrival at the leader, once a majority has
  confirmed that this member was still the leader then. Any later leader started after that, and
  gives each lease its full time again. So a lease lasts longer than its holder assumes, because the
  holder counts from before it sent the request.
- As soon as a lease's expiry is proposed, clients are told that the lease does not exist.
"""

from collections.abc import Callable
from heapq import heappop, heappush, nsmallest
from typing import Any, Final

from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from metadata.store.operations import GONE, LISTED_MAX, Expire
from metadata.store.state.leases import unsigned
from metadata.store.state.machine import StoreMachine, encode_write
from metadata.store.writes import Writes
from raftlog.boundary import PeriodicTask, boundary_of
from raftlog.cbor_schema import Int
from raftlog.engine import MachineReplica, Outcome
from raftlog.errors import GroupOffline, NotLeader
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

KEEP_ALIVE: Final = "store_keep_alive"
LEASES: Final = "store_leases"
LEFT: Final = "store_lease_left"
LEASE_ID: Final = Int()
TIMEOUT_US: Final = 1_000_000
RETRY_US: Final = 20_000
LATE_US: Final = 200_000
"""If the timer for expiring leases fires more than this many microseconds late, the process was
probably paused. Expiry is then postponed by the same time, so that keep-alives which arrived during
the pause are read first."""
EXPIRED_AT_ONCE_MAX: Final = 1_000

OnLeft = Callable[[int | None], None]
"""Gets a lease's remaining milliseconds, GONE if it does not exist, or None if no leader has
answered."""
OnLeases = Callable[[list[list[int]] | None], None]
"""Gets each lease's id, granted seconds, remaining milliseconds and number of keys, or None if no
leader has answered."""


class Lessor:
    """Sends lease requests to the leader; on the leader, answers them and expires leases."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        replica: MachineReplica[None],
        machine: StoreMachine,
        writes: Writes,
        me: ReplicaId,
    ) -> None:
        self._reactor = reactor
        self._rpc = rpc
        self._replica = replica
        self._machine = machine
        self._writes = writes
        self._me = me
        self._term = 0
        """The term in which this member expires leases, or 0 if it does not lead."""
        self._ends_us: dict[int, int] = {}
        self._due: list[tuple[int, int]] = []
        """A heap with a deadline for each lease. A keep-alive only updates `_ends_us`, so a
        deadline may be too early, and is corrected when it falls due."""
        self._ending: set[int] = set()
        self._boundary = boundary_of(reactor)
        self._expiry = PeriodicTask(reactor, "store lease expiry", self._look)
        self._due_us = 0
        replica.watch_leadership(lambda state: self._leadership())
        self.expired = 0
        """The number of leases whose expiry this member has proposed."""
        rpc.serve(KEEP_ALIVE, LEASE_ID, self._serve_keep_alive)
        rpc.serve(LEASES, LEASE_ID, self._serve_leases)
        rpc.serve(LEFT, LEASE_ID, self._serve_left)

    # --- requests to the leader

    def keep_alive(self, lease: int, on_left: OnLeft) -> None:
        """Renew the lease for its full time."""
        self._ask(KEEP_ALIVE, lease, on_left)

    def left(self, lease: int, on_left: OnLeft) -> None:
        """Ask the leader how much time a lease has left."""
        self._ask(LEFT, lease, on_left)

    def leases(self, after: int, on_leases: OnLeases) -> None:
        """Ask the leader for up to LISTED_MAX leases with ids above `after`. Ids are compared and
        sorted as unsigned numbers."""
        self._ask(LEASES, after, on_leases)

    def _ask(self, operation: str, lease: int, on_answer: Callable[[Any], None]) -> None:
        leader = self._replica.state.leader
        if leader is None:
            on_answer(None)
            return

        def answered(answer: RpcAnswer) -> None:
            on_answer(answer.value if answer.error is None else None)

        self._rpc.call(leader.node, operation, lease, answered, TIMEOUT_US)

    # --- as the leader

    def _leadership(self) -> None:
        state = self._replica.state
        leads = state.leader == self._me and state.confirmed
        if leads and state.term != self._term:
            # A new leader does not know when its predecessor last renewed each lease, so every
            # lease gets its full time again.
            self._term = state.term
            self._ending.clear()
            now_us, leases = self._reactor.now_us(), self._machine.keys.leases.captured()
            self._ends_us = {lease: now_us + ttl * 1_000_000 for lease, ttl in leases}
            self._due = sorted(zip(self._ends_us.values(), self._ends_us, strict=True))
            self._arm()
        elif not leads:
            self._term = 0

    def changed(self, lease: int, granted: bool) -> None:
        """Start the timer of a lease that was granted, or forget one that was revoked or
        expired."""
        if granted and self._term:
            self._renew(lease, self._reactor.now_us())
        elif not granted:
            self._ends_us.pop(lease, None)
            self._ending.discard(lease)

    def _renew(self, lease: int, from_us: int) -> None:
        ttl = self._machine.keys.leases.ttl(lease)
        if ttl is None or lease in self._ending:
            return
        known = lease in self._ends_us
        self._ends_us[lease] = max(self._ends_us.get(lease, 0), from_us + ttl * 1_000_000)
        if not known:
            heappush(self._due, (self._ends_us[lease], lease))
            self._arm()

    def _arm(self) -> None:
        """Set the timer for the lease that may expire first."""
        if len(self._due) > 2 * len(self._ends_us) + 1_000:  # leases that were revoked long before
            self._sort_anew()
        self._expiry.cancel()
        if self._due and self._term:
            self._look_at(self._due[0][0])

    def _sort_anew(self) -> None:
        self._due = sorted([(end_us, lease) for lease, end_us in self._ends_us.items()])

    def _look_at(self, due_us: int) -> None:
        self._due_us = due_us
        self._expiry.after(due_us - self._reactor.now_us())

    def _look(self) -> None:
        """Propose the expiry of the leases whose time is over."""
        if not self._term:
            return  # another member is the leader; this one starts again when it is elected
        now_us = self._reactor.now_us()
        if now_us - self._due_us > LATE_US:  # first read messages that arrived during the pause
            self._look_at(now_us + LATE_US)
            return
        try:
            self._expire(now_us)
        except Exception:
            self._sort_anew()  # the next run finds the leases that this one has taken
            raise

    def _expire(self, now_us: int) -> None:
        over = self._take_due(now_us)
        if not over:
            self._arm()
            return
        number = self._reactor.random.getrandbits(63)
        if self._writes.propose(encode_write(0, number, 0, Expire(over))):
            self.expired += len(over)
            self._ending.update(over)  # it is committed, or this leadership ends
            self._arm()
        else:
            self._due = sorted([*self._due, *((now_us, lease) for lease in over)])
            self._look_at(now_us + RETRY_US)

    def _take_due(self, now_us: int) -> list[int]:
        over: list[int] = []
        while self._due and self._due[0][0] <= now_us and len(over) < EXPIRED_AT_ONCE_MAX:
            _, lease = heappop(self._due)
            end_us = self._ends_us.get(lease)
            if end_us is not None and end_us > now_us:
                heappush(self._due, (end_us, lease))
            elif end_us is not None and lease not in self._ending:
                over.append(lease)
        return over

    def _left_ms(self, lease: int) -> int:
        if lease in self._ending or lease not in self._machine.keys.leases:
            return GONE
        return max(0, self._ends_us[lease] - self._reactor.now_us()) // 1000

    def _serve_keep_alive(self, sender: ReplicaId, lease: int, on_answer: OnAnswer) -> None:
        at_us = self._reactor.now_us()

        def renewed() -> int:
            self._renew(lease, at_us)
            return self._left_ms(lease)

        self._confirmed(on_answer, renewed)

    def _serve_left(self, sender: ReplicaId, lease: int, on_answer: OnAnswer) -> None:
        self._confirmed(on_answer, lambda: self._left_ms(lease))

    def _serve_leases(self, sender: ReplicaId, after: int, on_answer: OnAnswer) -> None:
        self._confirmed(on_answer, lambda: self._listed(after))

    def _listed(self, after: int) -> list[list[int]]:
        leases = self._machine.keys.leases
        after = unsigned(after)
        there = (each for each in leases if unsigned(each) > after and each not in self._ending)
        return [
            [lease, leases.ttl(lease) or 0, self._left_ms(lease), leases.count(lease)]
            for lease in nsmallest(LISTED_MAX, there, key=unsigned)
        ]

    def _confirmed(self, on_answer: OnAnswer, answer: Callable[[], Any]) -> None:
        term = self._term

        def told(outcome: Outcome) -> None:
            if outcome is not Outcome.DONE or not term or term != self._term:
                on_answer(RpcAnswer(error="NOT_LEADER", message="this member does not lead"))
                return
            try:
                value = answer()
            except Exception as error:
                if self._boundary.contain("request store leases", error):
                    on_answer(RpcAnswer(error="FAILED", message="see the leader's log"))
            else:
                on_answer(RpcAnswer(value))

        try:
            self._replica.read(told)
        except NotLeader, GroupOffline:
            told(Outcome.UNKNOWN)
