"""Counts each client's requests, bytes and errors of the last minute, for `quorate client list`.

Time is cut into periods, and each client has one `ClientUsage` in each period. A connection adds to
its client's usage directly, and looks up the next one with its first request of a new period. So
counting costs a request no call, an idle broker has no timer for it, and a client that reconnects
finds its counters again. A response counts in the period in which its request arrived.

Clients choose their ids, so each period has limits. Beyond them, clients are summed by user and
host, then by user, and then all together. A busy client is among the first of each period, and
therefore keeps its own counters.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from metadata.cluster.decisions.quotas import NAME_CHARACTERS_MAX

PERIOD_US: Final = 10_000_000
PERIODS: Final = 6
"""The number of complete periods that are kept beside the current one."""
CLIENTS_MAX: Final = 2000
"""The clients with their own counters in one period. As many again are left for the sums by user
and host, and for those by user."""
IDS_PER_HOST_MAX: Final = 200
"""The client ids of one user and host in one period, so that one program with ever new ids does not
push out all other clients."""
TOPICS_MAX: Final = 20_000
"""The counters of topics that all clients together have in one period."""
OTHER_TOPICS: Final = "(other)"
"""The name under which topics beyond `TOPICS_MAX` are summed. It is no valid name of a topic."""


class ClientKey(NamedTuple):
    """A client, or a sum of clients. None stands for all values that were beyond the limits."""

    user: str | None
    """Empty for a connection that has sent no request, or still has to authenticate."""
    client_id: str | None
    host: str | None
    groups: frozenset[str] = frozenset()
    """The user's groups. Connections that have authenticated with different ones are kept apart."""


class Period:
    """The usage of all clients in the `PERIOD_US` before `until_us`."""

    def __init__(self, until_us: int) -> None:
        self.until_us = until_us
        self.clients: dict[ClientKey, ClientUsage] = {}
        self.topics_left = TOPICS_MAX
        self._ids: dict[ClientKey, int] = {}

    def usage(self, key: ClientKey) -> ClientUsage:
        """Return the counters of a client, or those of the sum to which it belongs."""
        clients = self.clients
        if key not in clients:
            of_host = ClientKey(key.user, None, key.host, key.groups)
            of_user = ClientKey(key.user, None, None, key.groups)
            ids = self._ids.get(of_host, 0)
            if len(clients) < CLIENTS_MAX and ids < IDS_PER_HOST_MAX:
                self._ids[of_host] = ids + 1
            elif of_host in clients or len(clients) < 2 * CLIENTS_MAX:
                key = of_host
            elif of_user in clients or len(clients) < 3 * CLIENTS_MAX:
                key = of_user
            else:
                key = ClientKey(None, None, None)
            if key not in clients:
                clients[key] = ClientUsage(key, self)
        return clients[key]

    def clear(self) -> None:
        """Free the counters, although idle connections still refer to some of them."""
        for usage in self.clients.values():
            usage.written.clear()
            usage.read.clear()
        self.clients.clear()
        self._ids.clear()
        self.topics_left = 0


_NEVER: Final = Period(-1)
_NEVER.clear()


class ClientUsage:
    """The counters of one client in one period."""

    __slots__ = (
        "_period",
        "bytes_in",
        "bytes_out",
        "connects",
        "errors",
        "key",
        "last_error",
        "last_error_us",
        "read",
        "requests",
        "software",
        "throttled_us",
        "until_us",
        "written",
    )

    def __init__(self, key: ClientKey, period: Period = _NEVER) -> None:
        self.key = key
        self._period = period
        self.until_us = period.until_us
        self.software = ("", "")
        """The name and version of the client's library (KIP-511), as it has last reported them."""
        self.connects = self.requests = self.bytes_in = self.bytes_out = self.throttled_us = 0
        self.errors = self.last_error = self.last_error_us = 0
        self.written: dict[str, int] = {}
        """The bytes of the client's accepted batches, by topic; 0 if all were refused."""
        self.read: dict[str, int] = {}
        """The bytes of batches that it has received, by topic; 0 if it only waits for some."""

    def count(self, topics: dict[str, int], topic: str, size: int) -> None:
        """Add `size` bytes to a topic of `topics`, which is `written` or `read`."""
        if topic not in topics:
            if self._period.topics_left:
                self._period.topics_left -= 1
            else:
                topic = OTHER_TOPICS
        topics[topic] = topics.get(topic, 0) + size

    def count_error(self, code: int, at_us: int, times: int = 1) -> None:
        """Count the error of a request that arrived at `at_us`."""
        self.errors += times
        if at_us >= self.last_error_us:
            self.last_error, self.last_error_us = code, at_us

    def add(self, other: ClientUsage) -> None:
        """Add the counters of `other`, which is not older than these."""
        self.connects += other.connects
        self.requests += other.requests
        self.bytes_in += other.bytes_in
        self.bytes_out += other.bytes_out
        self.throttled_us += other.throttled_us
        if other.errors:
            self.count_error(other.last_error, other.last_error_us, other.errors)
        if other.software[0]:
            self.software = other.software
        for mine, theirs in ((self.written, other.written), (self.read, other.read)):
            for topic, size in theirs.items():
                mine[topic] = mine.get(topic, 0) + size


