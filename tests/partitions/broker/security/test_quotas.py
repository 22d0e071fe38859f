"""Quotas of clients on a virtual clock: who has which, and what each gets over time."""

from heapq import heappop, heappush
from itertools import product

import pytest

from metadata.cluster.decisions.quotas import (
    CONNECTION_CREATION_RATE,
    CONSUMER_BYTE_RATE,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
)
from metadata.cluster.records import QuotaEntity
from partitions.broker.security.quotas import (
    CLIENTS_MAX,
    SECOND_US,
    WAIT_US_MAX,
    Allowance,
    ClientQuotas,
    ConnectionRates,
    Quotas,
    QuotaWindows,
    most_specific,
)
from partitions.protocol.wire import ApiKey

MB = 1_000_000
MINUTE_US = 60 * SECOND_US


def quotas_of(quotas: Quotas, windows: QuotaWindows | None = None) -> ClientQuotas:
    made = ClientQuotas()
    made.update(quotas, windows or QuotaWindows())
    return made


# --- over time


def sent_in_a_minute(connections: int, request_bytes: int, pause_us: int = 500) -> int:
    """What a producer with 1 MB/s sends, if each connection sends again as soon as it may."""
    quotas = quotas_of({(QuotaEntity(user="a"), PRODUCER_BYTE_RATE): str(MB)})
    due: list[tuple[int, int]] = []
    for number in range(connections):
        heappush(due, (number, number))
    sent = 0
    while due[0][0] < MINUTE_US:
        now_us, number = heappop(due)
        limits = quotas.of("a", f"client {number}", now_us)
        assert limits is not None
        limits.handled(ApiKey.PRODUCE, request_bytes, now_us, now_us)
        sent += request_bytes
        heappush(due, (now_us + pause_us + limits.wait_us(ApiKey.PRODUCE, now_us), number))
    return sent


@pytest.mark.parametrize(
    ("connections", "request_bytes"), [(1, 1_000), (1, 16_384), (1, MB), (4, 16_384), (50, 16_384)]
)
def test_a_producer_gets_its_quota_however_it_sends(connections: int, request_bytes: int) -> None:
    sent = sent_in_a_minute(connections, request_bytes)
    assert 0.97 * 60 * MB < sent < 1.04 * 60 * MB


def test_a_burst_is_waited_for_and_not_forgiven() -> None:
    allowance = Allowance(MB, SECOND_US)
    allowance.use(0, 5 * MB)
    assert allowance.wait_us(0) == 4 * SECOND_US, "one second's worth was saved"
    assert allowance.wait_us(3 * SECOND_US) == SECOND_US
    assert allowance.wait_us(9 * SECOND_US) == 0
    allowance.use(9 * SECOND_US, 2 * MB)
    assert allowance.wait_us(9 * SECOND_US) == SECOND_US, "no more than a second's worth is saved"


def test_a_debt_has_a_limit() -> None:
    allowance = Allowance(1, SECOND_US)
    allowance.use(0, 100 * MB)
    assert allowance.wait_us(0) == WAIT_US_MAX


# --- whose quota applies

CASES = (
    (QuotaEntity("alice", "app"), ("alice", "app")),
    (QuotaEntity("alice", ""), ("alice", "app")),
    (QuotaEntity("alice"), ("alice", None)),
    (QuotaEntity("", "app"), ("alice", "app")),
    (QuotaEntity("", ""), ("alice", "app")),
    (QuotaEntity(""), ("alice", None)),
    (QuotaEntity(None, "app"), (None, "app")),
    (QuotaEntity(None, ""), (None, "app")),
)
"""Kafka's order, the most specific first, and whose uses count together."""


def test_the_most_specific_quota_applies() -> None:
    """Of every set of quotas, the first in Kafka's table."""
    for present in product((False, True), repeat=len(CASES)):
        given = [number for number, there in enumerate(present) if there]
        quotas = {(CASES[number][0], PRODUCER_BYTE_RATE): str(number + 1) for number in given}
        quotas[QuotaEntity("bob"), PRODUCER_BYTE_RATE] = "100"
        quotas[QuotaEntity("alice", "app"), CONSUMER_BYTE_RATE] = "200"
        found = most_specific(quotas, PRODUCER_BYTE_RATE, "alice", "app")
        assert found == ((given[0] + 1, CASES[given[0]][1]) if given else None)


def test_a_users_clients_share_its_quota_and_default_users_do_not() -> None:
    quotas = quotas_of({(QuotaEntity(user=""), PRODUCER_BYTE_RATE): "1000"})
    one, same, other = quotas.of("a", "x", 0), quotas.of("a", "y", 0), quotas.of("b", "x", 0)
    assert one is not None and same is not None and other is not None
    assert one.produced is same.produced is not other.produced


def test_clients_without_a_quota_have_no_limits() -> None:
    quotas = quotas_of({(QuotaEntity(user="a"), PRODUCER_BYTE_RATE): "1"})
    assert quotas.active
    assert quotas.of("b", None, 0) is None
    quotas.update({(QuotaEntity(ip=""), CONNECTION_CREATION_RATE): "1"}, QuotaWindows())
    assert not quotas.active, "addresses are checked when they connect"


