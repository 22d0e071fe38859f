"""Quotas of clients: what each may use, and how long it waits when it has used more.

As in Kafka a request is handled and answered first, with the time that the client must wait in
`throttle_time_ms`; its connection is not read for that time. Unlike Kafka's averages over sampled
windows, an `Allowance` of bytes never allows ten seconds' worth at once, with a long silence
afterwards.

Nothing here reads a clock: times come in as arguments.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple, TypeVar

from metadata.cluster.decisions.quotas import (
    CONNECTION_CREATION_RATE,
    CONSUMER_BYTE_RATE,
    CONTROLLER_MUTATION_RATE,
    NAME_CHARACTERS_MAX,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
)
from metadata.cluster.records import QuotaEntity
from partitions.wire import ApiKey

K = TypeVar("K")
Quotas = Mapping[tuple[QuotaEntity, str], str]
"""`MetadataImage.quotas`."""

WAIT_US_MAX: Final = 3_600_000_000
"""Debts do not grow beyond an hour, whatever a client has sent."""
CLIENTS_MAX: Final = 10_000
"""Clients and allowances in memory."""
SECOND_US: Final = 1_000_000
_PRODUCE, _FETCH, _SHARE_FETCH = map(int, (ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.SHARE_FETCH))
_MUTATIONS: Final = tuple(
    map(int, (ApiKey.CREATE_TOPICS, ApiKey.DELETE_TOPICS, ApiKey.CREATE_PARTITIONS))
)


class Allowance:
    """The quota of one client, or the one that several share.

    It is earned all the time, and saved up to a limit. A client may overdraw it once: it has to
    wait until the debt is earned.
    """

    __slots__ = ("_paid_us", "_saved_us", "_unit_us", "limit")

    def __init__(self, limit: float, saved_us: int) -> None:
        """`limit`: units per second. What is earned in `saved_us` can be saved, and is there from
        the beginning."""
        self.limit = limit
        self._unit_us = SECOND_US / limit
        self._saved_us = saved_us
        self._paid_us = float(-saved_us)
        """Everything used so far is earned by then."""

    def use(self, now_us: int, units: float) -> bool:
        """Note the use of `units`. Is there a debt now?"""
        paid_us = max(self._paid_us, now_us - self._saved_us) + units * self._unit_us
        self._paid_us = min(paid_us, now_us + WAIT_US_MAX)
        return paid_us > now_us

    def owe(self, until_us: int) -> None:
        """Take over a debt that another broker counts."""
        self._paid_us = until_us

    def wait_us(self, now_us: int) -> int:
        """The time until the debt is earned; 0 if there is none."""
        return max(0, int(self._paid_us - now_us))

    def available(self, now_us: int) -> float:
        """Units that can be used without a debt; negative if there is one."""
        return min(now_us - self._paid_us, self._saved_us) / self._unit_us

    @property
    def at_once(self) -> int:
        """Units that can be saved, at least 1."""
        return max(1, int(self._saved_us / self._unit_us))

    def is_full(self, now_us: int) -> bool:
        """Is it like a new one?"""
        return self._paid_us <= now_us - self._saved_us


def _in_debt(allowances: dict[K, Allowance], now_us: int) -> dict[K, Allowance]:
    """Those that are not like new ones. If they are most, none of them: who changes the client id
    with every request cannot be limited by client id, but must not use up the memory."""
    kept = {key: each for key, each in allowances.items() if not each.is_full(now_us)}
    return kept if len(kept) < CLIENTS_MAX // 2 else {}


class ClientLimits:
    """The allowances that apply to a client. None: no quota."""

    __slots__ = ("busy", "consumed", "mutations", "of_api", "produced")

    def __init__(
        self,
        produced: Allowance | None = None,
        consumed: Allowance | None = None,
        busy: Allowance | None = None,
        mutations: Allowance | None = None,
    ) -> None:
        self.produced = produced
        """Bytes of Produce requests."""
        self.consumed = consumed
        """Bytes of records in Fetch responses."""
        self.busy = busy
        """Microseconds of the event loop."""
        self.mutations = mutations
        """Partitions created and deleted. The controller counts them, for the whole cluster."""
        own = [
            (_PRODUCE, produced),
            (_FETCH, consumed),
            (_SHARE_FETCH, consumed),
            *[(key, mutations) for key in _MUTATIONS],
        ]
        self.of_api = {key: allowance for key, allowance in own if allowance is not None}
        """The one that an API uses, apart from `busy`."""

    def handled(self, key: int, size: int, since_us: int, now_us: int) -> bool:
        """Count a request of `size` bytes whose handler has run since `since_us`. Has the client to
        wait, as far as is known before the response?"""
        in_debt = self.busy is not None and self.busy.use(now_us, now_us - since_us)
        if key == _PRODUCE:
            return (self.produced is not None and self.produced.use(now_us, size)) or in_debt
        return in_debt or key in self.of_api

    def fetched(self, size: int, now_us: int) -> None:
        """Count `size` bytes of records in the response to a Fetch."""
        if self.consumed is not None:
            self.consumed.use(now_us, size)

    def wait_us(self, key: int, now_us: int) -> int:
        """How long a client that has sent this request must wait before the next one."""
        own = self.of_api.get(key)
        wait_us = 0 if own is None else own.wait_us(now_us)
        return wait_us if self.busy is None else max(wait_us, self.busy.wait_us(now_us))


class QuotaWindows(NamedTuple):
    """How much of a quota can be saved, as the time in which it is earned."""

    clients_us: int = SECOND_US
    """quota.window.num * quota.window.size.seconds"""
    controller_us: int = 11 * SECOND_US
    """controller.quota.window.num * controller.quota.window.size.seconds"""


class QuotaThrottle(NamedTuple):
    """A client in debt."""

    quota: str
    user: str
    client_id: str
    """Empty, like the user, if all share the quota."""
    wait_us: int


class ClientQuotas:
    """The quotas of users and client ids, and what each client has used of them.

    A client that has used nothing for a while is forgotten: its allowances would be full.
    """

    def __init__(self) -> None:
        self.active = False
        """Is there any quota? If not, requests need nothing else of this class."""
        self._quotas: Quotas = {}
        self._windows = QuotaWindows()
        self._clients: dict[tuple[str, str], ClientLimits | None] = {}
        """A cache, which also has the clients without quotas."""
        self._allowances: dict[tuple[str, str | None, str | None], Allowance] = {}
        """By key of the quota, user and client id; None: shared by all of them."""

    def __len__(self) -> int:
        """The number of allowances in memory."""
        return len(self._allowances)

    def update(self, quotas: Quotas, windows: QuotaWindows) -> None:
        """Apply new quotas. Allowances whose limit is the same keep their debts."""
        if quotas is self._quotas and windows == self._windows:
            return
        if windows != self._windows:
            self._allowances.clear()
        self._quotas, self._windows = quotas, windows
        self._clients.clear()
        self.active = any(entity.ip is None for entity, _ in quotas)

    def of(self, user: str, client_id: str | None, now_us: int) -> ClientLimits | None:
        """The allowances of a client; None if no quota applies to it."""
        try:
            return self._clients[user, client_id or ""]
        except KeyError:
            name = (client_id or "")[:NAME_CHARACTERS_MAX]
            return self._clients.get((user, name)) or self._find(user, name, now_us)

    def of_request(
        self, key: int, user: str, client_id: str | None, now_us: int
    ) -> ClientLimits | None:
        """The same; None also if no quota applies to requests of this API."""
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
        limits = ClientLimits(*found) if any(found) else None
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
        """The bytes of records that one response to the client may have; None: any number. A client
        in debt gets none."""
        limits = self.of(user, client_id, now_us)
        if limits is None or limits.consumed is None:
            return None
        return 0 if limits.consumed.wait_us(now_us) else limits.consumed.at_once

    def mutate(
        self, user: str, client_id: str, counts: Sequence[int], *, strict: bool, now_us: int
    ) -> tuple[int, int]:
        """Count partitions that a client wants to create or delete, one number for each topic.

        Returns how many of the topics are allowed, and how long the client must wait. `strict`: a
        client in debt gets none; otherwise it only has to wait.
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
        """The debts of all clients."""
        for (key, user, client_id), allowance in self._allowances.items():
            wait_us = allowance.wait_us(now_us)
            if wait_us:
                yield QuotaThrottle(key, user or "", client_id or "", wait_us)


