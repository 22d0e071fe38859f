"""Waits for a condition on trio's clock and on a simulated one. `live/waiting.py` blocks."""

import trio

US = 1_000_000


async def until(condition, limit_s=120):
    """Wait in a task of trio."""
    with trio.fail_after(limit_s):
        while not condition():  # noqa: ASYNC110 - there is no event to wait for
            await trio.sleep(0.001)


def run_until(cluster, condition, limit_s=60):
    """Run a simulation, up to the event that makes the condition true."""
    reactor = cluster.reactor
    is_true = reactor.run_until(condition, limit_us=reactor.now_us() + limit_s * US)
    assert is_true, f"waited {limit_s} s of virtual time in vain"


async def sleep_until(cluster, condition, limit_s=60):
    """Wait in a coroutine of a running simulation."""
    limit_us = cluster.reactor.now_us() + limit_s * US
    while not condition():
        assert cluster.reactor.now_us() < limit_us, f"waited {limit_s} s of virtual time in vain"
        await cluster.sleep(US // 100)
