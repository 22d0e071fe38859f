"""Spreads the room that the write-ahead log has left over the time until recycling frees more.

Room comes back in large pieces, seconds apart. Writers that ran up to the bound would stand until
then. So once the log is long, written bytes are a debt, which is paid at the rate that the room
allows. Clients wait while there is any. Leaders' appends wait in memory, so they may run up more of
it; clients then still get a share.
"""

from __future__ import annotations

import sys

CLIENTS_SHARE = 4
"""Clients get at least one in so many bytes, however much other leaders send."""
LEADERS_DEBT = 8
"""Appends wait while their debt exceeds this part of the room."""
SAVINGS = 32
"""Writers that are slower than they may be save up to this part of the room for a burst."""


class WalRoom:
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

    def update(self, written: int, of_clients: int, room: int, elapsed: float) -> None:
        """Account for the bytes since the last call. `elapsed` is the time since then, as a part of
        the time for which the room has to last."""
        room = max(0, room)
        paid, least = int(room * elapsed), -room // SAVINGS
        self._debt = max(least, self._debt + written - paid)
        own = self._clients_debt + of_clients - paid // CLIENTS_SHARE
        self._clients_debt = max(least, min(own, self._debt))
        self.holds_clients = not room or self._clients_debt > 0
        of_leaders = self._debt - max(0, self._clients_debt)
        self.for_leaders = room // LEADERS_DEBT - of_leaders if room else -1
