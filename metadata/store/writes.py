"""Forwards a member's pending writes to the leader, and finds their answers.

Every member applies every write, so the answer appears on this member, whichever member proposed
it. A write is sent again when the leader changes, or has not acknowledged it for a while. Its
session and number ensure that it is applied only once. It stays pending until it is answered, or
until the caller gives up.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from metadata.rpc import OnAnswer as OnReply
from metadata.rpc import Rpc, RpcAnswer
from metadata.store import errors
from metadata.store.auth.changes import ACTOR_BYTES_MAX
from metadata.store.errors import InvalidRequest, Refused
from metadata.store.operations import REQUEST_BYTES_MAX
from metadata.store.snapshots import first_revision
from metadata.store.state.feature_levels import LEVEL_MAX
from metadata.store.state.machine import (
    WRITE_HEAD_BYTES_MAX,
    Answer,
    StoreMachine,
    checked_write,
    encode_entry,
    encode_skip,
    level_of_write,
)
from metadata.store.upgrades import Upgrades
from raftlog.cbor_schema import Bytes, Int, Items
from raftlog.disk.forced_recovery import TERM_JUMP
from raftlog.engine import MachineReplica, Outcome
from raftlog.errors import GroupOffline, NotLeader, Overloaded, PeerFault
from raftlog.seams import Reactor, Timer
from raftlog.types import ReplicaId

WRITE: Final = "store_write"
SKIP: Final = "store_skip"
SKIP_REVISION: Final = Int(1, 2**62)
_WRITES: Final = Items(
    Bytes(REQUEST_BYTES_MAX + WRITE_HEAD_BYTES_MAX + ACTOR_BYTES_MAX), high=100_000
)
BATCH_BYTES_MAX: Final = 1024 * 1024
"""The writes in one log entry may have this size together. A larger write gets an entry of its
own."""
CROWDED_WRITES: Final = 16
CROWDED_US: Final = 10_000
"""The leader delays new writes by up to this many microseconds to batch them, while CROWDED_WRITES
earlier writes are still uncommitted. The delayed writes then share one log entry and its fsyncs,
which cost far more than a write."""
RETRY_US: Final = 20_000
FORWARD_TIMEOUT_US: Final = 2_000_000
TAKEN_US: Final = 100_000
"""The leader acknowledges a forwarded write when it is committed, or after this time if the commit
takes longer."""
NOT_LEADER: Final = "NOT_LEADER"

Key = tuple[int, int]
"""A write is identified by its session, and its number in that session."""
OnAnswer = Callable[[Answer, bool], None]
"""Gets a write's answer, and whether the write was sent more than once."""
OnTaken = Callable[[bool], None]
"""Tells the sender of some writes whether the leader has accepted them. It gets False if the leader
cannot propose them. It gets True each time a Raft proposal that may contain some of them has
finished, successfully or not. The writes' results only become known when they are applied."""


class _PendingWrite:
    """A write that waits for its answer. `sent` counts its attempts."""

    __slots__ = ("on_answer", "sent", "write")

    def __init__(self, write: bytes, on_answer: OnAnswer) -> None:
        self.write = write
        self.on_answer = on_answer
        self.sent = 0


