"""Holds the state that all protocols of a replica share, and changes its term, role and log.

These rules are kept here and nowhere else:

- The term never falls, and a vote is given at most once per term.
- While the newest (term, vote) is not durable, no message is sent (`promise_open`), because each
  would claim a term that this replica could lose in a crash.
- Unsent messages of an older term are dropped when the term changes.
- Role changes follow `roles.TRANSITIONS`.

The term and vote become durable in three steps:

    After          hard_dirty   hard_number          `send` puts messages in
    ------------   ----------   ------------------   -----------------------
    `promise`      True         unchanged            `held`
    `Node.ready`   False        the Ready's number   `held`
    `Node.stored`  False        0                    `outbox`
"""

from dataclasses import dataclass

from raftlog.core.log import RaftLog
from raftlog.core.membership import RaftMembership, voters_of
from raftlog.core.progress import Progress
from raftlog.core.roles import Candidate, Follower, RaftLeader, RoleEvent, next_role
from raftlog.core.send_budget import SendBudget
from raftlog.core.throttle import ReplicationThrottle
from raftlog.core.timing import Randrange, Timing
from raftlog.errors import CorruptLog, WouldBlock
from raftlog.messages import Message
from raftlog.ready import PausedRead, ReadState, SnapshotInstall, SnapshotWanted
from raftlog.storage import LogReader
from raftlog.types import MAX_TERM, HardState, ReplicaId, Role, SnapshotMeta

MAX_HELD_MESSAGES = 1024
"""At most this many messages are held until the term is durable. Further ones are dropped, as a
network might drop them."""
VOTE_ROUND_TRIPS = 4
"""Vote requests are not repeated before this many times the duration of the pre-vote. Replies queue
behind those of other groups' elections, and repeated requests would only lengthen that queue."""
QUICK_TERMS = 2
DOUBLINGS_MAX = 4
"""After `QUICK_TERMS` terms in a row without a leader, a candidate's timeout doubles with each
further term, at most this many times."""


@dataclass(slots=True)
class Write:
    """A write that was handed out in a `Ready`, and not yet reported as durable."""

    number: int
    last_index: int
    """When this write has been synced, the log is durable up to this index. A truncation in the
    meantime lowers it, so that the sync does not count for other entries that take the same
    indexes."""
    snapshot: SnapshotInstall | None


