"""Client quotas: how much each client may use, and how long it is throttled when it has used more.

As in Kafka, a request is handled and answered first, with the time that the client must wait in
`throttle_time_ms`; its connection is not read for that time. Kafka averages over sampled windows,
which can allow ten seconds' worth of bytes at once, with a long silence afterwards. Here each quota
is a token bucket (`Allowance`), which by default saves only one second's worth of bytes.

Nothing here reads a clock: times come in as arguments.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from metadata.cluster.decisions.quotas import (
    CONNECTION_CREATION_RATE,
    CONSUMER_BYTE_RATE,
    CONTROLLER_MUTATION_RATE,
    NAME_CHARACTERS_MAX,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
)
from metadata.cluster.records import QuotaEntity
from partitions.protocol.wire import ApiKey

Quotas = Mapping[tuple[QuotaEntity, str], str]
"""Limits by (entity, name of the quota), as in `MetadataImage.quotas`."""

WAIT_US_MAX: Final = 3_600_000_000
"""A client is throttled for at most an hour, whatever it has sent."""
CLIENTS_MAX: Final = 10_000
"""At most about this many clients, and this many token buckets, are kept in memory."""
SECOND_US: Final = 1_000_000
_PRODUCE, _FETCH, _SHARE_FETCH = map(int, (ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.SHARE_FETCH))
_MUTATIONS: Final = tuple(
    map(int, (ApiKey.CREATE_TOPICS, ApiKey.DELETE_TOPICS, ApiKey.CREATE_PARTITIONS))
)


class Allowance:
    """The token bucket for the quota of one client, or for a quota that several share.

    The bucket refills continuously, up to its capacity. A client may overdraw it, and must then
    wait until it has refilled to zero. For example, with 1 MB/s and a full bucket of 1 MB, a
    request of 3 MB is served, and its client waits 2 s.
    """

    __slots__ = ("_paid_us", "_saved_us", "_unit_us", "limit")

    def __init__(self, limit: float, saved_us: int) -> None:
        """Create a full token bucket that refills at `limit` units (such as bytes) per second. Its
        capacity is the refill of `saved_us` microseconds."""
        self.limit = limit
        self._unit_us = SECOND_US / limit
        self._saved_us = saved_us
        self._paid_us = float(-saved_us)
        """The bucket's level, as the time at which its balance is zero. If it is in the past,
        tokens have accumulated since then. If it is in the future, the bucket is overdrawn, and the
        client is throttled until then."""

    def use(self, now_us: int, units: float) -> bool:
        """Take `units` tokens from the bucket, even if it has fewer. Return whether it is overdrawn
        now, so that the client must be throttled."""
        paid_us = max(self._paid_us, now_us - self._saved_us) + units * self._unit_us
        self._paid_us = min(paid_us, now_us + WAIT_US_MAX)
        return paid_us > now_us

    def owe(self, until_us: int) -> None:
        """Mark the token bucket as overdrawn until `until_us`, so that the client is throttled
        until then. This is for usage that another broker has measured."""
        self._paid_us = until_us

    def wait_us(self, now_us: int) -> int:
        """Return how long the client must be throttled until its overdrawn token bucket has
        refilled to zero, or 0 if it is not overdrawn."""
        return max(0, int(self._paid_us - now_us))

    def available(self, now_us: int) -> float:
        """Return how many tokens the bucket holds now. The result is negative if the client has
        overdrawn it."""
        return min(now_us - self._paid_us, self._saved_us) / self._unit_us

    @property
    def at_once(self) -> int:
        """Return the token bucket's capacity, at least 1: the largest burst (of bytes, for example)
        that a client can use without being throttled."""
        return max(1, int(self._saved_us / self._unit_us))

    def is_full(self, now_us: int) -> bool:
        """Return whether the bucket is full, so that it can be dropped and created again without
        any effect."""
        return self._paid_us <= now_us - self._saved_us


def _in_debt[K](allowances: dict[K, Allowance], now_us: int) -> dict[K, Allowance]:
    """Shrink a table of token buckets to save memory: return only those that are not full, since a
    full one can be created again without any effect.

    If even these are too many, return none. A client that changes its id with every request cannot
    be limited by client id, but must not exhaust the memory.
    """
    kept = {key: each for key, each in allowances.items() if not each.is_full(now_us)}
    return kept if len(kept) < CLIENTS_MAX // 2 else {}


class ClientLimits:
    """The token buckets of one client; None where it has no such quota."""

    __slots__ = ("busy", "consumed", "mutations", "of_api", "produced", "window_us")

    def __init__(
        self,
        produced: Allowance | None = None,
        consumed: Allowance | None = None,
        busy: Allowance | None = None,
        mutations: Allowance | None = None,
        *,
        window_us: int = SECOND_US,
    ) -> None:
        self.produced = produced
        """Bytes of Produce requests."""
        self.consumed = consumed
        """Bytes of records in Fetch and ShareFetch responses."""
        self.busy = busy
        """Microseconds that requests take on the event loop."""
        self.mutations = mutations
        """Partitions created and deleted (KIP-599). The controller counts them for the whole
        cluster."""
        self.window_us = window_us
        """The longest pause that `busy` imposes on a request other than Produce, as in Kafka. A
        consumer whose heartbeats waited for the debt of producers would lose its partitions."""
        own = [
            (_PRODUCE, produced),
            (_FETCH, consumed),
            (_SHARE_FETCH, consumed),
            *[(key, mutations) for key in _MUTATIONS],
        ]
        self.of_api = {key: allowance for key, allowance in own if allowance is not None}
        """The bucket of each API that has a quota of its own, by API key. `busy` applies to all
        APIs in addition."""

    def handled(self, key: int, size: int, since_us: int, now_us: int) -> bool:
        """Charge a handled request to the client's quotas: the time since `since_us` to its
        request-time quota, and for Produce also `size` bytes to its byte rate. `key` is the
        request's API key. Return whether the response may have to be throttled."""
        busy = self.busy
        # Other requests than Produce do not wait for a debt of more than a window, so they add
        # nothing to one. It would grow without end, and stop the client's producers for an hour.
        in_debt = busy is not None and (
            (key != _PRODUCE and busy.wait_us(now_us) > self.window_us)
            or busy.use(now_us, now_us - since_us)
        )
        if key == _PRODUCE:
            return (self.produced is not None and self.produced.use(now_us, size)) or in_debt
        return in_debt or key in self.of_api

    def fetched(self, size: int, now_us: int) -> None:
        """Charge `size` bytes of records in a fetch response to the client's consumer quota."""
        if self.consumed is not None:
            self.consumed.use(now_us, size)

    def wait_us(self, key: int, now_us: int) -> int:
        """Return how long the client is throttled after a request with this API key."""
        own = self.of_api.get(key)
        wait_us = 0 if own is None else own.wait_us(now_us)
        if self.busy is None:
            return wait_us
        debt_us = self.busy.wait_us(now_us)
        return max(wait_us, debt_us if key == _PRODUCE else min(debt_us, self.window_us))


