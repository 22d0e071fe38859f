"""Schedules the Raft timers of all groups on one timer of the event loop. An idle group, which
relies on the heartbeats that the nodes share, has none."""

from collections.abc import Callable

from raftlog.core import Timing
from raftlog.deadlines import Deadlines
from raftlog.engine.campaigns import Campaigns
from raftlog.engine.group import Group
from raftlog.seams import Reactor
from raftlog.types import Role


class TickSchedule:
    """Calls `tick` for each Raft group whose election or heartbeat deadline has passed. It
    postpones a group's election while too many others are running."""

    def __init__(
        self,
        reactor: Reactor,
        tick: Callable[[Group, int], None],
        reaches_majority: Callable[[Group], bool],
        timing: Timing,
    ) -> None:
        """`tick(group, now_us)` is called when a group's election or heartbeat deadline has passed.
        `reaches_majority(group)` tells whether enough voters are reachable to win an election."""
        self._reactor = reactor
        self._tick = tick
        self._campaigns = Campaigns(self._look, reaches_majority, timing)
        self._deadlines = Deadlines(reactor, self._look, timing.heartbeat_us)

    def __len__(self) -> int:
        """Return the number of groups that have a deadline."""
        return len(self._deadlines)

    def groups(self) -> list[Group]:
        """Return the groups that have a deadline."""
        return list(self._deadlines.due)

    def update(self, group: Group) -> None:
        """Reschedule a group's timer after an event. The event may have removed the group or taken
        it offline."""
        if group.closed or group.offline:
            return
        if group.id in self._campaigns.under_way:
            self._campaigns.update(group, self._reactor.now_us())
        deadline_us = group.node.deadline
        if deadline_us is not None:
            self._deadlines.set(group, deadline_us)
        elif group in self._deadlines.due:
            self._deadlines.forget(group)  # or the loop would wake for it in vain

    def forget(self, group: Group) -> None:
        """Cancel the timer and any queued campaign of a group that was removed or went offline."""
        self._deadlines.forget(group)
        self._campaigns.forget(group, self._reactor.now_us())

    def peer_connected(self) -> None:
        """Restart the election timers of the groups that had stopped campaigning because too few
        voters were reachable. Each gets a new random timeout.

        The same groups are overdue on the peer that has returned, and would split the votes if all
        campaigned at once.
        """
        now_us = self._reactor.now_us()
        for group in self._campaigns.reconnected():
            deadline = group.node.deadline
            if deadline is not None and deadline <= now_us:
                group.node.leader_lost(now_us, first=False)
            self.update(group)

    def _look(self, group: Group, passed_us: int) -> None:
        deadline = group.node.deadline
        if deadline is not None and deadline <= passed_us:
            now_us = self._reactor.now_us()
            if group.node.role is Role.FOLLOWER and not self._campaigns.admit(group, now_us):
                return
            self._tick(group, now_us)
        self.update(group)
