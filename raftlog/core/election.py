"""Runs elections: the pre-vote, the vote, and the rules for refusing either.

See the Raft paper, 5.2 and 5.4.1. Pre-vote and leader stickiness are from the dissertation, 9.6 and
4.2.3.

- A vote is sent only once (term, vote) is durable. A candidate's requests wait for that too, and
  its own vote counts only then. `RaftReplica.send` and `vote_durable` ensure that.
- A replica that hears a leader refuses to vote for others, unless that leader hands over.
- A refusal carries the voter's term, so that a candidate with an old term and the better log
  catches up with the terms of the voters it needs. Without this, pre-vote can deadlock.
- A replica that was added to an existing group does not vote before it has the entries that made it
  a member (`RaftReplica.is_joining`).
"""

from raftlog.core import heartbeats, replication
from raftlog.core.membership import voters_of
from raftlog.core.quorum import ElectionOutcome, outcome
from raftlog.core.replica import RaftReplica
from raftlog.core.roles import Candidate, Follower, RaftLeader, RoleEvent
from raftlog.messages import VoteReply, VoteRequest
from raftlog.types import ReplicaId, Role


def campaign(replica: RaftReplica) -> None:
    """Start a pre-vote, which does not disturb a working leader."""
    state = replica.become_candidate(RoleEvent.ELECTION_DUE)
    state.votes[replica.me] = True
    _ask(replica, state)
    _count(replica, state)


def leader_lost(replica: RaftReplica, state: Follower, *, first: bool) -> None:
    """Make a follower act as if the leader had been silent for an election timeout, and grant votes
    to others from now on.

    With `first`, this replica campaigns at its next tick; otherwise it waits for an election
    timeout. If the leader is alive after all, it is heard again soon, or the other voters refuse to
    replace it. With lease reads, the replica still does not vote before the leader's lease may have
    expired.
    """
    timing, wait = replica.timing, replica.draw_timeout()
    state.covered = False
    # Backdate the timer. The election is due at `since_us + timeout_us`, and votes are refused
    # until `since_us + election_min_us`.
    if first:
        state.timeout_us = wait
        state.since_us = max(replica.now_us, replica.pledged_until_us) - wait
    else:
        state.timeout_us = wait + timing.election_min_us
        state.since_us = replica.now_us - timing.election_min_us


def campaign_now(replica: RaftReplica, event: RoleEvent) -> None:
    """Enter the next term as a candidate; the vote requests are sent when that is durable."""
    state = replica.become_candidate(event, forced=event is RoleEvent.TIMEOUT_NOW)
    _ask(replica, state)


def vote_durable(replica: RaftReplica) -> None:
    """Count a candidate's vote for itself, now that its term and vote are durable."""
    state = replica.state
    if replica.role is Role.CANDIDATE and type(state) is Candidate:
        state.votes[replica.me] = True
        _count(replica, state)


def tick(replica: RaftReplica, state: Candidate) -> None:
    """Handle a candidate's deadlines: resend requests to voters that have not replied, or start a
    new pre-vote when the attempt has timed out."""
    if replica.now_us >= state.due_us and not replica.promise_open:
        state.due_us = replica.now_us + replica.draw_vote_timeout()  # a slow disk costs no terms
    elif replica.now_us >= state.due_us:
        if replica.may_campaign():
            campaign(replica)
        else:
            replica.become_follower(RoleEvent.VOTE_LOST, replica.term, None)
    elif replica.now_us >= state.resend_us:
        state.timeout_us *= 2
        state.resend_us = replica.now_us + state.timeout_us
        if replica.promise_open:  # otherwise the first requests are not sent yet
            state.repeated = True
            _ask(replica, state)