class QuotaWindows(NamedTuple):
    """The lengths of Kafka's quota windows, which set the capacity of the token buckets.

    For example, with a quota of 1 MB/s and a window of 1 s, an idle client may send a burst of 1
    MB.
    """

    clients_us: int = SECOND_US
    """quota.window.num times quota.window.size.seconds; for byte rates and request time."""
    controller_us: int = 11 * SECOND_US
    """controller.quota.window.num times controller.quota.window.size.seconds; for partition
    mutations."""
    one_window_us: int = SECOND_US
    """quota.window.size.seconds; see `ClientLimits.window_us`."""


class QuotaThrottle(NamedTuple):
    """A throttled client, the quota that it has exceeded, and how long it must wait."""

    quota: str
    user: str
    client_id: str
    """The client id is empty if all client ids share the quota. Likewise `user` is empty if all
    users do."""
    wait_us: int


class ClientQuotas:
    """The quotas of users and client ids, and how much of them each client has used.

    A client that has used nothing for a while may be forgotten, since its token buckets would be
    full.
    """

    def __init__(self) -> None:
        self.active = False
        """Whether any user or client id has a quota. Otherwise requests can skip all accounting."""
        self._quotas: Quotas = {}
        self._windows = QuotaWindows()
        self._clients: dict[tuple[str, str], ClientLimits | None] = {}
        """A cache by (user, client id), with None for clients without quotas."""
        self._allowances: dict[tuple[str, str | None, str | None], Allowance] = {}
        """By (name of the quota, user, client id). None means that all users, or all client ids,
        share the bucket."""

    def __len__(self) -> int:
        """Return the number of token buckets in memory."""
        return len(self._allowances)

    def update(self, quotas: Quotas, windows: QuotaWindows) -> None:
        """Switch to newly configured quotas. A client's token bucket keeps its level, and so any
        throttling continues, if its limit and the quota windows are unchanged."""
        if quotas is self._quotas and windows == self._windows:
            return
        if windows != self._windows:
            self._allowances.clear()
        self._quotas, self._windows = quotas, windows
        self._clients.clear()
        self.active = any(entity.ip is None for entity, _ in quotas)

    def of(self, user: str, client_id: str | None, now_us: int) -> ClientLimits | None:
        """Return a client's token buckets, or None if no quota applies to it."""
        try:
            return self._clients[user, client_id or ""]
        except KeyError:
            name = (client_id or "")[:NAME_CHARACTERS_MAX]
            return self._clients.get((user, name)) or self._find(user, name, now_us)

    def of_request(
        self, key: int, user: str, client_id: str | None, now_us: int
    ) -> ClientLimits | None:
        """Return a client's token buckets, or None if no quota applies to its requests with this
        API key."""
        limits = self.of(user, client_id, now_us)
        if limits is None or (limits.busy is None and key not in limits.of_api):
            return None
        return limits

    def _find(self, user: str, client_id: str, now_us: int) -> ClientLimits | None:
        if max(len(self._clients), len(self._allowances)) >= CLIENTS_MAX:
            self._forget(now_us)
        found = [
            self._allowance(key, user, client_id)
            for key in (
                PRODUCER_BYTE_RATE,
                CONSUMER_BYTE_RATE,
                REQUEST_PERCENTAGE,
                CONTROLLER_MUTATION_RATE,
            )
        ]
        window_us = self._windows.one_window_us
        limits = ClientLimits(*found, window_us=window_us) if any(found) else None
        self._clients[user, client_id] = limits
        return limits

    def _forget(self, now_us: int) -> None:
        self._clients.clear()
        self._allowances = _in_debt(self._allowances, now_us)

    def _allowance(self, key: str, user: str, client_id: str) -> Allowance | None:
        found = most_specific(self._quotas, key, user, client_id)
        if found is None:
            return None
        limit, whose = found
        if key == REQUEST_PERCENTAGE:
            limit *= SECOND_US / 100
        place = (key, *whose)
        allowance = self._allowances.get(place)
        if allowance is None or allowance.limit != limit:
            of_controller = key == CONTROLLER_MUTATION_RATE
            saved_us = self._windows.controller_us if of_controller else self._windows.clients_us
            allowance = self._allowances[place] = Allowance(limit, saved_us)
        return allowance

    def fetch_bytes(self, user: str, client_id: str | None, now_us: int) -> int | None:
        """Return how many bytes of records one fetch response to the client may have: None without
        a quota, and 0 while it is throttled."""
        limits = self.of(user, client_id, now_us)
        if limits is None or limits.consumed is None:
            return None
        return 0 if limits.consumed.wait_us(now_us) else limits.consumed.at_once

    def mutate(
        self, user: str, client_id: str, counts: Sequence[int], *, strict: bool, now_us: int
    ) -> tuple[int, int]:
        """Charge the partitions that a client wants to create or delete to its controller mutation
        quota (KIP-599). `counts` has the number of partitions for each topic in the request.

        Return how many of the topics are allowed, and how long the client must wait. With `strict`,
        the remaining topics are refused once the quota is exceeded. Otherwise all are allowed, and
        the client only has to wait.
        """
        limits = self.of(user, client_id, now_us)
        if limits is None or limits.mutations is None:
            return len(counts), 0
        allowance, allowed = limits.mutations, 0
        for count in counts:
            if strict and allowance.wait_us(now_us):
                break
            allowance.use(now_us, count)
            allowed += 1
        return allowed, allowance.wait_us(now_us)

    def throttles(self, now_us: int) -> Iterator[QuotaThrottle]:
        """Yield an entry for each quota that is exceeded at the moment, with its user, client id
        and remaining throttle time."""
        for (key, user, client_id), allowance in self._allowances.items():
            wait_us = allowance.wait_us(now_us)
            if wait_us:
                yield QuotaThrottle(key, user or "", client_id or "", wait_us)