def test_the_wait_is_that_of_the_request() -> None:
    both = {PRODUCER_BYTE_RATE: "1000", REQUEST_PERCENTAGE: "10"}
    quotas = quotas_of({(QuotaEntity(user="a"), key): value for key, value in both.items()})
    limits = quotas.of("a", "x", 0)
    assert limits is not None
    limits.handled(ApiKey.PRODUCE, 3_000, 0, 0)
    assert limits.wait_us(ApiKey.PRODUCE, 0) == 2 * SECOND_US
    assert limits.wait_us(ApiKey.METADATA, 0) == 0, "its own connection is paused, not the others"
    limits.handled(ApiKey.METADATA, 10, 0, SECOND_US // 2)
    now_us = SECOND_US // 2
    assert limits.wait_us(ApiKey.PRODUCE, now_us) == 4 * SECOND_US, (
        "half a second at 10%, one saved"
    )
    assert limits.wait_us(ApiKey.METADATA, now_us) == SECOND_US


@pytest.mark.parametrize("window_us", [SECOND_US, 3 * SECOND_US])
def test_only_produce_waits_for_more_than_a_window_of_request_time(window_us: int) -> None:
    both = {CONSUMER_BYTE_RATE: "1000", REQUEST_PERCENTAGE: "1"}
    limit = {(QuotaEntity(user="a"), key): value for key, value in both.items()}
    limits = quotas_of(limit, QuotaWindows(one_window_us=window_us)).of("a", "x", 0)
    assert limits is not None
    limits.handled(ApiKey.PRODUCE, 10, 0, SECOND_US)
    assert limits.wait_us(ApiKey.PRODUCE, SECOND_US) == 99 * SECOND_US
    assert limits.handled(ApiKey.HEARTBEAT, 10, SECOND_US, SECOND_US)
    assert limits.wait_us(ApiKey.HEARTBEAT, SECOND_US) == window_us
    limits.fetched(11_000, SECOND_US)
    assert limits.wait_us(ApiKey.FETCH, SECOND_US) == 10 * SECOND_US, "byte rates have no cap"


def test_requests_with_short_pauses_pile_up_no_debt() -> None:
    limits = quotas_of({(QuotaEntity(user="a"), REQUEST_PERCENTAGE): "1"}).of("a", "x", 0)
    assert limits is not None
    for now_us in range(0, 60 * SECOND_US, 10_000):  # 100 consumers use 10% between them
        limits.handled(ApiKey.HEARTBEAT, 10, now_us - 1000, now_us)
    assert 0 < limits.wait_us(ApiKey.PRODUCE, now_us) < 2 * SECOND_US


def test_a_changed_limit_forgives_the_debt_and_others_keep_theirs() -> None:
    mine, other = (
        (QuotaEntity(user="a"), PRODUCER_BYTE_RATE),
        (QuotaEntity(user="b"), PRODUCER_BYTE_RATE),
    )
    quotas = quotas_of({mine: "1", other: "1"})
    for user in "ab":
        limits = quotas.of(user, "", 0)
        assert limits is not None and limits.produced is not None
        limits.produced.use(0, 1_000)
    quotas.update({mine: "1000", other: "1"}, QuotaWindows())
    waits = {each.user: each.wait_us for each in quotas.throttles(0)}
    a, b = quotas.of("a", "", 0), quotas.of("b", "", 0)
    assert a is not None and b is not None
    assert a.wait_us(ApiKey.PRODUCE, 0) == 0
    assert b.wait_us(ApiKey.PRODUCE, 0) == waits["b"] > 0


# --- memory


def test_idle_clients_are_forgotten_and_those_in_debt_are_not() -> None:
    quotas = quotas_of({(QuotaEntity(client_id=""), PRODUCER_BYTE_RATE): "1000"})
    debtor = quotas.of("a", "debtor", 0)
    assert debtor is not None
    debtor.handled(ApiKey.PRODUCE, 60_000, 0, 0)
    for number in range(3 * CLIENTS_MAX):
        quotas.of("a", f"c{number}", 10 * SECOND_US)
    assert len(quotas) <= CLIENTS_MAX
    again = quotas.of("a", "debtor", 10 * SECOND_US)
    assert again is not None and again.wait_us(ApiKey.PRODUCE, 10 * SECOND_US) > 0


def test_client_ids_that_always_change_use_bounded_memory() -> None:
    quotas = quotas_of({(QuotaEntity(client_id=""), PRODUCER_BYTE_RATE): "1"})
    for number in range(3 * CLIENTS_MAX):
        limits = quotas.of("a", f"{number:01000}"[::-1], 0)
        assert limits is not None
        limits.handled(ApiKey.PRODUCE, 100, 0, 0)
    assert len(quotas) <= CLIENTS_MAX


# --- connections


def opened(rates: ConnectionRates, address: str, now_us: int) -> bool:
    if rates.is_over(address, now_us):
        return False
    rates.opened(address, now_us)
    return True


def test_connections_from_an_address_are_limited_and_others_are_not() -> None:
    rates = ConnectionRates()
    limit = {(QuotaEntity(ip="10.0.0.1"), CONNECTION_CREATION_RATE): "5"}
    rates.update(limit, None, SECOND_US)
    tenths = range(0, 10 * SECOND_US, SECOND_US // 10)
    assert sum(opened(rates, "10.0.0.1", now_us) for now_us in tenths) in range(50, 57)
    assert all(opened(rates, "10.0.0.2", 0) for _ in range(1_000))
    assert rates.wait_us(0) == 0


def test_connections_in_total_are_delayed() -> None:
    rates = ConnectionRates()
    rates.update({}, 10, SECOND_US)
    now_us = 0
    for _ in range(100):
        assert opened(rates, "10.0.0.1", now_us)
        now_us += rates.wait_us(now_us)
    assert now_us == 9 * SECOND_US
