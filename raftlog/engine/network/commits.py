"""Commit indexes that travel with the heartbeat between two peers, for all covered groups at once.

Otherwise a group that was written to once tells each follower its commit index with a heartbeat of
its own, which doubles the messages of that write.

The group's leader does not wait for the outcome, and hibernates. So a follower must get every
index, or be uncovered: a list that is lost is made again, a follower that is behind stays on the
list, and one that cannot take an index refuses the group. One list is unanswered at a time, so a
peer that is late gets no more work.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

from raftlog.engine.group import Group
from raftlog.engine.network.heartbeats import COMMITS_MAX, CoveredSet
from raftlog.types import ReplicaId


class CommitNotices:
    """What one peer has to be told about the groups that are led here."""

    __slots__ = ("_due", "_leads", "_replica", "_sent", "_sequence")

    def __init__(self, replica: ReplicaId, leads: CoveredSet) -> None:
        self._replica = replica
        self._leads = leads
        self._due: dict[int, None] = {}
        """Ids of groups, the one that has waited longest first."""
        self._sent: list[tuple[int, int, int]] = []
        self._sequence = 0
        """The heartbeat that has `_sent`."""

    def add(self, group_ids: Iterable[int]) -> None:
        """The commit indexes of these groups have risen."""
        covered = self._leads.terms
        for group_id in group_ids:
            if group_id in covered:
                self._due[group_id] = None

    def take(self, sequence: int, groups: dict[int, Group]) -> list[tuple[int, int, int]]:
        """The list of (group, term, commit index) for heartbeat `sequence`."""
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
        """The peer has answered a heartbeat, and the groups that it refused are uncovered."""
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
        """No group is covered any more."""
        self._due.clear()
        self._sent = []
