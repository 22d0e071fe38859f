"""Limits how many groups campaign at the same time.

Elections cost messages and syncs. If thousands of groups hold them at once, none is answered in
time, all start over, and no leader is ever elected. So only some groups campaign at a time, and the
others queue. The metadata group never queues.

The limit adapts like TCP's congestion window: each quick campaign raises it by one, and slow ones
halve it. A slow disk or other work delays a campaign however few there are. So up to `SLOTS_SLOW`,
one that is won at the first attempt counts as quick.

The queue begins with the groups in which this replica is to campaign first (`Group.campaign`), the
latest written at the front. So clients do not wait for the elections of idle partitions. The other
groups follow as they came: if all replicas took them in the same order, they would split the votes.

A campaign cannot be won while most voters are disconnected, silent or offline. It then takes no
slot. A few such groups campaign anyway; the others wait until a voter is back. Otherwise they would
all keep asking, and be answered at once.
"""

from collections.abc import Callable
from heapq import heappop, heappush

from raftlog.core import Timing
from raftlog.engine.group import NEVER_US, Group
from raftlog.thresholds import threshold
from raftlog.types import METADATA_GROUP, Role

SLOTS_MIN = threshold(16, tiny=(1,))
SLOTS = threshold(32, tiny=(2,))
SLOTS_MAX = 512
"""The limit on simultaneous campaigns starts at `SLOTS`, and adapts between `SLOTS_MIN` and
`SLOTS_MAX`."""
SLOTS_SLOW = threshold(128, tiny=(2,))
"""The limit while campaigns are slow, but won at the first attempt."""
HOPELESS_MAX = threshold(16, tiny=(1,))
"""How many groups may campaign although a majority of their voters is unreachable."""
_LAST = 1 - NEVER_US


class Campaigns:
    """Admits a limited number of groups to campaign at once, and queues the others."""

    def __init__(
        self,
        begin: Callable[[Group, int], None],
        reaches_majority: Callable[[Group], bool],
        timing: Timing,
    ) -> None:
        """`begin(group, now_us)` starts a queued group's election, if one is still needed."""
        self._begin = begin
        self._reaches_majority = reaches_majority
        self._quick_us = (timing.election_min_us + timing.election_max_us) // 2
        self._answer_us = timing.heartbeat_us
        self._timeout_us = 2 * timing.election_max_us
        """After this long, an election no longer counts towards the limit."""
        self.under_way: dict[int, int] = {}
        """When each election that counts towards the limit began, by group id."""
        self._terms: dict[int, int] = {}
        """The term in which each of these elections began."""
        self._waiting: dict[int, tuple[int, Group]] = {}
        """The groups that wait for permission to campaign, by id, each with its priority. Lower
        numbers go first."""
        self._order: list[tuple[int, int, int]] = []
        """A heap of (priority, arrival number, group id). Items of groups that no longer wait are
        skipped."""
        self._arrivals = 0
        self._hopeless: set[int] = set()
        self._cut_off: dict[int, Group] = {}
        """Groups that do not campaign until an unreachable voter is back."""
        self._slots = SLOTS
        self._shrunk_us = 0

    def admit(self, group: Group, now_us: int) -> bool:
        """Return whether the group may start an election now.

        If not, it waits until fewer elections are running, or until an unreachable voter returns.
        """
        if group.id == METADATA_GROUP:
            return True
        if not self._reaches_majority(group):
            return self._admit_hopeless(group)
        if len(self.under_way) >= self._slots:
            self._enqueue(group)
            return False
        self._waiting.pop(group.id, None)
        group.campaigns_first = False
        self.under_way[group.id] = now_us
        self._terms[group.id] = group.node.term
        return True

    def _enqueue(self, group: Group) -> None:
        """Queue a group. If it is queued already, its priority can only rise."""
        rank = -group.written_us if group.campaigns_first else _LAST
        waiting = self._waiting.get(group.id)
        if waiting is None or rank < waiting[0]:
            self._waiting[group.id] = rank, group
            self._arrivals += 1
            heappush(self._order, (rank, self._arrivals, group.id))

    def _admit_hopeless(self, group: Group) -> bool:
        if len(self._hopeless) < HOPELESS_MAX:
            self._hopeless.add(group.id)
        if group.id in self._hopeless:
            return True
        self._cut_off[group.id] = group
        return False

    def reconnected(self) -> list[Group]:
        """Return and forget the groups that waited for unreachable voters.

        Call this when a voter is back; each group must then call `admit` again.
        """
        self._hopeless.clear()
        groups, self._cut_off = list(self._cut_off.values()), {}
        return groups

    def update(self, group: Group, now_us: int) -> None:
        """Free the slot of an election that has ended or timed out, and adapt the limit."""
        node, took_us = group.node, now_us - self.under_way[group.id]
        if node.role is not Role.FOLLOWER and not node.confirmed:
            if took_us >= self._answer_us and not self._reaches_majority(group):
                self._release(group, now_us)  # its duration says nothing about the load
                return
            if took_us < self._timeout_us:
                return
        won_at_once = node.confirmed and node.term == self._terms[group.id] + 1
        if took_us < self._quick_us or (won_at_once and self._slots <= SLOTS_SLOW):
            self._slots = min(self._slots + 1, SLOTS_MAX)
        elif now_us - self._shrunk_us > self._quick_us:
            self._slots = max(self._slots // 2, SLOTS_SLOW if won_at_once else SLOTS_MIN)
            self._shrunk_us = now_us
        self._release(group, now_us)

    def forget(self, group: Group, now_us: int) -> None:
        """Drop the running or queued election of a group that was removed or went offline."""
        self._cut_off.pop(group.id, None)
        self._release(group, now_us)

    def _release(self, group: Group, now_us: int) -> None:
        self._waiting.pop(group.id, None)
        self.under_way.pop(group.id, None)
        self._terms.pop(group.id, None)
        while self._order and len(self.under_way) < self._slots:
            following = self._waiting.pop(heappop(self._order)[2], None)
            if following is not None:
                self._begin(following[1], now_us)
