"""Checks a Raft replica's invariants before each batch of its output (`Ready`) is handed out, in
production too.

So a replica whose state is broken neither stores nor sends anything, and the process exits. The
checks take constant time for each member. No peer's message can make one fail, because messages
that would break an invariant are refused or ignored.
"""

from raftlog.core.progress import ProgressState
from raftlog.core.replica import RaftReplica
from raftlog.core.roles import Follower, RaftLeader


def check(replica: RaftReplica) -> None:
    """Raise AssertionError if the replica's log or role breaks an invariant, even under
    `python -O`."""
    state, broken = replica.state, _of_replica(replica)
    if not broken and type(state) is RaftLeader:
        broken = _of_leader(replica, state)
    if broken:
        log = replica.log
        raise AssertionError(
            f"group {replica.group}: {broken} ({replica.role.name} in term {replica.term}, commit "
            f"{log.commit}, stable {log.stable}, last {log.last_index} of term {log.last_term})"
        )


def _of_replica(replica: RaftReplica) -> str:
    state, log = replica.state, replica.log
    last = log.last_index
    if not log.start.index <= log.commit <= last:
        return "the commit index is outside the log"
    if not log.stable <= log.handed <= last:
        return "entries count as durable that were not written"
    if log.commit_offset > log.next_offset:
        return "the high watermark is beyond the end of the log"
    if log.last_term > replica.term:
        return "the log has an entry of a future term"
    if log.uncommitted_bytes < 0 or (log.uncommitted_bytes and log.commit == last):
        return "the uncommitted bytes are miscounted"
    if replica.membership.index > last:
        return "the configuration is of an entry that is gone"
    if replica.held and replica.promise_open:
        return "messages are held although the term is durable"
    if type(state) is Follower and state.matched > last:
        return "the follower would acknowledge entries that it does not have"
    return ""


def _of_leader(replica: RaftReplica, leader: RaftLeader) -> str:
    log = replica.log
    if not replica.me == replica.leader == replica.vote:
        return "the leader has not voted for itself"
    if log.last_term != replica.term or replica.installing is not None:
        return "the leader's log does not end with its own entry"
    if leader.own.match > log.stable:
        return "the leader counts entries of its own that are not durable"
    for progress in leader.peers.values():
        if not progress.match < progress.next <= log.last_index + 1:
            return "a follower's next index is not between its match and the end of the log"
        if inflight := progress.inflight:
            if progress.state is not ProgressState.REPLICATE:
                return "appends are pipelined to a follower whose log may not match"
            if inflight[0][0] <= progress.match or inflight[-1][0] != progress.next - 1:
                return "a follower's appends in flight do not lead from its match to its next index"
        elif progress.inflight_bytes:
            return "a follower's bytes in flight are miscounted"
        if progress.probe_end and progress.state is not ProgressState.PROBE:
            return "a probe is awaited from a follower that is not being probed"
    return ""
