"""Find a container's cluster by querying the other containers, which all use the same admin
port."""

import re
import socket
from contextlib import suppress
from typing import Final, NamedTuple

import trio

from cli.container.decisions import Seat
from cli.container.readiness import RESPONSE_S
from cli.container.settings import Container
from cli.workers.endpoints import get
from metadata.cluster.settings.addresses import Endpoint
from metadata.cluster.settings.consistency import ADMIN
from partitions.broker.ops import http, membership
from partitions.broker.ops.membership import BrokerMembership
from partitions.broker.server.host.tls import admin_client_context
from raftlog.addresses import split

PAUSE_S: Final = 1.0
"""The containers are polled again after this time."""


class Responses(NamedTuple):
    """The containers' responses: `seats` for the initial voters, `others` for the rest."""

    seats: list[Seat]
    others: list[BrokerMembership]

    @property
    def all(self) -> list[BrokerMembership]:
        """Return what each container that responded has reported about its broker and its cluster,
        with the initial voters of the metadata quorum first."""
        return [*[seat.response for seat in self.seats if seat.response], *self.others]


class Discovery:
    """Polls the admin ports of the containers that the settings name."""

    def __init__(self, container: Container) -> None:
        """Derive the addresses to poll from the container's settings. Raises Failed or
        Misconfigured."""
        settings, self._node = container.settings, container.node
        self.admin = container.admin
        self._own_admin = container.own_admin
        self._tls = admin_client_context(settings)
        bootstrap = [Seat(None, *split(each)) for each in settings.bootstrap]
        own = Seat(self._node, *settings.peer_advertised_listener[1:])
        self.seats = [Seat(*voter[:3]) for voter in settings.voters] or bootstrap or [own]
        """The configured voters, or else the bootstrap addresses, or else this broker alone."""
        self._hosts = {*container.hosts, *[each.host for each in bootstrap]}
        self._hosts -= {seat.host for seat in self.seats}

    async def own(self, path: str, accept: str = http.JSON) -> bytes:
        """GET a path from this container's own admin port. Return no bytes if it does not
        respond."""
        return await get(self._own_admin, path, accept, RESPONSE_S, self._tls)

    async def take(self, *, until_controller: bool = False) -> Responses:
        """Ask the admin ports of all known containers concurrently which cluster they belong to,
        and return their responses.

        With `until_controller`, stop as soon as one container reports an active controller.
        """
        found = Responses(list(self.seats), [])

        def note(response: BrokerMembership | None) -> None:
            if until_controller and response is not None and response.controller is not None:
                nursery.cancel_scope.cancel()

        async def ask_seat(number: int, seat: Seat) -> None:
            response = await self._ask(None if seat.node == self._node else seat.host)
            found.seats[number] = seat._replace(response=response)
            note(response)

        async def ask_address(address: str) -> None:
            if response := await self._ask(address):
                found.others.append(response)
                note(response)

        async def ask_host(host: str) -> None:
            with suppress(OSError, UnicodeError), trio.move_on_after(RESPONSE_S):
                places = await trio.socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
                for address in {str(place[4][0]) for place in places}:
                    nursery.start_soon(ask_address, address)

        async with trio.open_nursery() as nursery:
            for number, seat in enumerate(self.seats):
                nursery.start_soon(ask_seat, number, seat)
            for host in self._hosts:
                nursery.start_soon(ask_host, host)
        return found

    async def _ask(self, host: str | None) -> BrokerMembership | None:
        if host is None:
            body = await self.own("/cluster")
        else:
            address = Endpoint(ADMIN, host, self.admin.port)
            body = await get(address, "/cluster", http.JSON, RESPONSE_S, self._tls)
        found = membership.decode(body)
        return found if found and re.fullmatch("[0-9a-f]{32}", found.directory_id) else None
