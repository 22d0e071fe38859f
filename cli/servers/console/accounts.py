"""All browser tabs of one user share connections to the brokers, and a cache of responses."""

import math
from collections.abc import Awaitable, Coroutine, Sequence
from typing import Any, Final
from weakref import WeakSet

import trio

from cli.servers.console.cache import Cache
from cli.servers.console.elections import Elections
from cli.servers.console.health import HealthWatch
from cli.servers.web.logins import WebUser
from partitions.clients.kafka import (
    NO_RETRY,
    Address,
    Client,
    ClientError,
    FailureStage,
    Network,
    RetryPolicy,
)
from partitions.clients.tools.admin.broker_views import ASK_S, BrokerView
from partitions.clients.tools.target import Target, step_s
from partitions.protocol import wire

PAGE_RETRY: Final = RetryPolicy(0.3)
"""Requests for a page retry only briefly. The page reports what is missing, and soon polls
again."""


class ConsoleAccount:
    """An account holds one user's Kafka clients, cached responses and view of the cluster's health.

    Pages use `reader` and actions use `writer`, because a change may occupy its connection for
    long.
    """

    def __init__(
        self, user: WebUser, target: Target, nursery: trio.Nursery, patience_s: float
    ) -> None:
        self.user, self._target = user, target
        self._network = _Avoiding(user.network)
        self.reader, self.writer = self.new_client(PAGE_RETRY), self.new_client()
        self.cache = Cache(nursery, user.network.now_s)
        limit_s = step_s(ASK_S, target.timeout_s)
        self._probing = _Avoiding(user.network)  # it avoids no broker, to notice when one is back
        asking = Client(self._probing, target.bootstrap, timeout_s=limit_s, retry=NO_RETRY)
        self.watch = HealthWatch(asking, nursery, self._answered, patience_s)
        self.elections = Elections()
        self.topics, self.groups = set[str](), frozenset[str]()
        """What the user was last known to be allowed to describe."""
        self.used_s = user.network.now_s()
        self._reconnects = user.reconnects

    def new_client(self, retry: RetryPolicy | None = None) -> Client:
        """Create a client that fails at once for brokers that are known to be down."""
        target = self._target
        return Client(self._network, target.bootstrap, timeout_s=target.timeout_s, retry=retry)

    def forget(self) -> None:
        """Invalidate the cached responses and health, so that the next page queries the brokers."""
        self.cache.clear()
        self.watch.expire()

    def reconnect_if_due(self) -> None:
        """If the user's groups may have changed, have further requests authenticate anew. Those
        that are under way are not broken."""
        if self._reconnects != self.user.reconnects:
            self._reconnects = self.user.reconnects
            self._network.retire()
            self._probing.retire()
            self.forget()

    def close(self) -> None:
        """Close the account's connections to the brokers."""
        for client in (self.reader, self.writer, self.watch.client):
            client.close()

    def _answered(self, address: Address, answer: BrokerView | ClientError) -> None:
        # A broker that responds with an error code is up. When a broker goes down or comes back,
        # the cached responses are out of date.
        is_down = isinstance(answer, ClientError) and answer.failure is not FailureStage.ERROR_CODE
        if is_down != (address in self._network.down):
            self.cache.clear()
        self._network.down.pop(address, None)
        if isinstance(answer, ClientError) and is_down:
            self._network.avoid(address, answer.reason)
            if answer.failure is FailureStage.SETTINGS:  # perhaps the password has changed
                self.user.checked_s = -math.inf


class _Avoiding:
    """A `Network` that refuses connections to brokers that are down, so that no page waits. It can
    also retire its connections."""

    def __init__(self, inner: Network) -> None:
        self._inner = inner
        self.down: dict[Address, str] = {}
        self._connections = WeakSet[_Connection]()

    def avoid(self, address: Address, reason: str) -> None:
        self.down[address] = reason
        for connection in list(self._connections):
            if connection.address == address:
                connection.close()

    def retire(self) -> None:
        for connection in self._connections:
            connection.is_retired = True

    def connection(self, address: Address) -> _Connection:
        connection = _Connection(self._inner, address, self.down)
        self._connections.add(connection)
        return connection

    def now_s(self) -> float:
        return self._inner.now_s()

    def wall_ms(self) -> int:
        return self._inner.wall_ms()

    async def sleep(self, seconds: float) -> None:
        await self._inner.sleep(seconds)

    async def gather[T](self, works: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        return await self._inner.gather(works)


class _Connection:
    def __init__(self, network: Network, address: Address, down: dict[Address, str]) -> None:
        self.address, self._down = address, down
        self._inner = network.connection(address)
        self.is_retired = False
        """A retired connection is closed as soon as its client finds it idle."""
        self._calls = 0

    @property
    def is_receiving_records(self) -> bool:
        return self._inner.is_receiving_records

    @property
    def is_closed(self) -> bool:
        if self.is_retired and not self._calls:
            self.close()
        return self._inner.is_closed

    async def open(self, timeout_s: float) -> None:
        if self.address in self._down:
            raise ConnectionError(self._down[self.address])
        await self._counted(self._inner.open(timeout_s))

    def request[R: wire.Response](
        self, request: wire.Request[R], version: int, timeout_s: float, alone: bool = False
    ) -> Awaitable[R]:
        return self._counted(self._inner.request(request, version, timeout_s, alone))

    async def _counted[T](self, call: Awaitable[T]) -> T:
        self._calls += 1
        try:
            return await call
        finally:
            self._calls -= 1

    def close(self) -> None:
        self._inner.close()
