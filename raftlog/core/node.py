"""Provides `Node`, the public interface to the Raft algorithm for one replica of one group.

`raftlog.ready` describes the loop with which its caller, normally the engine, drives it.
"""

from collections.abc import Mapping
from typing import NamedTuple

from raftlog.core import (
    changes,
    election,
    following,
    heartbeats,
    invariants,
    reads,
    replication,
    snapshots,
    transfer,
)
from raftlog.core.membership import voters_of
from raftlog.core.progress import Progress
from raftlog.core.replica import RaftReplica, Write
from raftlog.core.roles import Candidate, Follower, RaftLeader, RoleEvent
from raftlog.core.send_budget import SendBudget
from raftlog.core.throttle import ReplicationThrottle
from raftlog.core.timing import Randrange, Timing
from raftlog.errors import PeerFault, RaftError
from raftlog.messages import (
    AppendReply,
    AppendRequest,
    CommitNotice,
    Heartbeat,
    HeartbeatReply,
    Message,
    SnapshotChunk,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from raftlog.ready import Ready, SoftState
from raftlog.storage import LogReader
from raftlog.types import (
    MAX_TERM,
    Configuration,
    Entry,
    EntryKind,
    HardState,
    ReplicaId,
    Role,
    SnapshotMeta,
)


class NodeStatistics(NamedTuple):
    """One replica's role and log positions at one moment, for metrics."""

    role: Role
    term: int
    leader: ReplicaId | None
    confirmed: bool
    commit: int
    stable: int
    last_index: int
    uncommitted_bytes: int
    waiting_reads: int
    held_messages: int
    """Held back until the current term and vote are durable."""
    unstored_writes: int
    """The number of `Ready`s with entries or a vote that the caller has begun to store, and has not
    yet reported as durable."""


class Node:
    """Runs Raft for one replica of a group: it takes events, and returns its decisions as a
    `Ready`.

    No method blocks or does I/O. Every `now_us` is in microseconds of one monotonic clock. Methods
    may raise:

    - PeerFault: a message broke the protocol. It has changed nothing but possibly the term.
    - CorruptLog: this replica's log cannot be trusted.
    - AssertionError: an invariant of this implementation is broken.
    """

    __slots__ = ("_replica", "_reported_commit", "_reported_configuration", "_reported_soft")

    def __init__(
        self,
        group: int,
        me: ReplicaId,
        storage: LogReader,
        hard_state: HardState,
        timing: Timing,
        random: Randrange,
        now_us: int,
    ) -> None:
        self._replica = RaftReplica(group, me, storage, hard_state, timing, random, now_us)
        self._reported_commit = 0
        self._reported_soft: SoftState | None = None
        self._reported_configuration = self.configuration
        if voters_of(self.configuration) == (me,):
            self.leader_lost(now_us, first=True)  # the only voter need not wait for a leader

    def joined(self, after_term: int) -> None:
        """Declare that this replica was added to an existing group, whose members had last changed
        in `after_term`. Call this before any event.

        The replica neither votes nor campaigns until it has an entry of a later term.
        """
        self._replica.joined_after = after_term

    def catch_up_before_voting(self) -> None:
        """Make this replica stop voting until it has caught up with a new leader. Call this when a
        clone (a process on a copy of this node's disk) has voted and acknowledged entries under the
        same replica id.

        This log may then lack entries that were acknowledged in its name, and no leader may rely on
        what it knows about it. So the replica:

        1. moves to the next term, and stops voting;
        2. deposes the first leader that it hears, which may have counted the clone's acks;
        3. votes again once it has an entry of a later leader. The other voters alone elected that
           leader, and it knows nothing of the clone, so by then this log has all committed entries.

        With two voters, the replica keeps voting: the other voter has every committed entry, and
        decides every election.
        """
        replica, voters = self._replica, voters_of(self.configuration)
        if voters == (replica.me,) or replica.term >= MAX_TERM - 1:
            return
        replica.deposes_leader = True
        if len(voters) != 2:
            replica.is_suspect, replica.joined_after = True, MAX_TERM
        replica.become_follower(RoleEvent.HIGHER_TERM, replica.term + 1, None)

    def limit_learners(self, outbound: ReplicationThrottle, inbound: ReplicationThrottle) -> None:
        """Set the throttles for what this replica sends to learners, and for what it receives while
        it is a learner itself."""
        self._replica.outbound = outbound
        self._replica.inbound = inbound

    def share_budgets(self, budgets: dict[int, SendBudget]) -> None:
        """Set the peers' send budgets, by node id. The caller gives the turns: see `take_turn`."""
        self._replica.budgets = budgets

    # -- events

    def receive(self, now_us: int, sender: ReplicaId, message: Message) -> None:
        """Handle a peer's message. Raises PeerFault if it breaks the protocol."""
        replica = self._replica
        if now_us > replica.now_us:
            replica.now_us = now_us
        term = message.term
        if not 0 <= term <= MAX_TERM:
            raise PeerFault(f"term {term} is outside 0..{MAX_TERM}")
        if sender == replica.me:
            raise PeerFault(f"the sender of a Raft message, {sender}, is this replica itself")
        if isinstance(message, (VoteRequest, VoteReply)):
            self._receive_vote(sender, message)
        elif isinstance(message, (AppendReply, HeartbeatReply, SnapshotReply)):
            self._receive_reply(sender, message)
        # What remains is a message from a leader.
        elif term < replica.term:
            # the sender was deposed and does not know it
            replica.send(sender, AppendReply(replica.term, False, 0))
        elif replica.deposes_leader:
            self._depose(sender, term)
        else:
            self._receive_from_leader(sender, message)

    def _depose(self, leader: ReplicaId, term: int) -> None:
        replica = self._replica
        replica.deposes_leader = False
        if replica.is_suspect:
            replica.joined_after = term
        replica.become_follower(RoleEvent.HIGHER_TERM, min(term + 1, MAX_TERM), None)
        replica.send(leader, AppendReply(replica.term, False, 0))

    def _receive_vote(self, sender: ReplicaId, message: VoteRequest | VoteReply) -> None:
        if isinstance(message, VoteRequest):
            election.on_request(self._replica, sender, message)
        else:
            election.on_reply(self._replica, sender, message)

    def _receive_reply(
        self, sender: ReplicaId, message: AppendReply | HeartbeatReply | SnapshotReply
    ) -> None:
        replica = self._replica
        leader = replica.state
        if type(leader) is not RaftLeader or message.term < replica.term:
            return
        progress = leader.peers.get(sender)
        if progress is None:
            return
        if message.term > replica.term:
            replica.become_follower(RoleEvent.HIGHER_TERM, message.term, None)
            return
        if heartbeats.silent(replica, progress):
            heartbeats.hurry(replica, leader, progress)
        progress.heard_us = replica.now_us
        if isinstance(message, AppendReply):
            replication.on_append_reply(replica, leader, progress, message)
        elif isinstance(message, HeartbeatReply):
            replication.on_heartbeat_reply(replica, leader, progress, message)
        else:
            snapshots.on_reply(replica, leader, progress, message)

    def _receive_from_leader(
        self,
        sender: ReplicaId,
        message: AppendRequest | CommitNotice | Heartbeat | SnapshotChunk | TimeoutNow,
    ) -> None:
        replica = self._replica
        if message.term > replica.term:
            replica.become_follower(RoleEvent.HIGHER_TERM, message.term, sender)
        state = following.hear_leader(replica, sender)
        if isinstance(message, AppendRequest):
            following.on_append(replica, state, sender, message)
        elif isinstance(message, CommitNotice):
            following.on_commit(replica, message.commit)
        elif isinstance(message, Heartbeat):
            following.on_heartbeat(replica, sender, message)
        elif isinstance(message, SnapshotChunk):
            snapshots.on_chunk(replica, state, sender, message)
        elif replica.may_campaign():
            election.campaign_now(replica, RoleEvent.TIMEOUT_NOW)

    def tick(self, now_us: int) -> None:
        """Handle all deadlines up to `now_us`. May be called when none is due."""
        replica = self._replica
        if now_us > replica.now_us:
            replica.now_us = now_us
        state = replica.state
        if type(state) is RaftLeader:
            if heartbeats.tick(replica, state):
                snapshots.ask_again(replica, state)
                if replica.outbound is not None and replica.membership.active.learners:
                    state.send_due = True  # the limit may allow more now
                changes.dismiss(replica, state)
            transfer.tick(replica, state)
        elif type(state) is Candidate:
            election.tick(replica, state)
        elif type(state) is Follower:
            due = state.since_us + state.timeout_us
            if replica.now_us >= due and not state.covered and replica.may_campaign():
                election.campaign(replica)

    def stored(self, number: int) -> None:
        """Report that the writes of Ready `number` and all earlier Readies are durable.

        This releases the votes and acks that waited for them, and lets a leader count its own
        entries towards a commit.
        """
        replica = self._replica
        if number > replica.number:
            raise ValueError(
                f"Ready {number} is reported as durable, but was never handed out by this Raft node"
            )
        # `writes` is ordered by Ready number. A truncation has lowered each write's `last_index`,
        # so a sync that began before it cannot confirm the entries that were appended after it.
        last = -1
        opened = False
        while replica.writes and replica.writes[0].number <= number:
            write = replica.writes.pop(0)
            last = write.last_index
            # Only the write of the newest term and vote releases held messages, and only if neither
            # has changed again since (`promise_open`).
            if write.number == replica.hard_number:
                replica.hard_number = 0
                opened = replica.promise_open
            if write.snapshot is not None:
                snapshots.stored(replica, write.snapshot)
                last = min(last, replica.log.last_index)  # a snapshot may have replaced the log
        if opened:
            replica.release_held()
            election.vote_durable(replica)
        if last > replica.log.stable:
            replica.log.stable_to(last)
            state = replica.state
            if type(state) is RaftLeader:
                replication.own_durable(replica, state)
            elif type(state) is Follower:
                following.own_durable(replica, state)

    def resume(self, follower: ReplicaId | None) -> None:
        """Retry the work that was postponed while log data was read from the disk, once that read
        has finished or failed. `follower` is the replica for which a leader needed the data, or
        None if this replica needed it for itself. An outdated call is harmless."""
        replica = self._replica
        state = replica.state
        if type(state) is RaftLeader and follower is not None and follower in state.peers:
            replication.resume(replica, state, state.peers[follower])
        elif type(state) is Follower and follower is None:
            following.resume(replica, state)

    def take_turn(self, now_us: int, follower: ReplicaId) -> bool:
        """Send `follower` what has waited for its send budget. An outdated call is harmless.

        Return False if the entries must first be read from the disk.
        """
        replica = self._replica
        replica.now_us = max(replica.now_us, now_us)
        state = replica.state
        if type(state) is not RaftLeader or follower not in state.peers:
            return True
        progress = state.peers[follower]
        replication.take_turn(replica, state, progress)
        return not progress.paused

    def repeat_commit(self) -> None:
        """Make the next `Ready` (batch of Raft output) report the commit index again, because the
        caller could not apply the committed entries the last time."""
        self._reported_commit = -1

    def renew_term(self, now_us: int) -> None:
        """Step down and campaign in a new term, if this replica is the leader and the only voter.
        Otherwise do nothing."""
        replica = self._replica
        if replica.role is Role.LEADER and voters_of(self.configuration) == (replica.me,):
            replica.become_follower(RoleEvent.HIGHER_TERM, replica.term + 1, None)
            self.leader_lost(now_us, first=True)

    def step_down(self, now_us: int, successor: ReplicaId | None = None) -> None:
        """Stop leading, if this replica leads, and give the others five election timeouts to elect.

        Its log is the longest, so it would win again if it campaigned as early as they do.
        A `successor` is told to campaign at once, even if it lacks entries.
        """
        replica = self._replica
        replica.now_us = max(replica.now_us, now_us)
        if replica.role is Role.LEADER:
            replica.become_follower(RoleEvent.STEPPED_DOWN, replica.term, None)
            if successor is not None:
                replica.send(successor, TimeoutNow(replica.term))
            state = replica.state
            assert type(state) is Follower
            state.since_us += 5 * replica.timing.election_max_us

    # -- requests

    def propose(self, kind: EntryKind, span: int, payload: bytes) -> Entry:
        """Append a DATA or CONTROL entry that takes `span` offsets, and return it. It is not
        committed yet. A CONTROL entry takes no offsets.

        Raises NotLeader, also while this leader's no-op is uncommitted or leadership is being
        transferred. Raises Overloaded at the limit `Timing.max_uncommitted_bytes`.
        """
        if kind != EntryKind.DATA and (kind != EntryKind.CONTROL or span):
            raise ValueError(
                f"an entry of kind {kind!r} with span {span} cannot be proposed: "
                "an application proposes DATA, or CONTROL without span"
            )
        if span < 0:
            raise ValueError(f"span {span} is negative")
        return replication.propose(self._replica, kind, span, payload)

    def change(self, voters: tuple[ReplicaId, ...], learners: tuple[ReplicaId, ...] = ()) -> Entry:
        """Start changing the group's members to these. Returns the first entry of the change.

        The change is complete when `configuration` has these voters and no outgoing ones, and
        `configuration_index` is committed. A new voter must be a learner that has caught up. Raises
        NotLeader, ChangeRefused (try again later) and Misconfigured.
        """
        return changes.propose(self._replica, voters, learners)

    def read(self, context: int, now_us: int = 0) -> None:
        """Request a linearizable read. A later `Ready.reads` has the result under `context`; index
        -1 there means that the caller should retry.

        `now_us` is the time of the request. It allows an answer from the leader's lease, if
        `Timing.lease_reads` is on; 0 forbids that.
        """
        reads.ask(self._replica, context, now_us)

    def transfer(self, target: ReplicaId) -> None:
        """Start to transfer leadership to `target`. Naming this replica itself cancels a transfer.

        Raises NotLeader, and Misconfigured if `target` is not a voter.
        """
        transfer.begin(self._replica, target)

    def extend_transfer(self, now_us: int) -> None:
        """Give a transfer's target another election timeout to catch up, up to 10 s in all."""
        transfer.extend(self._replica, now_us)

    def transfer_refusal(self, target: ReplicaId) -> RaftError | None:
        """Return the error that a leadership transfer to `target` would raise now, or None if it
        could start."""
        return transfer.refusal(self._replica, target)

    def campaign(self, now_us: int) -> None:
        """Start a pre-vote at once, unless this replica leads or is not a voter."""
        replica = self._replica
        replica.now_us = max(replica.now_us, now_us)
        if replica.term >= MAX_TERM:
            raise RaftError(f"group {replica.group} has run out of terms: {MAX_TERM} is the last")
        if replica.role is Role.LEADER or election.pledged(replica):
            return
        if replica.may_campaign():
            election.campaign(replica)

    def snapshot_chunk(
        self, follower: ReplicaId, meta: SnapshotMeta, cursor: int, data: bytes, done: bool
    ) -> None:
        """Send `follower` a chunk of this leader's snapshot, which the caller has read from the
        disk on request (`SnapshotWanted`). A chunk that is no longer needed is ignored."""
        leader = self._replica.state
        progress = leader.peers.get(follower) if type(leader) is RaftLeader else None
        if progress is not None:
            chunk = SnapshotChunk(self._replica.term, meta, cursor, data, done)
            snapshots.send(self._replica, progress, chunk)

    def snapshot_taken(self, meta: SnapshotMeta) -> None:
        """Report that the caller has saved a snapshot up to `meta.position`, which must be
        committed. This replica then reads no entries up to there any more."""
        replica = self._replica
        if meta.position.index > replica.log.start.index:
            replica.log.compact(meta.position)
            replica.membership.compact(meta.position.index, meta.configuration)

    # -- coalesced heartbeats

    def cover(self, replica: ReplicaId, covered: bool) -> None:
        """Tell a leader whether the one heartbeat that its node sends the node of `replica`, for
        all groups, now replaces this group's own Raft heartbeats to that follower."""
        leader = self._replica.state
        progress = leader.peers.get(replica) if type(leader) is RaftLeader else None
        if type(leader) is not RaftLeader or progress is None or progress.covered == covered:
            return
        heartbeats.wake(self._replica, leader)
        progress.covered = covered
        if not covered:
            progress.was_covered = True
            progress.delegated = False
            progress.heard_us = -1  # covered until now: set at the next tick
            progress.known_commit = -1  # it may have restarted and must report it again
            leader.check_us = min(
                leader.check_us, self._replica.now_us
            )  # it counted as heard until now

    def set_absent(self, replica: ReplicaId, absent: bool) -> bool:
        """Tell a leader whether its node has no connection to the follower `replica`, and return
        whether that is a change.

        A caller that reports a lost connection must also report its return, because a disconnected
        follower gets no heartbeats.
        """
        leader = self._replica.state
        progress = leader.peers.get(replica) if type(leader) is RaftLeader else None
        if type(leader) is not RaftLeader or progress is None or progress.absent == absent:
            return False
        heartbeats.wake(self._replica, leader)
        progress.absent = absent
        return True

    def coverable(self, replica: ReplicaId) -> bool:
        """Return whether this replica leads, and the follower `replica` has its whole log and knows
        the commit index. The one heartbeat that the two nodes share for all groups may then replace
        this group's own."""
        leader = self._replica.state
        if type(leader) is not RaftLeader:
            return False
        progress = leader.peers.get(replica)
        log = self._replica.log
        return progress is not None and progress.settled(log.last_index, log.commit)

    def is_known_to(self, replica: ReplicaId) -> bool:
        """Return whether this replica leads, and the follower `replica` will know that once the
        messages sent so far have arrived in order.

        The heartbeat that the two nodes share for all groups may then replace this group's own,
        even if the follower has not caught up. If the group has already dropped out of that
        heartbeat once, the follower has to reply first.
        """
        progress = self.progress.get(replica)
        return progress is not None and heartbeats.knows_leader(self._replica, progress)

    def delegate_commit(self, replica: ReplicaId) -> int:
        """Make this leader stop sending its commit index to the follower `replica`, because the
        caller will put it into the one heartbeat that the two nodes share for all Raft groups.
        Return the commit index that the caller should send now, or 0 for none.

        This lasts for as long as that heartbeat replaces the group's own. Call again after each
        commit, and while `is_behind` is true.
        """
        leader = self._replica.state
        progress = leader.peers.get(replica) if type(leader) is RaftLeader else None
        if progress is None or not progress.covered:
            return 0
        return heartbeats.delegate(self._replica, progress)

    def is_behind(self, replica: ReplicaId) -> bool:
        """Return whether this replica leads, and `replica` has not acknowledged all committed
        entries."""
        leader = self._replica.state
        progress = leader.peers.get(replica) if type(leader) is RaftLeader else None
        return progress is not None and progress.match < self._replica.log.commit

    def commit_arrived(self, replica: ReplicaId, commit: int) -> None:
        """Tell a leader that the follower `replica` has received the commit index `commit`, which
        was sent with the heartbeat that the two nodes share (see `delegate_commit`)."""
        leader = self._replica.state
        progress = leader.peers.get(replica) if type(leader) is RaftLeader else None
        if progress is not None and progress.delegated and commit > progress.known_commit:
            progress.known_commit = commit

    def follows(self, leader: ReplicaId, term: int) -> bool:
        """Return whether this replica is a follower of `leader` in `term`."""
        replica = self._replica
        return replica.term == term and replica.role is Role.FOLLOWER and replica.leader == leader

    def learn_commit(self, commit: int) -> None:
        """Advance a follower's commit index to `commit`, which has arrived with the heartbeat that
        two nodes share instead of in a Raft message. It must come from `delegate_commit` on the
        leader of this term.

        The call may have no effect while the log is being replaced or read from the disk, so check
        the property `commit` afterwards.
        """
        if type(self._replica.state) is Follower:
            following.on_commit(self._replica, commit)

    def set_covered(self, covered: bool, now_us: int) -> None:
        """Tell a follower whether the shared heartbeat from its leader's process stands in for this
        group's own. While it does, the follower has no election timer."""
        replica = self._replica
        replica.now_us = max(replica.now_us, now_us)
        state = replica.state
        if type(state) is Follower and (replica.leader is not None or not covered):
            if covered or state.covered:
                state.since_us = replica.now_us
            state.covered = covered

    def leader_lost(self, now_us: int, *, first: bool) -> None:
        """Tell a follower that its node has lost contact with the leader's node.

        From now on this replica grants votes to others. With `first`, which marks the voter chosen
        to campaign before the others, it campaigns at the next tick, and otherwise after an
        election timeout. With lease reads, it neither votes nor campaigns while the leader may
        still hold its lease.
        """
        replica = self._replica
        replica.now_us = max(replica.now_us, now_us)
        if type(replica.state) is Follower:
            election.leader_lost(replica, replica.state, first=first)

    def heard(self, replica: ReplicaId, now_us: int) -> None:
        """Tell a leader that the node of `replica` has answered, at `now_us`, the heartbeat that
        the two nodes share for all groups. That counts as contact with the follower for
        check-quorum."""
        leader = self._replica.state
        if type(leader) is RaftLeader:
            progress = leader.peers.get(replica)
            if progress is not None and now_us > progress.heard_us:
                progress.heard_us = now_us

    # -- decisions

    def has_ready(self) -> bool:
        """Return whether `ready` would return any work for the caller, such as messages to send or
        entries to store or apply."""
        replica = self._replica
        log = replica.log
        if (
            replica.outbox
            or log.handed < log.last_index
            or replica.hard_dirty
            or replica.soft_dirty
            or replica.reads
            or replica.wanted
            or replica.paused
            or replica.install is not None
            or log.truncate_from
            or log.commit != self._reported_commit
        ):
            return True
        state = replica.state
        if type(state) is RaftLeader:
            return state.send_due or (replica.confirmed and bool(state.reads.contexts))
        if type(state) is Follower and (state.ack_due or state.incoming is not None):
            return following.may_answer(replica, state)
        return False

    def ready(self) -> Ready:
        """Return the next batch of work for the caller: the messages to send, and what to store and
        apply, since the last call. `raftlog.ready` describes how to carry it out."""
        replica = self._replica
        state = replica.state
        # Appends and acks are built only now, so that all events since the last Ready share them.
        if type(state) is RaftLeader:
            if state.send_due:
                replication.broadcast(replica, state)
            if state.reads.contexts and replica.confirmed:
                reads.begin_round(replica, state)
        elif type(state) is Follower and (state.ack_due or state.incoming is not None):
            following.answer(replica, state)
        # Check before anything is handed out, so that a broken state is neither stored nor sent.
        invariants.check(replica)
        log = replica.log
        self._reported_commit = log.commit
        replica.number += 1
        ready = Ready(replica.number, False, replica.outbox, None, log.truncate_from)
        ready.commit, replica.outbox = log.commit, []
        if log.handed < log.last_index:
            ready.entries = log.take()
        if ready.entries or replica.hard_dirty or log.truncate_from or replica.install is not None:
            self._note_write(ready)
        ready.has_news = replica.membership.active is not self._reported_configuration or bool(
            replica.soft_dirty or replica.wanted or replica.reads or replica.paused
        )
        if ready.has_news:
            self._note_news(ready)
        return ready

    def _note_news(self, ready: Ready) -> None:
        """Move the infrequent outputs into `ready`: the results of linearizable reads, requests for
        snapshot chunks or other disk reads, and changes of role or configuration."""
        replica = self._replica
        ready.snapshot_wanted, replica.wanted = replica.wanted, []
        ready.reads, replica.reads = replica.reads, []
        ready.paused, replica.paused = replica.paused, ()
        if replica.soft_dirty:
            ready.soft_state = self._soft_state()
        if replica.membership.active is not self._reported_configuration:
            ready.configuration = self._reported_configuration = replica.membership.active

    def _note_write(self, ready: Ready) -> None:
        """Add the hard state and any snapshot chunk to `ready`, the batch of Raft output being
        built. Also record which entries will count as durable when the caller reports that batch as
        stored."""
        replica = self._replica
        if replica.hard_dirty:
            ready.hard_state = HardState(replica.term, replica.vote)
            replica.hard_dirty = False
            replica.hard_number = ready.number
        ready.must_store = True
        ready.snapshot, replica.install = replica.install, None
        replica.log.truncate_from = 0
        replica.writes.append(Write(ready.number, replica.log.handed, ready.snapshot))

    def _soft_state(self) -> SoftState | None:
        replica = self._replica
        replica.soft_dirty = False
        soft = SoftState(replica.role, replica.term, replica.leader, replica.confirmed)
        if soft == self._reported_soft:
            return None
        self._reported_soft = soft
        return soft

    # -- state that a host may read at any time, cheaply

    @property
    def deadline(self) -> int | None:
        """Return the time at which the caller must call `tick` next, or None if no tick is needed
        before another event."""
        replica = self._replica
        state = replica.state
        if type(state) is RaftLeader:
            if heartbeats.quiet(replica, state):
                return None
            if state.heartbeat_us is None:
                return replica.now_us
            due = min(state.heartbeat_us, state.check_us)
            return due if state.transfer is None else min(due, state.transfer.due_us)
        if type(state) is Candidate:
            return min(state.due_us, state.resend_us)
        assert type(state) is Follower
        if state.covered or not replica.may_campaign():
            return None
        return state.since_us + state.timeout_us

    @property
    def is_waking(self) -> bool:
        """Return whether this is a leader that has been idle without a timer, and needs a new
        heartbeat deadline. The caller should then call `tick` at once."""
        state = self._replica.state
        return type(state) is RaftLeader and state.heartbeat_us is None

    @property
    def group(self) -> int:
        """Return the id of the Raft group that this replica belongs to."""
        return self._replica.group

    @property
    def me(self) -> ReplicaId:
        """Return this replica's own id."""
        return self._replica.me

    @property
    def transferring(self) -> bool:
        """Return whether this replica leads and is transferring its leadership."""
        return self.successor is not None

    @property
    def successor(self) -> ReplicaId | None:
        """Return the replica to which this leader is transferring its leadership, or None if there
        is no transfer."""
        state = self._replica.state
        if type(state) is not RaftLeader or state.transfer is None:
            return None
        return state.transfer.target

    @property
    def is_learner(self) -> bool:
        """Return whether this replica has no vote, according to its own log."""
        return self._replica.is_learner

    @property
    def is_catching_up(self) -> bool:
        """Return whether this replica still refuses to vote, because another process has run on a
        copy of its disk under the same id. It votes again once it has an entry from a newer leader
        (see `catch_up_before_voting`)."""
        return self._replica.is_suspect and self._replica.is_joining

    @property
    def heard_leader_us(self) -> int:
        """Return when this follower last heard its leader, or began to wait for one. In any other
        role, return 0."""
        state = self._replica.state
        return state.since_us if type(state) is Follower else 0

    @property
    def role(self) -> Role:
        """Return whether this replica is a follower, a pre-candidate, a candidate or the leader."""
        return self._replica.role

    @property
    def term(self) -> int:
        """Return the current Raft term. Just after a change, it may not be durable yet."""
        return self._replica.term

    @property
    def vote(self) -> ReplicaId | None:
        """Return the replica that this one has voted for in the current term, or None."""
        return self._replica.vote

    @property
    def leader(self) -> ReplicaId | None:
        """Return the leader of the current term, or None if this replica knows of none."""
        return self._replica.leader

    @property
    def confirmed(self) -> bool:
        """Return whether an entry of the current term is known to be committed. Only then does a
        leader know all committed entries, and may serve clients."""
        return self._replica.confirmed

    @property
    def commit(self) -> int:
        """Return the index of the last entry that this replica knows to be committed."""
        return self._replica.log.commit

    @property
    def commit_offset(self) -> int:
        """Return the offset after the last committed entry, which is the high watermark."""
        return self._replica.log.commit_offset

    @property
    def stable(self) -> int:
        """Return the index of the last entry that is durable on this replica's disk."""
        return self._replica.log.stable

    @property
    def last_index(self) -> int:
        """Return the index of the log's last entry, which may be neither durable nor committed."""
        return self._replica.log.last_index

    @property
    def last_term(self) -> int:
        """Return the term of the log's last entry."""
        return self._replica.log.last_term

    @property
    def next_offset(self) -> int:
        """Return the offset at which the next entry will start, which is the log end offset."""
        return self._replica.log.next_offset

    @property
    def uncommitted_bytes(self) -> int:
        """Return the payload bytes that were appended since the log was opened and are not
        committed yet."""
        return self._replica.log.uncommitted_bytes

    def term_of(self, index: int) -> int:
        """Return the term of entry `index`. Raises Compacted below the snapshot, and IndexError
        after the end."""
        return self._replica.log.term(index)

    @property
    def configuration(self) -> Configuration:
        """Return the active voters and learners. Their entry may not be committed yet."""
        return self._replica.membership.active

    @property
    def configuration_index(self) -> int:
        """Return the index of the entry with the active configuration, or 0 if that comes from the
        snapshot or from the group's creation."""
        return self._replica.membership.index

    def configuration_at(self, index: int) -> Configuration:
        """Return the configuration that was active at `index`, which must not be below the
        snapshot."""
        return self._replica.membership.at(index)

    @property
    def lease_until_us(self) -> int:
        """Return the time until which this leader may answer reads from its lease, or 0 if it has
        none."""
        leader = self._replica.state
        return leader.lease_until_us if type(leader) is RaftLeader else 0

    def caught_up(self, learner: ReplicaId) -> bool:
        """Return whether this replica leads, and `learner` has enough of the log to become a voter.

        The learner must have acknowledged the last membership change: entries that are only in
        flight may never fit on its disk.
        """
        replica = self._replica
        progress = self.progress.get(learner)
        if progress is None or progress.match < replica.membership.index:
            return False
        return changes.caught_up(replica, progress)

    def hears(self, member: ReplicaId) -> bool:
        """Return whether this replica leads and has heard from `member` within an election timeout.
        A new leader assumes that it has."""
        progress = self.progress.get(member)
        return progress is not None and not heartbeats.silent(self._replica, progress)

    @property
    def slowest_live_match(self) -> int:
        """Return the index up to which all reachable followers have this leader's log, or 0 if this
        replica does not lead.

        If the caller compacts the log only up to this index, followers that are a little behind
        need no snapshot. Unreachable followers do not hold compaction back.
        """
        replica = self._replica
        leader = replica.state
        if type(leader) is not RaftLeader:
            return 0
        live = [p.match for p in leader.peers.values() if not heartbeats.silent(replica, p)]
        return min(live, default=replica.log.last_index)

    @property
    def progress(self) -> Mapping[ReplicaId, Progress]:
        """Return what this leader knows about each other member, or an empty mapping if this
        replica does not lead. The caller must not change it."""
        leader = self._replica.state
        return leader.peers if type(leader) is RaftLeader else {}

    def statistics(self) -> NodeStatistics:
        """Return the replica's current metrics. The call takes a few microseconds."""
        replica, state = self._replica, self._replica.state
        return NodeStatistics(
            role=replica.role,
            term=replica.term,
            leader=replica.leader,
            confirmed=replica.confirmed,
            commit=replica.log.commit,
            stable=replica.log.stable,
            last_index=replica.log.last_index,
            uncommitted_bytes=replica.log.uncommitted_bytes,
            waiting_reads=state.reads.waiting if type(state) is RaftLeader else 0,
            held_messages=len(replica.held),
            unstored_writes=len(replica.writes),
        )
