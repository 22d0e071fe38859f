"""A console in this process, for simulated brokers; and one of `quorate dev`."""

import html
import json
import math
import re
from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from contextlib import asynccontextmanager, closing, contextmanager
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch
from urllib.parse import urlencode

import trio

from cli.servers.console.app import Console
from cli.servers.console.metrics import Metrics, parsed
from cli.servers.console.rendering import Templates
from cli.servers.console.routes import ConsoleRoutes
from cli.servers.console.site import Site
from cli.servers.console.views import table
from metadata.cluster.acls import (
    WILDCARD,
    AclOperation,
    AclPermission,
    AclResourceType,
    PatternType,
)
from metadata.cluster.records import Acl
from partitions.broker.ops.collector import scrape
from partitions.clients.kafka import Address, Client, TopicPartition, records
from partitions.clients.tools.security import acls
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster
from partitions.testing.world import node_of
from tests.cli.servers.web.kit import PASSWORDS, Reply, call, logins_of
from tests.kits.live.cluster import Cluster, running
from tests.kits.sim.scraping import sources

SMALL = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}


class Tab:
    """A browser without scripts. It has its own cookies."""

    def __init__(self, cluster: SimCluster, site: Site, app: Console) -> None:
        self.cluster, self.site, self.app = cluster, site, app
        self.client = site.logins.own()
        """For the test itself; with logins, admin's."""
        self.cookie = ""

    def another(self) -> Tab:
        """Another browser."""
        return Tab(self.cluster, self.site, self.app)

    async def request(self, method: str, path: str, body: str = "", **headers: str) -> Reply:
        given = {name.replace("_", "-"): text for name, text in headers.items()}
        reply = await call(self.app, method, path, {"cookie": self.cookie, **given}, body.encode())
        self.cookie = reply.headers.get("set-cookie", self.cookie).partition(";")[0]
        return reply

    async def get(self, path: str, *, cached: bool = False, **headers: str) -> Reply:
        """Unless `cached`, the brokers are asked again."""
        if not cached:
            for account in self.site.accounts.values():
                account.forget()
        return await self.request("GET", path, **headers)

    async def data(self, path: str) -> Any:
        """The JSON of a page that does not fail."""
        reply = await self.get(path, accept="application/json")
        assert reply.status == 200, reply.text
        return reply.json()

    async def token(self) -> str:
        """That of the forms of this session."""
        if self.site.logins.required:
            page = await self.request("GET", "/status")
            if found := re.search(r'name="token" value="([^"]*)"', page.text):
                return html.unescape(found[1])
        return self.site.token

    async def post(self, path: str, /, **fields: Any) -> Reply:
        """Send a form, as the script does. The reply is JSON."""
        body = urlencode({"token": await self.token(), **fields}, doseq=True)
        return await self.request("POST", path, body, accept="application/json")

    async def shown(self, page: str, action: str) -> dict[str, str]:
        """The hidden fields of a page's first form whose address ends with `action`."""
        text = (await self.get(page)).text
        form = re.search(rf'(?s)method="post" action="[^"]*{action}">.*?</form>', text)
        assert form, text
        fields = re.findall(r'type="hidden" name="([^"]*)" value="([^"]*)"', form[0])
        return {name: html.unescape(value) for name, value in fields}

    async def log_in(self, name: str, password: str | None = None) -> Reply:
        """By default with the right password."""
        fields = {"token": self.site.token, "name": name, "password": password or PASSWORDS[name]}
        return await self.request("POST", "/login", urlencode(fields), accept="application/json")

    async def wait(self, seconds: float) -> None:
        """Let virtual time pass."""
        await self.client.network.sleep(seconds)


async def done(tab, path, /, **fields):
    reply = await tab.post(path, **fields)
    assert reply.status == 200, reply.text
    return reply.json()["message"]


async def refused(tab, path, /, **fields):
    reply = await tab.post(path, **fields)
    assert 400 <= reply.status < 500, reply.text
    return reply.json()["error"]


def values(page):
    return [each["value"]["text"] for each in page["records"]]


_compiled_templates = cache(Templates)


def shared_templates(paths: Collection[str]) -> Templates:
    """Templates have no state, and to compile them takes longer than the rest of most tests."""
    return _compiled_templates(frozenset(paths))


@asynccontextmanager
async def opened(
    cluster: SimCluster, *, read_only: bool = False, subjects: Sequence[ConsoleRoutes] = table.ALL
) -> AsyncIterator[Tab]:
    """Its pages wait for everything, so that tests do not depend on the speed of the machine."""

    async def read(port: Address):
        broker = cluster.brokers[node_of(port.host)]
        if not broker.running:
            raise ConnectionRefusedError("connection refused")
        return parsed(b"".join(scrape(sources(broker), openmetrics=False)))

    logins = logins_of(cluster)
    metrics = Metrics(logins.anonymous.network, read, cluster.bootstrap)
    async with trio.open_nursery() as nursery:
        with closing(Site(logins, nursery, metrics, read_only, patience_s=math.inf)) as site:
            with patch("cli.servers.console.app.Templates", shared_templates):
                console = Console(site, subjects)
            yield Tab(cluster, site, console)
        nursery.cancel_scope.cancel()


async def produce(client: Client, topic: str, count: int, partition: int = 0) -> None:
    """Records of 100 bytes."""
    batch = build_batch([Record(value=bytes(100))] * count, base_timestamp=client.network.wall_ms())
    await records.produce(client, TopicPartition(topic, partition), bytes(batch))


async def allow(
    client: Client, user: str, operation: AclOperation, kind: AclResourceType, name: str
) -> None:
    """Add an ACL for a user, or for `Group:name`."""
    principal = user if user.startswith("Group:") else f"User:{user}"
    about = (int(kind), name, int(PatternType.LITERAL), principal, WILDCARD)
    await acls.add(client, [Acl(*about, int(operation), int(AclPermission.ALLOW))])


class Dev(NamedTuple):
    """`quorate dev` with three brokers."""

    cluster: Cluster

    @property
    def ready(self) -> dict[str, Any]:
        """The ready file, as it is now."""
        return json.loads((self.cluster.root / "ready.json").read_text(encoding="utf-8"))

    @property
    def url(self) -> str:
        return self.ready["console"]


@contextmanager
def running_dev(root: Path, **options: Any) -> Iterator[Dev]:
    """No request may fail in its console."""
    with running(root, **options) as cluster:
        yield Dev(cluster)
    log = root / "data" / "console.log"
    said = log.read_text(encoding="utf-8") if log.exists() else ""
    assert "Traceback" not in said, said
