"""Runs the pre-stop hooks of all brokers' containers during the faults. No two brokers may be
allowed to stop at once."""

from collections.abc import Callable
from functools import partial
from random import Random
from typing import Final

from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.findings import Findings
from metadata.cluster.feature_levels import STOP_RESERVATIONS
from metadata.cluster.quorum.stop_reservations import RESERVED_US
from partitions.broker.assembly.broker import Broker
from partitions.broker.assembly.stop_permission import ask_to_stop
from partitions.broker.ops import stopping
from partitions.testing.broker import SimBroker

TICKET: Final = 1000
QUERY: Final = f"{stopping.IGNORE}&{stopping.RESERVE}={TICKET}"


def run_hook(broker: SimBroker, on_done: Callable[[bool], None], query: str = QUERY) -> None:
    """Ask once whether the broker may stop, as its container's hook does. If the broker dies
    meanwhile, `on_done` is never called."""
    ask = partial(ask_to_stop, broker.broker, lambda ticket: ticket == TICKET, query)
    broker.broker.engine.reactor.call_soon(
        lambda: ask(lambda risks: on_done(stopping.can_stop(risks, query)))
    )


async def compete(context: SimulatedContext, random: Random, findings: Findings) -> None:
    """Keep running every broker's pre-stop hook, and add a finding if two brokers are allowed to
    stop at the same time.

    A permission counts until it expires, or until a fault kills its broker's process.
    """
    cluster = context.cluster
    allowed_until_us: dict[Broker, int] = {}

    def told(asker: Broker, asked_us: int, can_stop: bool) -> None:
        findings.checked["hooks before a stop"] += 1
        if can_stop:
            allowed_until_us[asker] = asked_us + RESERVED_US
            now_us = context.now_us()
            nodes = [
                b.node for b in cluster.running() if allowed_until_us.get(b.broker, 0) > now_us
            ]
            if len(nodes) > 1:
                findings.add("two-may-stop", f"the hooks let brokers {nodes} stop together")

    while not context.healed:
        for each in cluster.running():
            if each.broker.metadata.image.feature_level >= STOP_RESERVATIONS:
                run_hook(each, partial(told, each.broker, context.now_us()))
        await context.pause(random.uniform(0.05, 0.6))