def most_specific(
    quotas: Quotas, key: str, user: str, client_id: str
) -> tuple[float, tuple[str | None, str | None]] | None:
    """The limit that applies to a client, and whose uses count together: the user's or the client
    id's, or both (None: of any). Kafka's order of precedence."""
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
        """Apply new quotas of addresses, and `max.connection.creation.rate` (None: no limit)."""
        of_addresses = {place: text for place, text in quotas.items() if place[0].ip is not None}
        if of_addresses != self._quotas or saved_us != self._saved_us:
            self._addresses.clear()
        self._quotas, self._saved_us = of_addresses, saved_us
        if total is None:
            self._total = None
        elif self._total is None or self._total.limit != total:
            self._total = Allowance(total, saved_us)

    def is_over(self, address: str, now_us: int) -> bool:
        """Has `address` opened connections faster than its quota allows?"""
        allowance = self._of(address, now_us) if self._quotas else None
        return allowance is not None and allowance.available(now_us) < 1

    def opened(self, address: str, now_us: int) -> None:
        """Count a connection."""
        allowance = self._of(address, now_us) if self._quotas else None
        if allowance is not None:
            allowance.use(now_us, 1)
        if self._total is not None:
            self._total.use(now_us, 1)

    def wait_us(self, now_us: int) -> int:
        """The time until the next connection may be accepted from anybody."""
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