class RaftReplica:
    """Holds the Raft state of one replica of one group. The protocol modules read and change it
    directly."""

    __slots__ = (
        "appended_bytes",
        "budgets",
        "confirmed",
        "entry_bytes",
        "group",
        "hard_dirty",
        "hard_number",
        "held",
        "inbound",
        "install",
        "installing",
        "joined_after",
        "deposes_leader",
        "is_suspect",
        "leader",
        "log",
        "me",
        "membership",
        "now_us",
        "number",
        "outbound",
        "outbox",
        "paused",
        "pledged_until_us",
        "terms_without_leader",
        "random",
        "reads",
        "role",
        "soft_dirty",
        "state",
        "term",
        "timing",
        "vote",
        "wanted",
        "writes",
    )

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
        self.group = group
        self.me = me
        self.timing = timing.validated()
        self.random = random
        self.now_us = now_us
        self.log = RaftLog(storage)
        self.membership = RaftMembership(storage.snapshot().configuration, storage.configurations())
        self.term, self.vote = hard_state
        # A term is durable no later than its entries. If the log is ahead of the hard state, the
        # hard state was lost, perhaps with a vote, and the replica could vote twice in one term.
        if self.log.last_term > self.term:
            raise CorruptLog(
                f"group {group}: the log ends in term {self.log.last_term}, but only term "
                f"{self.term} was recorded; this replica must not vote"
            )
        self.role = Role.FOLLOWER
        self.leader: ReplicaId | None = None
        self.confirmed = False
        self.state: Follower | Candidate | RaftLeader = Follower(now_us, self.draw_timeout())
        self.number = 0
        self.writes: list[Write] = []
        self.hard_dirty = False
        self.hard_number = 0
        self.outbox: list[tuple[ReplicaId, Message]] = []
        self.held: list[tuple[ReplicaId, Message]] = []
        self.reads: list[ReadState] = []
        self.wanted: list[SnapshotWanted] = []
        self.paused: tuple[PausedRead, ...] = ()
        self.install: SnapshotInstall | None = None
        self.installing: SnapshotMeta | None = None
        self.soft_dirty = True
        self.pledged_until_us = 0
        """Until this time the replica votes for no candidate, even after a restart, because a
        leader may hold a read lease that relies on it. It stays 0 without lease reads."""
        self.terms_without_leader = 0
        self.joined_after = -1
        """The replica does not vote until its log has an entry of a later term than this. It is -1
        for an initial voter."""
        self.deposes_leader = self.is_suspect = False
        """Set when another process, on a copy of this replica's disk, has voted and acknowledged
        entries under the same id. `deposes_leader` makes this replica force the next leader that it
        hears to step down, and `is_suspect` marks that it must catch up before it votes. See
        `Node.catch_up_before_voting`."""
        self.outbound: ReplicationThrottle | None = None
        self.inbound: ReplicationThrottle | None = None
        """The limits on the data sent to learners, and received as a learner. All groups of a node
        share them."""
        self.budgets: dict[int, SendBudget] = {}
        """The peers' send budgets by node id, which all groups of a node share."""
        self.appended_bytes = 0
        """All payload that was proposed to this replica."""
        self.entry_bytes = 16 * 1024
        """A moving average of the entries sent, to estimate an append without reading it."""
        self.pledge()

    @property
    def is_joining(self) -> bool:
        """Return whether this replica must not vote yet, because it was added to an existing group
        and has no entry of a term after `joined_after`.

        Its node may have had an earlier replica of the group, which was deleted. With its empty
        log, this one could otherwise vote for a candidate that lacks entries which the earlier one
        had acknowledged.
        """
        return self.log.last_term <= self.joined_after

    @property
    def is_learner(self) -> bool:
        """Return whether this replica has no vote, according to its own log.

        That includes a replica that its log does not list as a member at all, because a new learner
        has to catch up before it receives the entry that adds it.
        """
        return self.is_joining or self.me not in voters_of(self.membership.active)

    def limit_to(self, member: ReplicaId) -> ReplicationThrottle | None:
        """Return the throttle for data sent to `member`, or None if it is not a learner or no
        throttle is set."""
        learners = self.membership.active.learners
        return self.outbound if learners and member in learners else None

    @property
    def may_acknowledge(self) -> bool:
        """Return whether this replica may acknowledge data now. A learner delays its acks while it
        exceeds its inbound throttle, which slows the leader down."""
        limit = self.inbound
        if limit is None or limit.is_free(self.now_us):
            return True  # without a look at the members, as nearly always
        return not self.is_learner or limit.allows(self.now_us, self.group)

    # -- messages

    @property
    def promise_open(self) -> bool:
        """Return whether the current term and vote are durable, so that messages may be sent."""
        return not self.hard_dirty and self.hard_number == 0

    def send(self, to: ReplicaId, message: Message) -> None:
        """Send a message now, or as soon as the current term is durable."""
        if self.hard_number == 0 and not self.hard_dirty:
            self.outbox.append((to, message))
        elif len(self.held) < MAX_HELD_MESSAGES:
            self.held.append((to, message))

    def reserve_or_queue(self, progress: Progress, size: int = 0) -> bool:
        """Take `size` bytes of the follower's send budget, or wait for a turn and return False."""
        budget = self.budgets.get(progress.replica.node)
        if budget is not None:
            if not budget.reserve(progress.backlog):
                budget.queue(self.group, progress.replica, progress.backlog, size)
                return False
            budget.used_bytes += size
        return True

    def catch_up_index(self, leader: RaftLeader) -> int:
        """Return the index up to which a follower needs entries to have all that are committed.

        A new leader's commit index may lag: any entry before its no-op may be committed.
        """
        return self.log.commit if self.log.commit >= leader.first_index else leader.first_index - 1

    def release_held(self) -> None:
        """Queue for sending the messages that had to wait until the current term and vote were
        durable, which they now are."""
        self.outbox.extend(self.held)
        self.held.clear()

    # -- term and role

    def pledge(self) -> None:
        """Refuse to vote for the next `election_min_us`, if lease reads are on.

        This is called when a leader is heard, and at startup, because one may have been heard just
        before the restart.
        """
        if self.timing.lease_reads:
            self.pledged_until_us = self.now_us + self.timing.election_min_us

    def draw_timeout(self) -> int:
        """Draw a random election timeout, in microseconds."""
        return self.random.randrange(self.timing.election_min_us, self.timing.election_max_us + 1)

    def draw_vote_timeout(self) -> int:
        """Draw a candidate's timeout, which grows while elections keep failing.

        A vote needs a sync, which may take longer than an election timeout. Without a backoff,
        every vote would then come too late.
        """
        doublings = min(max(0, self.terms_without_leader - QUICK_TERMS), DOUBLINGS_MAX)
        return self.draw_timeout() << doublings

    def promise(self, term: int, vote: ReplicaId | None) -> None:
        """Set the current term and vote. No message is sent until both are durable."""
        if term < self.term or (term == self.term and self.vote not in (None, vote)):
            raise AssertionError(
                f"group {self.group}: term {self.term} vote {self.vote} -> {term} {vote}"
            )
        if term > self.term:
            self.terms_without_leader += 1
            self.outbox.clear()
            self.held.clear()
            self.confirmed = False
            self.soft_dirty = True
        self.term = term
        self.vote = vote
        self.hard_dirty = True

    def become_follower(self, event: RoleEvent, term: int, leader: ReplicaId | None) -> None:
        """Follow `leader` in `term`, or wait for one if it is None."""
        role = next_role(self.role, event)
        state = self.state
        since, timeout = self.now_us, 0
        # A follower keeps its running election timer when it merely learns of a higher term.
        # Otherwise a candidate that cannot win could keep postponing the campaign of one that can.
        if type(state) is Follower and leader is None and not state.covered:
            since, timeout = state.since_us, state.timeout_us
        elif type(state) is RaftLeader:
            self.abandon_reads(state)
        if term > self.term:
            self.promise(term, None)
        self.state = Follower(since, timeout or self.draw_timeout())
        self._change(role, leader)

    def become_candidate(self, event: RoleEvent, forced: bool = False) -> Candidate:
        """Start a pre-vote or a vote, depending on `event`. Only a vote enters a new term."""
        role = next_role(self.role, event)
        if role is Role.CANDIDATE:
            self.promise(self.term + 1, self.me)
        patience, before = self.timing.heartbeat_us, self.state
        # As in TCP (Karn's algorithm), the reply to a repeated request measures no round trip.
        if event is RoleEvent.PRE_VOTE_WON and type(before) is Candidate and not before.repeated:
            patience = max(patience, VOTE_ROUND_TRIPS * (self.now_us - before.began_us))
        due = self.now_us + (
            self.draw_vote_timeout() if role is Role.CANDIDATE else self.draw_timeout()
        )
        campaign = Candidate(due, self.now_us + patience, patience, self.now_us, forced=forced)
        self.state = campaign
        self._change(role, None)
        return campaign

    def become_leader(self, state: RaftLeader) -> None:
        """Become the leader of the current term."""
        role = next_role(self.role, RoleEvent.VOTE_WON)
        self.state = state
        self._change(role, self.me)

    def _change(self, role: Role, leader: ReplicaId | None) -> None:
        self.role = role
        self.leader = leader
        self.confirmed = False
        self.soft_dirty = True
        if leader is not None:
            self.terms_without_leader = 0
            self.check_confirmed()

    def abandon_reads(self, state: RaftLeader) -> None:
        """Answer the pending reads of a leader that is stepping down with index -1, so that their
        callers retry."""
        reads = state.reads
        contexts = [context for round_ in reads.rounds for context in round_[3]]
        self.reads.extend(ReadState(context, -1) for context in contexts + reads.contexts)

    # -- commit

    def advance_commit(self, index: int) -> None:
        """Raise the commit index to `index`, and note (in `confirmed`) whether an entry of the
        current leader's term is now committed."""
        self.log.commit_to(index)
        if not self.confirmed:
            self.check_confirmed()

    def learn_commit(self, state: Follower, index: int) -> None:
        """Raise a follower's commit index to `index`, or postpone that if the entry's offset must
        first be read from the disk."""
        try:
            self.advance_commit(index)
        except WouldBlock as error:
            state.paused_commit = max(state.paused_commit, index)
            self.pause(state, error)

    def pause(self, state: Follower, error: WouldBlock) -> None:
        """Suspend this follower until the disk read that raised `error` has finished; the code that
        does the I/O is asked to call `Node.resume` then. Do nothing if the follower already waits
        for a read."""
        if not state.paused:
            state.paused = True
            self.paused += (PausedRead(None, error),)

    def check_confirmed(self) -> None:
        """Set the flag `confirmed` if the leader is known and an entry of its term is committed.

        Do nothing while a snapshot is being installed, because the stored log then no longer
        matches the positions in memory. The check is repeated after the installation.
        """
        if self.installing is not None or self.confirmed:
            return
        if self.leader is not None and self.log.term(self.log.commit) == self.term:
            self.confirmed = True
            self.soft_dirty = True

    # -- log

    def truncate(self, first: int) -> None:
        """Delete entry `first` and all later ones, and undo any membership changes among them.
        Syncs that are in flight no longer count for the deleted indexes."""
        # The log comes first: it may raise WouldBlock, and then nothing must have changed.
        self.log.truncate(first)
        self.membership.truncate(first)
        self.clip_writes(first - 1)

    def clip_writes(self, last: int) -> None:
        """Keep the writes in flight from confirming any index above `last`, because other entries
        will take those indexes.

        For example, a write of entries 5 to 7 is being synced when a new leader replaces 6 and 7.
        The end of that sync then confirms only entry 5.
        """
        for write in self.writes:
            write.last_index = min(write.last_index, last)

    def may_campaign(self) -> bool:
        """Return whether this replica may start an election: it is a voter that has finished
        joining, is not installing a snapshot, and has terms left.

        A voter that the newest configuration removes may campaign too, until it knows that its
        removal is committed. Otherwise, if only removed voters have that entry, no replica could be
        elected (dissertation, 4.2.2). Such a leader does not count itself.
        """
        membership = self.membership
        return (
            self.installing is None
            and self.term < MAX_TERM
            and not self.is_joining
            and (
                self.me in voters_of(membership.active)
                or (
                    membership.index > self.log.commit and self.me in voters_of(membership.previous)
                )
            )
        )
