"""The state that all protocols of a replica share, and the changes of term, role and log.

Rules kept here and nowhere else:

- the term never falls, and a vote is given at most once per term;
- while the newest (term, vote) is not durable, no message is sent (`promise_open`), because each
  would claim a term that this replica could lose in a crash;
- held messages of an older term are dropped when the term changes;
- role changes follow `roles.TRANSITIONS`.
"""

from __future__ import annotations

from dataclasses import dataclass

from raftlog.core.log import RaftLog
from raftlog.core.membership import RaftMembership, voters_of
from raftlog.core.roles import Candidate, Follower, RaftLeader, RoleEvent, next_role
from raftlog.core.throttle import ReplicationThrottle
from raftlog.core.timing import Randrange, Timing
from raftlog.errors import CorruptLog, WouldBlock
from raftlog.messages import Message
from raftlog.ready import PausedRead, ReadState, SnapshotInstall, SnapshotWanted
from raftlog.storage import LogReader
from raftlog.types import MAX_TERM, HardState, ReplicaId, Role, SnapshotMeta

MAX_HELD_MESSAGES = 1024
"""The most messages held until the term is durable; further ones are dropped, as by a network."""
QUICK_TERMS = 2
DOUBLINGS_MAX = 4
"""After QUICK_TERMS terms in a row without a leader, each candidate waits twice as long for its
votes as the last one, up to so many times."""


@dataclass(slots=True)
class Write:
    """A Ready that was returned and is not durable yet."""

    number: int
    last_index: int
    """The last index that `stored` confirms; a later truncation lowers it (no ABA)."""
    snapshot: SnapshotInstall | None


class RaftReplica:
    """The state of one replica of one group. The protocol modules read and write it."""

    __slots__ = (
        "confirmed",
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
        leader may have a lease from it (lease reads only)."""
        self.terms_without_leader = 0
        self.joined_after = -1
        """See `is_joining`."""
        self.deposes_leader = self.is_suspect = False
        """See `Node.catch_up_before_voting`."""
        self.outbound: ReplicationThrottle | None = None
        self.inbound: ReplicationThrottle | None = None
        """Limits for entries to and from other nodes' learners; shared by many groups."""
        self.pledge()

    @property
    def is_joining(self) -> bool:
        """Is this a later member whose log has no entry of a term after `joined_after` yet?

        Its node may have had a replica of the group before, which is deleted. That one would refuse
        votes that this one cannot judge, because the log with the reasons is gone.
        """
        return self.log.last_term <= self.joined_after

    @property
    def is_learner(self) -> bool:
        """Is this a replica without a vote, as far as its log tells? A learner gets the entry that
        adds it last."""
        return self.is_joining or self.me not in voters_of(self.membership.active)

    def limit_to(self, member: ReplicaId) -> ReplicationThrottle | None:
        """The limit for entries to `member`."""
        learners = self.membership.active.learners
        return self.outbound if learners and member in learners else None

    @property
    def may_acknowledge(self) -> bool:
        """False while a learner has received more than its limit allows."""
        limit = self.inbound
        if limit is None or limit.is_free(self.now_us):
            return True  # without a look at the members, as nearly always
        return not self.is_learner or limit.allows(self.now_us, self.group)

    # -- messages

    @property
    def promise_open(self) -> bool:
        """True if the current term and vote are durable."""
        return not self.hard_dirty and self.hard_number == 0

    def send(self, to: ReplicaId, message: Message) -> None:
        """Send a message now, or as soon as the current term is durable."""
        if self.hard_number == 0 and not self.hard_dirty:
            self.outbox.append((to, message))
        elif len(self.held) < MAX_HELD_MESSAGES:
            self.held.append((to, message))

    def release_held(self) -> None:
        """The current term is durable: send the held messages."""
        self.outbox.extend(self.held)
        self.held.clear()

    # -- term and role

    def pledge(self) -> None:
        """Extend the pledge: a leader was heard, or may have been before a restart."""
        if self.timing.lease_reads:
            self.pledged_until_us = self.now_us + self.timing.election_min_us

    def draw_timeout(self) -> int:
        """Draw a random election time-out."""
        return self.random.randrange(self.timing.election_min_us, self.timing.election_max_us + 1)

    def draw_vote_timeout(self) -> int:
        """Draw a candidate's time-out. A vote needs a sync, which may take longer than an election
        time-out: without a back-off, every vote would come too late."""
        doublings = min(max(0, self.terms_without_leader - QUICK_TERMS), DOUBLINGS_MAX)
        return self.draw_timeout() << doublings

    def promise(self, term: int, vote: ReplicaId | None) -> None:
        """Enter `term` and vote as given. No message is sent before both are durable."""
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
        if type(state) is Follower and leader is None and not state.covered:
            since, timeout = state.since_us, state.timeout_us
        elif type(state) is RaftLeader:
            self.abandon_reads(state)
        if term > self.term:
            self.promise(term, None)
        self.state = Follower(since, timeout or self.draw_timeout())
        self._change(role, leader)

    def become_candidate(self, event: RoleEvent, forced: bool = False) -> Candidate:
        """Start a pre-vote or a vote; the role CANDIDATE comes with a new term."""
        role = next_role(self.role, event)
        if role is Role.CANDIDATE:
            self.promise(self.term + 1, self.me)
        patience = self.timing.heartbeat_us
        due = self.now_us + (
            self.draw_vote_timeout() if role is Role.CANDIDATE else self.draw_timeout()
        )
        campaign = Candidate(due, self.now_us + patience, patience, forced=forced)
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
        """This replica no longer leads: answer its pending reads with "try again"."""
        reads = state.reads
        contexts = [context for round_ in reads.rounds for context in round_[3]]
        self.reads.extend(ReadState(context, -1) for context in contexts + reads.contexts)

    # -- commit

    def advance_commit(self, index: int) -> None:
        """Everything up to `index` is committed."""
        self.log.commit_to(index)
        if not self.confirmed:
            self.check_confirmed()

    def learn_commit(self, state: Follower, index: int) -> None:
        """Like `advance_commit`, for a follower: later, if that would wait for the disk."""
        try:
            self.advance_commit(index)
        except WouldBlock as error:
            state.paused_commit = max(state.paused_commit, index)
            self.pause(state, error)

    def pause(self, state: Follower, error: WouldBlock) -> None:
        """Ask the host to resume this follower, unless it was asked already."""
        if not state.paused:
            state.paused = True
            self.paused += (PausedRead(None, error),)

    def check_confirmed(self) -> None:
        """A leader is confirmed once an entry of its own term is committed.

        While a snapshot is being installed the stored log is no longer the one this `log`
        describes, so nothing is looked up in it; `snapshots` checks again afterwards.
        """
        if self.installing is not None or self.confirmed:
            return
        if self.leader is not None and self.log.term(self.log.commit) == self.term:
            self.confirmed = True
            self.soft_dirty = True

    # -- log

    def truncate(self, first: int) -> None:
        """Truncate the log at `first`, with the configurations and pending writes of that part."""
        self.log.truncate(first)
        self.membership.truncate(first)
        self.clip_writes(first - 1)

    def clip_writes(self, last: int) -> None:
        """Limit all writes in flight to `last`, because other entries will follow it."""
        for write in self.writes:
            write.last_index = min(write.last_index, last)

    def may_campaign(self) -> bool:
        """True for a voter whose log is not about to be replaced, while there are terms left.

        Also true for a voter that the newest configuration removes, until it knows that this is
        committed. Otherwise, if only removed voters have that entry, no replica could be elected
        (dissertation, 4.2.2). Such a leader does not count itself.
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
