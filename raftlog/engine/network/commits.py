"""Piggybacks the commit indexes of many Raft groups on the one heartbeat that two nodes share.

Otherwise a group that was written to once would tell each follower its commit index with a
heartbeat of its own, which doubles the messages of that write.

The group's leader does not wait for the index to arrive, and stops its timer. So either the
follower gets every index, or the group must go back to sending its own heartbeats:

- If a heartbeat or its reply is lost, its groups' indexes are sent again.
- If the follower still lacks committed entries, its group stays queued for the next heartbeat.
- If the follower cannot accept an index, its reply removes the group from the shared heartbeat.

Only one heartbeat with indexes is unanswered at a time, so a slow peer gets no more work.
"""

from collections.abc import Iterable
from itertools import islice

from raftlog.engine.group import Group
from raftlog.engine.network.heartbeats import COMMITS_MAX, CoveredSet
from raftlog.types import ReplicaId


class CommitNotices:
    """Tracks which commit indexes of the groups led here still have to reach one peer."""

    __slots__ = ("_due", "_leads", "_replica", "_sent", "_sequence")

    def __init__(self, replica: ReplicaId, leads: CoveredSet) -> None:
        self._replica = replica
        self._leads = leads
        self._due: dict[int, None] = {}
        """The groups with a new commit index that the peer has not been sent yet, the longest
        waiting first."""
        self._sent: list[tuple[int, int, int]] = []
        self._sequence = 0
        """Of the heartbeat that carried the commit indexes in `_sent`, which the peer has not
        confirmed yet."""

    def add(self, group_ids: Iterable[int]) -> None:
        """Queue these groups, whose commit indexes have risen, for the next shared heartbeat to the
        peer. Groups that still send the peer heartbeats of their own are ignored."""
        covered = self._leads.terms
        for group_id in group_ids:
            if group_id in covered:
                self._due[group_id] = None

    def take(self, sequence: int, groups: dict[int, Group]) -> list[tuple[int, int, int]]:
        """Return the (group, term, commit index) triples to put into heartbeat `sequence`. The
        result is empty while the peer has not answered an earlier heartbeat that carried some."""
        if self._sent:
            return []
        self._sequence = sequence
        if not self._due:
            self._due.clear()  # iterating takes time for each key that a dict has had
        for group_id in list(islice(self._due, COMMITS_MAX)):
            del self._due[group_id]
            group = groups.get(group_id)
            term = self._leads.terms.get(group_id)
            if group is None or term is None or term != group.node.term:
                continue
            node = group.node
            commit = node.delegate_commit(self._replica)
            if commit:
                self._sent.append((group_id, term, commit))
            if node.is_behind(self._replica):
                self._due[group_id] = None
        return self._sent

    def answered(self, sequence: int, groups: dict[int, Group]) -> None:
        """Handle the peer's reply to heartbeat `sequence`: record that the commit indexes in that
        heartbeat have arrived, or queue them again if they were lost.

        The reply may name groups that must go back to Raft heartbeats of their own. The caller must
        already have handled those.
        """
        if sequence < self._sequence:
            return
        sent, self._sent = self._sent, []
        if sequence > self._sequence:
            self.add([group_id for group_id, _, _ in sent])  # the list or its answer is lost
            return
        for group_id, term, commit in sent:
            group = groups.get(group_id)
            if group is not None and group.node.term == term:
                group.node.commit_arrived(self._replica, commit)

    def clear(self) -> None:
        """Drop all commit indexes that wait to be sent to the peer, because all groups have gone
        back to sending it heartbeats of their own."""
        self._due.clear()
        self._sent = []
