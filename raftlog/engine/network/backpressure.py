"""Lets the groups that wait for a full link take turns, whenever the transport has sent its queue.

The peer's budget (`raftlog.core.send_budget`) is then shared out, one message at a time:

1. Up to half goes to the metadata group and to small writes, the smallest first. So these
   wait for about one large append, however many groups are flooded or catch up.
2. The other half goes alternately to the groups with the least to send, and to those that have
   waited longest. So a quiet topic's large batch passes a flood too, and every group advances.
"""

from collections.abc import Callable
from typing import Final

from raftlog.core.send_budget import SendBudget
from raftlog.engine.group import Group
from raftlog.engine.network.transport import QueueingTransport, Transport
from raftlog.errors import CorruptLog
from raftlog.seams import Reactor

READS_MAX: Final = 8
"""A turn that only starts a disk read counts as this fraction of its half of the budget. Otherwise
all waiting groups would read at once, and few could send what they have read."""
ROUNDS_MAX: Final = 4
"""A fast link is shared out this many times in a row, before the loop reads its sockets again."""


class Backpressure:
    """The send budgets of all peers. A transport that does not report its queues gets none."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        transport: Transport,
        groups: dict[int, Group],
        runs: Callable[[Group], bool],
    ) -> None:
        self._reactor = reactor
        self._groups = groups
        self._runs = runs
        self.budgets: dict[int, SendBudget] = {}
        """By node id, from the peer's first connection on."""
        self.in_use: dict[int, SendBudget] = {}
        """Those with unsent bytes or waiting groups."""
        self._is_due = False
        self._rounds = 0
        self._reports = False
        self.unsent_bytes: Callable[[int], int] = lambda node: 0
        if isinstance(transport, QueueingTransport):
            self._reports, self.unsent_bytes = True, transport.unsent_bytes
            transport.report_drained(self.drained)

    def connected(self, node: int) -> None:
        if self._reports and node not in self.budgets:
            self.budgets[node] = SendBudget(node, self.in_use)

    def drained(self, node: int) -> None:
        """Handle a queue that has become empty, because it was sent or its connection is lost."""
        if node in self.in_use:
            self.update()

    def update(self) -> None:
        """Give back to the budgets what the transport has sent. Each pass ends with this."""
        for node in list(self.in_use):
            budget = self.in_use[node]
            budget.used_bytes = self.unsent_bytes(node)
            if budget.used_bytes:
                continue
            if budget.waiting:
                self._schedule()
            else:
                del self.in_use[node]

    def _schedule(self) -> None:
        if self._is_due:
            return
        self._is_due = True
        self._rounds += 1
        if self._rounds % ROUNDS_MAX:
            self._reactor.call_soon(self._share_out)
        else:
            self._reactor.call_at(self._reactor.now_us() + 1, self._share_out)

    def _share_out(self) -> None:
        self._is_due = False
        for budget in list(self.in_use.values()):
            if budget.waiting and not budget.used_bytes:
                self._give_turns(budget, only_small=True)
                budget.favours_smallest = not budget.favours_smallest
                self._give_turns(budget, only_small=False)
                budget.after_read_bytes = budget.used_bytes + budget.limit_bytes

    def _give_turns(self, budget: SendBudget, *, only_small: bool) -> None:
        now, share = self._reactor.now_us(), budget.limit_bytes // 2
        end = budget.used_bytes + share
        while budget.waiting and budget.used_bytes < end and (not only_small or budget.has_small()):
            group_id, follower = budget.pop(smallest=only_small or budget.favours_smallest)
            group = self._groups.get(group_id)
            if group is None or not self._runs(group):
                continue
            try:
                if not group.node.take_turn(now, follower):
                    end -= share // READS_MAX
            except CorruptLog as error:
                group.take_offline(str(error))
            group.mark_dirty()