def on_request(replica: RaftReplica, sender: ReplicaId, request: VoteRequest) -> None:
    """Answer a vote or pre-vote request of any term, from any sender.

    The sender need not be a member here: this replica's configuration may be outdated, and the
    candidate's counts (Raft paper, section 6). A removed replica cannot win: voters that hear a
    leader refuse it, and the others have a longer log.
    """
    # Leader stickiness comes before the term is adopted. Otherwise any replica with a higher term
    # could depose a working leader. A pre-vote never changes the voter's term.
    if request.term > replica.term:
        if not request.forced and (_sticks_to_leader(replica) or pledged(replica)):
            _show_leadership(replica, sender)
            return
        if not request.pre_vote:
            replica.become_follower(RoleEvent.HIGHER_TERM, request.term, None)
    if request.pre_vote:
        granted = request.term > replica.term and _up_to_date(replica, request)
        term = request.term if granted else replica.term
        replica.send(sender, VoteReply(term, granted, True))
    else:
        replica.send(sender, VoteReply(replica.term, _vote(replica, sender, request), False))


def _show_leadership(replica: RaftReplica, sender: ReplicaId) -> None:
    """If this replica leads, send a heartbeat soon to a silent member that has requested its vote.

    The request shows that the member does not hear the leader, so it does not count as contact for
    check-quorum.
    """
    leader = replica.state
    progress = leader.peers.get(sender) if type(leader) is RaftLeader else None
    if type(leader) is RaftLeader and progress is not None and heartbeats.silent(replica, progress):
        heartbeats.hurry(replica, leader, progress)


def _vote(replica: RaftReplica, sender: ReplicaId, request: VoteRequest) -> bool:
    state = replica.state
    if request.term < replica.term or type(state) is not Follower:
        return False
    # A repeated request gets the same reply, because the first reply may have been lost.
    if replica.vote == sender:
        return True
    if replica.vote is not None or replica.leader is not None:
        return False
    if pledged(replica) and not request.forced:
        return False
    if not _up_to_date(replica, request):
        return False
    replica.promise(replica.term, sender)
    state.since_us = replica.now_us
    return True


def on_reply(replica: RaftReplica, sender: ReplicaId, reply: VoteReply) -> None:
    """Count a voter's reply in the current campaign, or adopt a later term from a refusal."""
    if sender not in voters_of(replica.membership.active):
        return
    # A granted pre-vote echoes the term that this replica proposed. Nobody has entered that term
    # yet, so it is no reason to step down.
    if reply.term > replica.term and not (reply.pre_vote and reply.granted):
        replica.become_follower(RoleEvent.HIGHER_TERM, reply.term, None)
        return
    state = replica.state
    if type(state) is not Candidate or reply.pre_vote != (replica.role is Role.PRE_CANDIDATE):
        return
    if not _answers(replica.term, reply):
        return
    state.votes.setdefault(sender, reply.granted)
    _count(replica, state)


def _answers(term: int, reply: VoteReply) -> bool:
    if reply.pre_vote:
        return reply.term == term + 1 if reply.granted else True
    return reply.term == term


def _count(replica: RaftReplica, state: Candidate) -> None:
    result = outcome(replica.membership.active, state.votes)
    if result is ElectionOutcome.LOST:
        replica.become_follower(RoleEvent.VOTE_LOST, replica.term, None)
    elif result is ElectionOutcome.WON:
        if replica.role is Role.PRE_CANDIDATE:
            campaign_now(replica, RoleEvent.PRE_VOTE_WON)
        else:
            replication.lead(replica)


def _ask(replica: RaftReplica, state: Candidate) -> None:
    pre_vote = replica.role is Role.PRE_CANDIDATE
    request = VoteRequest(
        replica.term + pre_vote,
        replica.log.last_index,
        replica.log.last_term,
        pre_vote,
        state.forced,
    )
    for voter in voters_of(replica.membership.active):
        if voter != replica.me and voter not in state.votes:
            replica.send(voter, request)


def _up_to_date(replica: RaftReplica, request: VoteRequest) -> bool:
    if replica.is_joining:
        return False
    own = (replica.log.last_term, replica.log.last_index)
    return (request.last_term, request.last_index) >= own


def pledged(replica: RaftReplica) -> bool:
    """Return whether this replica must still refuse to vote, because a leader may hold a read lease
    that relies on it. This is always false without `Timing.lease_reads`."""
    return replica.now_us < replica.pledged_until_us


def _sticks_to_leader(replica: RaftReplica) -> bool:
    if replica.role is Role.LEADER:
        return True
    state = replica.state
    if type(state) is not Follower or replica.leader is None:
        return False
    return state.covered or replica.now_us - state.since_us < replica.timing.election_min_us