class _Proposals:
    """On the leader, this batches the writes of all members into log entries."""

    def __init__(
        self, reactor: Reactor, replica: MachineReplica[None], machine: StoreMachine
    ) -> None:
        self._reactor = reactor
        self._replica = replica
        self._machine = machine
        self._uncommitted = 0
        self._writes: list[bytes] = []
        """Waiting for the next log entry."""
        self._senders: list[OnTaken] = []
        self._timer: Timer | None = None
        self.skips_after_restore = False
        self._checked_term = 0

    def add(self, writes: Sequence[bytes], on_taken: OnTaken) -> None:
        """Propose writes after those that were added before."""
        self._writes += writes
        self._senders.append(on_taken)
        if self._uncommitted < CROWDED_WRITES:
            self._flush()
        elif self._timer is None:
            self._timer = self._reactor.call_at(self._reactor.now_us() + CROWDED_US, self._flush)

    def _flush(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        writes, senders, self._writes, self._senders = self._writes, self._senders, [], []
        if not self.propose(writes, senders):
            for on_taken in senders:
                on_taken(False)

    def propose(self, writes: list[bytes], senders: list[OnTaken]) -> bool:
        """Propose writes at once. Return False if this member cannot propose now."""
        try:
            if self.skips_after_restore and self._checked_term != self._replica.state.term:
                self._skip_if_restored()
            for batch in _batches(writes):
                self._propose_entry(writes[batch], senders)
        except NotLeader, Overloaded, GroupOffline:
            return False
        return True

    def _skip_if_restored(self) -> None:
        """As the leader, propose a jump to a much higher revision if the members' disks were
        restored from volume snapshots. Such a restore is recognized by a large jump in the Raft
        term.

        The restored disks lack the latest revisions, whose numbers clients may have seen, and which
        must not be used again. So this check comes before all writes of a leader's term.
        """
        state, machine = self._replica.state, self._machine
        last_term = max(machine.term, self._replica.log.snapshot().position.term)
        if state.term - last_term >= TERM_JUMP // 2:
            if not state.confirmed:
                raise NotLeader("this member has not applied all committed entries yet")
            revision = first_revision(machine.keys.revision, self._reactor.wall_ms())
            self._replica.propose(encode_skip(revision, machine.level), lambda *ended: None)
        self._checked_term = state.term

    def skip(self, sender: ReplicaId, revision: int, on_reply: OnReply) -> None:
        """Propose a jump to `revision`, and reply once it is committed, or has failed."""
        refusal = RpcAnswer(error=NOT_LEADER, message="this member does not lead")

        def ended(outcome: Outcome, result: object) -> None:
            on_reply(RpcAnswer() if outcome is Outcome.DONE else refusal)

        if not self.propose([], []):  # The check for restored disks comes first in a term.
            on_reply(refusal)
            return
        try:
            self._replica.propose(encode_skip(revision, self._machine.level), ended)
        except NotLeader, Overloaded, GroupOffline:
            on_reply(refusal)

    def _propose_entry(self, writes: list[bytes], senders: list[OnTaken]) -> None:
        entry, count = encode_entry(writes, self._machine.level), len(writes)
        self._replica.propose(entry, lambda outcome, result: self._ended(count, senders))
        self._uncommitted += count

    def _ended(self, count: int, senders: list[OnTaken]) -> None:
        self._uncommitted -= count
        for on_taken in senders:
            on_taken(True)
        if self._senders and self._uncommitted < CROWDED_WRITES:
            self._reactor.call_soon(self._flush)


class Writes:
    """Sends one member's writes to the leader, and retries them until they are answered."""

    def __init__(
        self, reactor: Reactor, rpc: Rpc, replica: MachineReplica[None], me: int, upgrades: Upgrades
    ) -> None:
        self._upgrades = upgrades
        self._reactor = reactor
        self._rpc = rpc
        self._replica = replica
        self._me = me
        self._waiting: dict[Key, _PendingWrite] = {}
        """All pending writes, the oldest first."""
        self._unsent: dict[Key, _PendingWrite] = {}
        self._held: dict[Key, _PendingWrite] = {}
        """Writes that wait until the store has the feature level that they need."""
        self._scheduled = False
        self.given_up = 0
        self._led_by: tuple[int, int] | None = None
        """All pending writes were sent to the leader with this term and node id."""
        machine: StoreMachine = replica.machine  # type: ignore[assignment]
        self._machine = machine
        self._proposals = _Proposals(reactor, replica, machine)
        replica.watch_leadership(lambda state: self._leader_changed())
        rpc.serve(WRITE, _WRITES, self._forwarded, urgent=False)
        rpc.serve(SKIP, SKIP_REVISION, self._proposals.skip)

    def __len__(self) -> int:
        return len(self._waiting)

    def skip_after_restore(self) -> None:
        """Enable the protection against reused revisions: from now on, a leader that finds its disk
        restored from a volume snapshot makes the store jump to a much higher revision.

        Call this only once all members run a release that can read the log entry for that jump
        (`encode_skip`).
        """
        self._proposals.skips_after_restore = True

    def skip_to(self, revision: int, on_reply: OnReply) -> None:
        """Ask the leader to make the store jump to `revision`, unless it is there already. After an
        error, the caller may ask again. All members must be able to read `encode_skip`."""
        leader = self._leader()
        if leader is None:
            on_reply(RpcAnswer(error=NOT_LEADER, message="the store has no leader"))
        else:
            self._rpc.call(leader[1], SKIP, revision, on_reply, FORWARD_TIMEOUT_US)

    def submit(self, key: Key, write: bytes, on_answer: OnAnswer) -> None:
        """Send an encoded write to the leader. `on_answer` is called once, unless `forget` is
        called first."""
        level = self._machine.level
        if level < LEVEL_MAX and (needed := level_of_write(write)) > level:
            self._hold(key, _PendingWrite(write, on_answer), needed)
            return
        self._waiting[key] = self._unsent[key] = _PendingWrite(write, on_answer)
        self._send_soon()

    def _hold(self, key: Key, held: _PendingWrite, level: int) -> None:
        """Hold back a write that needs a newer log format until the store has been upgraded to
        the feature level `level`, and then submit it. Refuse the write if that upgrade is
        impossible."""

        def reached(obstacle: str) -> None:
            del self._held[key]
            if obstacle:
                error = errors.encode(InvalidRequest(obstacle))
                held.on_answer((self._machine.keys.revision, error, None), False)
            else:
                self.submit(key, held.write, held.on_answer)

        self._held[key] = held
        self._reactor.call_soon(
            lambda: self._upgrades.reach(level, reached, lambda: self._held.get(key) is held)
        )

    def forget(self, key: Key) -> bool:
        """Stop waiting for a write. Returns True if it may have been applied, or may still be."""
        asked = self._waiting.pop(key, None) or self._held.pop(key, None)
        self._unsent.pop(key, None)
        self.given_up += asked is not None
        return asked is None or asked.sent > 0

    def answered(self, session: int, number: int, answer: Answer) -> None:
        """Complete a write that has been applied, if it is pending on this member."""
        asked = self._waiting.pop((session, number), None)
        if asked is not None:
            self._unsent.pop((session, number), None)
            asked.on_answer(answer, asked.sent > 1)

    def find_answers(self) -> None:
        """After a Raft snapshot was installed, complete the pending writes that it already
        includes, with the answers that it keeps for deduplicating retries. Send all other pending
        writes again.

        Large answers are not kept in snapshots, so the retry of such a write is refused.
        """
        for session, number in list(self._waiting):
            answer = self._machine.sessions.answer(session, number)
            if answer is not None:
                self.answered(session, number, answer)
        self._send_again(self._waiting)

    # --- sending

    def _leader_changed(self) -> None:
        leader = self._leader()
        if leader is not None and leader != self._led_by:
            self._led_by = leader
            if leader[1] == self._me and self._proposals.skips_after_restore:
                self._reactor.call_soon(lambda: self._proposals.add([], lambda taken: None))
            self._send_again(self._waiting)

    def _leader(self) -> tuple[int, int] | None:
        state = self._replica.state
        if state.leader is None or not state.confirmed:
            return None
        return (state.term, state.leader.node)

    def _send_again(self, keys: Iterable[Key]) -> None:
        """Send writes that are still pending again, in their original order."""
        again = {key: self._waiting[key] for key in keys if key in self._waiting}
        self._unsent = again | self._unsent
        self._send_soon()

    def _send_soon(self) -> None:
        if not self._scheduled and self._unsent:
            self._scheduled = True
            self._reactor.call_soon(self._send)

    def _send(self) -> None:
        self._scheduled = False
        leader = self._leader()
        if leader is None or not self._unsent:
            return  # sent when there is a new leader
        asked, self._unsent = self._unsent, {}
        for each in asked.values():
            each.sent += 1
        keys, writes = list(asked), [each.write for each in asked.values()]
        if leader[1] != self._me:
            for batch in _batches(writes):
                self._forward(leader[1], keys[batch], writes[batch])
        else:
            self._proposals.add(writes, lambda taken: None if taken else self._retry(keys))

    def _forward(self, node: int, keys: list[Key], writes: list[bytes]) -> None:
        def replied(reply: RpcAnswer) -> None:
            if reply.error is not None:
                self._retry(keys)

        self._rpc.call(node, WRITE, writes, replied, FORWARD_TIMEOUT_US)

    def _retry(self, keys: list[Key]) -> None:
        later = self._reactor.now_us() + RETRY_US
        self._reactor.call_at(later, lambda: self._send_again(keys))

    # --- as the leader

    def propose(self, write: bytes) -> bool:
        """Propose a write of the leader itself, without retries. Return False if this member cannot
        propose now."""
        return self._proposals.propose([write], [])

    def _forwarded(self, sender: ReplicaId, writes: Sequence[bytes], on_reply: OnReply) -> None:
        """Propose writes that another member has forwarded. That member finds the answers when it
        applies them."""
        try:
            for write in writes:
                checked_write(write, forwarded=True)
        except Refused as error:
            raise PeerFault(f"{WRITE}: {error}") from error
        self._proposals.add(writes, _Receipt(self._reactor, on_reply).send)


class _Receipt:
    """The leader's acknowledgement of a batch of forwarded writes.

    It is sent once: when the batch's Raft proposal has finished, or after TAKEN_US if that is
    earlier.
    """

    def __init__(self, reactor: Reactor, on_reply: OnReply) -> None:
        self._on_reply = on_reply
        self._timer: Timer | None = reactor.call_at(reactor.now_us() + TAKEN_US, self.send)

    def send(self, taken: bool = True) -> None:
        """Tell the member that forwarded the writes whether the leader has accepted them (`taken`),
        unless that reply was already sent."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
            refusal = RpcAnswer(error=NOT_LEADER, message="this member does not lead")
            self._on_reply(RpcAnswer() if taken else refusal)


def _batches(writes: Sequence[bytes]) -> list[slice]:
    """Split the writes into batches that fit into an entry."""
    batches, start, size = list[slice](), 0, 0
    for at, write in enumerate(writes):
        size += len(write)
        if size > BATCH_BYTES_MAX and at > start:
            batches.append(slice(start, at))
            start, size = at, len(write)
    return [*batches, slice(start, len(writes))] if writes else []
