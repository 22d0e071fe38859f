"""One group in the engine: its core node, log, application and pending requests."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import Enum
from typing import Final, Protocol, runtime_checkable

from raftlog import former_names
from raftlog.core import Node
from raftlog.engine.pauses import GroupPause, PauseState
from raftlog.errors import ChangeRefused, GroupOffline, Misconfigured, NotLeader, RaftError
from raftlog.ready import SoftState
from raftlog.storage import GroupLog
from raftlog.types import Entry, EntryKind, ReplicaId, SnapshotMeta

NEVER_US: Final = -(2**60)


class Outcome(Enum):
    """The result of a proposal or a read."""

    DONE = "done"
    """Committed and applied here (a read: the state is current)."""
    UNKNOWN = "unknown"
    """Leadership was lost first: the entry may still be committed by the next leader."""


class SnapshotSink(Protocol):
    """A snapshot being received; see `Application.receive_snapshot`."""

    def write(self, cursor: int, data: bytes) -> object:
        """Store `data` at byte `cursor` of the stream, which is where the last write ended."""

    def install(self) -> None:
        """Durably replace the group's log and state by what was received, atomically."""


@runtime_checkable
class BackgroundSink(SnapshotSink, Protocol):
    """A SnapshotSink that never waits for the disk on the loop. The `sync_job` of the group's log
    also syncs what it has written."""

    def install_job(self) -> Callable[[], None]:
        """A job that durably replaces the log's files. Then `install` only changes the memory."""


class Application(Protocol):
    """The application of one group. All methods run on the loop thread and must not block."""

    def committed(self, index: int, offset: int) -> None:
        """Everything up to `index` (log offsets below `offset`) is committed: apply it."""

    def leadership(self, state: SoftState) -> None:
        """Role, term, leader or confirmation changed."""

    def appended(self, entries: Sequence[Entry]) -> None:
        """These entries were written to the log: neither durable nor committed yet."""

    def truncated(self, first: int) -> None:
        """Log entries from `first` on are gone (they were never committed)."""

    def offline(self, reason: str) -> None:
        """The group is out of service until a restart (`raftlog.engine.offline`); nothing follows.

        It may be called from within any other call of the group, so it must not call back into the
        group. Pending requests are answered with UNKNOWN later in the pass.
        """

    def read_snapshot(self, cursor: int, max_bytes: int) -> tuple[SnapshotMeta, bytes, bool]:
        """Part of the newest snapshot's stream from `cursor`, and whether it is the last.

        It may raise WouldBlock, and is then called again.
        """

    def receive_snapshot(self, meta: SnapshotMeta) -> SnapshotSink:
        """Begin to receive a snapshot; an unfinished earlier one is dropped."""


