"""Runs what serves HTTP against simulated brokers, without sockets."""

import json
from collections.abc import Mapping
from typing import Any, NamedTuple

import trio

from cli.servers.web.logins import Logins
from cli.shared_options import Target
from partitions.clients.kafka import Address
from partitions.clients.kafka.security import Security
from partitions.clients.kafka.security.authentication import authenticate
from partitions.clients.kafka.trio_sockets import gather
from partitions.testing import SimCluster
from partitions.testing.world import LISTENER

PASSWORDS = {"admin": "admin-secret", "alice": "alice-secret", "nobody": "nobody-secret"}
SECURE = {
    "listener.security.protocol.map": f"{LISTENER}:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    f"listener.name.{LISTENER.lower()}.plain.sasl.jaas.config": (
        "org.apache.kafka.common.security.plain.PlainLoginModule required "
        + " ".join(f'user_{name}="{password}"' for name, password in PASSWORDS.items())
        + ";"
    ),
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
}
"""Settings of a SimCluster with authentication and ACLs."""


def started(settings: Mapping[str, str] | None = None, nodes: int = 3) -> SimCluster:
    """A cluster that serves. Use it with the fixture `quiet`."""
    internal = ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
    copies = {f"{name}.replication.factor": str(min(nodes, 3)) for name in internal}
    cluster = SimCluster(1, nodes, settings={**copies, **(settings or {})}, whole_trace=False)
    cluster.start()
    cluster.run(cluster.all_alive())
    return cluster


def logins_of(cluster: SimCluster) -> Logins:
    """With `SECURE`, its own login is admin's."""
    settings = {}
    if "sasl.enabled.mechanisms" in cluster.brokers[1].settings:
        settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
        settings |= {"sasl.username": "admin", "sasl.password": PASSWORDS["admin"]}
    target = Target(tuple(cluster.bootstrap), 10.0, tuple(settings.items()))
    return Logins(target, lambda security: Bridge(cluster, security))


class Bridge:
    """A `Network` for trio's tasks. Virtual time passes while one of them awaits it."""

    def __init__(self, cluster: SimCluster, security: Security = Security()) -> None:  # noqa: B008
        self.cluster, self.security = cluster, security
        self.simulated = cluster.network()
        self.now_s, self.wall_ms = self.simulated.now_s, self.simulated.wall_ms
        self.gather = gather
        self.requests: list[Any] = []

    def connection(self, address: Address) -> _Connection:
        return _Connection(self, address)

    async def sleep(self, seconds: float) -> None:
        await trio.lowlevel.checkpoint()
        self.cluster.run(self.simulated.sleep(seconds))


async def _at_once(call):
    return call()


class _Connection:
    def __init__(self, bridge: Bridge, address: Address) -> None:
        self._bridge, self._host = bridge, address.host
        self._inner = bridge.simulated.connection(address)
        self._is_open = False
        self.close = self._inner.close

    @property
    def is_closed(self) -> bool:
        return self._inner.is_closed

    async def open(self, timeout_s: float) -> None:
        if not self._is_open:
            self._bridge.cluster.run(self._open(timeout_s))
            self._is_open = True

    async def _open(self, timeout_s: float) -> None:
        await self._inner.open(timeout_s)
        if (authenticator := self._bridge.security.authenticator) is not None:
            send = self._inner.request
            await authenticate(send, authenticator, self._host, timeout_s, _at_once)

    async def request(self, request, version, timeout_s, alone=False):
        async def exchange():
            return await self._inner.request(request, version, timeout_s)

        await trio.lowlevel.checkpoint()
        self._bridge.requests.append(request)
        return self._bridge.cluster.run(exchange())


class Reply(NamedTuple):
    """The response of an application."""

    status: int
    headers: dict[str, str]
    body: bytes
    is_whole: bool = True

    @property
    def text(self) -> str:
        return self.body.decode()

    def json(self) -> Any:
        return json.loads(self.body)


async def call(
    app, method: str, target: str, headers: Mapping[str, str] | None = None, body: bytes = b""
) -> Reply:
    """Call an application as `cli.servers.web.server` does."""
    path, _, query = target.partition("?")
    given = {"host": "localhost"} | {name.lower(): text for name, text in (headers or {}).items()}
    scope = {"type": "http", "asgi": {"spec_version": "2.3"}, "method": method, "scheme": "http"}
    scope |= {"path": path, "raw_path": path.encode(), "query_string": query.encode()}
    scope |= {"headers": [(name.encode(), text.encode()) for name, text in given.items()]}
    scope |= {"client": ("127.0.0.1", 1), "server": ("127.0.0.1", 80), "http_version": "1.1"}
    unread, sent = [{"type": "http.request", "body": body}], []

    async def receive():
        return unread.pop() if unread else await trio.sleep_forever()

    async def send(message):
        sent.append(message)
        await trio.lowlevel.checkpoint()

    await app(scope, receive, send)
    found = {name.decode(): text.decode() for name, text in sent[0]["headers"]}
    content = b"".join(each.get("body", b"") for each in sent[1:])
    return Reply(sent[0]["status"], found, content, not sent[-1].get("more_body"))
