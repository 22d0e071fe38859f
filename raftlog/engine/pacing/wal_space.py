"""Spreads the space that the write-ahead log has left over the time until recycling frees more.

Space comes back in large pieces, seconds apart. Writers that ran up to the bound would stand until
then. So once the log is long, written bytes are a debt, which is paid at the rate that the space
allows. Clients wait while there is any. Leaders' appends wait in memory, so they may run up more of
it; clients then still get a share.
"""

from __future__ import annotations

import sys

CLIENTS_SHARE = 4
"""Clients get at least one in so many bytes, however much other leaders send."""
LEADERS_DEBT = 8
"""Appends wait while their debt exceeds this part of the space."""
SAVINGS = 32
"""Writers that are slower than they may be save up to this part of the space for a burst."""


class WalSpace:
    """Decides who has to wait for the write-ahead log's recycling."""

    def __init__(self) -> None:
        self.holds_clients = False
        self.for_leaders = sys.maxsize
        """The bytes that other leaders may append now; negative if they have to wait."""
        self._debt = self._clients_debt = 0

    def relax(self) -> None:
        """The log is short."""
        self.holds_clients, self.for_leaders = False, sys.maxsize
        self._debt = self._clients_debt = 0

    def update(self, written: int, of_clients: int, free_bytes: int, elapsed: float) -> None:
        """Account for the bytes since the last call. `elapsed` is the time since then, as a part of
        the time for which the space has to last."""
        free_bytes = max(0, free_bytes)
        paid, least = int(free_bytes * elapsed), -free_bytes // SAVINGS
        self._debt = max(least, self._debt + written - paid)
        own = self._clients_debt + of_clients - paid // CLIENTS_SHARE
        self._clients_debt = max(least, min(own, self._debt))
        self.holds_clients = not free_bytes or self._clients_debt > 0
        of_leaders = self._debt - max(0, self._clients_debt)
        self.for_leaders = free_bytes // LEADERS_DEBT - of_leaders if free_bytes else -1
