"""Spreads the write-ahead log's remaining space over the time until recycling frees more.

Space comes back in large pieces, seconds apart. Writers that ran into the limit would stall until
then. So once the log is long, written bytes become a debt, which is paid off at the rate that the
space allows. For example, if 100 MB must last for 2 seconds, 5 MB are paid off in 100 ms.

Clients wait while they have any debt. Leaders' appends wait in memory, so they may run up more
debt; clients then still get a share.
"""

from __future__ import annotations

import sys

CLIENTS_SHARE = 4
"""Clients may write at least one in this many bytes, however much other leaders send."""
LEADERS_DEBT = 8
"""Leaders' appends wait while their debt exceeds the free space divided by this number."""
SAVINGS = 32
"""Writers that stay below their rate can save up the free space divided by this number for a
burst."""


class WalSpace:
    """Decides whether clients and other leaders must wait, so that the write-ahead log does not
    fill up before it is recycled."""

    def __init__(self) -> None:
        self.holds_clients = False
        self.for_leaders = sys.maxsize
        """Other leaders may append this many bytes now. It is negative if they have to wait."""
        self._debt = self._clients_debt = 0

    def relax(self) -> None:
        """Lift all limits and forgive all debt, because the write-ahead log has plenty of space."""
        self.holds_clients, self.for_leaders = False, sys.maxsize
        self._debt = self._clients_debt = 0

    def update(self, written: int, of_clients: int, free_bytes: int, elapsed: float) -> None:
        """Account for the bytes `written` since the last call, `of_clients` of them by clients, and
        decide who must wait.

        `elapsed` is the time since that call, as a fraction of the time for which `free_bytes` has
        to last.
        """
        free_bytes = max(0, free_bytes)
        paid, least = int(free_bytes * elapsed), -free_bytes // SAVINGS
        self._debt = max(least, self._debt + written - paid)
        own = self._clients_debt + of_clients - paid // CLIENTS_SHARE
        self._clients_debt = max(least, min(own, self._debt))
        self.holds_clients = not free_bytes or self._clients_debt > 0
        of_leaders = self._debt - max(0, self._clients_debt)
        self.for_leaders = free_bytes // LEADERS_DEBT - of_leaders if free_bytes else -1
