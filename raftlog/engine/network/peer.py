"""The engine's side of one peer: its liveness, and the groups covered in either direction."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from itertools import islice

from raftlog.engine.group import Group
from raftlog.engine.network.commits import CommitNotices
from raftlog.engine.network.heartbeats import ADDITIONS_MAX, REMOVALS_MAX, CoveredSet, PeerHeartbeat
from raftlog.errors import CorruptLog
from raftlog.types import ReplicaId, Role

UNANSWERED_MAX = 64
"""Unanswered heartbeats whose send time is kept; older ones are no longer useful."""
SETTLING = 6
"""Number of heartbeats after a silence whose answers do not yet prove a leadership. The first
answer, or the second if the list is long, names the groups that have other leaders now. These
groups then send their own heartbeats within two intervals, and learn of the new leaders."""


class Peer:
    """Another replica directory that this node is or was connected to."""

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
        """When the peer last reconnected; None if it never did."""
        self.sequence = 0
        self.fresh_from = 1
        """First heartbeat since the lists were last reset; answers to older ones are ignored."""
        self.outdated_until = 0
        """The last heartbeat whose digest may include groups that the peer had refused already,
        or was known to be wrong."""
        self.resent = 0
        """The last heartbeat that has, or will have, the whole list."""
        self.acked_us = 0
        self.heard_us = 0
        self.unheard = 0
        """Own heartbeats sent since the last frame from the peer."""
        self.sent: deque[tuple[int, int]] = deque(maxlen=UNANSWERED_MAX)
        """(number, time) of the unanswered heartbeats."""
        self.answered_last = 0
        """The last heartbeat that the peer answered."""
        self.answered_us = 0
        """When that heartbeat was sent, which the peer has heard since. 0 while disconnected."""
        self.settled_from = 0
        """The first heartbeat whose answer proves that the peer does not follow other leaders."""
        self.leads = CoveredSet()
        self.follows = CoveredSet()
        self.commits = CommitNotices(replica, self.leads)
        self.candidates: dict[int, Group] = {}
        """Groups led here that have the peer as a member and are not covered yet."""
        self.removed: list[int] = []
        self.refused: list[int] = []
        self.offline: set[int] = set()
        """The peer's offline groups, as last reported; kept while it is disconnected."""

    def connected(self, now_us: int) -> None:
        """There is a new connection: both lists start empty."""
        if self.sequence:
            self.back_us = now_us
        self.up = True
        self.unheard = 0
        self.acked_us = self.heard_us = now_us

    def excuse(self, now: int, late_us: int, *, spoke: bool) -> None:
        """Extend the peer's time-outs by `late_us`, because this loop was late and did not read.

        To be called before `check`. `spoke`: a frame arrived since the last heartbeat, so the
        process is alive.
        """
        self.acked_us = min(self.acked_us + late_us, now)
        self.heard_us = now if spoke else min(self.heard_us + late_us, now)

    @property
    def proven_us(self) -> int:
        """The last time at which the peer certainly followed all groups led here; 0 if unknown."""
        return self.answered_us if self.answered_last >= self.settled_from else 0

    def doubt(self, now: int, alone_after_us: int) -> None:
        """After a silence of `alone_after_us`, assume that the peer may follow other leaders. To be
        called before `next_heartbeat`."""
        if now - self.answered_us > alone_after_us:
            self.settled_from = self.sequence + SETTLING

    # --- groups we lead

    def next_heartbeat(self, groups: dict[int, Group], now_us: int) -> PeerHeartbeat:
        """The next heartbeat, which covers all groups that can be covered."""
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
        """Can the groups stay covered after this answer? If the peer's list differs, the next
        heartbeat has the whole one, and the peer refuses the groups that it does not follow."""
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
        """Handle the peer's answer to a heartbeat; returns the groups that it uncovered."""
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
        """Stop covering all groups led here; they send their own heartbeats again."""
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
        """The group is no longer led here, or in another term: uncover it."""
        self.candidates.pop(group.id, None)
        if self.leads.discard(group.id):
            self.removed.append(group.id)

    # --- groups the peer leads

    def heartbeat(
        self, beat: PeerHeartbeat, groups: dict[int, Group], now: int
    ) -> tuple[bool, list[int], list[Group]]:
        """Handle the peer's heartbeat; returns (agrees, refused groups, groups to reschedule)."""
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
        """Take a commit index; False if it is no news. If that fails, the group is uncovered, so
        that its leader repeats the index."""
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
        """The peer no longer covers its groups: they run their own election timers again."""
        woken = []
        for group_id in self.follows.clear():
            group = groups.get(group_id)
            if group is not None:
                group.node.set_covered(False, now)
                woken.append(group)
        self.refused.clear()
        return woken

    def stopped_following(self, group: Group, now: int) -> None:
        """The group moved to another term or leader: this peer no longer covers it."""
        if self.follows.discard(group.id):
            self.refused.append(group.id)
            group.node.set_covered(False, now)

    def check(
        self, now: int, timeout_us: int, groups: dict[int, Group], touched: Callable[[Group], None]
    ) -> bool:
        """Uncover all groups if the peer has been silent for `timeout_us`.

        Returns True if groups led by the peer need new leaders.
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
        """The connection has ended, and with it the covering in both directions."""
        self.up = False
        self.answered_us = 0  # the peer's side may elect another leader at once
        for group in [*self.uncover_led(groups), *self.uncover_followed(groups, now)]:
            touched(group)
