"""Run one instance of the registry on trio: load its topic, serve HTTP, and follow the topic."""

import gc
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Final

import trio

from cli.servers.registry import app
from cli.servers.web import server
from cli.servers.web.logins import Logins
from cli.servers.web.running import Port
from partitions.clients.kafka import TRANSIENT, ClientError, RetryPolicy
from partitions.clients.registry import repairs
from partitions.clients.registry import topic as own_topic
from partitions.clients.registry.codes import NOT_CHANGED, Code, RegistryRefusal
from partitions.clients.registry.reader import RegistryReader, explained
from partitions.clients.registry.registry import TIMEOUT_S, RegistryInstance
from partitions.clients.registry.writer import RegistryWriter
from partitions.clients.tools.admin.connecting import failure
from partitions.clients.tools.errors import Failed
from partitions.protocol.errors import ErrorCode
from partitions.protocol.schemas.state import RegistryState
from raftlog.host.faults import keep_running
from raftlog.logs import get_logger

log = get_logger()

FOLLOW_S: Final = 1.0
"""The topic is polled this often even when idle, so that the state is recent if brokers fail."""
REPAIR_S: Final = 60.0
"""The registry waits this many seconds before it retries a failed write of repair records, which
keep log compaction from changing its state.

The write fails, for example, while the schemas topic is being mirrored from another cluster.
"""
THREADS: Final = 2
"""The registry runs CPU-heavy work in two pools of this many threads each: one for compatibility
checks, and one for look-ups of schemas."""
WAIT_S: Final = 30.0
"""A request fails if it has waited this long for a free thread."""
_AT_THE_START: Final = TRANSIENT | {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,  # another instance is creating it
    ErrorCode.INVALID_REPLICATION_FACTOR,  # brokers are still starting
}


class TrioHost:
    """A `partitions.clients.registry.registry.Host` with trio's locks and threads."""

    def __init__(self) -> None:
        self._limiters = {kind: trio.CapacityLimiter(THREADS) for kind in (False, True)}

    def lock(self) -> trio.Lock:
        """Create a trio lock, for the registry's core, which does not import trio itself."""
        return trio.Lock()

    async def blocking[T](self, work: Callable[[], T], *, is_check: bool = False) -> T:
        """Run a function in a thread."""
        limiter = self._limiters[is_check]
        try:
            with trio.fail_after(WAIT_S):
                await limiter.acquire()
        except trio.TooSlowError:
            text = f"{NOT_CHANGED}. The registry is busy with other schemas; try again."
            raise RegistryRefusal(Code.TIMEOUT, text) from None
        try:
            return await trio.to_thread.run_sync(work, abandon_on_cancel=True)
        finally:
            limiter.release()


async def opened(logins: Logins, topic: str, replicas: int | None = None) -> RegistryInstance:
    """Create the registry's topic if necessary, and return an instance that has read all of it.

    The brokers may be starting at the same time, so this waits up to `--timeout`. Raises Failed.
    """
    limit_s = logins.target.timeout_s
    try:
        with closing(logins.own()) as client:
            client.retry = RetryPolicy(limit_s, 0.25, _AT_THE_START, wait_for_cluster=True)
            client.timeout_s = min(limit_s, 2 * TIMEOUT_S)
            tombstones_s = await own_topic.prepare(client, topic, replicas)
        registry = RegistryInstance(logins.own, TrioHost(), topic, tombstones_s)
        await registry.reader.current(limit_s)
    except ClientError as error:
        raise failure(error) from error
    except RegistryRefusal as error:
        raise Failed(str(error)) from error
    return registry


async def serve(
    logins: Logins,
    port: Port,
    topic: str,
    replicas: int | None,
    on_ready: Callable[[RegistryState], None],
) -> None:
    """Load the registry's topic, call `on_ready`, and serve the REST API until cancelled."""
    gc.disable()  # it would walk the growing state again and again
    try:
        registry = await opened(logins, topic, replicas)
        gc.freeze()
    finally:
        gc.enable()
    with closing(registry), closing(logins):
        port.boundary.protect(RegistryState.__module__)
        on_ready(registry.reader.state)
        async with trio.open_nursery() as nursery:
            follow, prepare = partial(_follow, registry.reader), partial(_prepare, registry.writer)
            nursery.start_soon(keep_running, port.boundary, "reading the topic", follow)
            nursery.start_soon(keep_running, port.boundary, "finding the coordinator", prepare)
            repair = partial(_repair, registry)
            nursery.start_soon(keep_running, port.boundary, "repairing the topic", repair)
            await server.serve(
                app.RegistryApi(registry, logins),
                port,
                body_bytes_max=app.BODY_BYTES_MAX,
                refusal=app.refusal,
                any_host=True,
            )


async def _prepare(writer: RegistryWriter) -> None:
    try:
        await writer.prepare()
    except ClientError as error:
        if not error.retriable:
            log.warning("changes are going to fail", reason=str(error))


async def _repair(registry: RegistryInstance) -> None:
    """Write repair records to the schemas topic whenever they are needed, until cancelled.

    A topic taken over from another registry may hold ignored records, which would take effect if
    compaction removed the records that override them. Repair records prevent that. They cannot wait
    for a client's next write, because compaction may come first.
    """
    while True:
        await trio.sleep(FOLLOW_S)
        if repairs.due(registry.reader.state):
            try:
                await registry.writer.repair()
            except RegistryRefusal as error:
                log.warning("void records stay in the topic for now", reason=str(error))
                await trio.sleep(REPAIR_S)


async def _follow(reader: RegistryReader) -> None:
    """Keep up with the topic, and log what an operator has to know about it."""
    topic, was_failing = reader.partition.topic, False
    while True:
        while reader.state.reasons:
            skipped, total = reader.state.reasons.popleft(), reader.state.skipped
            reason = f"offset {skipped.offset}: {skipped.reason}"
            log.warning("a record is skipped", topic=topic, reason=reason, total=total)
        await trio.sleep(FOLLOW_S)
        try:
            await reader.catch_up()
        except ClientError as error:
            if not was_failing:
                log.warning("the topic cannot be read", topic=topic, reason=explained(error))
            was_failing = True
        else:
            if was_failing:
                log.info("the topic is read again", topic=topic)
            was_failing = False
