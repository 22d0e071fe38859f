"""Connects a client to the first member that responds.

A member that is frozen or cut off does not refuse connections, and waiting for the timeout would
cost the client its leases. So attempts overlap, as in Happy Eyeballs (RFC 8305).
"""

import socket
from collections.abc import Sequence
from math import inf
from typing import Any, Final

import trio

from metadata.store.host.client_connections import StoreConnections, dial
from raftlog.addresses import join
from raftlog.errors import PeerFault, WrongSecret

HEAD_START_S: Final = 0.25

Address = tuple[str, int]
Reached = tuple[Address, socket.socket, dict[str, Any]]
"""A member's address, the socket that is connected to it, and the fields of its hello."""


class Dialling:
    """Tries each member's address once, in order, and keeps the first connection that succeeds.

    As a context manager, it closes that connection on exit.
    """

    def __init__(
        self,
        connections: StoreConnections,
        addresses: Sequence[Address],
        patience: int,
        head_start_s: float = HEAD_START_S,
    ) -> None:
        self._connections = connections
        self._patience = patience
        self._head_start_s = head_start_s
        self._problems = dict.fromkeys(addresses, "")
        self._reached: Reached | None = None
        self.quickest_failure_s = inf
        self.is_forming = False
        """True if a member has responded that has no store yet."""
        self.is_secret_wrong = False
        """True if a member has a different secret than this client."""

    def __enter__(self) -> Dialling:
        return self

    def __exit__(self, *_: object) -> None:
        if self._reached is not None:
            self._reached[1].close()

    @property
    def problem(self) -> str:
        """Return why no member was reached, with a reason for each address."""
        return ", ".join(self._problems.values())

    async def first(self) -> Reached | None:
        for address in self._problems:
            self._connections.connector.look_up(*address)
        async with trio.open_nursery() as nursery:
            for address in self._problems:
                with trio.move_on_after(self._head_start_s) as head_start:
                    nursery.start_soon(self._try, address, head_start, nursery.cancel_scope)
                    await trio.sleep_forever()
        return self._reached

    async def _try(
        self, address: Address, head_start: trio.CancelScope, attempts: trio.CancelScope
    ) -> None:
        connections, began = self._connections, trio.current_time()
        try:
            sock, hello = await dial(
                connections.connector, *address, connections.protection, self._patience
            )
            if hello.get("cluster") == "":
                sock.close()
                self.is_forming = True
                raise PeerFault(
                    f"{join(*address)} waits for the store's other members, and cannot serve "
                    "clients until they have started"
                )
        except PeerFault as error:
            self.is_secret_wrong |= isinstance(error, WrongSecret)
            self._problems[address] = str(error)
            self.quickest_failure_s = min(self.quickest_failure_s, trio.current_time() - began)
            head_start.cancel()
            return
        if self._reached is None:
            self._reached = address, sock, hello
            attempts.cancel()
        else:
            sock.close()
