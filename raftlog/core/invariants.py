"""Checks a Raft replica's invariants before each batch of its output (`Ready`) is handed out, in
production too.

So a replica whose state is broken neither stores nor sends anything, and the process exits. The
checks take constant time. No peer's message can make one fail, because messages that would break an
invariant are refused or ignored.
"""

from __future__ import annotations

from raftlog.core.replica import RaftReplica
from raftlog.core.roles import Follower, RaftLeader


def check(replica: RaftReplica) -> None:
    """Raise AssertionError if the replica's log or role breaks an invariant, even under
    `python -O`."""
    if broken := _of_log(replica) or _of_role(replica):
        log = replica.log
        raise AssertionError(
            f"group {replica.group}: {broken} ({replica.role.name} in term {replica.term}, commit "
            f"{log.commit}, stable {log.stable}, last {log.last_index} of term {log.last_term})"
        )


def _of_log(replica: RaftReplica) -> str:
    log = replica.log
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
    return ""


def _of_role(replica: RaftReplica) -> str:
    state, log = replica.state, replica.log
    if replica.held and replica.promise_open:
        return "messages are held although the term is durable"
    if type(state) is RaftLeader:
        if not replica.me == replica.leader == replica.vote:
            return "the leader has not voted for itself"
        if log.last_term != replica.term or replica.installing is not None:
            return "the leader's log does not end with its own entry"
        if state.own.match > log.stable:
            return "the leader counts entries of its own that are not durable"
    elif type(state) is Follower and state.matched > log.last_index:
        return "the follower would acknowledge entries that it does not have"
    return ""
