"""Limits the number and the rate of client connections, and closes idle ones.

One timer serves all connections: it records the traffic of each, and closes those without any for
`idle_us`. A client whose request is being processed or waits for memory is not idle, but one that
has stopped in the middle of sending a request is.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

import structlog

from partitions.broker.security.quotas import ConnectionRates, Quotas
from partitions.broker.server.session import SessionStatistics
from raftlog.boundary import PeriodicTask
from raftlog.seams import Reactor

log = structlog.get_logger()

CHECKS_PER_IDLE_TIME = 8
"""Connections are checked this many times per idle timeout, which bounds how late an idle one is
closed."""
LOOK_US_MIN = 10_000


class WatchedConnection(Protocol):
    """The interface through which a client connection is monitored, and closed when it has been
    idle for too long."""

    def statistics(self) -> SessionStatistics:
        """Return the connection's counts of bytes and of requests in flight."""

    def close(self, reason: str) -> None:
        """Close the connection, giving `reason` as the cause."""


class _Seen(NamedTuple):
    moved_bytes: int
    since_us: int


@dataclass(frozen=True, slots=True)
class ConnectionLimits:
    """Holds the limits on client connections, which apply to all listeners together."""

    total: int
    """max.connections"""
    per_address: int
    """max.connections.per.ip"""
    idle_us: int
    """connections.max.idle.ms, in microseconds."""
    descriptors: Callable[[int], str | None] = lambda connections: None
    """Given the number of open connections, returns None if there is a file descriptor for one
    more, and otherwise a text that names the exhausted limit."""
    per_second: int | None = None
    """max.connection.creation.rate; None for no limit."""
    quotas: Quotas = field(default_factory=dict)
    """Of these quotas, only the connection rates of IP addresses are enforced here."""
    saved_us: int = 1_000_000
    """The limits on the connection creation rate allow a burst of this many microseconds' worth of
    connections after a quiet period. It is quota.window.num times quota.window.size.seconds."""


class ServerConnections:
    """Tracks the client connections of all listeners, enforces their limits, and closes idle
    ones."""

    def __init__(self, reactor: Reactor, limits: ConnectionLimits) -> None:
        self._reactor = reactor
        self._idle = PeriodicTask(reactor, "idle connections", self._check)
        """Closes idle connections. Scheduled only while there are connections."""
        self._rates = ConnectionRates()
        self.set_limits(limits)
        self.by_address: Counter[str] = Counter()
        self._seen: dict[WatchedConnection, _Seen] = {}
        self._present = 0
        self._opened = 0
        self.over_limit = self.failed_handshakes = 0
        """Connections refused because of a limit, and those whose TLS handshake failed."""
        self._awaited: set[WatchedConnection] = set()
        """A shutdown waits for these connections to get their responses."""
        self._on_answered: Callable[[], None] = lambda: None

    def set_limits(self, limits: ConnectionLimits) -> None:
        """Change the limits. Existing connections above them stay open. Idle connections are
        checked at the new interval at once."""
        self.limits = limits
        self._rates.update(limits.quotas, limits.per_second, limits.saved_us)
        self._check_us = max(LOOK_US_MIN, limits.idle_us // CHECKS_PER_IDLE_TIME)
        if self._idle.is_due:
            self._idle.after(self._check_us)

    @property
    def present(self) -> int:
        """Return the number of open client connections."""
        return self._present

    @property
    def accepted(self) -> int:
        """Return the number of client connections accepted since the broker's start."""
        return self._opened

    def in_flight(self) -> int:
        """Count the requests being processed. This takes about a microsecond per connection."""
        return sum(connection.statistics().in_flight for connection in self._seen)

    @property
    def busy(self) -> int:
        """Count the connections with an unanswered request or an unsent response."""
        return sum(map(_is_busy, self._seen))

    def when_answered(self, callback: Callable[[], None]) -> None:
        """Call back when the connections that are busy now have got all their responses."""
        self._awaited = set(filter(_is_busy, self._seen))
        if self._awaited:
            self._on_answered = callback
        else:
            callback()

    def sent(self, connection: WatchedConnection) -> None:
        """Report that a response was sent on a connection, which a shutdown may be waiting for."""
        if connection in self._awaited and not _is_busy(connection):
            self._stop_awaiting(connection)

    def _stop_awaiting(self, connection: WatchedConnection) -> None:
        if connection in self._awaited:
            self._awaited.remove(connection)
            if not self._awaited:
                self._on_answered()

    def refusal(self, address: str) -> str | None:
        """Return the limit that another connection from `address` would exceed, or None."""
        if self._present >= self.limits.total:
            return f"max.connections ({self.limits.total})"
        if (limit := self.limits.descriptors(self._present)) is not None:
            return limit
        if self.by_address.get(address, 0) >= self.limits.per_address:
            return f"max.connections.per.ip ({self.limits.per_address})"
        if self._rates.is_over(address, self._reactor.now_us()):
            return "the address's quota (connection_creation_rate)"
        return None

    def wait_us(self) -> int:
        """Return how long max.connection.creation.rate delays the next accept."""
        return self._rates.wait_us(self._reactor.now_us())

    def opened(self, address: str) -> int:
        """Count a new connection, and return its number, which is unique in this process."""
        self._present += 1
        self._opened += 1
        self._rates.opened(address, self._reactor.now_us())
        self.by_address[address] += 1
        return self._opened

    def closed(self, address: str) -> None:
        """Stop counting a connection from this address against the limits."""
        self._present -= 1
        left = self.by_address.pop(address) - 1
        if left:
            self.by_address[address] = left

    def watch(self, connection: WatchedConnection) -> Callable[[], None]:
        """Close `connection` once it is idle for too long. Return a function that stops watching
        it."""
        self._seen[connection] = _Seen(0, self._reactor.now_us())
        if not self._idle.is_due:
            self._idle.after(self._check_us)
        return lambda: self._forget(connection)

    def _forget(self, connection: WatchedConnection) -> None:
        self._seen.pop(connection, None)
        self._stop_awaiting(connection)

    def _check(self) -> None:
        now = self._reactor.now_us()
        idle = [connection for connection in self._seen if self._is_idle(connection, now)]
        reason = f"idle for {self.limits.idle_us // 1000} ms (connections.max.idle.ms)"
        for connection in idle:
            del self._seen[connection]
            connection.close(reason)
        if self._seen:
            self._idle.after(self._check_us)

    def _is_idle(self, connection: WatchedConnection, now: int) -> bool:
        now_at = connection.statistics()
        moved = now_at.received_bytes + now_at.sent_bytes
        seen = self._seen[connection]
        if moved != seen.moved_bytes or now_at.in_flight or now_at.lacks_memory:
            self._seen[connection] = _Seen(moved, now)
            return False
        return now - seen.since_us >= self.limits.idle_us


def _is_busy(connection: WatchedConnection) -> bool:
    now = connection.statistics()
    return bool(now.in_flight or now.unsent_bytes)