def most_specific(
    quotas: Quotas, key: str, user: str, client_id: str
) -> tuple[float, tuple[str | None, str | None]] | None:
    """Find the quota `key` that applies to a client, in Kafka's order of precedence, or return
    None.

    Return the limit, and the (user, client id) whose usage counts together against it. None in that
    pair stands for all users, or all client ids.
    """
    both, of_user, of_client = (user, client_id), (user, None), (None, client_id)
    for entity, whose in (
        (QuotaEntity(user, client_id), both),
        (QuotaEntity(user, ""), both),
        (QuotaEntity(user), of_user),
        (QuotaEntity("", client_id), both),
        (QuotaEntity("", ""), both),
        (QuotaEntity(""), of_user),
        (QuotaEntity(None, client_id), of_client),
        (QuotaEntity(None, ""), of_client),
    ):
        value = quotas.get((entity, key))
        if value is not None:
            return float(value), whose
    return None


class ConnectionRates:
    """Limits how often connections are accepted: from each address, and in total."""

    def __init__(self) -> None:
        self._quotas: Quotas = {}
        self._saved_us = SECOND_US
        self._addresses: dict[str, Allowance] = {}
        self._total: Allowance | None = None

    def update(self, quotas: Quotas, total: int | None, saved_us: int) -> None:
        """Apply new limits on the rate of new connections: those for single IP addresses in
        `quotas`, and `total` for the whole broker (max.connection.creation.rate, or None for no
        limit). A burst may use the allowance of `saved_us` microseconds."""
        of_addresses = {place: text for place, text in quotas.items() if place[0].ip is not None}
        if of_addresses != self._quotas or saved_us != self._saved_us:
            self._addresses.clear()
        self._quotas, self._saved_us = of_addresses, saved_us
        if total is None:
            self._total = None
        elif self._total is None or self._total.limit != total:
            self._total = Allowance(total, saved_us)

    def is_over(self, address: str, now_us: int) -> bool:
        """Return whether `address` has opened connections faster than its quota allows."""
        allowance = self._of(address, now_us) if self._quotas else None
        return allowance is not None and allowance.available(now_us) < 1

    def opened(self, address: str, now_us: int) -> None:
        """Charge a new connection to its address's quota and to the broker's total rate."""
        allowance = self._of(address, now_us) if self._quotas else None
        if allowance is not None:
            allowance.use(now_us, 1)
        if self._total is not None:
            self._total.use(now_us, 1)

    def wait_us(self, now_us: int) -> int:
        """Return how long the broker must wait before it accepts the next connection from any
        address, to stay within max.connection.creation.rate. Return 0 if it need not wait."""
        return 0 if self._total is None else self._total.wait_us(now_us)

    def _of(self, address: str, now_us: int) -> Allowance | None:
        found = self._addresses.get(address)
        if found is not None:
            return found
        for name in (address, ""):
            limit = self._quotas.get((QuotaEntity(ip=name), CONNECTION_CREATION_RATE))
            if limit is not None:
                self._make_space(now_us)
                made = self._addresses[address] = Allowance(float(limit), self._saved_us)
                return made
        return None

    def _make_space(self, now_us: int) -> None:
        if len(self._addresses) >= CLIENTS_MAX:
            self._addresses = _in_debt(self._addresses, now_us)
