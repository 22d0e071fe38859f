"""Linearizable reads on any member (Raft's ReadIndex): the leader confirms, this member answers.

The leader confirms its leadership with a majority, and returns its applied index. Once this member
has applied as much, its state contains everything acknowledged before the read. Reads that arrive
during one round share the next: on each member, and again on the leader.

A restarted member applies its log only when a leader tells it what is committed. Until then its
state is older than what it has served before, and perhaps empty. So it confirms one read by itself,
and answers no stale read before that. The same holds for a member that joins an existing store.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from metadata.store.state.machine import changes_data
from raftlog.cbor_schema import ANYTHING, Int
from raftlog.engine import MachineReplica, Outcome
from raftlog.errors import CorruptLog, GroupOffline, NotLeader
from raftlog.seams import Reactor
from raftlog.types import EntryKind, ReplicaId

POSITION: Final = "store_position"
RETRY_US: Final = 20_000
TIMEOUT_US: Final = 1_000_000
UNWRITTEN_BYTES_MAX: Final = 64 * 1024
"""A log that is longer than this counts as written, without a look at the rest."""

Told = Callable[[], None]


class Reads:
    """The pending reads of one member."""

    def __init__(
        self, reactor: Reactor, rpc: Rpc, replica: MachineReplica[Any], me: ReplicaId, joined: bool
    ) -> None:
        """`joined`: this member is not one of those that have created the store."""
        self._reactor = reactor
        self._rpc = rpc
        self._replica = replica
        self._me = me
        self._waiting: dict[Told, None] = {}
        self._asking = self._scheduled = False
        self._current_us: int | None = None
        """Writes acknowledged before this time are applied here; None: unknown."""
        self._began_behind: bool | None = True if joined else None
        """Whether the store had data when this member started; None: its log was not read yet."""
        self._confirming = False
        self._unconfirmed: list[Callable[[bool], None]] = []
        """As the leader: the members' requests that have arrived during the present round."""
        replica.watch_leadership(lambda state: self._ask_soon())
        rpc.serve(POSITION, ANYTHING, self._serve)

    def __len__(self) -> int:
        return len(self._waiting)

    def age_us(self) -> int | None:
        """Writes acknowledged longer ago than this are applied here; None: unknown."""
        return None if self._current_us is None else self._reactor.now_us() - self._current_us

    def is_catching_up(self) -> bool:
        """Whether this member must not answer stale reads yet. Once False, it stays so."""
        if self._current_us is not None:
            return False
        if self._began_behind is None:
            if self._replica.engine is None:
                return True  # it has no log yet
            self._began_behind = _was_written(self._replica)
        return self._began_behind

    def need_not_ask(self, max_age_ms: int | None) -> bool:
        """Whether the state here is fresh enough. None: any age is, once this member has caught up;
        0: the leader has to confirm."""
        if self._replica.machine.busy:  # type: ignore[attr-defined]
            return False  # that wait ends when the state can be read without a pause
        if not max_age_ms:
            return max_age_ms is None and not self.is_catching_up()
        age_us = self.age_us()
        return age_us is not None and age_us <= max_age_ms * 1000

    def confirm(self, told: Told) -> None:
        """Call back when the state here is current; `forget` ends the wait."""
        self._waiting[told] = None
        self._ask_soon()

    def forget(self, told: Told) -> None:
        """Stop waiting for it."""
        self._waiting.pop(told, None)

    def _ask_soon(self) -> None:
        if (self.is_catching_up() or self._waiting) and not self._asking and not self._scheduled:
            self._scheduled = True
            self._reactor.call_soon(self._ask)

    def _ask(self) -> None:
        self._scheduled = False
        state = self._replica.state
        if self._asking or state.leader is None or not state.confirmed:
            return  # retried when there is a new leader
        self._asking = True
        asked_us, asking = self._reactor.now_us(), tuple(self._waiting)

        def current() -> None:
            self._asking = False
            self._current_us = asked_us
            for told in asking:
                if told in self._waiting:
                    del self._waiting[told]
                    told()
            self._ask_soon()

        if state.leader == self._me:
            self._confirm(lambda held: current() if held else self._failed())
        else:
            self._ask_leader(state.leader.node, current)

    def _ask_leader(self, node: int, current: Told) -> None:
        def answered(answer: RpcAnswer) -> None:
            if answer.error is None:
                self._replica.when_applied(answer.value, current)
            else:
                self._failed()

        self._rpc.call(node, POSITION, [], answered, TIMEOUT_US, Int(0))

    def _failed(self) -> None:
        def again() -> None:
            self._asking = False
            self._ask_soon()

        self._reactor.call_at(self._reactor.now_us() + RETRY_US, again)

    # --- as the leader

    def _confirm(self, told: Callable[[bool], None]) -> None:
        """Confirm that this member was the leader when the request arrived."""
        self._unconfirmed.append(told)
        if not self._confirming:
            self._begin_round()

    def _begin_round(self) -> None:
        asking, self._unconfirmed, self._confirming = self._unconfirmed, [], True

        def ended(outcome: Outcome) -> None:
            for told in asking:
                told(outcome is Outcome.DONE)
            self._confirming = False
            if self._unconfirmed:
                self._begin_round()

        try:
            self._replica.read(ended)
        except (NotLeader, GroupOffline):
            ended(Outcome.UNKNOWN)

    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        def told(held: bool) -> None:
            if held:
                on_answer(RpcAnswer(self._replica.applied))
            else:
                on_answer(RpcAnswer(error="NOT_LEADER", message="this member does not lead"))

        self._confirm(told)


def _was_written(replica: MachineReplica[Any]) -> bool:
    """Whether the replica has a snapshot, or a log with more than the store's creation."""
    log = replica.log
    if log.snapshot().position.index:
        return True
    last = log.last().index
    try:
        entries = log.read(1, last + 1, UNWRITTEN_BYTES_MAX)
    except CorruptLog:
        return True  # the replica reports it when it applies them
    return len(entries) < last or any(
        entry.kind is EntryKind.DATA and changes_data(entry.payload) for entry in entries
    )
