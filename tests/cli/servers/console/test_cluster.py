"""The overview and the picture of consensus, with simulated brokers."""

from dataclasses import replace
from functools import partial

import pytest
import trio

from cli.servers.console import health
from cli.servers.console.cache import FRESH_S
from cli.servers.console.metrics import WATCHED_S
from metadata.cluster.acls import AclOperation, AclResourceType
from partitions.broker.ops.names import Pseudonyms
from partitions.clients.kafka import (
    ClientError,
    FailureStage,
    TopicPartition,
    configs,
    offsets,
    topics,
)
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.testing.world import node_of
from tests.cli.servers.console import kit
from tests.cli.servers.console.kit import allow, produce


def latest(page, title: str) -> dict[str, float | None]:
    (plot,) = [each for each in page["plots"] if each["title"] == title]
    return {name: values[-1] for name, values in plot["lines"].items()}


async def test_brokers_fail_and_come_back(console) -> None:
    cluster = console.cluster
    await topics.create(console.client, "words", 3, 3)
    await produce(console.client, "words", 1)
    page, before = await console.data("/"), await console.data("/consensus")
    assert (page["status"]["verdict"], page["cluster"]["voters"]) == ("ok", [1, 2, 3])
    assert [row["id"] for row in page["brokers"] if row["controller"]] == [
        cluster.controller().node
    ]
    assert all(row["bytes"] > 100 for row in page["brokers"])

    victim = cluster.leader("words", 0)
    victim.kill()
    await console.wait(3)
    status, after = (await console.data("/"))["status"], await console.data("/consensus")
    assert status["sentence"].startswith(f"Broker {victim.node} is down; everything can still")
    assert status["command"].startswith("quorate broker start")
    (old,), (new,) = (
        [g for g in p["groups"]["rows"] if g["name"] == "words-0"] for p in (before, after)
    )
    assert (old["leader"], new["leader"]) == (victim.node, cluster.leader("words", 0).node)
    assert new["term"] > old["term"]
    assert any("words-0" in e["names"] and e["former"] == victim.node for e in after["elections"])
    assert status["sentence"] in (await console.get("/none")).text, "every page says it"

    for verdict in ("unavailable", "down"):
        cluster.running()[0].kill()
        await console.wait(3)
        assert (await console.data("/"))["status"]["verdict"] == verdict
        assert [(await console.get(path)).status for path in ("/", "/consensus")] == [200, 200]
    assert [row["up"] for row in (await console.data("/"))["brokers"]] == [False] * 3

    cluster.start()
    await console.wait(5)
    assert (await console.get("/status?format=json", cached=True)).json()["status"][
        "verdict"
    ] == "ok"


async def test_a_broker_with_a_full_disk_is_not_shown_as_just_up(console) -> None:
    owner = ConfigOwnerType.BROKER
    await configs.alter(console.client, owner, {"2": {"log.dirs.free.bytes.min": str(1 << 60)}})
    await console.wait(15)
    one, two, three = (await console.data("/"))["brokers"]
    assert one["warnings"] == three["warnings"] == []
    assert two["warnings"][0].startswith("Broker 2: its disk is nearly full")
    page = (await console.get("/")).text
    assert page.count(">Up<") == 2 and ">Up, 1 warning<" in page
    assert '<p class="notice">Broker 2: its disk' in page
    assert '<p class="notice">Broker 2: its disk' in (await console.get("/brokers/2")).text


async def test_a_broker_that_hangs_costs_one_wait(console) -> None:
    await topics.create(console.client, "words", 1, 3)
    await console.get("/")
    console.cluster.brokers[1].crash()  # its connections stay open
    await console.get("/")
    (account,) = console.site.accounts.values()
    began_s = console.site.now_s()
    account.reader.routes._turn = 0
    assert 2 in await account.reader.brokers()
    assert console.site.now_s() - began_s < 1, "in virtual time"


@pytest.mark.soak
async def test_ten_tabs_ask_as_much_as_one(console) -> None:
    await topics.create(console.client, "words", 3, 3)
    sent, counts = console.site.logins.anonymous.network.requests, []
    for tabs in (1, 1, 10):
        await console.wait(11)
        sent.clear()
        async with trio.open_nursery() as nursery:
            for path in ["/", "/consensus"] * tabs:
                nursery.start_soon(console.request, "GET", path)
        counts.append(len(sent))
    assert counts[2] == counts[1] > 0
    await console.request("GET", "/")
    assert len(sent) == counts[2]
    await console.wait(FRESH_S)
    await console.request("GET", "/")
    assert len(sent) > counts[2]


