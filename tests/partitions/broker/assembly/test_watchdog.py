"""An engine that stands still ends its process; one that is late, paused or slow does not."""

import pytest
import trio

from partitions.broker.assembly.operations import sources_of
from partitions.broker.assembly.watchdog import END_CHECKS, STUCK_CHECKS, Watchdog
from partitions.broker.ops import http
from partitions.broker.ops.endpoints import answer
from partitions.broker.ops.requests import RequestCounters
from partitions.broker.ops.sources import ConnectionStatistics
from partitions.testing import SimCluster
from partitions.testing.broker import SimBroker
from raftlog.host import TrioReactor

SECOND_US = 1_000_000


def started() -> tuple[SimCluster, SimBroker]:
    cluster = SimCluster(1)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 3, 3))
    return cluster, cluster.brokers[1]


def status(broker: SimBroker, path: str) -> tuple[int, str]:
    nobody = ConnectionStatistics(*len(ConnectionStatistics._fields) * [0])
    sources = sources_of(broker.broker, RequestCounters(), lambda: nobody)
    found = answer(sources, http.HttpRequest(path, ""))
    return found.status, b"".join(found.body).decode()


def test_an_engine_whose_pass_never_comes_ends_the_broker() -> None:
    cluster, broker = started()
    assert status(broker, "/livez") == (200, "alive\n")
    broker.broker.engine._scheduled = True  # a pass was asked for, and nobody runs it
    cluster.reactor.run_until(lambda: broker.broker.watchdog.is_stuck)
    assert status(broker, "/livez")[0] == 503
    assert "engine is stuck" in status(broker, "/readyz")[1]
    before = cluster.reactor.now_us()
    cluster.reactor.run_until(lambda: not broker.running, limit_us=before + 2 * SECOND_US)
    assert broker.failure is not None and "engine is stuck" in broker.failure


def test_an_engine_without_heartbeats_ends_the_broker() -> None:
    """Messages of others still have it look for work."""
    cluster, broker = started()
    broker.broker.engine.links._stopped = True
    before = cluster.reactor.now_us()
    cluster.reactor.run_until(lambda: not broker.running, limit_us=before + 5 * SECOND_US)
    assert broker.failure is not None and "engine is stuck" in broker.failure


def test_a_pause_and_a_slow_disk_end_nobody() -> None:
    cluster, broker = started()
    assert broker.process is not None
    for _ in range(20):
        broker.process.pause(cluster.reactor.now_us() + 3 * SECOND_US)
        cluster.reactor.run_until(cluster.reactor.now_us() + 3 * SECOND_US + 1000)
        assert broker.broker.watchdog.missed < STUCK_CHECKS
    broker.slow(lambda random, background: 30 * SECOND_US)
    cluster.spawn(cluster.client().create_topic("another", 3, 3))
    cluster.reactor.run_until(cluster.reactor.now_us() + 25 * SECOND_US)
    assert broker.running and broker.broker.watchdog.missed < STUCK_CHECKS


async def test_a_loop_that_is_always_late_ends_nobody() -> None:
    """Whatever is due is due at once, every time: looks and turns come in any order."""
    reactor = TrioReactor()
    turns, looks, missed = 0, 0, 0
    done = trio.Event()

    def turn() -> None:
        nonlocal turns
        turns += 1

    def beat() -> None:
        reactor.call_soon(turn)
        reactor.call_at(reactor.now_us() + 1000, beat)

    def look() -> int:
        nonlocal looks, missed
        looks += 1
        missed = max(missed, watchdog.missed)
        if looks == 300:
            done.set()
        return turns

    async def hog() -> None:
        while True:
            sum(range(200_000))  # longer than a look
            await trio.lowlevel.checkpoint()

    watchdog = Watchdog(reactor, look, 1000, pytest.fail)
    async with trio.open_nursery() as nursery:
        await nursery.start(reactor.run)
        nursery.start_soon(hog)
        beat()
        watchdog.start()
        with trio.fail_after(60):
            await done.wait()
        nursery.cancel_scope.cancel()
    assert missed < STUCK_CHECKS < END_CHECKS
