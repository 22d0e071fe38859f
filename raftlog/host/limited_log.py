"""Rate-limited logging of errors that clients and peers cause.

A client that is refused can reconnect ten thousand times a second, and a log line for each attempt
would fill the disk and hide important lines. So in every window of 10 s one address gets
`ADDRESS_LINES_MAX` lines, and all addresses together get `LINES_MAX`. At the end of the window one
line reports how many were suppressed, by address. So a broken client still appears in the log.
"""

from collections import Counter
from typing import Any

from raftlog.logs import LineLimit, get_logger
from raftlog.seams import Reactor

log = get_logger()

ADDRESS_LINES_MAX = 50
LINES_MAX = 200
HOSTS_NAMED = 3


class Complaints:
    """A logger for problems with connections, which limits its lines per address and in total.

    Each method takes `peer`, the `host:port` that the line is about.
    """

    def __init__(self, reactor: Reactor) -> None:
        self._limit = LineLimit(reactor, ADDRESS_LINES_MAX, LINES_MAX, _sum_up)

    def info(self, event: str, *, peer: str, **values: Any) -> None:
        """Log a harmless event about a connection, unless the rate limit is reached."""
        if self._may(peer):
            log.info(event, peer=peer, **values)

    def warning(self, event: str, *, peer: str, **values: Any) -> None:
        """Log a mistake that the client or peer has made, unless the rate limit is reached."""
        if self._may(peer):
            log.warning(event, peer=peer, **values)

    def error(self, event: str, *, peer: str, **values: Any) -> None:
        """Log that this process failed to serve a client or peer, unless the rate limit is
        reached."""
        if self._may(peer):
            log.error(event, peer=peer, **values)

    def too_many_connections(self, peer: str, limit: str, held: Counter[str]) -> None:
        """Log that `limit` refuses a connection. `held` counts the open ones by host: whoever
        holds most is more likely at fault than `peer`."""
        if self._may(peer):
            most = ", ".join([f"{host} ({count})" for host, count in held.most_common(HOSTS_NAMED)])
            log.warning("too many connections", peer=peer, limit=limit, most_held_by=most)

    def _may(self, peer: str) -> bool:
        return self._limit.may(peer.rpartition(":")[0])


def _sum_up(left_out: Counter[str]) -> None:
    (most, lines), *_ = left_out.most_common(1)
    log.warning(
        "lines about connections left out",
        lines=left_out.total(),
        addresses=len(left_out),
        most_from=most,
        most_lines=lines,
    )
