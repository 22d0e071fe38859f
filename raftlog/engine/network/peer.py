"""Tracks one peer's liveness, and the groups that the shared heartbeats cover in each direction.

A *covered* group sends no heartbeats of its own: see `raftlog.engine.network.heartbeats`.
"""

from collections import deque
from collections.abc import Callable
from itertools import islice

from raftlog.engine.group import Group
from raftlog.engine.network.commits import CommitNotices
from raftlog.engine.network.heartbeats import ADDITIONS_MAX, REMOVALS_MAX, CoveredSet, PeerHeartbeat
from raftlog.errors import CorruptLog
from raftlog.types import ReplicaId, Role

UNANSWERED_MAX = 64
"""The send times of at most this many unanswered heartbeats are kept. Older ones are no longer
useful."""
SETTLING = 6
"""After a peer has been silent, its replies to the next this many heartbeats do not yet prove that
it still follows the leaders on this node.

It may have elected other leaders meanwhile. Its first reply, or the second if there are many, names
the Raft groups in which it has. This node's leaders of those groups then send Raft heartbeats of
their own within two intervals, and learn of the new leaders.
"""


class Peer:
    """Holds the state of the heartbeats between this node and one data directory of another node,
    across reconnections."""

    __slots__ = (
        "acked_us",
        "answered_last",
        "answered_us",
        "back_us",
        "candidates",
        "commits",
        "fresh_from",
        "heard_us",
        "leads",
        "offline",
        "outdated_until",
        "refused",
        "removed",
        "replica",
        "resent",
        "sent",
        "sequence",
        "settled_from",
        "unheard",
        "up",
        "follows",
    )

    def __init__(self, replica: ReplicaId) -> None:
        self.replica = replica
        self.up = False
        self.back_us: int | None = None
        """When the peer's node last came back, with whichever directory, or None if it was never
        away."""
        self.sequence = 0
        self.fresh_from = 1
        """The sequence number of the first heartbeat since the list of covered groups was cleared.
        Replies to older ones do not change the list."""
        self.outdated_until = 0
        """The sequence number up to which replies that report differing lists of covered groups are
        ignored: those heartbeats may still have had groups that the peer had already refused, or
        were sent before the list was repaired."""
        self.resent = 0
        """The sequence number of the heartbeat that last carried, or is about to carry, the whole
        list of covered groups instead of its changes."""
        self.acked_us = 0
        self.heard_us = 0
        self.unheard = 0
        """The number of heartbeats sent to the peer since its last frame arrived."""
        self.sent: deque[tuple[int, int]] = deque(maxlen=UNANSWERED_MAX)
        """Each unanswered heartbeat is listed with its sequence number and its send time."""
        self.answered_last = 0
        """The sequence number of the last heartbeat that the peer answered."""
        self.answered_us = 0
        """The last answered heartbeat was sent at this time, so the peer has heard this node since.
        It is 0 while the peer is disconnected."""
        self.settled_from = 0
        """A reply to the heartbeat with this sequence number, or to a later one, proves that the
        peer follows no other leader in any group that this node leads."""
        self.leads = CoveredSet()
        """The groups led here whose own heartbeats to the peer are replaced by the shared one."""
        self.follows = CoveredSet()
        """The peer leads these groups, and its one heartbeat to this node replaces their own Raft
        heartbeats."""
        self.commits = CommitNotices(replica, self.leads)
        self.candidates: dict[int, Group] = {}
        """The groups led here that still send the peer their own heartbeats, and wait to be
        included in the shared one."""
        self.removed: list[int] = []
        self.refused: list[int] = []
        self.offline: set[int] = set()
        """The peer last reported these groups as offline. The set is kept while it is
        disconnected."""

    def connected(self, now_us: int) -> None:
        """Mark the peer as connected, and as heard from at `now_us`. On a new connection, the
        heartbeat between the two nodes does not stand in for any Raft group yet."""
        self.up = True
        self.unheard = 0
        self.acked_us = self.heard_us = now_us

    def excuse(self, now: int, late_us: int, *, spoke: bool) -> None:
        """Extend the peer's timeouts by `late_us`, the time for which this node's own event loop
        was stalled and could not read the peer's frames.

        Call this before `check`. `spoke` means that a frame has arrived since the last heartbeat,
        so the peer's process is alive.
        """
        self.acked_us = min(self.acked_us + late_us, now)
        self.heard_us = now if spoke else min(self.heard_us + late_us, now)

    @property
    def proven_us(self) -> int:
        """Return the last time at which the peer certainly followed all groups led here, or 0 if
        none is known."""
        return self.answered_us if self.answered_last >= self.settled_from else 0

    def doubt(self, now: int, alone_after_us: int) -> None:
        """If the peer has not replied for `alone_after_us`, it may have elected other leaders. In
        that case, stop taking its next few replies as proof that it still follows the leaders on
        this node. Call this before `next_heartbeat`."""
        if now - self.answered_us > alone_after_us:
            self.settled_from = self.sequence + SETTLING

    # --- groups we lead

    def next_heartbeat(self, groups: dict[int, Group], now_us: int) -> PeerHeartbeat:
        """Build the next heartbeat to the peer, which replaces the Raft heartbeats of many groups
        that this node leads. Of the groups that still send their own, it takes over as many as it
        can."""
        if len(self.removed) > REMOVALS_MAX:
            for woken in self.uncover_led(groups):
                woken.mark_dirty()
        added: list[tuple[int, int]] = []
        resends = self.resent == self.sequence + 1
        if resends:
            added, self.removed = list(self.leads.terms.items()), []
        remaining = ADDITIONS_MAX - len(added)
        has_more = len(self.candidates) > remaining
        if not self.candidates:
            self.candidates.clear()  # iterating takes time for each key that a dict has had
        for group in list(islice(self.candidates.values(), remaining)):
            node = group.node
            if node.is_known_to(self.replica) or node.coverable(self.replica):
                node.cover(self.replica, True)
                self.leads.add(group.id, node.term)
                added.append((group.id, node.term))
                del self.candidates[group.id]
                if node.progress[self.replica].delegated:  # it may have committed meanwhile
                    self.commits.add((group.id,))
            elif has_more:
                self.candidates[group.id] = self.candidates.pop(group.id)  # the others come first
        removed, self.removed = self.removed, []
        self.sequence += 1
        self.sent.append((self.sequence, now_us))
        fresh = resends or self.sequence == self.fresh_from
        count, digest = len(self.leads.terms), self.leads.digest
        commits = self.commits.take(self.sequence, groups)
        return PeerHeartbeat(self.sequence, fresh, count, digest, added, removed, commits)

    def keeps_list(self, sequence: int, agrees: bool, refused: list[int]) -> bool:
        """Handle the peer's reply to heartbeat `sequence` on a node with many groups, and return
        whether that shared heartbeat can go on standing in for the groups that this node leads.

        If the peer's list of these groups differs, the next heartbeat carries the whole list, and
        the peer refuses the groups that it does not follow. The result is False only if that list
        is too long for one heartbeat.
        """
        if self.answered_last < self.settled_from and (not agrees or sequence == self.resent):
            self.settled_from = self.sequence + SETTLING  # they learn of other leaders later
        if not agrees and sequence > self.outdated_until and sequence >= self.fresh_from:
            if len(self.leads.terms) > ADDITIONS_MAX:
                return False
            self.outdated_until, self.resent = self.sequence, self.sequence + 1
        if refused:
            self.outdated_until = self.sequence
        return True

    def answered(
        self, sequence: int, agrees: bool, refused: list[int], groups: dict[int, Group], now: int
    ) -> list[Group]:
        """Handle the peer's reply to the heartbeat `sequence`, which replaces the Raft heartbeats
        of many groups. Return the groups that must send their own heartbeats again."""
        self.acked_us = now
        while self.sent and self.sent[0][0] <= sequence:
            self.answered_last, self.answered_us = self.sent.popleft()
        if sequence < self.fresh_from:
            return []
        if not agrees:
            return self.uncover_led(groups)
        woken = []
        for group_id in refused:
            group = groups.get(group_id)
            if self.leads.discard(group_id) and group is not None:
                self._uncover(group)
                woken.append(group)
        self.commits.answered(sequence, groups)
        return woken

    def uncover_led(self, groups: dict[int, Group]) -> list[Group]:
        """Remove all groups that this node leads from the shared heartbeat to the peer, and return
        them. They send the peer their own Raft heartbeats again."""
        self.fresh_from = self.sequence + 1
        self.removed.clear()
        self.commits.clear()
        woken = []
        for group_id in self.leads.clear():
            group = groups.get(group_id)
            if group is not None:
                self._uncover(group)
                woken.append(group)
        return woken

    def _uncover(self, group: Group) -> None:
        if group.node.role is Role.LEADER:
            group.node.cover(self.replica, False)
            group.node.heard(self.replica, self.acked_us)  # after: uncovering counts as now
            self.candidates[group.id] = group

    def stopped_leading(self, group: Group) -> None:
        """Remove `group` from the shared heartbeat to this peer, because this node no longer leads
        it, or leads it in another term."""
        self.candidates.pop(group.id, None)
        if self.leads.discard(group.id):
            self.removed.append(group.id)

    # --- groups the peer leads

    def heartbeat(
        self, beat: PeerHeartbeat, groups: dict[int, Group], now: int
    ) -> tuple[bool, list[int], list[Group]]:
        """Handle the peer's heartbeat, which stands in for those of the Raft groups that it leads.

        Return whether both nodes agree on the list of these groups, the ids of the groups that this
        node wants removed from it, and the groups whose timers or commit index have changed.
        """
        self.heard_us = now
        woken: list[Group] = []
        if beat.fresh:
            woken = self.uncover_followed(groups, now)
        for group_id in beat.removed:
            if self.follows.discard(group_id) and group_id in groups:
                groups[group_id].node.set_covered(False, now)
                woken.append(groups[group_id])
        for group_id, term in beat.added:
            group = groups.get(group_id)
            if group is not None and group.node.follows(self.replica, term):
                self.follows.add(group_id, term)
                group.node.set_covered(True, now)
            else:
                self.refused.append(group_id)
        for group_id, term, commit in beat.commits:
            group = groups.get(group_id)
            if group is not None and self._learn(group, term, commit, now):
                woken.append(group)
        refused, self.refused = self.refused, []
        agrees = bool(refused) or (
            beat.count == len(self.follows.terms) and beat.digest == self.follows.digest
        )
        return agrees, refused[:REMOVALS_MAX], woken

    def _learn(self, group: Group, term: int, commit: int, now: int) -> bool:
        """Pass a commit index from the peer's heartbeat to `group`, and return False if it is not
        new.

        If the group cannot accept the index now, it leaves the heartbeat that the two nodes share,
        so that its leader repeats the index in a Raft heartbeat of its own.
        """
        node = group.node
        if commit <= node.commit:
            return False
        if node.follows(self.replica, term):
            try:
                node.learn_commit(commit)
            except CorruptLog as error:
                group.take_offline(str(error))
                return False
        if node.commit < commit:
            self.stopped_following(group, now)
        return True

    def uncover_followed(self, groups: dict[int, Group], now: int) -> list[Group]:
        """Stop counting the peer's one heartbeat for all Raft groups as a heartbeat from their
        leaders. Return the groups that relied on it, which run their own election timers again."""
        woken = []
        for group_id in self.follows.clear():
            group = groups.get(group_id)
            if group is not None:
                group.node.set_covered(False, now)
                woken.append(group)
        self.refused.clear()
        return woken

    def stopped_following(self, group: Group, now: int) -> None:
        """Stop counting the peer's one heartbeat for all Raft groups as a heartbeat from the leader
        of `group`, for example after a change of term or leader. The next reply tells the peer."""
        if self.follows.discard(group.id):
            self.refused.append(group.id)
            group.node.set_covered(False, now)

    def check(
        self, now: int, timeout_us: int, groups: dict[int, Group], touched: Callable[[Group], None]
    ) -> bool:
        """If the peer has been silent for `timeout_us`, make all groups that rely on the heartbeats
        shared with it go back to their own heartbeats and election timers.

        Return True if groups that the peer leads need new leaders.
        """
        if self.leads.terms and now - self.acked_us > timeout_us:
            for group in self.uncover_led(groups):
                touched(group)
        if not self.follows.terms or now - self.heard_us <= timeout_us:
            return False
        for group in self.uncover_followed(groups, now):
            touched(group)
        return True

    def disconnected(
        self, now: int, groups: dict[int, Group], touched: Callable[[Group], None]
    ) -> None:
        """Mark the peer as disconnected. All groups that relied on the heartbeats shared with it,
        as leaders or as followers, go back to their own timers and are passed to `touched`."""
        self.up = False
        self.answered_us = 0  # the peer's side may elect another leader at once
        for group in [*self.uncover_led(groups), *self.uncover_followed(groups, now)]:
            touched(group)
