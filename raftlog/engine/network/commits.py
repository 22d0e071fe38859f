"""Sends the commit indexes of many groups with the one heartbeat between two peers.

Otherwise a group that was written to once would tell each follower its commit index with a
heartbeat of its own, which doubles the messages of that write.

The group's leader does not wait for the outcome, and hibernates. So a follower must get every
index, or the shared heartbeat must stop covering its group. A list that is lost is made again, a
follower that is behind stays on the list, and one that cannot take an index refuses the group. Only
one list is unanswered at a time, so a peer that is late gets no more work.
"""

from __future__ import annotations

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
        """These groups have a commit index to send. The one that has waited longest comes first."""
        self._sent: list[tuple[int, int, int]] = []
        self._sequence = 0
        """The heartbeat with this sequence number carried the unanswered list `_sent`."""

    def add(self, group_ids: Iterable[int]) -> None:
        """Queue the commit indexes of these groups, which have risen. Groups that the heartbeat to
        this peer does not cover are ignored."""
        covered = self._leads.terms
        for group_id in group_ids:
            if group_id in covered:
                self._due[group_id] = None

    def take(self, sequence: int, groups: dict[int, Group]) -> list[tuple[int, int, int]]:
        """Return the (group, term, commit index) triples for heartbeat `sequence`, or none while an
        earlier list is unanswered."""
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
        """Handle the peer's reply to heartbeat `sequence`: record that its commit indexes have
        arrived, or queue them again if they were lost.

        The caller must already have uncovered the groups that the peer refused.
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
        """Drop all pending commit indexes, because the heartbeat to this peer no longer covers any
        group."""
        self._due.clear()
        self._sent = []
