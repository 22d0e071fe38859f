"""Linearizable reads on any member, with Raft's ReadIndex.

The leader confirms its leadership with a majority, and returns its applied index. Once this member
has applied that index, its state contains every write that was acknowledged before the read. Reads
that arrive during one round of confirmation share the next round, on each member and again on the
leader.

A restarted member applies its log only when a leader tells it what is committed. Until then its
state is older than what it has served before, and perhaps empty. So it confirms one read of its own
accord, and answers no stale read before that. The same holds for a member that joins an existing
store.
"""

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
"""A starting member reads at most this many bytes of its Raft log to find out whether anything was
ever written to the store. If the log is longer, the member assumes so."""

Told = Callable[[], None]


class Reads:
    """Makes one member's reads wait until its state is known to be current."""

    def __init__(
        self, reactor: Reactor, rpc: Rpc, replica: MachineReplica[Any], me: ReplicaId, joined: bool
    ) -> None:
        """`joined` is True if this member was added later, and is not one of the initial voters."""
        self._reactor = reactor
        self._rpc = rpc
        self._replica = replica
        self._me = me
        self._waiting: dict[Told, None] = {}
        self._asking = self._scheduled = False
        self._current_us: int | None = None
        """All writes that were acknowledged before this time are applied on this member. It is None
        until the first read is confirmed."""
        self._began_behind: bool | None = True if joined else None
        """Whether the store had data when this member started; None until the log has been read."""
        self._confirming = False
        self._unconfirmed: list[Callable[[bool], None]] = []
        """On the leader, these callbacks of linearizable reads wait for the next ReadIndex round,
        in which a majority confirms the leadership. They arrived while a round was already in
        progress."""
        replica.watch_leadership(lambda state: self._ask_soon())
        rpc.serve(POSITION, ANYTHING, self._serve)

    def __len__(self) -> int:
        return len(self._waiting)

    def age_us(self) -> int | None:
        """Return how stale this member's state is at most, or None if that is unknown. All writes
        that were acknowledged longer ago are applied here."""
        return None if self._current_us is None else self._reactor.now_us() - self._current_us

    def is_catching_up(self) -> bool:
        """Return whether this member has not caught up since its start, and so must not answer even
        stale reads. Once this is False, it stays False."""
        if self._current_us is not None:
            return False
        if self._began_behind is None:
            if self._replica.engine is None:
                return True  # it has no log yet
            self._began_behind = _was_written(self._replica)
        return self._began_behind

    def need_not_ask(self, max_age_ms: int | None) -> bool:
        """Return whether this member can answer a read without the leader's confirmation.

        `max_age_ms` is the staleness that the caller accepts. None accepts any age once this member
        has caught up, and 0 always needs the confirmation.
        """
        if self._replica.machine.busy:  # type: ignore[attr-defined]
            return False  # that wait ends when the state can be read without a pause
        if not max_age_ms:
            return max_age_ms is None and not self.is_catching_up()
        age_us = self.age_us()
        return age_us is not None and age_us <= max_age_ms * 1000

    def confirm(self, told: Told) -> None:
        """Call `told` once this member has applied all writes that were acknowledged before this
        call. `forget` cancels the wait."""
        self._waiting[told] = None
        self._ask_soon()

    def forget(self, told: Told) -> None:
        """Cancel a wait that was begun with `confirm`."""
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
        # Only reads that are already waiting may use this round. A later read could miss a write
        # that is acknowledged after the leader has answered.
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
        except NotLeader, GroupOffline:
            ended(Outcome.UNKNOWN)

    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        def told(held: bool) -> None:
            if held:
                on_answer(RpcAnswer(self._replica.applied))
            else:
                on_answer(RpcAnswer(error="NOT_LEADER", message="this member does not lead"))

        self._confirm(told)


def _was_written(replica: MachineReplica[Any]) -> bool:
    """Return whether the replica has a snapshot, or a log with more than the store's creation."""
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