async def test_users_see_the_metrics_of_their_own_topics_and_groups(secure) -> None:
    client, tabs = secure.client, {name: secure.another() for name in ("admin", "alice", "nobody")}
    for name in ("mine", "other"):
        await topics.create(client, name, 1, 1)
        await produce(client, name, 1)
    for group in ("hers", "theirs"):
        await offsets.commit(client, group, {TopicPartition(t, 0): 1 for t in ("mine", "other")})
    await allow(client, "alice", AclOperation.DESCRIBE, AclResourceType.TOPIC, "mine")
    await allow(client, "alice", AclOperation.DESCRIBE, AclResourceType.GROUP, "hers")
    for name, tab in tabs.items():
        await tab.log_in(name)
    await tabs["admin"].get("/")
    await produce(client, "mine", 10)
    await produce(client, "other", 90)
    await secure.wait(WATCHED_S)
    pages = {name: await tab.data("/") for name, tab in tabs.items()}

    lags = {name: latest(page, "Lag")["all groups"] for name, page in pages.items()}
    assert lags == {"admin": 200, "alice": 10, "nobody": 0}
    rates = {name: latest(page, "Throughput")["in"] for name, page in pages.items()}
    assert (rates["alice"], rates["nobody"]) == (pytest.approx(rates["admin"] / 10, rel=0.1), 0)
    assert latest(pages["admin"], "Disk")["broker 1"] > 10_000
    for name in ("alice", "nobody"):
        assert [plot["title"] for plot in pages[name]["plots"]] == ["Throughput", "Lag"]
        assert (pages[name]["status"]["verdict"], pages[name]["brokers"][0]["bytes"]) == (
            "ok",
            None,
        )
        assert "other" not in (await tabs[name].get("/consensus?internal=1")).text
        assert "your own topics" in (await tabs[name].get("/")).text

    await allow(client, "nobody", AclOperation.DESCRIBE, AclResourceType.CLUSTER, "kafka-cluster")
    await allow(client, "nobody", AclOperation.DESCRIBE, AclResourceType.TOPIC, "*")
    assert latest(await tabs["nobody"].data("/"), "Lag")["all groups"] == 0, "listed, not described"


async def test_figures_that_pseudonyms_hide_are_not_plotted_as_zero(secure, monkeypatch) -> None:
    monkeypatch.setattr(kit, "scrape", partial(kit.scrape, pseudonyms=Pseudonyms(b"key")))
    client, admin, alice = secure.client, secure, secure.another()
    await topics.create(client, "mine", 1, 1)
    await produce(client, "mine", 1)
    await offsets.commit(client, "hers", {TopicPartition("mine", 0): 1})
    await allow(client, "alice", AclOperation.DESCRIBE, AclResourceType.TOPIC, "mine")
    await admin.log_in("admin")
    await alice.log_in("alice")
    await admin.get("/")
    await produce(client, "mine", 10)
    await secure.wait(WATCHED_S)

    page = await admin.data("/")
    assert latest(page, "Lag")["all groups"] is None
    assert latest(page, "Throughput")["in"], "the brokers' totals need no names"
    assert latest(await alice.data("/"), "Throughput")["in"] is None


async def test_only_dev_has_buttons(secure) -> None:
    await secure.log_in("admin")
    assert "Kill" not in (await secure.get("/consensus")).text
    assert (await secure.post("/consensus/brokers/1/kill")).status == 404


async def test_a_broker_that_closes_connections_is_not_to_be_started(console, monkeypatch) -> None:
    await console.data("/")
    ask = health._permissions

    async def closed_at_once(client, address):
        try:
            return await ask(client, address)
        except ClientError as error:
            raise replace(error, is_closed_at_once=True) from None

    monkeypatch.setattr(health, "_permissions", closed_at_once)
    console.cluster.running()[0].kill()
    await console.wait(30)
    status = (await console.data("/"))["status"]
    assert "disk hangs" in status["reasons"][0] and "limit of connections" in status["reasons"][0]
    assert status["command"].startswith("quorate cluster status")


async def test_a_broker_that_comes_back_gets_no_advice(console, monkeypatch) -> None:
    async def view(watch, address, probe):
        if node_of(address.host) == victim.node:
            raise ClientError("connection refused", FailureStage.UNREACHABLE, address=address)
        return await original(watch, address, probe)

    victim = next(x for x in console.cluster.running() if x is not console.cluster.controller())
    await console.data("/status")
    victim.kill()
    await console.wait(3)
    assert "start it" in (await console.data("/status"))["status"]["advice"]
    original = health.HealthWatch._view
    monkeypatch.setattr(health.HealthWatch, "_view", view)
    victim.start()
    await console.wait(10)
    status = (await console.data("/status"))["status"]
    assert "is coming back" in status["sentence"] and not status["advice"]
    assert "firewall" not in str(status)
    await console.wait(health.RETURNING_S)
    assert "firewall" in str((await console.data("/status"))["status"])
