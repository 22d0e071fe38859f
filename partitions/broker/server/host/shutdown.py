"""Shuts a broker down gracefully: refuses new clients, hands over its leaderships, and answers
pending requests.

These steps take at most HAND_OVER_LIMIT_S + ANSWERS_LIMIT_S seconds, and a final sync to disk
follows. Leaderships and requests that remain then are treated as after a crash: followers elect a
leader, and clients retry there. A second SIGTERM or SIGINT ends the process at once, which loses no
data either.
"""

import os
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import NoReturn

import structlog
import trio

from partitions.broker.assembly.broker import Broker
from partitions.broker.server.host.connections import ServerConnections
from partitions.broker.server.host.listener import KafkaListener
from partitions.broker.server.host.systemd import Notifier
from raftlog import log_writer
from raftlog.errors import Misconfigured

log = structlog.get_logger()

HAND_OVER_LIMIT_S = 5.0
ANSWERS_LIMIT_S = 2.0


async def end(
    broker: Broker,
    listeners: Iterable[KafkaListener],
    connections: ServerConnections,
    notifier: Notifier,
) -> None:
    """Drain the broker of its leaderships and pending requests, and return when the process may
    exit."""
    leads = broker.draining.leads
    notifier.stopping(f"handing over {leads} leaderships")
    log.info("stopping", node=broker.me.node, leads=leads)
    for listener in listeners:
        listener.stop_accepting()
    finished = trio.Event()
    with trio.move_on_after(HAND_OVER_LIMIT_S):
        broker.draining.leave(finished.set)
        await finished.wait()
    answered = trio.Event()
    with trio.move_on_after(ANSWERS_LIMIT_S):
        connections.when_answered(answered.set)
        await answered.wait()
    left, unanswered = broker.draining.leads, connections.busy
    log.info("handed over", node=broker.me.node, leads_still=left, unanswered=unanswered)


async def end_at_next(signals: AsyncIterator[int]) -> NoReturn:
    """Exit the process at once when the next signal arrives, without finishing the shutdown."""
    number = await anext(signals)
    log.warning("second signal: ending at once", signal=signal.Signals(number).name)
    log_writer.flush()
    os._exit(128 + number)


async def unless_stopped[T](start: Callable[[], Awaitable[T]]) -> T | None:
    """Run a start-up step that may wait forever. Return its result, or None after SIGTERM or
    SIGINT."""
    result: T | None = None
    failure: Misconfigured | None = None
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async with trio.open_nursery() as nursery:

            async def run() -> None:
                nonlocal result, failure
                try:
                    result = await start()
                except Misconfigured as error:
                    failure = error
                nursery.cancel_scope.cancel()

            nursery.start_soon(run)
            await anext(signals)
            nursery.cancel_scope.cancel()
            result = None
    if failure is not None:
        raise failure
    return result
