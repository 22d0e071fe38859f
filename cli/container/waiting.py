"""Make a container with an empty data volume wait until it can join a cluster, or create a new
cluster with `bootstrap`."""

import secrets
import signal
from collections.abc import Callable
from typing import Final

import trio

from cli.container import decisions, volume
from cli.container.decisions import StartLater, StartRefusal
from cli.container.discovery import PAUSE_S, Discovery
from cli.container.settings import Container
from cli.container.users import first_credentials
from cli.variables import FOUND_IF_EMPTY
from partitions.broker.ops import health, http, membership
from partitions.broker.ops.endpoints import AdminResponse, text_answer
from partitions.broker.ops.membership import BrokerMembership
from partitions.broker.server.host.admin import AdminPort
from partitions.broker.server.host.tls import BrokerTls
from partitions.clients.tools.errors import Failed, Invalid, PreconditionFailed, TimedOut
from raftlog.disk.properties import Properties
from raftlog.errors import Misconfigured
from raftlog.host import Complaints, TrioReactor
from raftlog.host.peer_listener import bind
from raftlog.logs import get_logger

log = get_logger()

REPEAT_S: Final = 60.0
"""The reason for waiting is logged when it changes, and again after this time."""


class WaitingContainer:
    """Looks for a cluster to join, in the broker's stead, while the data volume is unformatted.

    Meanwhile it serves the admin port, where liveness probes succeed and readiness probes fail.
    """

    def __init__(self, container: Container) -> None:
        """Validate the settings now, and raise Misconfigured or Failed if the broker could not
        start."""
        self._container = container
        self._discovery = Discovery(container)
        self._tls = BrokerTls(container.settings).admin
        self._me = BrokerMembership(container.node, secrets.token_hex(16))
        self._reason = "looking for the cluster"
        self._logged_at = 0.0
        first_credentials(container)
        if container.bootstraps_if_empty and (len(self._discovery.seats) > 1 or container.hosts):
            raise Invalid(
                f"{FOUND_IF_EMPTY} is for a single broker. Several are bootstrapped once, with "
                "`quorate container bootstrap`"
            )

    async def run(self) -> Properties | None:
        """Wait until the container's data volume is formatted for a cluster, and return its
        meta.properties. Return None if SIGTERM or SIGINT arrives first."""
        reactor, result, failures = TrioReactor(), None, list[Exception]()

        async def stop_at_signal() -> None:
            await anext(signals)
            nursery.cancel_scope.cancel()

        with (
            trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals,
            bind(self._discovery.admin.host, self._discovery.admin.port, "admin.listener") as sock,
        ):
            async with trio.open_nursery() as nursery:
                await nursery.start(reactor.run)
                port = AdminPort(sock, self._answer, Complaints(reactor), tls=self._tls)
                nursery.start_soon(port.run)
                nursery.start_soon(stop_at_signal)
                try:
                    result = await self._wait()
                except (Failed, Misconfigured) as error:
                    failures.append(error)  # the nursery would wrap it
                nursery.cancel_scope.cancel()
        if failures:
            raise failures[0]
        return result

    async def _wait(self) -> Properties:
        container = self._container
        while (present := volume.formatted(container)) is None:
            responses = await self._discovery.take(until_controller=True)
            step = decisions.join(self._me, responses.all, container.cluster_id)
            if isinstance(step, StartLater) and container.bootstraps_if_empty:
                new = decisions.bootstrap(container.node, *responses, container.cluster_id)
                step = new if isinstance(new, Properties) else StartLater(new.reason)
            if isinstance(step, Properties):
                return volume.format_once(container, step)
            self._say(step.reason)
            await trio.sleep(PAUSE_S)
        return present

    def _say(self, reason: str) -> None:
        if reason != self._reason or trio.current_time() > self._logged_at + REPEAT_S:
            log.warning("waiting with an empty volume", reason=reason)
            self._reason, self._logged_at = reason, trio.current_time()

    async def _answer(self, request: http.HttpRequest) -> AdminResponse:
        if request.path == "/livez":
            return text_answer(200, "alive\n")
        if request.path == "/cluster":
            return AdminResponse(200, http.JSON, iter((membership.encode(self._me),)))
        found = health.Readiness((f"the volume is empty: {self._reason}",))
        if http.JSON in request.accept:
            return AdminResponse(503, http.JSON, iter((health.as_json(found).encode(),)))
        return text_answer(503, health.as_text(found))


async def bootstrap(container: Container, wait_s: float, note: Callable[[str], None]) -> Properties:
    """Create a new cluster from containers with empty volumes, and wait until it has elected a
    controller. Raises Failed or Misconfigured.

    Only this container's data directory is formatted here. Its broker then starts, and reports the
    cluster's initial voters. Each other voter formats its own directory when it finds its directory
    id in that list.
    """
    discovery, deadline = Discovery(container), trio.current_time() + wait_s
    said = ""

    async def pause(reason: str) -> None:
        nonlocal said
        if trio.current_time() >= deadline:
            raise TimedOut(f"after {wait_s:g} s: {reason}")
        if reason != said:
            note(said := reason)
        await trio.sleep(PAUSE_S)

    while (present := volume.formatted(container)) is None:
        step = decisions.bootstrap(container.node, *await discovery.take(), container.cluster_id)
        if isinstance(step, StartRefusal):
            raise PreconditionFailed(step.reason)
        if isinstance(step, Properties):
            made = volume.format_once(container, step)
            while not _have_controller((await discovery.take()).seats):
                await pause("the cluster is bootstrapped, and its voters are starting")
            return made
        await pause(step.reason)
    raise PreconditionFailed(
        f"this broker belongs to cluster {present.cluster_id}, and a cluster is bootstrapped only "
        "once"
    )


def _have_controller(seats: list[decisions.Seat]) -> bool:
    return all(seat.response and seat.response.controller is not None for seat in seats)