class Group:
    """Created by `Engine.add_group`; the application calls `propose` and `read`.

    A request that is refused changes nothing. Timers and callbacks, where an exception would end
    the engine, use `try_change` and `try_transfer`, which return the refusal.
    """

    __slots__ = (
        "app",
        "appended",
        "backlog_bytes",
        "before_write",
        "campaigns_first",
        "checkpoint_requested",
        "closed",
        "commit",
        "dirty",
        "id",
        "listeners",
        "log",
        "node",
        "offline",
        "pause",
        "reads",
        "sink",
        "syncs_running",
        "truncations",
        "new_reads",
        "waiters",
        "written_us",
        "_mark",
        "_next_context",
        "_take_offline",
    )

    def __init__(
        self,
        group_id: int,
        node: Node,
        log: GroupLog,
        app: Application,
        mark: Callable[[Group], None],
        take_offline: Callable[[Group, str], None],
    ) -> None:
        self.id = group_id
        self.node = node
        self.log = log
        self.app = app
        self.commit = node.commit
        self.closed = False
        """Nothing more comes of it here: it was removed, or is offline."""
        self.dirty = False
        self.truncations = 0
        self.written_us = NEVER_US
        """When it last took records. That decides the order of `campaigns`."""
        self.campaigns_first = False
        """`campaign` was called, and the campaign has not begun yet."""
        self.appended = -1
        """Number of the last Ready whose entries went to the log before they were staged."""
        self.backlog_bytes = 0
        """Payload that a sync for a reference would have to write too; see `references`."""
        self.before_write: Callable[[Sequence[Entry]], None] | None = None
        """Gets new entries before any file has them."""
        self.checkpoint_requested = False
        self.syncs_running = 0
        """Sync jobs of the log that have not reported their success."""
        self.pause = GroupPause()
        """Whether the group may write, apply and acknowledge; see `raftlog.engine.pauses`."""
        self.waiters: list[tuple[int, Callable[[Outcome], None]]] = []
        self.new_reads: list[Callable[[Outcome], None]] = []
        """Reads requested in this pass."""
        self.reads: dict[int, list[Callable[[Outcome], None]]] = {}
        """Reads of earlier passes that are not answered yet, by their context."""
        self.listeners: list[Callable[[], None]] = []
        """The callbacks given to `when_heard`."""
        self.sink: tuple[SnapshotMeta, SnapshotSink] | None = None
        self.offline = ""
        """Why the group is out of service; "" while it is not."""
        self._mark = mark
        self._take_offline = take_offline
        self._next_context = 1

    @property
    def due_us(self) -> int:
        """When the group's timer is due; 0 if it has none."""
        former_names.warn("Group.due_us", "Group.node.deadline")
        return self.node.deadline or 0

    @property
    def installing(self) -> int:
        """The number of the Ready for which the group pauses; 0 while it runs."""
        return self.pause.number

    @property
    def replacing(self) -> int:
        """While a snapshot is installed in the background: the Ready that is stored afterwards."""
        pause = self.pause
        return max(pause.number, pause.durable) if pause.state is PauseState.REPLACING else 0

    def propose(
        self,
        kind: EntryKind,
        span: int,
        payload: bytes,
        on_done: Callable[[Outcome], None] | None = None,
    ) -> Entry:
        """Append an entry as the leader. Raises NotLeader, Overloaded or GroupOffline.

        `on_done` is called once: DONE when it is committed and applied here, UNKNOWN when
        this replica stopped leading before that.
        """
        if self.offline or self.closed:
            raise self._out_of_service()
        entry = self.node.propose(kind, span, payload)
        if on_done is not None:
            self.waiters.append((entry.index, on_done))
        if not self.dirty:
            self._mark(self)
        return entry

    def change(self, voters: tuple[ReplicaId, ...], learners: tuple[ReplicaId, ...] = ()) -> Entry:
        """Start changing the group's members to these; see `Node.change`."""
        if self.offline or self.closed:
            raise self._out_of_service()
        entry = self.node.change(voters, learners)
        self.mark_dirty()
        return entry

    def try_change(
        self, voters: tuple[ReplicaId, ...], learners: tuple[ReplicaId, ...] = ()
    ) -> RaftError | None:
        """Like `change`, but returns the refusal; None if the change has started."""
        try:
            self.change(voters, learners)
        except (NotLeader, GroupOffline, ChangeRefused, Misconfigured) as refusal:
            return refusal.with_traceback(None)
        return None

    def transfer(self, target: ReplicaId) -> None:
        """Transfer the leadership to `target`; to this replica: cancel a transfer. Raises
        NotLeader, and Misconfigured if `target` does not vote."""
        refusal = self.try_transfer(target)
        if refusal is not None:
            raise refusal

    def try_transfer(self, target: ReplicaId) -> RaftError | None:
        """Like `transfer`, but returns the refusal; None if the transfer has started."""
        if self.offline or self.closed:
            return NotLeader(str(self._out_of_service()))
        refusal = self.node.transfer_refusal(target)
        if refusal is None:
            self.node.transfer(target)
            self.mark_dirty()
        return refusal

    def _out_of_service(self) -> RaftError:
        if self.offline:
            return GroupOffline(f"group {self.id} is offline here: {self.offline}")
        return NotLeader(f"group {self.id} was removed here")

    def renew_term(self, now_us: int) -> None:
        """Begin a new term, as the only voter."""
        self.node.renew_term(now_us)
        self.mark_dirty()

    def campaign(self, now_us: int) -> None:
        """Treat the leader as lost and campaign at once. Only followers do that."""
        self.node.leader_lost(now_us, first=True)
        self.campaigns_first = True
        self.mark_dirty()

    def when_heard(self, callback: Callable[[], None]) -> None:
        """Call back once at the group's next event: a follower's answer, a commit, a new leader. A
        leader whose followers are silent still gets an event with each heartbeat that it sends.

        A group that is `closed` has no events any more: check that first.
        """
        self.listeners.append(callback)

    def wake(self) -> None:
        """The group had an event: run the callbacks of `when_heard`."""
        listeners, self.listeners = self.listeners, []
        for callback in listeners:
            callback()

    def read(self, on_done: Callable[[Outcome], None], now_us: int = 0) -> None:
        """Confirm leadership by a round of heartbeats (ReadIndex), then call `on_done`.

        If the timing allows lease reads, a valid lease replaces the round. All reads of one pass
        are one read for the core, which limits how many can wait. Raises GroupOffline. In a group
        that was removed, the outcome is UNKNOWN.
        """
        if self.offline:
            raise self._out_of_service()
        former_names.ignore_clock("Group.read", now_us)
        self.new_reads.append(on_done)
        self.mark_dirty()

    def start_reads(self, now_us: int) -> None:
        """Pass the reads of this pass to the core, at its end. Not earlier: a lease must still be
        valid when the last of them was requested."""
        context = self._next_context
        self._next_context += 1
        self.reads[context], self.new_reads = self.new_reads, []
        self.node.read(context, now_us)

    def resolve_reads(self, context: int, outcome: Outcome) -> None:
        """The core has answered the reads of `context`."""
        for on_done in self.reads.pop(context, ()):
            on_done(outcome)

    def mark_dirty(self) -> None:
        """Include this group in the next flush."""
        if not self.dirty:
            self._mark(self)

    def take_offline(self, reason: str) -> None:
        """Take the group out of service because its log is damaged; see `Engine.take_offline`."""
        self._take_offline(self, reason)

    def resolve_committed(self) -> None:
        """Answer the proposals that are committed now."""
        count = 0
        for index, _ in self.waiters:
            if index > self.commit:
                break
            count += 1
        if count:
            done = self.waiters[:count]
            del self.waiters[:count]
            for _, on_done in done:
                on_done(Outcome.DONE)

    def abandon_waiters(self) -> None:
        """Leadership was lost: answer pending proposals and reads with UNKNOWN."""
        waiters, self.waiters = self.waiters, []
        for _, on_done in waiters:
            on_done(Outcome.UNKNOWN)

    def abandon(self) -> None:
        """The group was removed or is offline: answer all pending requests with UNKNOWN."""
        self.closed = True
        self.abandon_waiters()
        new_reads, self.new_reads = self.new_reads, []
        for context in list(self.reads):
            self.resolve_reads(context, Outcome.UNKNOWN)
        for on_done in new_reads:
            on_done(Outcome.UNKNOWN)
        self.wake()