UNCOUNTED: Final = ClientUsage(ClientKey(None, None, None))
"""The usage of requests that come from no connection. Nothing reads it."""


class ClientTraffic:
    """The recent usage of one broker's clients, and their open connections."""

    def __init__(self, now_us: Callable[[], int]) -> None:
        self._now_us = now_us
        self._began_us = now_us()
        self._periods: deque[Period] = deque()
        self.connections: dict[ConnectionMeter, None] = {}

    def current(self) -> Period:
        """Return the present period, and forget those that ended over a minute ago."""
        now_us, periods = self._now_us(), self._periods
        if not periods or now_us >= periods[-1].until_us:
            until_us = now_us - (now_us - self._began_us) % PERIOD_US + PERIOD_US
            periods.append(Period(until_us))
            while periods[0].until_us < until_us - PERIODS * PERIOD_US:
                periods.popleft().clear()
        return periods[-1]

    def recent(self) -> tuple[list[ClientUsage], float]:
        """Return all counters, the oldest first, and the seconds that they cover: 60 to 70, or
        fewer after the broker's start."""
        since_us = max(self._began_us, self.current().until_us - (PERIODS + 1) * PERIOD_US)
        found: list[ClientUsage] = []
        for period in self._periods:
            found.extend(period.clients.values())
        return found, max(1.0, (self._now_us() - since_us) / 1e6)


class ConnectionMeter:
    """Finds the counters for the requests of one open connection.

    Until the user is known, the connection has counters of its own, which are then added to its
    client's. Otherwise every client that uses SASL would also be listed without its user.
    """

    __slots__ = ("_host", "_software", "_traffic", "client_id", "groups", "usage", "user")

    def __init__(self, traffic: ClientTraffic, host: str) -> None:
        self._traffic = traffic
        self._host = host
        self._software = ("", "")
        self.user: str | None = None
        self.groups: frozenset[str] = frozenset()
        self.client_id: str | None = None
        self.usage = ClientUsage(ClientKey("", "", host))
        """The counters of the last request. They serve the next one too, if it has the same
        `client_id` and arrives before their `until_us`."""
        self.usage.connects = 1
        traffic.connections[self] = None

    def renew(self, user: str | None, client_id: str | None) -> ClientUsage:
        """Look up `usage` again. `user` is None while the connection has to authenticate."""
        former, self.client_id = self.usage, client_id
        is_first = self.user is None
        self.user = self.user if user is None else user
        name = (client_id or "")[:NAME_CHARACTERS_MAX]
        key = ClientKey(self.user or "", name, self._host, self.groups)
        if self.user is None:
            former.key = key
            return former
        self.usage = self._traffic.current().usage(key)
        if is_first:
            self.usage.add(former)
        if self._software[0]:
            self.usage.software = self._software
        return self.usage

    def name_software(self, name: str, version: str) -> None:
        """Note the client's library, unless the connection has named one before."""
        if name and not self._software[0]:
            self._software = name[:NAME_CHARACTERS_MAX], version[:NAME_CHARACTERS_MAX]
            self.usage.software = self._software

    def close(self) -> None:
        """Count the connection as closed. Calling this twice is safe.

        A login that the client gives up without an error is left out: librdkafka dials several
        brokers, and drops the slower connections.
        """
        self._traffic.connections.pop(self, None)
        if self.user is None and (self.usage.errors or not self.usage.requests):
            self.renew("", self.client_id)
