"""Detects a leader whose log contradicts what this replica knows to be committed.

Raft rules that out, unless a majority has forgotten entries. That happens when a cluster is
restored from snapshots of different moments, and the leader is elected without the latest one:

    index        7   8   9
    this replica 3   3   3          terms; committed up to index 9
    leader       3   N              N is the first term after the restore

The replica must not acknowledge index 9, nor can it truncate committed entries. So it goes offline,
but only once the leader has committed its own entry at the conflicting index: then a majority has
continued without this replica, and needs nothing from it.
"""

from raftlog.core.replica import RaftReplica
from raftlog.errors import Diverged, OfflineCause, OfflineReason, PeerFault
from raftlog.messages import AppendRequest
from raftlog.types import LogPosition, is_later_history


def refuses_append(replica: RaftReplica, request: AppendRequest) -> bool:
    """Compare an append that starts within this replica's committed entries with those entries, and
    return whether the append must be ignored.

    They can differ after the cluster was restored from disk snapshots, and a leader was elected
    without this replica's latest entries.

        The leader's entries                          Result
        -------------------------------------------   ---------------------
        agree with the committed ones                 False
        differ, and the leader has committed them     raises Diverged
        differ, not committed yet, after a restore    True
        differ, not committed yet, with no restore    raises PeerFault
    """
    # One comparison is enough, at the last index that both the append and the committed log reach.
    # By Raft's log matching property, equal terms there imply equal entries before.
    within = min(replica.log.commit - request.prev_index, len(request.entries))
    index = request.prev_index + within
    term = request.entries[within - 1].term if within else request.prev_term
    if not _contradicts(replica, index, term):
        return False
    if index <= request.commit:
        raise _diverged(replica, index)
    if not _precedes_restore(replica):
        raise PeerFault(
            f"group {replica.group}: an append would replace entry {index}, which is committed"
        )
    return True


def check_snapshot(replica: RaftReplica, position: LogPosition) -> None:
    """Raise Diverged if the leader's snapshot, which ends at a committed `position`, has another
    term there than this replica's log."""
    if _contradicts(replica, position.index, position.term):
        raise _diverged(replica, position.index)


def _contradicts(replica: RaftReplica, index: int, term: int) -> bool:
    """Return whether an entry of `term` at `index` conflicts with this replica's log.

    Below the log's start the entry is compacted, so the only check left is that terms never fall.
    """
    log = replica.log
    return term > log.start.term if index < log.start.index else term != log.term(index)


def _precedes_restore(replica: RaftReplica) -> bool:
    return is_later_history(replica.term, than=replica.log.last_term)


def _diverged(replica: RaftReplica, index: int) -> Diverged:
    if _precedes_restore(replica):
        text = f"after a restore, its group has continued from before its entry {index}"
        return Diverged(OfflineReason(text, OfflineCause.REWOUND))
    return Diverged(
        f"its leader has committed another entry {index} than this replica. Were the other brokers "
        "restored from snapshots without `quorate cluster recover --restored-as`? Or has a broker "
        "run beside its clone? This replica must be re-replicated"
    )
