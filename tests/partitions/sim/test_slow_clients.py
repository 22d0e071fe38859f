"""A crowd of slow or stalled clients does not slow a fast one, and is served or closed."""

from random import Random

import pytest

from jepsen.simulated.findings import Findings
from jepsen.simulated.swarm.slow_clients import MIB, QUICK_US, TOPIC, CrowdDraw, SlowClients
from partitions.broker.server import RequestBudget
from partitions.broker.server.host import stalled_clients
from partitions.protocol.records import Record, build_batch
from partitions.testing.client_links import ClientLink
from partitions.testing.network import US
from partitions.testing.serving import LinkedConnection

pytestmark = pytest.mark.sim

DEVICE = ClientLink(50_000)
SLOWEST = stalled_clients.BYTES_MIN * US // stalled_clients.CHECK_US
CROWDS = {
    "60 devices": CrowdDraw(60, DEVICE),
    "500 devices": CrowdDraw(500, DEVICE, budget_bytes=256 * MIB),
    "500 behind one address": CrowdDraw(500, DEVICE, addresses=1),
    "small requests": CrowdDraw(500, DEVICE, 60_000),
    "the minimum speed": CrowdDraw(100, ClientLink(SLOWEST)),
    "fast, then slow": CrowdDraw(200, ClientLink(50_000, 300_000)),
    "a fast request, then a slow one": CrowdDraw(500, ClientLink(50_000, 960_000)),
    "fast, then stalled": CrowdDraw(300, ClientLink(0, 900_000)),
    "a fast request, then a stalled one": CrowdDraw(300, ClientLink(0, 1_800_000)),
}


def run(draw, seed=1):
    story, findings = SlowClients(seed, draw), Findings()
    story.run(findings)
    return story, findings.verdict().anomalies


def linked(cluster, link, host="proxy0"):
    client = cluster.client()
    client.timeout_s = 300
    cluster.world.client_links[client.address] = link._replace(host=host)
    return client


def write_us(cluster, client, size, topic=TOPIC):
    batch = build_batch([Record(value=bytes(size))], base_timestamp=cluster.reactor.wall_ms())
    began_us = cluster.reactor.now_us()
    cluster.run(client.produce(topic, 0, bytes(batch)), limit_us=300 * US)
    return cluster.reactor.now_us() - began_us


@pytest.mark.parametrize("name", CROWDS)
def test_a_fast_producer_does_not_notice_a_crowd(name):
    story, anomalies = run(CROWDS[name])
    assert not anomalies
    assert max(story.beside_us) <= 3 * max(story.alone_us[1:])
    assert bool(story.closed) == (CROWDS[name].link.bytes_per_s == 0)

    cluster = story.cluster
    cluster.run(cluster.client().create_topic("large", 1, 1, {"max.message.bytes": str(2 * MIB)}))
    newcomer = linked(cluster, ClientLink())
    _, *later = [write_us(cluster, newcomer, 2 * MIB - 1000, "large") for _ in range(4)]
    assert max(later) < QUICK_US


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(10))
def test_crowds_of_the_swarm(seed):
    assert not run(CrowdDraw.draw(Random(seed)), seed)[1]


@pytest.mark.soak
def test_requests_that_pile_up_in_a_proxy_do_not_fill_the_fast_share():
    story, anomalies = run(
        CrowdDraw(500, ClientLink(35_000, 0, 4 * MIB), addresses=1, in_flight=5, spread=100)
    )
    assert not anomalies
    cluster = story.cluster
    for _ in range(8):
        cluster.reactor.run_until(cluster.reactor.now_us() + 5 * US)
        newcomer = linked(cluster, ClientLink())
        write_us(cluster, newcomer, 100)
        assert write_us(cluster, newcomer, 1_000_000) < QUICK_US


@pytest.mark.soak
def test_a_busy_broker_does_not_take_its_own_delay_for_the_clients():
    delay_us = 400_000
    story, _ = run(CrowdDraw(120, DEVICE._replace(read_delay_us=delay_us)))
    near = linked(story.cluster, ClientLink(read_delay_us=delay_us))
    write_us(story.cluster, near, 100)
    for size, reads in [(100_000, 6), (900_000, 13)] * 3:
        assert write_us(story.cluster, near, size) < reads * delay_us


@pytest.mark.parametrize(("devices", "warns"), [(5, False), (30, True)])
def test_health_names_the_setting_while_clients_wait_long(devices, warns):
    story, _ = run(CrowdDraw(devices, DEVICE, budget_bytes=16 * MIB))
    warnings = story.cluster.brokers[1].broker.warnings()
    assert any("queued.max.request.bytes" in each.text for each in warnings) == warns


def test_a_mutant_that_only_reserves_whole_requests_is_caught(monkeypatch):
    monkeypatch.setattr(RequestBudget, "extend", lambda *_: None)
    assert "starved-client" in run(CrowdDraw(100, DEVICE))[1]


def test_a_mutant_without_a_bound_is_caught(monkeypatch):
    monkeypatch.setattr("partitions.broker.server.request_budget._Queue.fits", lambda *_: True)
    with pytest.raises(AssertionError, match="bytes are held"):
        run(CrowdDraw(30, DEVICE, budget_bytes=16 * MIB))


@pytest.mark.parametrize("speed", [SLOWEST, SLOWEST // 4])
def test_slow_consumers_stop_no_producer_and_are_closed_only_below_the_minimum(speed, monkeypatch):
    cluster, closed = SlowClients(1, CrowdDraw(0, DEVICE)).cluster, []
    budget = cluster.brokers[1].broker.sessions.response_budget
    budget.limit = 16 * MIB
    monkeypatch.setattr(LinkedConnection, "close", lambda _, reason: closed.append(reason))

    offset = cluster.run(cluster.client().list_offsets(TOPIC, 0))
    write_us(cluster, cluster.client(), 900_000)

    async def consume(client):
        while True:
            await client.fetch(TOPIC, 0, offset)

    for _ in range(40):
        cluster.spawn(consume(linked(cluster, ClientLink(speed, buffer_bytes=300_000))))
    producer = linked(cluster, ClientLink())
    for _ in range(20):
        cluster.reactor.run_until(cluster.reactor.now_us() + US)
        assert write_us(cluster, producer, 100) < QUICK_US
        assert budget.used > 4 * MIB
    assert bool(closed) == (speed < SLOWEST)


@pytest.mark.soak
@pytest.mark.parametrize("addresses", [1, 6])
def test_slow_consumers_do_not_delay_small_fetches(addresses):
    cluster = SlowClients(1, CrowdDraw(0, DEVICE)).cluster
    budget = cluster.brokers[1].broker.sessions.response_budget
    budget.limit = 32 * MIB
    fast = linked(cluster, ClientLink())
    start = cluster.run(fast.list_offsets(TOPIC, 0))
    write_us(cluster, fast, 900_000)
    end = cluster.run(fast.list_offsets(TOPIC, 0))
    write_us(cluster, fast, 20_000)

    async def consume(client):
        while True:
            await client.fetch(TOPIC, 0, start)

    for number in range(80):
        cluster.spawn(consume(linked(cluster, DEVICE, f"proxy{number % addresses}")))
    available = []
    for _ in range(40):
        began_us = cluster.reactor.now_us() + US // 4
        cluster.reactor.run_until(began_us)
        available.append(budget.available("proxy0"))
        assert cluster.run(fast.fetch(TOPIC, 0, end)).records
        assert cluster.reactor.now_us() - began_us < QUICK_US
        assert not budget.is_full("proxy0")
    assert min(available) <= 0, "the crowd has not used up the memory"
