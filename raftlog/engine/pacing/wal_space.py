"""Spreads the write-ahead log's remaining space over the time until recycling frees more.

Space comes back in large pieces, seconds apart. Writers that ran into the limit would stall until
then. So once the log is long, written bytes become a debt, which is paid off at the rate that the
space allows. For example, if 100 MB must last for 2 seconds, 5 MB are paid off in 100 ms.

Clients wait while they have any debt. Leaders' appends wait in memory, so they may run up more
debt; clients then still get a share.
"""

import sys

CLIENTS_SHARE = 4
"""While writes are throttled because the write-ahead log is filling up, this node's own clients get
at least 1/CLIENTS_SHARE of the allowed rate, however much other leaders replicate to it."""
LEADERS_DEBT = 8
"""While the write-ahead log is filling up, appends from other leaders may run ahead of the allowed
write rate by 1/LEADERS_DEBT of its free space. Beyond that they have to wait."""
SAVINGS = 32
"""Writers that stay below the allowed write rate may later exceed it in a burst, of at most
1/SAVINGS of the write-ahead log's free space."""


class WalSpace:
    """Decides whether clients and other leaders must wait, so that the write-ahead log does not
    fill up before it is recycled."""

    def __init__(self) -> None:
        self.holds_clients = False
        self.for_leaders = sys.maxsize
        """The bytes that this node's followers may still append, at the rate that the write-ahead
        log's free space allows; negative if they have to wait."""
        self._debt = self._clients_debt = 0

    def relax(self) -> None:
        """Stop throttling writers, and forget how far they were ahead of the allowed rate, because
        the write-ahead log has plenty of space."""
        self.holds_clients, self.for_leaders = False, sys.maxsize
        self._debt = self._clients_debt = 0

    def update(self, written: int, of_clients: int, free_bytes: int, elapsed: float) -> None:
        """Count the bytes `written` to the write-ahead log since the last call, `of_clients` of
        them by this node's clients, and decide whether clients and other leaders must wait.

        The allowed rate makes `free_bytes` last until recycling frees more. `elapsed` is the time
        since the last call, as a fraction of that period.
        """
        free_bytes = max(0, free_bytes)
        paid, least = int(free_bytes * elapsed), -free_bytes // SAVINGS
        self._debt = max(least, self._debt + written - paid)
        own = self._clients_debt + of_clients - paid // CLIENTS_SHARE
        self._clients_debt = max(least, min(own, self._debt))
        self.holds_clients = not free_bytes or self._clients_debt > 0
        of_leaders = self._debt - max(0, self._clients_debt)
        self.for_leaders = free_bytes // LEADERS_DEBT - of_leaders if free_bytes else -1
